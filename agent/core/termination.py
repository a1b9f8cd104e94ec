"""Terminates a container gracefully: preStop hook, stop signal, then kill, all within one grace period.

As in Kubernetes, the hook's time counts against the grace period, and the stop that follows gets at least two seconds.
The start of the termination and the end of the hook are journaled, so a restarted agent continues with the remaining
time. A hook interrupted by that restart runs again. A failed hook is reported and delays nothing.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

from cloudless.agent.core import model as m
from cloudless.agent.core.model import ContainerTrack, Stage
from cloudless.agent.core.reducer import container_of
from cloudless.core.model import Assignment
from cloudless.core.replacing import replace
from cloudless.core.spec import Hook, HttpProbe, PreStop, Probe, WorkloadSpec

DEFAULT_GRACE_MS: Final = 10_000
# What a container gets to end in after a hook that used its grace up, or a stop that had to be repeated.
LEAST_GRACE_MS: Final = 2_000


def grace_ms(assignment: Assignment | None) -> int:
    """The whole time from the beginning of a stop to being killed."""
    return (assignment.spec.termination.grace_period_ms if assignment else 0) or DEFAULT_GRACE_MS


def hook_of(spec: WorkloadSpec, container: str) -> PreStop | None:
    """What precedes the request to stop this container. A page is asked for once: of the container that has the
    port, or of the first one where none says that it has. Init containers have only their own hooks."""
    hook = spec.termination.pre_stop
    if any(each.name == container for each in spec.init_containers):
        return None
    if hook is None or hook.http is None:
        return hook
    return hook if container == _owner(spec, hook.http) else None


def _owner(spec: WorkloadSpec, page: HttpProbe) -> str:
    for container in spec.containers:
        if any(page.port in (port.name, str(port.container_port)) for port in container.ports):
            return container.name
    return spec.containers[0].name


def begun(
    state: m.ReplicaState, track: ContainerTrack, cause: str, *, held: bool, now_ms: int, wall_ms: int
) -> ContainerTrack:
    """The container with its grace period running. Repeatable."""
    if track.stop_since_wall_ms:
        return track
    return replace(
        track,
        stage=Stage.STOPPING,
        stop_cause=cause,
        held=held,
        stop_since_wall_ms=max(1, wall_ms),
        stop_until_ms=now_ms + grace_ms(state.assignment),
    )


def advance(
    state: m.ReplicaState, track: ContainerTrack, cause: str, *, held: bool, now_ms: int, wall_ms: int
) -> tuple[ContainerTrack, m.RunPreStop | m.StopContainer | None]:
    """The next thing to do for a container that runs and shall not; None: wait until `retry_at_ms`. Repeatable."""
    grace = grace_ms(state.assignment)
    track = begun(state, track, cause, held=held, now_ms=now_ms, wall_ms=wall_ms)
    left = max(0, track.stop_until_ms - now_ms)
    container = container_of(state, track.name)
    if container is not None and container.pre_stop:
        return _own_hooks(track, container.pre_stop, address=state.address, now_ms=now_ms)
    hook = hook_of(state.assignment.spec, track.name) if state.assignment is not None else None
    if hook is not None and left and not track.pre_stop_done:
        if hook.exec is not None or hook.http is not None:
            check = Probe(http=hook.http, exec=hook.exec, timeout_ms=left)
            return replace(track, busy=True), m.RunPreStop(track.name, track.attempt, check, state.address)
        over_at_ms = track.stop_until_ms - max(0, grace - hook.sleep_ms)
        if now_ms < over_at_ms:
            return replace(track, retry_at_ms=over_at_ms), None
    least = LEAST_GRACE_MS if hook is not None else min(LEAST_GRACE_MS, grace)
    return replace(track, busy=True), m.StopContainer(track.name, max(left, least), track.stop_cause)


def _own_hooks(
    track: ContainerTrack, hooks: Sequence[Hook], *, address: str, now_ms: int
) -> tuple[ContainerTrack, m.RunPreStop | m.StopContainer | None]:
    """`advance` for a container with hooks of its own, which run in order instead of the workload's."""
    left = max(0, track.stop_until_ms - now_ms)
    while left and track.pre_stops_done < len(hooks):
        hook = hooks[track.pre_stops_done]
        if not hook.sleep_ms:
            check = Probe(http=hook.http, exec=hook.exec, timeout_ms=left)
            return replace(track, busy=True), m.RunPreStop(track.name, track.attempt, check, address)
        until_ms = track.pre_stop_sleep_until_ms or now_ms + min(hook.sleep_ms, left)
        if now_ms < until_ms:
            return replace(track, pre_stop_sleep_until_ms=until_ms, retry_at_ms=until_ms), None
        track = replace(track, pre_stops_done=track.pre_stops_done + 1, pre_stop_sleep_until_ms=0)
    return replace(track, busy=True), m.StopContainer(track.name, max(left, LEAST_GRACE_MS), track.stop_cause)
