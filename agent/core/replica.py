"""Implements one replica's reconcile step: level-triggered, idempotent, one decision at a time.

`step` applies the event to the state, then decides the next action from the state alone. A lost or duplicate event is
therefore harmless: the next resync gives the same result. Invariants:

- Nothing starts before the runtime has been listed. A listing can miss only an exit, and another listing follows.
- At most one operation runs per container, and one per sandbox.
- A run's number (`attempt`) is used once. The next start has a higher number, unless the runtime reported that the
  start did not happen.
- A container that has exited permanently stays exited across restarts of the agent and the device. Only init containers
  run again after a reboot.
- Init containers run first and in order, and sidecars stop last (`initialization`).
- A held replica runs nothing and keeps its state. It resumes when released.
- A frozen replica is held with its containers. Nothing is started or probed, and only a stop that has begun goes on.
- A container that a user has stopped waits in the same way, and does not count for the replica's phase.
- Stopping is irreversible: containers get their grace period, then the sandbox is removed, then the replica is gone.
- An evicted replica keeps its sandbox until the coordinator removes it, unless the node needs the space.
"""

from collections.abc import Iterable
from functools import partial
from typing import Final

from cloudless.agent.core import backoff, containers, initialization, lifecycle, probes, termination
from cloudless.agent.core import model as m
from cloudless.agent.core.model import ContainerTrack, Effect, Event, Moment, ReplicaState, SandboxStage, Stage
from cloudless.agent.core.reducer import (
    any_busy,
    container_of,
    fold,
    follow,
    is_evicted,
    is_stopped,
    loses_files,
    note_failure,
    with_track,
)
from cloudless.agent.core.status import phase_of, status_of
from cloudless.core.containers.container_stops import STOPPED_BY_USER
from cloudless.core.model import Assignment
from cloudless.core.replacing import replace

# After this many failed stops the sandbox is removed, which kills its containers.
_STOPS_BEFORE_REMOVAL: Final = 3
_REPLICA_FAILED: Final = "ReplicaFailed"


def assigned(
    assignment: Assignment, facts: Iterable[m.ContainerFacts] = (), *, now_ms: int, wall_ms: int, rebooted: bool = False
) -> ReplicaState:
    """Returns a replica's state from its assignment and journaled facts, before the first observation. `rebooted`: the
    device has rebooted since the facts were written."""
    delays = backoff.from_spec(assignment.spec.restart_policy.backoff)
    grace = partial(termination.grace_ms, assignment)
    known = {
        f.name: containers.restored(f, delays, grace_ms=grace(f.name), now_ms=now_ms, wall_ms=wall_ms) for f in facts
    }
    tracks = tuple(
        replace(known.get(name, ContainerTrack(name)), rebooted=rebooted, role=role)
        for name, role in initialization.roles_of(assignment.spec).items()
    )
    state = ReplicaState(assignment.replica_id, assignment, containers=tracks, since_wall_ms=wall_ms)
    return follow(note_failure(state), assignment)


def unknown(replica_id: str, *, wall_ms: int) -> ReplicaState:
    """Returns the state of an orphaned sandbox, which is stopped and removed."""
    return ReplicaState(replica_id, None, stopping=True, stop_reason="Unassigned", since_wall_ms=wall_ms)


def step(
    state: ReplicaState, event: Event, *, now_ms: int, wall_ms: int, jitter: float
) -> tuple[ReplicaState, tuple[Effect, ...]]:
    """Returns the state after `event`, and the effects to execute. `now_ms` is monotonic, `jitter` in [0, 1).

    Raises only on a bug (`lifecycle.IllegalTransition`).
    """
    now = Moment(now_ms, wall_ms, jitter)
    folded = initialization.advanced(note_failure(fold(state, event, now=now)))
    # Act on an observation that may predate a hint, then request another. Discarding it would make a replica that
    # produces hints continuously impossible to stop.
    again = folded.dirty and isinstance(event, m.Observed) and folded.sandbox is not SandboxStage.GONE
    decided, operations = _decide(replace(folded, dirty=False) if again else folded, now=now)
    if again:
        decided, operations = replace(decided, observing=True), [*operations, m.Observe()]
    after = lifecycle.move(state.phase, phase_of(decided), context=f"replica {state.replica_id}, after {event!r}")
    if after is not state.phase:
        decided = replace(decided, phase=after, since_wall_ms=wall_ms)
    return decided, (*_announcements(state, decided, event, now_ms=now_ms), *operations)


