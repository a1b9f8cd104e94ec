"""Builds the output of `describe replica`."""

from collections.abc import Iterator, Sequence
from typing import TYPE_CHECKING

from cloudless.core.ordinals import ordinal_name
from cloudless.ctl.app import App
from cloudless.ctl.output.times import age, instant, instant_and_age, span
from cloudless.ctl.resources.describe import amounts, block, command, pair
from cloudless.ctl.resources.event.describe import event_lines, recent_events
from cloudless.ctl.resources.gpus import with_gpus
from cloudless.ctl.resources.replica import last_lines
from cloudless.ctl.resources.replica.calls import get_workload
from cloudless.ctl.resources.replica.placement import placement
from cloudless.ctl.resources.replica.status import away, port, replica_status, restarts
from cloudless.errors import NotFound

if TYPE_CHECKING:
    from cloudless.api.v1 import spec_pb2, types_pb2


def describe(app: App, item: types_pb2.Replica) -> Iterator[str]:
    now_ms = app.clock.now_ms()
    events = recent_events(app, item.namespace, f"replica/{item.id}")
    spec, unreachable, status = _spec(app, item), away(app, [item]), item.status
    yield pair("Name", item.id)
    yield pair("Namespace", item.namespace)
    yield pair("Workload", f"{item.workload} (generation {item.generation})")
    if item.HasField("ordinal"):
        yield pair("Index" if item.run else "Ordinal", f"{item.ordinal} ({ordinal_name(item.workload, item.ordinal)})")
    shown, heard = replica_status(item, unreachable), replica_status(item)
    yield pair("Status", shown if shown == heard else f"{shown}; last reported: {heard}")
    if status.message:
        yield pair("Message", status.message)
    if item.stopping:
        yield pair("Stopping", item.stop_reason or "yes")
    yield pair("Node", item.node_id or "none")
    yield pair("Address", status.address)
    yield pair("Ports", ", ".join(map(port, status.ports)))
    yield pair("Runtime", status.runtime)
    yield pair("Reserved", with_gpus(amounts(item.fragment), item.placement.gpus))
    if item.volumes:
        yield pair("Volumes", ", ".join(attachment.volume for attachment in item.volumes))
    yield pair("Restarts", restarts(item))
    if item.attempt:
        yield pair("Attempt", f"{item.attempt + 1} (the {item.attempt} before it failed)")
    yield pair("Created", instant_and_age(item.created_at_ms, now_ms))
    first = {container.name for container in spec.init_containers} if spec is not None else set()
    if first:
        yield from block(
            "Init containers",
            _containers([container for container in status.containers if container.name in first], spec, now_ms),
        )
    yield from block(
        "Containers",
        _containers([container for container in status.containers if container.name not in first], spec, now_ms),
    )
    if last_lines.has_failed(item):
        yield from last_lines.described(app, item.namespace, replica_id=item.id)
    yield from block("Placement", placement(item.placement))
    yield from block("Events", event_lines(events, now_ms))


def _spec(app: App, replica: types_pb2.Replica) -> spec_pb2.WorkloadSpec | None:
    """Returns the workload's spec if the replica runs its current generation; else None."""
    try:
        workload = get_workload(app, replica.namespace, replica.workload)
    except NotFound:
        return None
    return workload.spec if workload.generation == replica.generation else None


def _containers(
    statuses: Sequence[types_pb2.ContainerStatus], spec: spec_pb2.WorkloadSpec | None, now_ms: int
) -> Iterator[str]:
    images = (
        {container.name: container for container in (*spec.containers, *spec.init_containers)}
        if spec is not None
        else {}
    )
    run_once = {init.name for init in spec.init_containers if not init.sidecar} if spec is not None else set()
    for status in statuses:
        yield f"{status.name}:"
        container = images.get(status.name)
        if container is not None:
            yield from sources(container)
        if status.image_digest:
            yield pair("digest", status.image_digest, 2)
        if status.tag_digest not in ("", status.image_digest):
            yield pair("index", status.tag_digest, 2)
        state = status.state + (f" ({status.reason})" if status.reason and status.reason != status.state else "")
        if status.state == "exited":
            state += f", exit code {status.exit_code}"
        elif status.state == "running" and status.started_at_ms:
            state += f" since {instant(status.started_at_ms)} ({age(status.started_at_ms, now_ms)})"
        yield pair("state", state, 2)
        if status.message:
            yield pair("message", status.message, 2)
        if status.retry_at_ms and status.state != "running":
            left_ms = status.retry_at_ms - now_ms
            yield pair("next start", f"in {span(left_ms)}" if left_ms > 0 else "now", 2)
        if status.name not in run_once:
            yield pair("ready", "yes" if status.ready else "no", 2)
        yield pair("restarts", status.restart_count, 2)
        if status.last_reason:
            yield pair("last exit", f"{status.last_reason}, exit code {status.last_exit_code}", 2)


def sources(container: spec_pb2.Container) -> Iterator[str]:
    """Yields a line for each of the container's image, module and process that is set."""
    if container.image:
        yield pair("image", container.image, 2)
    if container.module:
        yield pair("module", container.module, 2)
    if container.process:
        yield pair("process", command(container.process), 2)
