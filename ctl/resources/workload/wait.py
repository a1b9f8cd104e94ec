"""Waits until workloads are available, complete or deleted."""

import time
from collections.abc import Callable, Collection, Iterator
from typing import TYPE_CHECKING, Any, Final

from cloudless.api import rpc
from cloudless.api.v1 import control_pb2
from cloudless.ctl.app import App
from cloudless.ctl.arguments import duration_ms
from cloudless.ctl.client.client import deadline
from cloudless.ctl.client.watch import follow
from cloudless.ctl.output.formats import field_word
from cloudless.ctl.output.progress import Progress
from cloudless.ctl.resources.replica.calls import WatchedReplicas, list_replicas
from cloudless.ctl.resources.replica.status import replica_status
from cloudless.ctl.resources.workload import stability
from cloudless.ctl.resources.workload import status as verdicts
from cloudless.errors import CloudlessError, DeadlineExceeded, FailedPrecondition, NotFound, Unplaceable
from cloudless.wording import counted

if TYPE_CHECKING:
    from cloudless.api.v1 import types_pb2

Key = tuple[str, str]  # namespace, name
EXPLAINED_MAX: Final = 5
_LAST_LOOK_MS: Final = 2_000  # the time allowed for the last stability check, even past the timeout


def available(
    app: App,
    keys: Collection[Key],
    *,
    timeout_ms: int,
    done: Callable[[Any], None],
    check: Callable[[Any], None] = lambda workload: None,
) -> None:
    """Waits until each workload is available (`verdicts.is_available`) and its containers have stayed up (`stability`),
    calling `done` for each. `check` sees each change of the others, and may raise to end the wait.

    Raises FailedPrecondition (RolloutFailed, RolledBack, RunFailed) as soon as one cannot become available without
    intervention. On timeout, raises Unplaceable if a replica fits nowhere, else DeadlineExceeded. Each names the cause.
    Raises NotFound if a workload is deleted meanwhile.
    """

    def is_available(workload: Any) -> bool:
        """Calls `check` on the workload, and returns whether it is available."""
        check(workload)
        return verdicts.is_available(workload)

    _until_stable(app, keys, is_available, timeout_ms=timeout_ms, done=done)


def print_available(app: App, workload: types_pb2.Workload) -> None:
    """Prints one line: the state of a job's runs, or that the workload has completed or is available."""
    name, status = f"workload/{workload.metadata.name}", workload.status
    if verdicts.has_runs(workload):
        app.print(f"{name} is {verdicts.status(workload).lower()}: {status.message}")
    elif verdicts.is_complete(workload):
        app.print(f"{name} has completed")
    else:
        app.print(f"{name} is available ({status.ready} of {status.desired} ready)")


def rolled_out(app: App, key: Key, *, timeout_ms: int) -> None:
    """Waits until the workload is available or its rollout needs manual action. Raises as `available`."""

    def settled(workload: types_pb2.Workload) -> bool:
        """Returns whether the workload is available, or its rollout waits for a command."""
        return verdicts.is_available(workload) or bool(verdicts.pending_command(workload))

    _until_stable(app, [key], settled, timeout_ms=timeout_ms, done=lambda workload: None)


def complete(app: App, key: Key, *, timeout_ms: int) -> None:
    """Waits until `verdicts.is_complete` holds. Raises as `available`."""
    _until(app, [key], verdicts.is_complete, timeout_ms=timeout_ms, done=lambda workload: None, of_runs=True)


