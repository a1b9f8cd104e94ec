"""Applies an event to a replica's state. `replica` decides the next action."""

from typing import Final

from cloudless.agent.core import backoff, containers, initialization, probes
from cloudless.agent.core import model as m
from cloudless.agent.core.model import ContainerTrack, Event, Moment, ReplicaState, SandboxStage, Stage
from cloudless.agent.runtime_api import ContainerState, ContainerView, SandboxView
from cloudless.core.model import Assignment
from cloudless.core.replacing import replace
from cloudless.core.spec import Container, WorkloadSpec, all_containers

STORAGE_LIMIT_EXCEEDED: Final = "StorageLimitExceeded"
_OPERATION_DELAYS: Final = backoff.Delays(initial_ms=1_000, max_ms=60_000)


def fold(state: ReplicaState, event: Event, *, now: Moment) -> ReplicaState:
    """Returns the replica's state after the event."""
    match event:
        case m.AssignmentChanged(assignment):
            return follow(state, assignment)
        case m.Unassigned(reason):
            return replace(state, stopping=True, stop_reason=state.stop_reason or reason)
        case m.Evicted(reason, message):
            return _evict(state, reason=reason, message=message)
        case m.SpaceNeeded():
            return replace(state, clearing=True) if state.failed and is_evicted(state) else state
        case m.Held(reason, message, freeze):
            return replace(_with_freeze(state, freeze, now=now), held=reason, held_message=message)
        case m.Released():
            return replace(_with_freeze(state, False, now=now), held="", held_message="")
        case m.MarkedDirty():
            return replace(state, dirty=True)
        case m.Observed(view):
            # A requested observation may predate a hint that arrived meanwhile. An unrequested observation is current.
            state = replace(state, dirty=state.dirty and state.observing, observing=False)
            return _observe(state, view, now=now)
        case m.SandboxReady(view):
            ready = replace(state, sandbox=SandboxStage.PRESENT, sandbox_failures=0, retry_at_ms=0, reason="")
            return replace(ready, message="", address=view.address, ports=view.ports)
        case m.SandboxRemoved():
            removed = replace(state, address="", ports=())
            if state.stopping:
                return replace(removed, sandbox=SandboxStage.GONE)
            # An evicted replica is reported as failed until its coordinator stops it.
            return replace(removed, sandbox=SandboxStage.ABSENT, dirty=True)
        case m.ImageAwaited(name, reason, message):
            track = track_of(state, name)
            if track is None or track.stage is not Stage.STARTING or not track.busy:
                return state
            return with_track(state, replace(track, image_reason=reason, image_message=message))
        case m.OperationFailed():
            return _operation_failed(state, event, now=now)
        case m.ContainerStarted(view):
            track = track_of(state, view.name)
            if track is None:
                return state
            return with_track(state, _started(state, track, view, now=now))
        case m.ContainerStopped(name):
            track = track_of(state, name)
            if track is None:
                return state
            # The next observation shows any exit and its code. If the container still runs, the stop is retried.
            return replace(with_track(state, _stop_again_later(track, now=now)), dirty=True)
        case m.PreStopFinished(name, attempt, _, _):
            track = track_of(state, name)
            if track is None or track.attempt != attempt or track.stage is not Stage.STOPPING or track.pre_stop_done:
                return state
            container, done = container_of(state, name), track.pre_stops_done + 1
            is_last = container is None or done >= len(container.pre_stop)
            return with_track(state, replace(track, busy=False, pre_stops_done=done, pre_stop_done=is_last))
        case m.ProbeFinished(name, attempt, kind, ok, detail):
            track, container = track_of(state, name), container_of(state, name)
            if track is None or container is None or track.attempt != attempt or track.stage is not Stage.RUNNING:
                return state
            age = max(0, containers.age_ms(track, wall_ms=now.wall_ms) - state.frozen_ms)
            check = track.probes.track(kind)
            if ok is False and (state.freezes or (check is not None and check.due_at_ms <= state.thawed_at_ms)):
                ok = None  # a frozen program cannot answer
            checked = probes.record(
                track.probes, container, kind, ok=ok, detail=detail, now_ms=now.monotonic_ms, age_ms=age
            )
            return with_track(state, replace(track, probes=checked))
        case m.TimerFired():
            return state


