"""Builds the output of `describe workload`."""

from collections.abc import Iterator, Sequence
from typing import TYPE_CHECKING, Any, Final

from cloudless.core.syntax import quantity
from cloudless.ctl.app import App
from cloudless.ctl.output.formats import field_word
from cloudless.ctl.output.times import age, instant, instant_and_age, span
from cloudless.ctl.resources.describe import amounts, block, command, labels, metadata_lines, pair, rows
from cloudless.ctl.resources.event.describe import EVENTS_SHOWN, recent_events
from cloudless.ctl.resources.replica import last_lines
from cloudless.ctl.resources.replica.calls import list_replicas
from cloudless.ctl.resources.replica.describe import sources
from cloudless.ctl.resources.replica.placement import placement
from cloudless.ctl.resources.replica.status import away, replica_status, restarts
from cloudless.ctl.resources.workload import configuration, lifecycle
from cloudless.ctl.resources.workload import status as verdicts

if TYPE_CHECKING:
    from cloudless.api.v1 import spec_pb2, types_pb2

REPLICA_EVENTS_READ: Final = 1000  # of a namespace, to find those of one workload's replicas


def describe(app: App, item: types_pb2.Workload) -> Iterator[str]:
    now_ms, namespace, name = app.clock.now_ms(), item.metadata.namespace, item.metadata.name
    replicas = list_replicas(app, namespace=namespace, workload=name)
    events, unreachable = events_of(app, namespace, name), away(app, replicas)
    yield from spec_and_status(item, now_ms)
    cells = [
        [
            replica.id,
            replica_status(replica, unreachable),
            replica.node_id,
            restarts(replica),
            age(replica.created_at_ms, now_ms),
        ]
        for replica in replicas
    ]
    yield from block("Replicas", rows(["NAME", "STATUS", "NODE", "RESTARTS", "AGE"], cells))
    if any(replica.attempt or last_lines.has_failed(replica) for replica in replicas) or any(
        run.failed for run in item.runs
    ):
        yield from last_lines.described(app, namespace, workload=name)
    if item.status.ready:
        from cloudless.ctl.resources.workload import traffic

        yield from traffic.described(app, namespace, [name])
    nowhere = [replica for replica in replicas if not (replica.node_id or replica.finished)]
    if nowhere:
        more = f" (and {len(nowhere) - 1} more like it)" if len(nowhere) > 1 else ""
        yield from block(f"Why {nowhere[0].id} is not placed{more}", placement(nowhere[0].placement))
    yield from workload_events(events, now_ms)


def events_of(app: App, namespace: str, name: str) -> list[types_pb2.Event]:
    """Returns the newest events of a workload, oldest first: its own, and the scheduling events, warnings and errors of
    its replicas, including deleted ones."""
    found = recent_events(app, namespace, f"workload/{namespace}/{name}")
    for event in recent_events(app, namespace, "replica/", REPLICA_EVENTS_READ):
        replica = event.resource.removeprefix("replica/")
        telling = event.type.startswith("scheduling.") or field_word(event, "severity") in ("warning", "error")
        if telling and replica.rpartition("-")[0] == name:
            found.append(event)
    return sorted(found, key=lambda event: (event.index, event.sequence))[-EVENTS_SHOWN:]


def spec_and_status(item: Any, now_ms: int) -> Iterator[str]:
    spec, status = item.spec, item.status
    yield from metadata_lines(item)
    if item.metadata.annotations:
        yield pair("Annotations", labels(item.metadata.annotations))
    yield pair("Type", field_word(spec, "type"))
    yield pair("Status", verdicts.status(item) + (", being deleted" if item.deleting else ""))
    if status.message:
        yield pair("Message", status.message)
    yield pair(
        "Replicas",
        f"{status.desired} desired, {status.ready} ready, {status.running} running, {status.pending} pending, "
        f"{status.updated} of the current generation",
    )
    yield pair("Priority", spec.priority)
    yield pair("Generation", item.generation)
    yield pair("Created", instant_and_age(item.created_at_ms, now_ms))
    yield pair("Updated", instant_and_age(item.updated_at_ms, now_ms))
    if verdicts.has_runs(item):
        yield from _when(spec)
    else:
        yield pair("Strategy", _strategy(spec.rollout))
    if spec.depends_on:
        yield pair("Depends on", ", ".join(map(_dependency, spec.depends_on)))
    if spec.restart_policy.keep_finished:
        yield pair("Finished", f"{status.completed} completed, {status.failed} failed; these are not replaced")
    for term in spec.placement.node_affinity:
        # It loads the spec classes, which `get` avoids.
        from cloudless.core.syntax.label_matching import describe_requirements

        strength = "required" if term.required else f"weight {term.weight or 100}"
        yield pair("Node affinity", f"{describe_requirements(term.match_expressions)} ({strength})")
    yield from lifecycle.of_workload(spec)
    yield from _rollout(item, now_ms)
    yield from _runs(item, now_ms)
    if spec.init_containers:
        yield from block("Init containers", _templates(spec.init_containers))
    yield from block("Containers", _templates(spec.containers))
    if item.image_digests:
        yield from block(
            "Pinned images", rows(["TAG", "DIGEST"], [list(entry) for entry in sorted(item.image_digests.items())])
        )
    yield from configuration.volumes(spec)


def _dependency(dependency: spec_pb2.Dependency) -> str:
    condition = field_word(dependency, "condition") or "Started"
    return f"{dependency.workload} ({condition}{', optional' if dependency.optional else ''})"