def stopped(app: App, keys: Collection[Key], *, timeout_ms: int, done: Callable[[object], None]) -> None:
    """Waits until no replica of these stopped workloads may still run. Raises DeadlineExceeded, and FailedPrecondition
    if one is started meanwhile."""
    left = dict.fromkeys(keys, "not seen")
    noted: set[Key] = set()
    with Progress(app) as progress:
        try:
            for message in _workloads(app, keys, timeout_ms, on_relist=lambda: None):
                workload = message.workload
                left.pop((message.deleted_namespace, message.deleted_name), None)
                if (key := (workload.metadata.namespace, workload.metadata.name)) in left:
                    left[key] = workload.status.message
                    if not workload.stopped_by:
                        raise FailedPrecondition(f"workload/{key[1]} was started meanwhile", reason="WorkloadStarted")
                    if verdicts.status(workload) == "Stopped":
                        del left[key]
                        progress.clear()
                        done(workload)
                    elif "unreachable" in left[key] and key not in noted:
                        noted.add(key)
                        progress.clear()
                        app.note(f"note: workload/{key[1]} is {left[key]}; the stop continues if you interrupt this")
                if not left:
                    return
                progress.show(f"stopping {', '.join(name for _, name in list(left)[:EXPLAINED_MAX])}")
        except DeadlineExceeded:
            still = "".join(f"\n  workload/{name}: {why}" for (_, name), why in list(left.items())[:EXPLAINED_MAX])
            remedy = "the stop continues; an unreachable node stops its replicas when it reconnects"
            raise DeadlineExceeded(f"not stopped yet:{still}", reason="NotStopped", remedy=remedy) from None


def _until_stable(
    app: App, keys: Collection[Key], condition: Callable[[Any], bool], *, timeout_ms: int, done: Callable[[Any], None]
) -> None:
    """Waits until `condition` holds for each workload and its containers have stayed up. If the timeout expires during
    the stability check, the wait fails only if a container has not stayed up."""
    text = app.environment.get(stability.STABLE_VARIABLE)
    stable_ms = 0 if text == "0" else duration_ms(text, stability.STABLE_VARIABLE) if text else stability.STABLE_MS
    end_ms = app.clock.monotonic_ms() + timeout_ms
    since: dict[Key, int] = {}
    holds: dict[Key, stability.StabilityWindow] = {}
    held: dict[Key, Any] = {}
    warned: set[Key] = set()

    def reached(workload: types_pb2.Workload) -> None:
        """Calls `done` for a workload that has met the condition, unless it must first be watched for stability."""
        key = workload.metadata.namespace, workload.metadata.name
        if stable_ms and not verdicts.has_runs(workload) and verdicts.is_available(workload):
            replicas = list_replicas(app, namespace=key[0], workload=key[1])
            now_ms, wall_ms = app.clock.monotonic_ms(), app.clock.now_ms()
            hold = stability.hold(holds.get(key), replicas, stable_ms=stable_ms, now_ms=now_ms, wall_ms=wall_ms)
            holds[key] = hold
            if hold.until_ms > now_ms and (now_ms < end_ms or hold.disturbed):
                held[key] = workload
                return
        done(workload)

    _until(app, keys, condition, timeout_ms=timeout_ms, done=reached, since=since, warned=warned)
    while held:
        now_ms = app.clock.monotonic_ms()
        if now_ms >= end_ms and (restarted := [key for key in held if holds[key].disturbed]):
            raise _timeout_error(app, restarted, held, timeout_ms)
        with Progress(app) as progress:
            progress.show(f"checking that {', '.join(f'workload/{name}' for _, name in sorted(held)[:3])} stays up")
            time.sleep(max(0, min(end_ms, *(holds[key].until_ms for key in held)) - now_ms) / 1000)
        left, left_ms = list(held), max(_LAST_LOOK_MS, end_ms - app.clock.monotonic_ms())
        held.clear()
        _until(app, left, condition, timeout_ms=timeout_ms, done=reached, since=since, warned=warned, left_ms=left_ms)


