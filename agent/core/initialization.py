"""Orders the init containers and sidecars of a replica, by the rules of Kubernetes.

A container starts only when every init container before it has *passed*: an ordinary one has exited with 0; a sidecar
has started and passed its hooks and startup probe. Passes are journaled, so a restarted agent runs nothing again. A
sidecar that restarts later delays no other container. Initialization is repeated after a reboot and when the sandbox
was lost, because its results may be gone. Sidecars stop last, in reverse order.
"""

from typing import Final

from cloudless.agent.core.containers import COMPLETED
from cloudless.agent.core.model import ContainerTrack, ReplicaState, Role, Stage
from cloudless.core.replacing import replace
from cloudless.core.spec import WorkloadSpec

INITIALIZING: Final = "Initializing"  # the reason of a container that waits for an init container

_ALIVE: Final = (Stage.RUNNING, Stage.STOPPING)


def roles_of(spec: WorkloadSpec) -> dict[str, Role]:
    """Returns the role of each container by name, in the order of their start."""
    roles = {container.name: Role.SIDECAR if container.sidecar else Role.INIT for container in spec.init_containers}
    return roles | {container.name: Role.MAIN for container in spec.containers}


def awaited(state: ReplicaState) -> ContainerTrack | None:
    """Returns the first init container that has not passed, or None if the replica is initialized."""
    return next((track for track in state.containers if track.role is not Role.MAIN and not track.passed), None)


def is_blocked(state: ReplicaState, track: ContainerTrack) -> bool:
    """Returns whether an earlier init container has not passed."""
    for earlier in state.containers:
        if earlier.name == track.name or earlier.role is Role.MAIN:
            break
        if not earlier.passed:
            return True
    return False


def is_finished(state: ReplicaState) -> bool:
    """Returns whether all containers other than init containers have exited permanently."""
    return all(track.stage is Stage.EXITED for track in state.containers if track.role is Role.MAIN)


def stops_later(state: ReplicaState, track: ContainerTrack, *, failed_stops_max: int) -> bool:
    """Returns whether this sidecar waits for a later container to exit. Containers that cannot be stopped are
    ignored."""
    if track.role is not Role.SIDECAR:
        return False
    position = [other.name for other in state.containers].index(track.name)
    return any(
        later.stage is Stage.STARTING or (later.stage in _ALIVE and later.start_failures < failed_stops_max)
        for later in state.containers[position + 1 :]
    )


def progress(state: ReplicaState) -> str:
    """Formats the progress of initialization as kubectl does, such as `Init:1/2`."""
    passed = [track.passed for track in state.containers if track.role is not Role.MAIN]
    return f"Init:{sum(passed)}/{len(passed)}"


def advanced(state: ReplicaState) -> ReplicaState:
    """Marks the init containers that have passed. In a finished replica, marks waiting sidecars as exited."""
    if not state.containers or state.containers[0].role is Role.MAIN:
        return state
    finished, later_runs = is_finished(state), False
    stopped = bool(state.held) and not state.freezes
    tracks = []
    for track in reversed(state.containers):
        tracks.append(_advanced(track, later_runs=later_runs, finished=finished, held=stopped))
        later_runs = later_runs or track.stage in _ALIVE
    return replace(state, containers=tuple(reversed(tracks)))


def _advanced(track: ContainerTrack, *, later_runs: bool, finished: bool, held: bool) -> ContainerTrack:
    """Returns an init container's or sidecar's track with `passed` updated. `later_runs` proves that it passed, even if
    the agent was killed before journaling that."""
    if track.role is Role.MAIN:
        return track
    if finished and track.stage is Stage.WAITING:
        return replace(track, stage=Stage.EXITED, passed=True, reason=COMPLETED, message="", retry_at_wall_ms=0)
    if track.role is Role.INIT:
        if later_runs and track.stage is Stage.WAITING:
            return replace(track, stage=Stage.EXITED, passed=True, reason=COMPLETED, message="", retry_at_wall_ms=0)
        return replace(track, passed=track.stage is Stage.EXITED and not track.terminal_failure)
    if later_runs or (track.stage is Stage.RUNNING and track.probes.started):
        return replace(track, passed=True)
    return replace(track, passed=False) if held and track.stage is Stage.WAITING else track


def restarted(state: ReplicaState) -> ReplicaState:
    """Resets all init containers to run again. No change if the replica has ended or a container is running."""
    if state.stopping or state.failed or is_finished(state):
        return state
    if any(track.terminal_failure or track.stage in _ALIVE for track in state.containers):
        return state
    return replace(state, containers=tuple(map(_reset, state.containers)))


def _reset(track: ContainerTrack) -> ContainerTrack:
    """Returns the track as not passed, with an exited init container waiting to run again."""
    if track.role is Role.INIT and track.stage is Stage.EXITED:
        return replace(track, stage=Stage.WAITING, passed=False, failures=0, retry_at_ms=0, reason="", message="")
    return replace(track, passed=False)
