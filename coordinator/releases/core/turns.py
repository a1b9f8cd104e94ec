"""Follows each machine's turn to its end, from the machine's reports.

A node first only receives the bundle. It is asked to install after the log says so; a broken link or a new leader can
therefore never hide an installation. A turn ends in one of three ways:

- The machine keeps the release.
- A setback: the release is not known to be at fault, and the machine is retried later.
- The upgrade stops: the release failed, or the machine may be broken.
"""

from dataclasses import dataclass
from typing import Final

from cloudless.coordinator.releases.core.draft import Draft
from cloudless.coordinator.releases.core.machines import Machine, Stage
from cloudless.coordinator.releases.core.upgrade import UpgradePhase, UpgradeSetback, UpgradeTurn
from cloudless.core.model import Severity, UpgradeResult
from cloudless.core.replacing import replace

SILENT: Final = "MachineSilent"  # the one stop that ends without a user: when the machine reports again
RETURN_MS: Final = 10 * 60_000  # to unpack, to try the release and to roll back
BUSY_MS_MAX: Final = 30 * 60_000  # of a machine that is online and still installs
REPORT_MS: Final = 30_000  # for the report of a machine that has connected, or that has a new leader
ATTEMPTS: Final = 3
SETBACKS_MAX: Final = 200
_RETRY_MS_MIN: Final = 15_000
_RETRY_MS_MAX: Final = 6 * 3600_000
_MESSAGE_MAX: Final = 300


@dataclass(frozen=True, slots=True)
class Delivery:
    """Describes how the leader's channel to a node ended. Without a `reason`, the node has the bundle."""

    reason: str = ""
    message: str = ""


def follow(draft: Draft, turn: UpgradeTurn, delivery: Delivery | None, *, leading_ms: int) -> None:
    """Advances or ends one turn in the draft, from the machine's report and the delivery's outcome. `leading_ms`: how
    long the deciding coordinator has been the leader."""
    machine = draft.machines.get(turn.machine)
    if machine is None:  # it was removed
        _end(draft, turn)
    elif not turn.installing:
        _follow_transfer(draft, turn, machine, delivery)
    elif machine.status.installing != turn.request_id and (result := _result(machine, turn)) is not None:
        _conclude(draft, turn, machine, result)
    elif delivery is not None and delivery.reason and machine.status.installing != turn.request_id:
        _end(draft, turn)
        _set_back(draft, machine, delivery.reason, delivery.message)
    elif turn.since_ms > draft.facts.now_ms + RETURN_MS:  # a wrong clock wrote it
        draft.set_turn(turn.machine, replace(turn, since_ms=draft.facts.now_ms))
    elif leading_ms >= REPORT_MS and draft.facts.now_ms >= turn.since_ms + RETURN_MS:
        _overdue(draft, turn, machine)


def _result(machine: Machine, turn: UpgradeTurn) -> UpgradeResult | None:
    """Returns the result that the machine reports for this turn, or None."""
    result = machine.status.result
    return result if result is not None and result.request_id == turn.request_id else None


def _follow_transfer(draft: Draft, turn: UpgradeTurn, machine: Machine, delivery: Delivery | None) -> None:
    """Moves a transferring turn on to installation once delivered, or ends it if it failed or is no longer wanted."""
    before = draft.upgrade
    draft.set_turn(turn.machine, None)
    draft.set_setback(turn.machine, None)
    wanted = draft.standing(machine).stage is Stage.PENDING  # it may have left, or lost mains power
    draft.upgrade = before
    if not wanted:
        draft.set_turn(turn.machine, None)
    elif delivery is not None and delivery.reason:
        draft.set_turn(turn.machine, None)
        _set_back(draft, machine, delivery.reason, delivery.message)
    elif delivery is not None:
        install(draft, turn)


def install(draft: Draft, turn: UpgradeTurn) -> None:
    """Marks the turn as installing in the draft, and emits an event."""
    draft.set_turn(turn.machine, replace(turn, installing=True, since_ms=draft.facts.now_ms))
    draft.emit("installing", f"installs {turn.release}", machine=turn.machine)


