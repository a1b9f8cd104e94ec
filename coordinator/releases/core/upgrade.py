"""Defines the replicated state of the fabric's upgrade. Each class has the fields of its message in upgrade.proto."""

from enum import StrEnum
from typing import Final

from cloudless.coordinator.core.commands import Command
from cloudless.coordinator.core.state import State
from cloudless.coordinator.core.table import Table
from cloudless.core.model import Event, ReleaseStatus
from cloudless.core.quick import quick_frozen
from cloudless.core.spec import Metadata

# A node that rolls back is offline for this long and two restarts, which stays below the default node lease.
TRIAL_MS: Final = 180_000

_FABRIC: Final = Metadata("fabric", "")


class UpgradePhase(StrEnum):
    BACKING_UP = "BackingUp"
    RUNNING = "Running"
    COMPLETE = "Complete"
    STOPPED = "Stopped"
    CANCELLED = "Cancelled"


@quick_frozen
class UpgradeTurn:
    machine: str = ""
    release: str = ""
    request_id: str = ""
    installing: bool = False
    since_ms: int = 0


@quick_frozen
class UpgradeSetback:
    machine: str = ""
    reason: str = ""
    message: str = ""
    failures: int = 0
    rollbacks: int = 0
    retry_at_ms: int = 0


@quick_frozen
class Upgrade:
    """Holds the state of the upgrade. It does not list the upgraded machines: their own reports show that."""

    metadata: Metadata = _FABRIC
    revision: int = 0
    release: str = ""
    phase: UpgradePhase | None = None
    started_at_ms: int = 0
    backup: str = ""
    turns: tuple[UpgradeTurn, ...] = ()
    setbacks: tuple[UpgradeSetback, ...] = ()
    skipped: tuple[str, ...] = ()
    proven: tuple[str, ...] = ()
    stop: UpgradeSetback | None = None

    @property
    def active(self) -> bool:
        """Returns whether machines may be told to install the release."""
        return self.phase in (UpgradePhase.RUNNING, UpgradePhase.COMPLETE)

    @property
    def in_progress(self) -> bool:
        return self.phase in (UpgradePhase.BACKING_UP, UpgradePhase.RUNNING)

    def turn(self, machine: str) -> UpgradeTurn | None:
        return next((turn for turn in self.turns if turn.machine == machine), None)

    def setback(self, machine: str) -> UpgradeSetback | None:
        return next((setback for setback in self.setbacks if setback.machine == machine), None)


@quick_frozen
class CoordinatorRelease:
    metadata: Metadata = Metadata()
    revision: int = 0
    status: ReleaseStatus = ReleaseStatus()
    stored: tuple[str, ...] = ()
    problem: str = ""


@quick_frozen
class AdvanceUpgrade(Command):
    upgrade: Upgrade = Upgrade()
    events: tuple[Event, ...] = ()
    current: bool = False


@quick_frozen
class ReportCoordinatorRelease(Command):
    report: CoordinatorRelease = CoordinatorRelease()


TABLE: Final = Table(kind="upgrade", record=Upgrade, field="upgrades", since=11)
REPORTS: Final = Table(kind="coordinatorrelease", record=CoordinatorRelease, field="coordinator_releases", since=11)


def upgrade_of(state: State) -> Upgrade | None:
    return state.table(Upgrade).get(("", _FABRIC.name))


def report_of(state: State, coordinator_id: str) -> CoordinatorRelease | None:
    return state.table(CoordinatorRelease).get(("", coordinator_id))
