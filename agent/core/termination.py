"""Terminates a container gracefully: preStop hook, stop signal, then kill, all within one grace period.

As in Kubernetes, the hook's time counts against the grace period, and the stop that follows gets at least two seconds.
The start of the termination and the end of the hook are journaled, so a restarted agent continues with the remaining
time. A hook interrupted by that restart runs again. A failed hook is reported and delays nothing.
"""

from collections.abc import Sequence
from typing import Final

from cloudless.agent.core import model as m
from cloudless.agent.core.model import ContainerTrack, Moment, Stage
from cloudless.agent.core.reducer import container_of
from cloudless.core.model import Assignment
from cloudless.core.replacing import replace
from cloudless.core.spec import Hook, HttpProbe, PreStop, Probe, WorkloadSpec

DEFAULT_GRACE_MS: Final = 10_000
# The minimum time to exit after a hook has used up the grace period, or when a stop is retried.
LEAST_GRACE_MS: Final = 2_000


def grace_ms(assignment: Assignment | None, container: str = "") -> int:
    """Returns the total time from the start of termination until the kill."""
    for stopped in assignment.stopped_containers if assignment else ():
        if stopped.name == container and stopped.grace_ms:
            return stopped.grace_ms
    return (assignment.spec.termination.grace_period_ms if assignment else 0) or DEFAULT_GRACE_MS


def hook_of(spec: WorkloadSpec, container: str) -> PreStop | None:
    """Returns the workload's preStop hook for this container, or None. An HTTP hook runs once: for the container that
    declares the port, or else for the first container. Init containers have only their own hooks."""
    hook = spec.termination.pre_stop
    if any(init.name == container for init in spec.init_containers):
        return None
    if hook is None or hook.http is None:
        return hook
    return hook if container == _owner(spec, hook.http) else None


def _owner(spec: WorkloadSpec, page: HttpProbe) -> str:
    """Returns the name of the container that declares the hook's port, or else that of the first container."""
    for container in spec.containers:
        if any(page.port in (port.name, str(port.container_port)) for port in container.ports):
            return container.name
    return spec.containers[0].name


def begun(state: m.ReplicaState, track: ContainerTrack, cause: str, *, held: bool, now: Moment) -> ContainerTrack:
    """Starts the container's grace period. Idempotent."""
    if track.stop_since_wall_ms:
        return track
    return replace(
        track,
        stage=Stage.STOPPING,
        stop_cause=cause,
        held=held,
        stop_since_wall_ms=max(1, now.wall_ms),
        stop_until_ms=now.monotonic_ms + grace_ms(state.assignment, track.name),
    )


def advance(
    state: m.ReplicaState, track: ContainerTrack, cause: str, *, held: bool, now: Moment
) -> tuple[ContainerTrack, m.RunPreStop | m.StopContainer | None]:
    """Returns the track and the next effect in terminating a running container; None: wait until `retry_at_ms`.
    Idempotent."""
    grace = grace_ms(state.assignment, track.name)
    track = begun(state, track, cause, held=held, now=now)
    left = max(0, track.stop_until_ms - now.monotonic_ms)
    container = container_of(state, track.name)
    if container is not None and container.pre_stop:
        return _own_hooks(track, container.pre_stop, address=state.address, now_ms=now.monotonic_ms)
    hook = hook_of(state.assignment.spec, track.name) if state.assignment is not None else None
    if hook is not None and left and not track.pre_stop_done:
        if hook.exec is not None or hook.http is not None:
            check = Probe(http=hook.http, exec=hook.exec, timeout_ms=left)
            return replace(track, busy=True), m.RunPreStop(track.name, track.attempt, check, state.address)
        over_at_ms = track.stop_until_ms - max(0, grace - hook.sleep_ms)
        if now.monotonic_ms < over_at_ms:
            return replace(track, retry_at_ms=over_at_ms), None
    least = LEAST_GRACE_MS if hook is not None else min(LEAST_GRACE_MS, grace)
    return replace(track, busy=True), m.StopContainer(track.name, max(left, least), track.stop_cause)


def _own_hooks(
    track: ContainerTrack, hooks: Sequence[Hook], *, address: str, now_ms: int
) -> tuple[ContainerTrack, m.RunPreStop | m.StopContainer | None]:
    """Advances the termination of a container with hooks of its own, which run in order instead of the workload's."""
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
