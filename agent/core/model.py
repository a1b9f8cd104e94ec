"""Defines the agent's state of one replica, the events that change it, and the effects that it requests.

Events are named in the past tense, effects as imperatives. Times named `*_at_ms` are monotonic unless marked "wall".
The wall clock is used only for reporting and to compute how long a run lasted.
"""

from dataclasses import dataclass
from enum import StrEnum
from typing import Final, NamedTuple

from cloudless.agent.core.probes import ContainerProbes, ProbeKind
from cloudless.agent.runtime_api import ContainerView, SandboxView
from cloudless.core.model import Assignment, PortBinding, ReplicaPhase, ReplicaStatus
from cloudless.core.quick import quick_frozen
from cloudless.core.spec import Probe


class Moment(NamedTuple):
    """Holds the clocks and the randomness of one step."""

    monotonic_ms: int
    wall_ms: int
    jitter: float  # in [0, 1)


class Stage(StrEnum):
    WAITING = "waiting"  # to be started, not before retry_at_ms
    STARTING = "starting"  # a start is in flight
    RUNNING = "running"
    STOPPING = "stopping"  # a stop is in flight, or its outcome is not yet observed
    EXITED = "exited"  # exited permanently, by policy or by failure


class Role(StrEnum):
    MAIN = "main"
    INIT = "init"  # runs to completion before later containers start
    SIDECAR = "sidecar"  # an init container that keeps running


class SandboxStage(StrEnum):
    UNKNOWN = "unknown"  # not observed yet
    ABSENT = "absent"
    PREPARING = "preparing"
    PRESENT = "present"
    REMOVING = "removing"
    GONE = "gone"  # removed permanently; the final stage


@quick_frozen
class ContainerTrack:
    """Holds the state of one container of the replica. `attempt` numbers its runs from 0; -1: never started."""

    name: str
    stage: Stage = Stage.WAITING
    attempt: int = -1  # the latest run
    ended_attempt: int = -1  # the latest run whose exit was counted; at most `attempt`
    failures: int = 0  # exits since the last run that lasted long enough to reset the backoff
    unstable_until_ms: int = 0  # with RUNNING after a crash loop: when the run counts as stable; 0: it is stable
    start_failures: int = 0  # consecutive starts (or stops) that had no effect
    retry_at_ms: int = 0  # the earliest time of the next start or stop
    retry_at_wall_ms: int = 0  # with WAITING: the next start by the wall clock; 0: as soon as possible
    busy: bool = False  # a start or stop is in flight
    terminal_failure: bool = False  # with EXITED: it failed permanently
    reason: str = ""
    message: str = ""
    exit_code: int = 0
    started_at_wall_ms: int = 0
    finished_at_wall_ms: int = 0
    image_digest: str = ""
    tag_digest: str = ""
    image_port: int = 0
    wrote_files: bool = False  # as of the end of the latest run
    has_image_volumes: bool = False
    last_reason: str = ""
    last_exit_code: int = 0
    stop_cause: str = ""  # with STOPPING: the cause of the stop
    stop_since_wall_ms: int = 0  # with STOPPING: when the stop began
    stop_until_ms: int = 0  # with STOPPING: when the grace period ends
    pre_stop_done: bool = False  # with STOPPING: the last hook has ended, successfully or not
    pre_stops_done: int = 0  # with STOPPING: how many of the container's own hooks have ended
    pre_stop_sleep_until_ms: int = 0  # with STOPPING: when the current sleep hook ends; 0: there is none
    held: bool = False  # with STOPPING: it is stopped because its replica is held, and starts again afterwards
    evicted_reason: str = ""  # set on all containers of an evicted replica
    evicted_message: str = ""
    requested_volumes: tuple[str, ...] = ()  # volume paths that the latest failed start requested
    rebooted: bool = False  # the device has rebooted since the last observation; the next one clears this
    image_reason: str = ""  # with STARTING: the reason for the wait; with RUNNING: IMAGE_NOTED or empty
    image_message: str = ""
    probes: ContainerProbes = ContainerProbes()
    role: Role = Role.MAIN
    passed: bool = False  # this init container has passed, so later containers may start