def wake_at_ms(state: ReplicaState) -> int | None:
    """Returns when to send TimerFired if no other event comes first, always after the last step; None for no timer."""
    if state.dirty or state.observing or state.sandbox not in (SandboxStage.ABSENT, SandboxStage.PRESENT):
        return None
    idle = [track for track in state.containers if not track.busy]
    if state.sandbox is SandboxStage.ABSENT:
        over = (
            state.stopping
            or state.failed
            or state.held
            or all(track.stage is Stage.EXITED for track in state.containers)
        )
        return None if over or len(idle) < len(state.containers) else state.retry_at_ms
    times: list[int] = []
    for track in idle:
        running = track.stage in (Stage.RUNNING, Stage.STOPPING)
        if _leaves(state) and track.start_failures >= _STOPS_BEFORE_REMOVAL:
            continue
        if _only_waits(state) and track.stage is not Stage.STOPPING:
            continue
        over = state.stopping or state.failed or bool(state.held) or initialization.is_finished(state)
        over = over or is_stopped(state, track)
        if (track.stage is Stage.WAITING and initialization.is_blocked(state, track)) or (
            over and _stops_later(state, track)
        ):
            continue  # this container waits for a change of another container
        if (track.stage is Stage.WAITING and not over) or (running and (over or track.stage is Stage.STOPPING)):
            times.append(track.retry_at_ms)
        elif track.stage is Stage.RUNNING:
            times += (
                due for due in (probes.wake_at_ms(track.probes), track.unstable_until_ms or None) if due is not None
            )
    if not times and _leaves(state) and len(idle) == len(state.containers):
        times.append(state.retry_at_ms)
    return min(times, default=None)


def _leaves(state: ReplicaState) -> bool:
    """Returns whether the replica's sandbox is to be removed."""
    return state.stopping or state.clearing


def _only_waits(state: ReplicaState) -> bool:
    """Returns whether a hold freezes the replica, and so leaves its containers alive."""
    return state.freezes and _is_held(state) and not initialization.is_finished(state)


def _stops_later(state: ReplicaState, track: ContainerTrack) -> bool:
    """Returns whether a sidecar must wait for other containers to stop first."""
    return initialization.stops_later(state, track, failed_stops_max=_STOPS_BEFORE_REMOVAL)


def _decide(state: ReplicaState, *, now: Moment) -> tuple[ReplicaState, list[Effect]]:
    """Returns the next state and effects: observe, stop, prepare the sandbox, run, or nothing."""
    if state.sandbox is SandboxStage.GONE:
        return state, []
    if state.observing:
        return state, []  # one observation at a time
    if state.dirty:
        return replace(state, dirty=False, observing=True), [m.Observe()]
    if state.stopping:
        return _decide_stop(state, now=now)
    if state.failed:
        cause = state.reason if is_evicted(state) else _REPLICA_FAILED
        if state.clearing and state.sandbox is SandboxStage.PRESENT:
            return _clear(state, cause, now=now)
        return _stop_running(state, cause, now=now)
    if state.held and (_only_waits(state) or not state.freezes):
        return _stop_running(state, state.held, now=now)
    if initialization.is_finished(state):  # only sidecars may still run
        return _stop_running(state, containers.COMPLETED, now=now)
    if state.sandbox is SandboxStage.ABSENT and now.monotonic_ms >= state.retry_at_ms and not any_busy(state):
        assert state.assignment is not None
        return replace(state, sandbox=SandboxStage.PREPARING), [m.EnsureSandbox(state.assignment)]
    if state.sandbox is SandboxStage.PRESENT:
        return _decide_run(state, now=now)
    return state, []


def _decide_run(state: ReplicaState, *, now: Moment) -> tuple[ReplicaState, list[Effect]]:
    """Returns the new state, with the effects that start, stop and probe the replica's containers."""
    assignment = state.assignment
    assert assignment is not None, "only what is assigned runs"
    effects: list[Effect] = []
    state = _after_sleeps(state, now=now)
    for track in state.containers:
        if 0 < track.unstable_until_ms <= now.monotonic_ms:
            state = with_track(state, replace(track, unstable_until_ms=0))
    for track in state.containers:
        if track.busy or now.monotonic_ms < track.retry_at_ms:
            continue
        match track.stage:
            case Stage.WAITING if not (initialization.is_blocked(state, track) or is_stopped(state, track)):
                attempt = track.attempt + 1
                state = with_track(
                    state, replace(track, stage=Stage.STARTING, busy=True, image_reason="", image_message="")
                )
                effects.append(m.StartContainer(assignment, track.name, attempt))
            case Stage.STOPPING:
                state, stop = _stop(state, track, track.stop_cause, now=now)
                effects += stop
            case Stage.RUNNING if is_stopped(state, track):
                state, stop = _stop(state, track, STOPPED_BY_USER, now=now)
                effects += stop
            case Stage.RUNNING if (kind := probes.failed(track.probes)) is not None:
                state, stop = _stop(state, track, containers.FAILURE_OF[kind], now=now)
                effects += stop
            case Stage.RUNNING:
                checked, due = probes.take_due(track.probes, now_ms=now.monotonic_ms)
                state = with_track(state, replace(track, probes=checked))
                effects += _probe_effects(state, track, due)
            case _:
                pass
    return state, effects