def _conclude(draft: Draft, turn: UpgradeTurn, machine: Machine, result: UpgradeResult) -> None:
    """Ends a turn by its result: records the success, schedules a retry, or stops the upgrade."""
    _end(draft, turn)
    if turn.release != draft.release.id:
        return
    if result.outcome == "Installed":
        draft.set_setback(machine.name, None)
        draft.emit("installed", f"runs {turn.release}", machine=machine.name)
        if machine.is_node and machine.status.arch not in draft.upgrade.proven:
            draft.change(proven=(*draft.upgrade.proven, machine.status.arch))
            draft.current = True
        return
    rolled_back = result.outcome == "RolledBack"
    what = f"{machine.name} {'rolled back' if rolled_back else 'refused the release'}: {result.message}"
    before = draft.upgrade.setback(machine.name) or UpgradeSetback()
    # A release that breaks the network looks like a dead link, so such retries have a limit.
    rollbacks = before.rollbacks + 1 if rolled_back else 0
    tries = rollbacks if machine.is_node else before.failures + 1
    if not result.retryable or (tries >= ATTEMPTS and not _is_excused(draft, machine)):
        draft.stop(result.reason, what, machine=machine.name)
    else:
        _set_back(draft, machine, result.reason, result.message, rolled_back=rolled_back)


def _overdue(draft: Draft, turn: UpgradeTurn, machine: Machine) -> None:
    """Ends an overdue turn, schedules a retry or stops the upgrade, unless it is worth waiting."""
    now_ms = draft.facts.now_ms
    if machine.online and abs(now_ms - machine.since_ms) < REPORT_MS:
        return
    if turn.release != draft.release.id or (not machine.online and _is_excused(draft, machine)):
        _end(draft, turn)
    elif machine.online and machine.status.installing != turn.request_id:
        _end(draft, turn)
        _set_back(draft, machine, "RequestLost", "it did not report the installation", rolled_back=True)
    elif draft.upgrade.active and (not machine.online or now_ms >= turn.since_ms + BUSY_MS_MAX):
        minutes = (now_ms - turn.since_ms) // 60_000
        what = f"{machine.name} has reported no result {minutes} minutes after its installation began"
        draft.stop(SILENT, f"{what}; the upgrade continues automatically if it recovers", machine=machine.name)


def _is_excused(draft: Draft, machine: Machine) -> bool:
    """Returns whether the machine's absence says nothing about the release: it is mobile, so it may sleep, and a node
    of its architecture has kept the release."""
    return machine.mobile and machine.status.arch in draft.upgrade.proven


def _end(draft: Draft, turn: UpgradeTurn) -> None:
    """Removes the turn, and resumes the upgrade if it had stopped because this machine was silent."""
    draft.set_turn(turn.machine, None)
    stop = draft.upgrade.stop
    if stop is not None and (stop.machine, stop.reason) == (turn.machine, SILENT):
        draft.change(phase=UpgradePhase.RUNNING, stop=None)
        draft.emit("resumed", f"the turn of {turn.machine} has ended, and the upgrade continues")


def _set_back(draft: Draft, machine: Machine, reason: str, message: str, *, rolled_back: bool = False) -> None:
    """Records a setback with a retry after exponential backoff, or stops the upgrade if there are too many."""
    before = draft.upgrade.setback(machine.name)
    if before is None and len(draft.upgrade.setbacks) >= SETBACKS_MAX:
        draft.stop("TooManySetbacks", f"over {SETBACKS_MAX} machines failed, the last {machine.name}: {message}")
        return
    before, message = before or UpgradeSetback(), message[:_MESSAGE_MAX]
    retry_at_ms = draft.facts.now_ms + min(_RETRY_MS_MIN << min(before.failures, 16), _RETRY_MS_MAX)
    failures, rollbacks = before.failures + 1, before.rollbacks + rolled_back
    draft.set_setback(machine.name, UpgradeSetback(machine.name, reason, message, failures, rollbacks, retry_at_ms))
    if reason != before.reason or rolled_back:
        draft.emit("postponed", message, machine=machine.name, severity=Severity.WARNING)


def is_due(setback: UpgradeSetback | None, *, now_ms: int) -> bool:
    """Returns whether the machine may be tried now. A retry beyond the longest delay was planned with a wrong clock."""
    return setback is None or not now_ms < setback.retry_at_ms <= now_ms + _RETRY_MS_MAX
