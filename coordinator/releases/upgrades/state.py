"""Stores the steps of the upgrade, and the coordinators' reports."""

from typing import Final

from cloudless.coordinator.core.command_type import CommandType
from cloudless.coordinator.core.outcome import ApplyResult
from cloudless.coordinator.core.preconditions import DECIDED_BEFORE
from cloudless.coordinator.core.transition import Transition
from cloudless.coordinator.releases.core import catalog, upgrade
from cloudless.coordinator.releases.core.upgrade import AdvanceUpgrade, ReportCoordinatorRelease, Upgrade, upgrade_of
from cloudless.core.model import Severity
from cloudless.core.replacing import replace
from cloudless.errors import Conflict

TABLES: Final = (upgrade.TABLE, upgrade.REPORTS)


def advance_upgrade(t: Transition, command: AdvanceUpgrade) -> ApplyResult:
    """Stores the upgrade's next state and events, and may make its release current; refuses a stale one."""
    if (upgrade_of(t.state) or Upgrade()).revision != command.upgrade.revision:
        raise Conflict("the upgrade has changed meanwhile", reason=DECIDED_BEFORE, remedy="try again")
    release = catalog.find(t.state, command.upgrade.release)
    t.put(upgrade.TABLE, replace(command.upgrade, metadata=Upgrade().metadata))
    if command.current and catalog.current(t.state) != release:
        t.put(catalog.TABLE, replace(release, current_index=t.index))
    for event in command.events:
        t.emit(event.type, event.resource, event.description, severity=event.severity or Severity.INFO)
    return t.accepted("updated")


def report_coordinator_release(t: Transition, command: ReportCoordinatorRelease) -> ApplyResult:
    t.put(upgrade.REPORTS, command.report)
    return t.accepted("updated")


COMMANDS: Final = (
    CommandType(AdvanceUpgrade, advance_upgrade, since=catalog.SCHEMA),
    CommandType(ReportCoordinatorRelease, report_coordinator_release, since=catalog.SCHEMA),
)