def _after_sleeps(state: ReplicaState, *, now: Moment) -> ReplicaState:
    """Completes the postStart sleep hooks that have elapsed, which may let a sidecar pass."""
    for track in state.containers:
        if track.stage is Stage.RUNNING and track.probes.hook and (container := container_of(state, track.name)):
            age_ms = containers.age_ms(track, wall_ms=now.wall_ms)
            slept = probes.after_sleeps(track.probes, container, now_ms=now.monotonic_ms, age_ms=age_ms)
            state = initialization.advanced(with_track(state, replace(track, probes=slept)))
    return state


def _probe_effects(state: ReplicaState, track: ContainerTrack, due: Iterable[probes.ProbeKind]) -> list[Effect]:
    container = container_of(state, track.name)
    if container is None:
        return []
    found = [(kind, probes.check_of(track.probes, container, kind)) for kind in due]
    return [m.RunProbe(track.name, track.attempt, kind, probe, state.address) for kind, probe in found if probe]


def _decide_stop(state: ReplicaState, *, now: Moment) -> tuple[ReplicaState, list[Effect]]:
    """Marks a stopping replica without a sandbox as gone, or returns the effects that clear it away."""
    if state.sandbox is SandboxStage.ABSENT and not any_busy(state):
        return replace(state, sandbox=SandboxStage.GONE), []
    if state.sandbox is not SandboxStage.PRESENT:
        return state, []
    return _clear(state, state.stop_reason or "Stopping", now=now)


def _clear(state: ReplicaState, cause: str, *, now: Moment) -> tuple[ReplicaState, list[Effect]]:
    """Stops the running containers, and removes the sandbox once they have stopped or cannot be stopped."""
    state, effects = _stop_running(state, cause, now=now)
    blocked = any(
        track.busy or (track.stage in (Stage.RUNNING, Stage.STOPPING) and track.start_failures < _STOPS_BEFORE_REMOVAL)
        for track in state.containers
    )
    if not effects and not blocked and now.monotonic_ms >= state.retry_at_ms:
        return replace(state, sandbox=SandboxStage.REMOVING), [m.RemoveSandbox(loses_files(state))]
    return state, effects


def _stop_running(state: ReplicaState, cause: str, *, now: Moment) -> tuple[ReplicaState, list[Effect]]:
    """Returns the new state and the effects that stop the running containers whose turn has come."""
    effects: list[Effect] = []
    for track in state.containers:
        if track.busy or track.stage not in (Stage.RUNNING, Stage.STOPPING) or now.monotonic_ms < track.retry_at_ms:
            continue
        if track.start_failures >= _STOPS_BEFORE_REMOVAL and _leaves(state):
            continue
        if track.stage is Stage.RUNNING and _only_waits(state):
            continue
        if _stops_later(state, track):  # a sidecar's wait counts against the replica's grace period
            waiting = termination.begun(state, track, cause, held=_is_held(state), now=now)
            state = with_track(state, waiting)
            continue
        state, stop = _stop(state, track, cause, now=now)
        effects += stop
    return state, effects


def _is_held(state: ReplicaState) -> bool:
    """Returns whether the replica is held, and neither failed nor stopping."""
    return bool(state.held) and not state.failed and not state.stopping


def _stop(state: ReplicaState, track: ContainerTrack, cause: str, *, now: Moment) -> tuple[ReplicaState, list[Effect]]:
    """Takes the next step in stopping one container, and returns the new state and its effect, if any."""
    track, effect = termination.advance(state, track, cause, held=_is_held(state), now=now)
    return with_track(state, track), [effect] if effect is not None else []


def _announcements(before: ReplicaState, after: ReplicaState, event: Event, *, now_ms: int) -> list[Effect]:
    """Returns the effects that announce, journal and report the difference between two states."""
    effects: list[Effect] = []
    earlier = {track.name: track for track in before.containers}
    for track in after.containers:
        was = earlier.get(track.name)
        if was is not None and track.ended_attempt > was.ended_attempt:
            restarts = track.stage is not Stage.EXITED and not after.stopping
            delay = max(0, track.retry_at_ms - now_ms) if restarts else 0
            effects.append(
                m.AnnounceEnd(
                    track.name, track.ended_attempt, track.last_reason, track.exit_code, restarts, delay_ms=delay
                )
            )
    if isinstance(event, m.ProbeFinished) and event.ok is False:
        effects.append(m.AnnounceProbeFailure(event.container, event.kind, event.detail))
    if isinstance(event, m.PreStopFinished):
        stopped = earlier.get(event.container)
        if stopped is not None and stopped.attempt == event.attempt and not stopped.pre_stop_done:
            effects.append(m.AnnouncePreStop(event.container, event.ok is True, event.detail))
    facts = tuple(containers.facts_of(track) for track in after.containers)
    if after.assignment is not None and facts != tuple(containers.facts_of(track) for track in before.containers):
        effects.append(m.SaveFacts(facts))
    status = status_of(after)
    if after.phase is not before.phase:
        effects.append(m.AnnouncePhase(before.phase, after.phase, status.reason, status.message))
    if after.sandbox is SandboxStage.GONE:
        if before.sandbox is not SandboxStage.GONE:
            effects.append(m.ReportGone())
    elif status != status_of(before):
        effects.append(m.ReportStatus(status))
    return effects