def _until(
    app: App,
    keys: Collection[Key],
    condition: Callable[[Any], bool],
    *,
    timeout_ms: int,
    done: Callable[[Any], None],
    of_runs: bool = False,
    since: dict[Key, int] | None = None,
    warned: set[Key] | None = None,
    left_ms: int = 0,
) -> None:
    """Watches the workloads until `condition` holds for each, calling `done` then. `since`: the generations at the
    start of the wait. `left_ms`: the remaining timeout; 0 means all of it."""
    left = set(keys)
    latest: dict[Key, Any] = {}
    since = {} if since is None else since
    with Progress(app) as progress:
        try:
            for message in _workloads(app, keys, left_ms or timeout_ms, on_relist=latest.clear):
                if message.HasField("workload"):
                    workload = message.workload
                    key = workload.metadata.namespace, workload.metadata.name
                    latest[key] = workload
                    if warned is not None and key in left and key not in warned and _warning(workload):
                        warned.add(key)  # at once, because it matters most if the wait fails
                        progress.clear()
                        app.note_once(f"warning: workload/{key[1]}: {workload.warning}")
                    first = since.setdefault(key, workload.generation)
                    if key in left and (failure := verdicts.failure(workload, since_generation=first, of_runs=of_runs)):
                        progress.clear()
                        raise failure
                    if key in left and condition(workload):
                        left.discard(key)
                        progress.clear()
                        done(workload)
                elif message.deleted_name and (message.deleted_namespace, message.deleted_name) in left:
                    raise _gone(message.deleted_name)
                elif message.synced:
                    for _, name in sorted(left - set(latest)):
                        raise _gone(name)
                if not left:
                    return
                progress.show(_summary(left, latest))
        except DeadlineExceeded:
            progress.clear()
            raise _timeout_error(app, left, latest, timeout_ms) from None


def _warning(workload: types_pb2.Workload) -> str:
    """Returns the workload's warning; empty while a generation is prepared, because it is that of the previous one."""
    return "" if workload.HasField("preparation") else workload.warning


def _workloads(
    app: App, keys: Collection[Key], timeout_ms: int, *, on_relist: Callable[[], None]
) -> Iterator[control_pb2.WatchWorkloadsResponse]:
    """Yields the watch messages of these workloads: watched by name where there is one, else by namespace."""
    namespaces = {namespace for namespace, _ in keys}
    options = control_pb2.ListOptions(
        namespace=next(iter(namespaces)) if len(namespaces) == 1 else "", all_namespaces=len(namespaces) != 1
    )
    name = next(iter(keys))[1] if len(keys) == 1 else ""

    def request(revision: int) -> Any:
        return control_pb2.WatchWorkloadsRequest(options=options, name=name, from_revision=revision)

    left_ms = deadline(app.clock, timeout_ms)
    return follow(app.client, rpc.WatchWorkloads, request, left_ms=left_ms, on_relist=on_relist)


def _summary(left: Collection[Key], latest: dict[Key, types_pb2.Workload]) -> str:
    """Returns a progress line: the number of workloads awaited, or the status of the only one."""
    if len(left) > 1:
        return f"waiting for {len(left)} workloads"
    (key,) = left
    workload = latest.get(key)
    if workload is None:
        return f"waiting for workload/{key[1]}"
    status = workload.status
    if verdicts.has_runs(workload):
        return f"workload/{key[1]}: {status.message or 'no run yet'}"
    text = f"workload/{key[1]}: {status.ready} of {status.desired} ready, {status.updated} updated"
    return f"{text} ({status.message})" if status.message else text


def _gone(name: str) -> CloudlessError:
    """Returns the error for a workload that was deleted during the wait."""
    return NotFound(f"workload {name!r} was deleted while waiting", reason="WorkloadNotFound")