def _with_freeze(state: ReplicaState, freezes: bool, *, now: Moment) -> ReplicaState:
    """Returns the state frozen or thawed, with the time spent frozen accounted for."""
    if freezes == state.freezes:
        return state
    if freezes:
        return replace(state, freezes=True, frozen_at_ms=now.monotonic_ms)
    frozen_ms = state.frozen_ms + now.monotonic_ms - state.frozen_at_ms
    return replace(state, freezes=False, thawed_at_ms=now.monotonic_ms, frozen_ms=frozen_ms)


def follow(state: ReplicaState, assignment: Assignment) -> ReplicaState:
    """Returns the state with a changed assignment. Changed config maps make failed starts retry at once."""
    if state.assignment is not None and state.assignment.config_maps != assignment.config_maps:
        # A container that could not start may have been waiting for these config maps.
        refused = (track for track in state.containers if track.stage is Stage.WAITING and track.start_failures)
        for track in refused:
            state = with_track(state, replace(track, retry_at_ms=0, retry_at_wall_ms=0))
    if not assignment.stopping:
        return replace(state, assignment=assignment)
    reason = state.stop_reason or assignment.stop_reason
    return replace(state, assignment=assignment, stopping=True, stop_reason=reason)


def _evict(state: ReplicaState, *, reason: str, message: str) -> ReplicaState:
    """Records the eviction on the containers, whose facts are journaled. Ignores ended and stopping replicas."""
    over = all(track.stage is Stage.EXITED for track in state.containers)
    if state.assignment is None or state.stopping or state.failed or over:
        return state
    tracks = tuple(replace(track, evicted_reason=reason, evicted_message=message) for track in state.containers)
    return replace(state, containers=tracks)


def _observe(state: ReplicaState, view: SandboxView | None, *, now: Moment) -> ReplicaState:
    """Returns the state updated from the runtime's view of the sandbox and its containers."""
    if state.sandbox in (SandboxStage.PREPARING, SandboxStage.REMOVING, SandboxStage.GONE):
        return state
    sandbox = SandboxStage.ABSENT if view is None else SandboxStage.PRESENT
    if sandbox is not state.sandbox:
        state = replace(state, sandbox=sandbox, sandbox_failures=0, retry_at_ms=0)
        if not state.failed:
            state = replace(state, reason="", message="")
    state = replace(state, address=view.address if view else "", ports=view.ports if view else ())
    views = {container.name: container for container in view.containers} if view else {}
    is_lost = view is None or any(track.rebooted for track in state.containers)
    if state.assignment is None:  # an orphaned sandbox: only the view lists its containers
        names = [track.name for track in state.containers]
        state = replace(
            state, containers=state.containers + tuple(ContainerTrack(n) for n in sorted(views) if n not in names)
        )
    for track in state.containers:
        seen = containers.observed(
            track, rules_of(state), container_of(state, track.name), views.get(track.name), now=now
        )
        state = with_track(state, seen)
    return initialization.restarted(state) if is_lost else state


def _operation_failed(state: ReplicaState, event: m.OperationFailed, *, now: Moment) -> ReplicaState:
    """Records a failed sandbox or container operation, and schedules its retry or fails the replica."""
    state = replace(state, dirty=state.dirty or event.ambiguous)
    if not event.container:
        failures = state.sandbox_failures + 1
        wait = backoff.delay_ms(_OPERATION_DELAYS, failures=failures, jitter=now.jitter)
        removing = state.sandbox is SandboxStage.REMOVING
        final = state.failed and not state.stopping  # keep the original failure reason
        return replace(
            state,
            sandbox=SandboxStage.PRESENT if removing else SandboxStage.ABSENT,
            sandbox_failures=failures,
            retry_at_ms=now.monotonic_ms + wait,
            reason=state.reason if final else event.reason,
            message=state.message if final else event.message,
            failed=state.failed or (event.permanent and not removing and not state.stopping),
        )
    track = track_of(state, event.container)
    if track is None:
        return state
    if track.stage is Stage.STOPPING:
        return with_track(state, _stop_again_later(track, now=now))
    refused = containers.start_refused(
        track,
        reason=event.reason,
        message=event.message,
        permanent=event.permanent,
        delays=_OPERATION_DELAYS if event.for_image else delays_of(state),
        now=now,
    )
    return with_track(state, replace(refused, requested_volumes=event.requested_volumes))


