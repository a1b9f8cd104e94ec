"""Makes the updater's decisions. Pure.

    preparing --> trial --> committing --> Installed
        |           '-----> reverting ---> RolledBack
        '--> Refused

Each phase names one idempotent effect. The phase is durable before its effect starts, so the updater continues after a
power cut by repeating the effect.
"""

from collections.abc import Sequence
from dataclasses import dataclass
from typing import Final

from msgspec.structs import replace

from cloudless.core.model import UpgradeResult
from cloudless.release.installation import INSTALLED, REFUSED, ROLLED_BACK, Attempt, Health, Record

PREPARING: Final = "preparing"  # copy, verify and unpack
TRIAL: Final = "trial"  # switch to the candidate, restart, and wait for confirmations
COMMITTING: Final = "committing"  # make the candidate the known good release
REVERTING: Final = "reverting"  # switch back and restart

TRIAL_MS: Final = 5 * 60_000
TRIAL_MS_MIN: Final = 20_000
TRIAL_MS_MAX: Final = 8 * 60_000  # the stand-in of a stopped agent serves for 10 minutes
SETTLE_MS: Final = 10_000  # catches a daemon that confirms and then crashes
RESTARTS_MAX: Final = 3
INTERRUPTIONS_MAX: Final = 3  # the candidate itself may be what reboots the machine
MESSAGE_CHARS_MAX: Final = 2000


@dataclass(frozen=True, slots=True)
class Resumed:
    """The updater started and found an attempt. `current` is the release that the daemons start from."""

    current: str


@dataclass(frozen=True, slots=True)
class Prepared:
    version: str
    already_installed: bool = False


@dataclass(frozen=True, slots=True)
class Failed:
    reason: str
    message: str
    retryable: bool = False
    version: str = ""  # if it was verified in this phase
    role: str = ""  # whose log explains the failure


@dataclass(frozen=True, slots=True)
class Completed:
    """The effect of the phase succeeded."""


type Event = Resumed | Prepared | Failed | Completed


def advance(record: Record, event: Event) -> Record:
    """Returns the record after the event. Raises ValueError for an event that the phase cannot have."""
    attempt = record.attempt
    if attempt is None:
        raise ValueError(f"{event} without an attempt")
    phase = attempt.phase
    match event:
        case Resumed(current) if current not in (attempt.previous, attempt.candidate):
            superseded = Failed("Superseded", "the installer has installed another release", retryable=True)
            return _end(record, attempt, _result(attempt, REFUSED, superseded))
        case Resumed() if phase in (PREPARING, TRIAL):
            attempt = replace(attempt, interruptions=attempt.interruptions + 1)
            record = replace(record, attempt=attempt)
            if attempt.interruptions < INTERRUPTIONS_MAX:
                return record
            message = f"a reboot or crash interrupted the upgrade {attempt.interruptions} times"
            return advance(record, Failed("Interrupted", message, retryable=True))
        case Resumed():
            return record
        case Prepared(version, already_installed=True) if phase == PREPARING:
            return _end(record, attempt, UpgradeResult(attempt.request.id, version, INSTALLED))
        case Prepared(version) if phase == PREPARING:
            return replace(record, attempt=replace(attempt, phase=TRIAL, version=version))
        case Failed() if phase == PREPARING:
            return _end(record, attempt, _result(attempt, REFUSED, event))
        case Failed() if phase == TRIAL:
            result = _result(attempt, ROLLED_BACK, event)
            return replace(record, attempt=replace(attempt, phase=REVERTING, result=result))
        case Completed() if phase == TRIAL:
            return replace(record, attempt=replace(attempt, phase=COMMITTING))
        case Completed() if phase == COMMITTING:
            return _end(record, attempt, UpgradeResult(attempt.request.id, attempt.version, INSTALLED))
        case Completed() if phase == REVERTING and attempt.result is not None:
            return _end(record, attempt, attempt.result)
    raise ValueError(f"{event} in {attempt}")


def _result(attempt: Attempt, outcome: str, failed: Failed) -> UpgradeResult:
    """Returns the attempt's upgrade result, with the failure's reason and its shortened message."""
    message = failed.message.encode(errors="replace").decode()[:MESSAGE_CHARS_MAX]
    version = failed.version or attempt.version
    return UpgradeResult(attempt.request.id, version, outcome, failed.reason, message, failed.retryable)


def _end(record: Record, attempt: Attempt, result: UpgradeResult) -> Record:
    """Returns the record without an attempt, and with the result stored for the attempt's role."""
    return Record(None, {**record.results, attempt.role: result})


@dataclass(frozen=True, slots=True)
class Daemon:
    """Holds one observation of a role's unit."""

    role: str
    invocation: str  # systemd's id of its latest start
    running: bool = True
    failed: bool = False  # systemd does not restart it
    restarts: int = 0  # since the switch
    health: Health | None = None  # as read from its staging directory, possibly of an earlier start

    @property
    def waiting_for(self) -> str | None:
        """Returns what the daemon waits for: empty if it is healthy, and None if the running process has stated
        nothing."""
        current = self.running and self.health is not None and self.health.invocation == self.invocation
        return self.health.waiting_for if current and self.health is not None else None


@dataclass(frozen=True, slots=True)
class Watch:
    """Holds the progress of a trial. Its times do not advance while the machine is suspended."""

    deadline_ms: int
    healthy: tuple[str, ...] = ()  # the invocations that were all healthy at the last observation
    healthy_since_ms: int = 0


def start_watch(attempt: Attempt, *, now_ms: int) -> Watch:
    """Returns a watch that ends after the request's trial time, clamped to the allowed range."""
    return Watch(now_ms + min(max(attempt.request.trial_ms or TRIAL_MS, TRIAL_MS_MIN), TRIAL_MS_MAX))


def judge(watch: Watch, daemons: Sequence[Daemon], *, now_ms: int) -> Watch | Completed | Failed:
    """Returns the end of the trial, or its next state."""
    for daemon in daemons:
        if daemon.failed or daemon.restarts >= RESTARTS_MAX:
            return Failed("DoesNotStart", f"the new {daemon.role} does not start, or keeps exiting", role=daemon.role)
    if all(daemon.waiting_for == "" for daemon in daemons):
        invocations = tuple(daemon.invocation for daemon in daemons)
        if invocations != watch.healthy:
            return Watch(watch.deadline_ms, invocations, now_ms)
        return Completed() if now_ms - watch.healthy_since_ms >= SETTLE_MS else watch
    if now_ms < watch.deadline_ms:
        return Watch(watch.deadline_ms)
    for daemon in daemons:
        if daemon.waiting_for is None:
            return Failed("NotConfirmed", f"the new {daemon.role} did not confirm its health in time", role=daemon.role)
    waiting = next(daemon for daemon in daemons if daemon.waiting_for)
    message = f"the new {waiting.role} started, but the trial timed out: {(waiting.waiting_for or '')[:200]}"
    return Failed("NoCoordinator", message, retryable=True, role=waiting.role)