def workload_events(events: Sequence[types_pb2.Event], now_ms: int) -> Iterator[str]:
    """Yields the `Events` block for the given events, with the resource that each concerns."""
    cells = [
        [age(event.time_ms, now_ms), event.type, event.resource.rpartition("/")[2], event.description]
        for event in events
    ]
    yield from block("Events", rows(["AGE", "TYPE", "OF", "DESCRIPTION"], cells))


def _rollout(item: types_pb2.Workload, now_ms: int) -> Iterator[str]:
    progress = item.rollout
    phase = verdicts.rollout_phase(item)
    if not phase:
        return
    text = f"{phase}, generation {progress.generation}"
    if progress.stable_generation and progress.stable_generation != progress.generation:
        text += f"; {progress.stable_generation} was the last complete generation"
    yield pair("Rollout", text)
    if progress.message:
        yield pair("", progress.message)
    if phase in ("Progressing", "Paused", "AwaitingPromotion", "Failed"):
        yield pair("Started", f"{age(progress.started_at_ms, now_ms)} ago")
        yield pair("Last progress", f"{age(progress.progressed_at_ms, now_ms)} ago")
    steps = item.spec.rollout.canary.steps
    if steps and phase != "Complete":
        yield pair("Canary step", f"{min(progress.step + 1, len(steps))} of {len(steps)}")


def _runs(item: types_pb2.Workload, now_ms: int) -> Iterator[str]:
    """Yields the lines on the past and upcoming runs of a job or cron, newest first."""
    if item.next_run_at_ms:
        yield pair("Next run", f"{instant(item.next_run_at_ms)} (in {span(max(0, item.next_run_at_ms - now_ms))})")
    cells = [
        [
            run.number,
            field_word(run, "phase") + (f" ({run.reason})" if run.reason else ""),
            instant(run.scheduled_at_ms) if run.scheduled_at_ms else "manual" if run.manual else "-",
            age(run.started_at_ms, now_ms),
            span(run.finished_at_ms - run.started_at_ms) if run.finished_at_ms and run.started_at_ms else "-",
            f"{run.succeeded} succeeded, {run.failed} failed",
        ]
        for run in reversed(item.runs)
    ]
    if cells:
        yield from block("Runs", rows(["RUN", "STATUS", "DUE", "STARTED", "TOOK", "REPLICAS"], cells))
    indexed = next((run for run in reversed(item.runs) if run.completed_indexes or run.failed_indexes), None)
    if indexed is not None:
        completed, failed = indexed.completed_indexes or "none", indexed.failed_indexes or "none"
        yield pair("Indexes", f"run {indexed.number}: completed {completed}; failed {failed}")


def _when(spec: spec_pb2.WorkloadSpec) -> Iterator[str]:
    """Yields the lines on the schedule and run settings of a job or cron."""
    schedule, completion = spec.schedule, spec.completion
    if schedule.cron:
        zone = f" in {schedule.time_zone}" if schedule.time_zone else ""
        yield pair("Schedule", f"{schedule.cron}{zone}" + (", suspended" if schedule.suspend else ""))
        rules = field_word(schedule, "concurrency"), field_word(schedule, "missed")
        yield pair("Concurrency", f"{rules[0] or '-'}; missed runs: {rules[1] or '-'}")
    text = f"{max(1, completion.completions)} per run, {max(1, completion.parallelism)} at a time"
    if completion.indexed:
        text += ", indexed"
    if completion.HasField("max_retries_per_index"):
        text += f", retries for each index: {completion.max_retries_per_index}"
    if completion.HasField("max_failed_indexes"):
        text += f", failed indexes allowed: {completion.max_failed_indexes}"
    if completion.active_deadline_ms:
        text += f", within {span(completion.active_deadline_ms)}"
    yield pair("Completions", text)


def _strategy(rollout: spec_pb2.Rollout) -> str:
    text = field_word(rollout, "strategy")
    if text == "RollingUpdate":
        text += f", max surge {rollout.max_surge}, max unavailable {rollout.max_unavailable}"
    if rollout.min_available:
        text += f", at least {rollout.min_available} available"
    return text


def _templates(containers: Sequence[spec_pb2.Container]) -> Iterator[str]:
    """Yields the lines that describe each container's spec."""
    for container in containers:
        yield f"{container.name}:"
        yield from sources(container)
        if container.command or container.args:
            yield pair("command", command([*container.command, *container.args]), 2)
        ports = [f"{port.name or port.container_port}={port.container_port}" for port in container.ports]
        if ports:
            yield pair("ports", ", ".join(ports), 2)
        yield pair("requests", amounts(container.resources.requests), 2)
        yield pair("limits", lifecycle.limits(container.resources), 2)
        yield from lifecycle.details(container)
        for kind in ("startup", "liveness", "readiness"):
            if container.HasField(f"{kind}_probe"):
                yield pair(kind, probe(getattr(container, f"{kind}_probe")), 2)
        yield from configuration.container_configuration(container)


def probe(message: spec_pb2.Probe) -> str:
    """Formats a probe, as in `http :http/ every 1s, timeout 1s, 3 failures`."""
    what = "none"
    if message.HasField("http"):
        what = f"{message.http.scheme.lower() or 'http'} :{message.http.port}{message.http.path}"
    elif message.HasField("tcp"):
        what = f"tcp :{message.tcp.port}"
    elif message.HasField("exec"):
        what = f"exec {command(message.exec.command)}"
    elif message.HasField("grpc"):
        what = f"grpc :{message.grpc.port}"
    every, limit = quantity.format_duration(message.period_ms), quantity.format_duration(message.timeout_ms)
    return f"{what} every {every}, timeout {limit}, {message.failure_threshold} failures"