def _timeout_error(
    app: App, left: Collection[Key], latest: dict[Key, types_pb2.Workload], timeout_ms: int
) -> CloudlessError:
    """Returns the error that explains why the workloads are not available, from their replicas."""
    from cloudless.ctl.output.times import span

    reasons: list[str] = []
    words: list[str] = []
    placed = True
    for namespace, name in sorted(left)[:EXPLAINED_MAX]:
        workload = latest.get((namespace, name))
        state = "not seen"
        if workload:
            status = workload.status
            state = f"{status.ready} of {status.desired} ready, {status.updated} of generation {workload.generation}"
            if verdicts.has_runs(workload):
                state = status.message or "no run yet"
            if word := verdicts.pending_command(workload):
                words.append(f"`{word}`")
                state += f"; {workload.rollout.message}"
        reasons.append(f"workload/{name}: {state}")
        for replica in list_replicas(app, namespace=namespace, workload=name)[:EXPLAINED_MAX]:
            ready = field_word(replica.status, "phase") == "Ready"
            if ready and not replica.stopping and replica.status.restart_count:
                cause = replica.status.message or f"restarted {counted(replica.status.restart_count, 'time')}"
                reasons.append(f"replica/{replica.id}: {cause}")
                continue
            if replica.stopping or (ready and workload and replica.generation == workload.generation):
                continue
            nowhere = not replica.node_id and replica.status.reason == "Unplaceable"
            placed = placed and not nowhere
            why = replica.placement.summary if not replica.node_id else replica.status.message
            if ready:
                why = f"still of generation {replica.generation}"
            reasons.append(f"replica/{replica.id}: {replica_status(replica)}{f': {why}' if why else ''}")
        told = workload and verdicts.has_runs(workload)
        if workload and not told and workload.status.message and reasons[-1].startswith("workload/"):
            reasons[-1] += f": {workload.status.message}"
    more = f"\n  and {len(left) - EXPLAINED_MAX} more" if len(left) > EXPLAINED_MAX else ""
    message = f"not available after {span(timeout_ms)}:\n  " + "\n  ".join(reasons) + more
    name = sorted(left)[0][1]
    remedy = f"`cloudlessctl describe workload {name}` shows details; the coordinator keeps trying"
    first = latest.get(sorted(left)[0])
    if first and first.status.reason and (problem := verdicts.problem(first, app.clock.now_ms())):
        remedy = f"{problem.next_step}; the coordinator keeps trying"
    if words:
        remedy = f"continue it with {', '.join(words)}"
    if not placed:
        return Unplaceable(message, reason="Unplaceable", remedy=remedy)
    return DeadlineExceeded(message, reason="NotAvailable", remedy=remedy)


def gone(app: App, key: Key, *, timeout_ms: int) -> None:
    """Waits until a workload and its last replica are gone. Raises DeadlineExceeded."""
    namespace, name = key
    options = control_pb2.ListOptions(namespace=namespace)

    def request(revision: int) -> Any:
        return control_pb2.WatchWorkloadsRequest(options=options, name=name, from_revision=revision)

    def replicas(revision: int) -> control_pb2.WatchReplicasRequest:
        return control_pb2.WatchReplicasRequest(options=options, workload=name, from_revision=revision)

    left_ms = deadline(app.clock, timeout_ms)
    deleting = True
    with Progress(app) as progress:
        progress.show(f"waiting for workload/{name} to be gone")
        try:
            present: set[str] = set()
            for message in follow(app.client, rpc.WatchWorkloads, request, left_ms=left_ms, on_relist=present.clear):
                if message.HasField("workload"):
                    present.add(name)
                    deleting = message.workload.deleting
                if message.deleted_name or (message.synced and not present):
                    break
            deleting = True
            there = WatchedReplicas()
            for change in follow(app.client, rpc.WatchReplicas, replicas, left_ms=left_ms, on_relist=there.forget):
                if change.HasField("replica"):
                    there.replicas[change.replica.id] = change.replica
                there.take(change)
                if there.is_empty:
                    return
                progress.show(f"workload/{name}: {len(there.replicas)} replicas are stopping")
        except DeadlineExceeded:
            left = list_replicas(app, namespace=namespace, workload=name)
            still = "".join(
                f"\n  replica/{replica.id}: {replica_status(replica)} on {replica.node_id or 'no node'}"
                for replica in left
            )
            raise DeadlineExceeded(
                f"workload/{name} is not gone yet{still}",
                reason="NotGone",
                remedy="removal continues; an unreachable node removes its replicas when it reconnects"
                if deleting
                else f"it has not been deleted: run `cloudlessctl delete workload {name}`",
            ) from None