@quick_frozen
class ContainerFacts:
    """Holds the journaled state of a container. It survives agent restarts and the loss of the runtime's state."""

    name: str
    attempt: int = -1
    ended_attempt: int = -1
    failures: int = 0
    exited: bool = False
    terminal_failure: bool = False
    reason: str = ""
    exit_code: int = 0
    last_reason: str = ""
    last_exit_code: int = 0
    started: bool = False  # run `attempt` had passed its startup probe
    ready: bool = False  # run `attempt` was ready
    evicted_reason: str = ""
    evicted_message: str = ""
    retry_at_wall_ms: int = 0  # the time of the next start; 0 in facts written by older agents
    message: str = ""  # details of `reason`, once the latest run has ended
    # The progress of stopping run `attempt`, while its exit has not been observed.
    stop_since_wall_ms: int = 0
    stop_cause: str = ""
    held: bool = False
    pre_stop_done: bool = False
    pre_stops_done: int = 0
    passed: bool = False
    hooks_done: int = 0  # the number of postStart hooks that succeeded in run `attempt`
    wrote_files: bool = False
    has_image_volumes: bool = False


@quick_frozen
class ReplicaState:
    """Holds the state of one replica. `assignment` is None for an orphaned sandbox, which is only removed."""

    replica_id: str
    assignment: Assignment | None
    stopping: bool = False
    stop_reason: str = ""
    sandbox: SandboxStage = SandboxStage.UNKNOWN
    sandbox_failures: int = 0
    retry_at_ms: int = 0  # the earliest time of the next sandbox operation
    reason: str = ""  # the reason of the last sandbox failure, or of the replica's final failure
    message: str = ""
    failed: bool = False  # the replica has failed permanently
    clearing: bool = False  # with `failed`: remove the sandbox once no container runs
    held: str = ""  # the CamelCase reason why the replica may not run for now; empty: it may
    held_message: str = ""
    freezes: bool = False  # with `held`: its containers are frozen instead of stopped
    frozen_at_ms: int = 0  # with `freezes`: since when
    thawed_at_ms: int = -1  # when the latest freeze ended; -1: there was none
    frozen_ms: int = 0  # the length of all freezes that have ended
    dirty: bool = True  # something changed, and a pending observation may miss the change
    observing: bool = False  # an observation was requested and is pending
    containers: tuple[ContainerTrack, ...] = ()
    address: str = ""
    ports: tuple[PortBinding, ...] = ()
    phase: ReplicaPhase = ReplicaPhase.ASSIGNED
    since_wall_ms: int = 0  # when the phase began


@dataclass(frozen=True, slots=True)
class AssignmentChanged:
    assignment: Assignment


@dataclass(frozen=True, slots=True)
class Unassigned:
    reason: str


@dataclass(frozen=True, slots=True)
class Evicted:
    """The node evicts the replica: it fails permanently, stops gracefully and is rescheduled."""

    reason: str
    message: str


@dataclass(frozen=True, slots=True)
class SpaceNeeded:
    """The node is low on disk: an evicted replica's sandbox is removed and its status kept. Others ignore this."""


@dataclass(frozen=True, slots=True)
class Held:
    """Stops the replica gracefully and starts nothing until Released. This does not count as a failure. With
    `freeze`, its containers are frozen instead, and go on where they were."""

    reason: str
    message: str
    freeze: bool = False


@dataclass(frozen=True, slots=True)
class Released:
    """Ends a hold: the replica may run."""


@dataclass(frozen=True, slots=True)
class MarkedDirty:
    """The runtime hinted at a change, or a resync is due."""


@dataclass(frozen=True, slots=True)
class Observed:
    """Carries the runtime's current view of the sandbox; None: the sandbox does not exist."""

    view: SandboxView | None


@dataclass(frozen=True, slots=True)
class SandboxReady:
    view: SandboxView


@dataclass(frozen=True, slots=True)
class ContainerStarted:
    view: ContainerView


@dataclass(frozen=True, slots=True)
class ContainerStopped:
    container: str


@dataclass(frozen=True, slots=True)
class PreStopFinished:
    container: str
    attempt: int
    ok: bool | None  # None: the hook could not run
    detail: str = ""


@dataclass(frozen=True, slots=True)
class SandboxRemoved:
    pass


