"""Derives a replica's status report from its state."""

from cloudless.agent.core import initialization, probes
from cloudless.agent.core.containers import CRASH_LOOP, instability
from cloudless.agent.core.health_checks import UNHEALTHY
from cloudless.agent.core.model import IMAGE_NOTED, ContainerTrack, ReplicaState, Role, SandboxStage, Stage
from cloudless.agent.core.reducer import is_frozen, is_stopped, loses_files
from cloudless.core.batch import FROZEN
from cloudless.core.containers.container_stops import STOPPED_BY_USER
from cloudless.core.model import ContainerStatus, ReplicaPhase, ReplicaStatus
from cloudless.core.translated.image_volumes import REQUESTED


def phase_of(state: ReplicaState) -> ReplicaPhase:
    """Returns the replica's phase, derived from its sandbox, its containers and their readiness."""
    tracks = state.containers
    if state.stopping:
        return ReplicaPhase.STOPPING
    if state.failed:
        return ReplicaPhase.FAILED
    if tracks and all(track.stage is Stage.EXITED for track in tracks):
        return ReplicaPhase.SUCCEEDED
    if state.sandbox is SandboxStage.UNKNOWN:
        return state.phase
    if state.sandbox in (SandboxStage.ABSENT, SandboxStage.PREPARING):
        return ReplicaPhase.PREPARING
    if tracks and initialization.is_finished(state):  # its sidecars are being stopped
        return ReplicaPhase.RUNNING
    tracks = _wanted(state)
    if not all(track.stage is Stage.EXITED or _started(track) for track in tracks) or initialization.awaited(state):
        return ReplicaPhase.STARTING
    is_ready = all(_ready(track) for track in tracks if track.role is not Role.INIT)
    return ReplicaPhase.READY if is_ready and not is_frozen(state) else ReplicaPhase.RUNNING


def status_of(state: ReplicaState) -> ReplicaStatus:
    """Builds the replica's status report, with init containers last. The supervisor fills in `runtime`."""
    reason, message = _why(state)
    tracks = sorted(state.containers, key=lambda track: track.role is not Role.MAIN)
    return ReplicaStatus(
        phase=state.phase,
        reason=reason,
        message=message,
        address=state.address,
        containers=tuple(_container(state, track) for track in tracks),
        ports=state.ports,
        since_ms=state.since_wall_ms,
        restart_count=sum(max(0, track.attempt) for track in state.containers),
    )


def _wanted(state: ReplicaState) -> tuple[ContainerTrack, ...]:
    """Returns the containers that no user has stopped."""
    return tuple(track for track in state.containers if not is_stopped(state, track))


def _blocked(state: ReplicaState, track: ContainerTrack) -> str:
    """Returns why the container may not start: a user stopped it, or it awaits initialization; else empty."""
    if is_stopped(state, track):
        return STOPPED_BY_USER
    is_blocked = track.stage is Stage.WAITING and initialization.is_blocked(state, track)
    return initialization.INITIALIZING if is_blocked else ""


def _started(track: ContainerTrack) -> bool:
    return track.stage is Stage.RUNNING and track.probes.started


def _ready(track: ContainerTrack) -> bool:
    return track.stage is Stage.RUNNING and probes.ready(track.probes)


def _why(state: ReplicaState) -> tuple[str, str]:
    """Returns the reason and message of the replica's status."""
    if state.stopping:
        return state.stop_reason, state.message
    if is_frozen(state):
        return FROZEN, f"frozen: {state.held_message}"
    if state.held and not state.failed and state.phase is not ReplicaPhase.SUCCEEDED:
        return state.held, state.held_message
    if state.reason:
        return state.reason, state.message
    for track in _wanted(state):
        if _blocked(state, track):
            break
        if _awaits_image(track):
            return track.image_reason, f"{track.name}: {track.image_message}"
        if track.reason and (track.stage is not Stage.EXITED or track.terminal_failure):
            return track.reason, f"{track.name}: {track.message}" if track.message else ""
    for track in state.containers:
        if unstable := instability(track):
            return CRASH_LOOP, f"{track.name}: {unstable}"
    if state.phase is ReplicaPhase.STARTING and (awaited := initialization.awaited(state)) is not None:
        return initialization.progress(
            state
        ), f"waiting for init container {awaited.name}{_startup_probe_detail(awaited)}"
    for track in state.containers:
        if track.stage is Stage.RUNNING and track.probes.health_check and track.probes.readiness is not None:
            if not probes.ready(track.probes) and (detail := track.probes.readiness.detail):
                reason = UNHEALTHY if probes.is_unhealthy(track.probes) else "NotReady"
                return reason, f"{track.name}: health check: {detail}"
        elif track.stage is Stage.RUNNING and not probes.ready(track.probes):
            kind = probes.ProbeKind.READINESS if track.probes.started else probes.ProbeKind.STARTUP
            checked = track.probes.track(kind)
            if checked is not None and checked.detail:
                return "NotReady", f"{track.name}: {kind} probe: {checked.detail}"
    if state.phase is ReplicaPhase.SUCCEEDED:
        return "Completed", ""
    return "", ""


def _startup_probe_detail(track: ContainerTrack) -> str:
    checked = track.probes.startup
    return f": startup probe: {checked.detail}" if checked is not None and checked.detail else ""


def _awaits_image(track: ContainerTrack) -> bool:
    return track.stage is Stage.STARTING and track.image_reason not in ("", IMAGE_NOTED)


def _container(state: ReplicaState, track: ContainerTrack) -> ContainerStatus:
    held = state.held or _blocked(state, track)
    running = track.stage in (Stage.RUNNING, Stage.STOPPING)
    exited = track.stage is Stage.EXITED
    waits_because = held if track.stage is Stage.WAITING and held else track.reason
    message = "" if running else track.message
    if _awaits_image(track):
        waits_because, message = track.image_reason, track.image_message
    elif running and track.image_reason == IMAGE_NOTED:
        message = track.image_message
    completed = exited and track.role is not Role.MAIN and not track.terminal_failure  # causes no restart
    unhealthy = UNHEALTHY if probes.is_unhealthy(track.probes) else ""
    if unstable := instability(track):
        unhealthy, message = CRASH_LOOP, unstable
    return ContainerStatus(
        name=track.name,
        state="running" if running else "exited" if exited else "waiting",
        reason=(track.stop_cause or unhealthy) if running else waits_because,
        exit_code=track.exit_code if exited else 0,
        restart_count=max(0, track.attempt),
        started_at_ms=track.started_at_wall_ms,
        finished_at_ms=track.finished_at_wall_ms,
        ready=_ready(track) and track.role is not Role.INIT,
        image_digest=track.image_digest,
        tag_digest=track.tag_digest,
        image_port=track.image_port,
        last_reason="" if completed else track.last_reason,
        last_exit_code=track.last_exit_code,
        message=message,
        # Set only in a crash loop, so that retries of a failed start do not each cause a status report.
        retry_at_ms=0 if running or exited or held or track.start_failures else track.retry_at_wall_ms,
        requested_volumes=track.requested_volumes if track.reason == REQUESTED else (),
        wrote_files=track.wrote_files and not running and not loses_files(state),
        has_image_volumes=track.has_image_volumes,
    )
