"""Holds the next state of the upgrade while it is being decided, with the events that explain it."""

from typing import Any, Final

from cloudless.coordinator.releases.core import catalog
from cloudless.coordinator.releases.core.catalog import Release
from cloudless.coordinator.releases.core.machines import Facts, Machine, Standing, machines, standing
from cloudless.coordinator.releases.core.upgrade import (
    AdvanceUpgrade,
    Upgrade,
    UpgradePhase,
    UpgradeSetback,
    UpgradeTurn,
    upgrade_of,
)
from cloudless.core.model import Event, Severity
from cloudless.core.replacing import replace

_CAUSE_MAX: Final = 2500


class Draft:
    def __init__(self, facts: Facts, upgrade: Upgrade, release: Release | None = None) -> None:
        self.facts, self.upgrade = facts, upgrade
        self.release = release or catalog.find(facts.state, upgrade.release)
        self.machines = {machine.name: machine for machine in machines(facts)}
        self.current = False  # whether the release becomes the one for new devices
        self.waiting_for = ""
        self.transfer_leadership = False
        self._events: list[Event] = []

    def standing(self, machine: Machine) -> Standing:
        return standing(machine, self.release, self.upgrade)

    def change(self, **fields: Any) -> None:
        self.upgrade = replace(self.upgrade, **fields)

    def emit(self, name: str, description: str, *, machine: str = "", severity: Severity = Severity.INFO) -> None:
        """Adds an `upgrade.*` event to the draft, about the machine or else the release."""
        resource = machine or f"release/{self.release.id}"
        self._events.append(
            Event(type=f"upgrade.{name}", severity=severity, resource=resource, description=description)
        )

    def set_turn(self, machine: str, turn: UpgradeTurn | None) -> None:
        """Replaces the machine's turn, or removes it if `turn` is None."""
        others = (other for other in self.upgrade.turns if other.machine != machine)
        self.change(turns=(*others, *filter(None, [turn])))

    def set_setback(self, machine: str, setback: UpgradeSetback | None) -> None:
        """Replaces the machine's setback, or removes it if `setback` is None."""
        others = (other for other in self.upgrade.setbacks if other.machine != machine)
        self.change(setbacks=(*others, *filter(None, [setback])))

    def stop(self, reason: str, message: str, *, machine: str = "") -> None:
        """Stops the upgrade with this cause and emits a warning, unless it was cancelled."""
        if self.upgrade.phase is not UpgradePhase.CANCELLED:
            self._end(UpgradePhase.STOPPED, UpgradeSetback(machine, reason, message[:_CAUSE_MAX]))
            what = f"the upgrade to {self.release.id} stopped: {message[:_CAUSE_MAX]}"
            self.emit("stopped", what, machine=machine, severity=Severity.WARNING)

    def cancel(self, message: str) -> None:
        """Ends the draft's upgrade as cancelled, and adds an event with the message."""
        self._end(UpgradePhase.CANCELLED, UpgradeSetback(reason="Cancelled", message=message))
        self.emit("cancelled", message)

    def _end(self, phase: UpgradePhase, cause: UpgradeSetback) -> None:
        """Sets the upgrade's phase and stop cause, and drops the turns that are not installing yet."""
        self.change(phase=phase, stop=cause, turns=tuple(turn for turn in self.upgrade.turns if turn.installing))

    def command(self) -> AdvanceUpgrade | None:
        """Returns the command that stores the draft, or None if nothing changed."""
        if self.upgrade == upgrade_of(self.facts.state):
            return None
        return AdvanceUpgrade(self.upgrade, tuple(self._events), self.current)