@dataclass(frozen=True, slots=True)
class ImageAwaited:
    """A start is waiting for the container's image. `reason` (CamelCase) and `message` give the progress. The reason
    `IMAGE_NOTED` ends the wait; its message says where the image came from, and is shown for the run that follows."""

    container: str
    reason: str
    message: str


IMAGE_NOTED: Final = "ImageNoted"


@dataclass(frozen=True, slots=True)
class OperationFailed:
    """An effect failed. `permanent`: it can never succeed; `ambiguous`: it may have taken effect anyway."""

    container: str  # empty for a sandbox operation
    reason: str
    message: str
    permanent: bool = False
    ambiguous: bool = True
    for_image: bool = False  # the image is missing: retry soon, regardless of earlier failures
    requested_volumes: tuple[str, ...] = ()  # paths of the container's image that need a volume first


@dataclass(frozen=True, slots=True)
class ProbeFinished:
    container: str
    attempt: int
    kind: ProbeKind
    ok: bool | None  # None: the check could not be made
    detail: str = ""


@dataclass(frozen=True, slots=True)
class TimerFired:
    pass


Event = (
    AssignmentChanged
    | Unassigned
    | Evicted
    | SpaceNeeded
    | Held
    | Released
    | MarkedDirty
    | Observed
    | SandboxReady
    | ContainerStarted
    | ContainerStopped
    | PreStopFinished
    | SandboxRemoved
    | ImageAwaited
    | OperationFailed
    | ProbeFinished
    | TimerFired
)


@dataclass(frozen=True, slots=True)
class Observe:
    """Requests an observation of the sandbox. Observed answers it."""


@dataclass(frozen=True, slots=True)
class EnsureSandbox:
    """Requests that the sandbox exist. SandboxReady or OperationFailed answers it."""

    assignment: Assignment


@dataclass(frozen=True, slots=True)
class StartContainer:
    """Requests a container's start. ContainerStarted or OperationFailed answers it."""

    assignment: Assignment
    container: str
    attempt: int


@dataclass(frozen=True, slots=True)
class RunPreStop:
    """Requests one run of a preStop hook, for `probe.timeout_ms` at most. PreStopFinished always answers it."""

    container: str
    attempt: int
    probe: Probe  # an exec or http probe
    address: str


@dataclass(frozen=True, slots=True)
class StopContainer:
    """Requests a container's stop. ContainerStopped or OperationFailed answers it."""

    container: str
    grace_ms: int
    cause: str


@dataclass(frozen=True, slots=True)
class RemoveSandbox:
    """Requests the sandbox's removal. SandboxRemoved or OperationFailed answers it."""

    frees_space: bool = False  # its files are deleted even if a successor could continue with them


@dataclass(frozen=True, slots=True)
class RunProbe:
    """Requests one run of a check. ProbeFinished always answers it."""

    container: str
    attempt: int
    kind: ProbeKind
    probe: Probe
    address: str


@dataclass(frozen=True, slots=True)
class ReportStatus:
    status: ReplicaStatus


@dataclass(frozen=True, slots=True)
class ReportGone:
    """The replica has been completely removed from the node."""


@dataclass(frozen=True, slots=True)
class SaveFacts:
    """Requests that these facts be kept across restarts of the agent and the device."""

    containers: tuple[ContainerFacts, ...]


@dataclass(frozen=True, slots=True)
class AnnouncePhase:
    """Describes a phase transition to log and count."""

    before: ReplicaPhase
    after: ReplicaPhase
    reason: str
    message: str


@dataclass(frozen=True, slots=True)
class AnnounceEnd:
    """A container's run ended; `restarts` says whether another follows, not before `delay_ms`."""

    container: str
    attempt: int
    reason: str
    exit_code: int
    restarts: bool
    delay_ms: int


@dataclass(frozen=True, slots=True)
class AnnouncePreStop:
    """A container's hook ended."""

    container: str
    ok: bool
    detail: str


@dataclass(frozen=True, slots=True)
class AnnounceProbeFailure:
    container: str
    kind: ProbeKind
    detail: str


Operation = EnsureSandbox | StartContainer | StopContainer | RemoveSandbox
Check = RunProbe | RunPreStop
Announcement = AnnouncePhase | AnnounceEnd | AnnouncePreStop | AnnounceProbeFailure
Effect = Observe | Operation | Check | ReportStatus | ReportGone | SaveFacts | Announcement