def _stop_again_later(track: ContainerTrack, *, now: Moment) -> ContainerTrack:
    """Returns the track with one more failure, not busy, and a backoff before its next stop attempt."""
    failures = track.start_failures + 1
    wait = backoff.delay_ms(_OPERATION_DELAYS, failures=failures, jitter=now.jitter)
    return replace(track, busy=False, start_failures=failures, retry_at_ms=now.monotonic_ms + wait)


def _started(state: ReplicaState, track: ContainerTrack, view: ContainerView, *, now: Moment) -> ContainerTrack:
    """Returns the track after the runtime answered a start."""
    match view.state:
        case ContainerState.RUNNING:
            container = container_of(state, view.name)
            return containers.running(replace(track, busy=False), container, view, now=now)
        case ContainerState.EXITED if view.attempt > track.ended_attempt:
            return containers.ended(track, rules_of(state), view, now=now)
        case _:
            return containers.start_refused(
                track,
                reason="NotStarted",
                message="the runtime created the container but did not start it",
                permanent=False,
                delays=delays_of(state),
                now=now,
            )


def note_failure(state: ReplicaState) -> ReplicaState:
    """Fails the replica if it was evicted or a container failed permanently. It is then replaced as a whole."""
    if state.failed or state.stopping:
        return state
    for track in state.containers:
        if track.evicted_reason:
            return replace(state, failed=True, reason=track.evicted_reason, message=track.evicted_message)
        if track.stage is Stage.EXITED and track.terminal_failure:
            message = f"{track.name}: {track.message or f'exit code {track.exit_code}'}"
            return replace(state, failed=True, reason=track.reason, message=message)
    return state


def delays_of(state: ReplicaState) -> backoff.Delays:
    """Returns the restart backoff delays of the replica's spec, or the defaults without an assignment."""
    return backoff.from_spec(state.assignment.spec.restart_policy.backoff) if state.assignment else backoff.DEFAULT


def rules_of(state: ReplicaState) -> WorkloadSpec | None:
    """Returns the spec whose restart policy applies, or None if nothing is restarted any more."""
    return None if state.stopping or state.failed or state.assignment is None else state.assignment.spec


def container_of(state: ReplicaState, name: str) -> Container | None:
    found = all_containers(state.assignment.spec) if state.assignment else ()
    return next((container for container in found if container.name == name), None)


def track_of(state: ReplicaState, name: str) -> ContainerTrack | None:
    return next((track for track in state.containers if track.name == name), None)


def with_track(state: ReplicaState, track: ContainerTrack) -> ReplicaState:
    """Returns the state with the container track of the same name replaced."""
    changed = tuple(track if old.name == track.name else old for old in state.containers)
    return state if changed == state.containers else replace(state, containers=changed)


def is_stopped(state: ReplicaState, track: ContainerTrack) -> bool:
    """Returns whether a user has stopped this container alone. That never holds for the first one."""
    if (assignment := state.assignment) is None or not assignment.stopped_containers:
        return False
    is_named = any(stopped.name == track.name for stopped in assignment.stopped_containers)
    return is_named and track.role is m.Role.MAIN and track.name != assignment.spec.containers[0].name


def is_frozen(state: ReplicaState) -> bool:
    """Returns whether the running containers are to be frozen. A container that is being stopped gets its grace
    period."""
    if not state.freezes or state.stopping or state.failed or initialization.is_finished(state):
        return False
    stages = {track.stage for track in state.containers}
    return Stage.RUNNING in stages and Stage.STOPPING not in stages


def is_evicted(state: ReplicaState) -> bool:
    """Returns whether any of the replica's containers has an eviction reason."""
    return any(track.evicted_reason for track in state.containers)


def loses_files(state: ReplicaState) -> bool:
    """Returns whether the replica was evicted for the space that its files take, so that no successor gets them."""
    return state.clearing or any(track.evicted_reason == STORAGE_LIMIT_EXCEEDED for track in state.containers)


def any_busy(state: ReplicaState) -> bool:
    """Returns whether any of the replica's containers has an operation in progress."""
    return any(track.busy for track in state.containers)
