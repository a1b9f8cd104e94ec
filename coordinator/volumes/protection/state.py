"""Stores the fabric's default protection."""

from typing import Final

from cloudless.coordinator.core.command_type import CommandType
from cloudless.coordinator.core.commands import Command
from cloudless.coordinator.core.outcome import ApplyResult
from cloudless.coordinator.core.transition import Transition
from cloudless.coordinator.volumes.core.protection import PROTECTION, SCHEMA, protection_of
from cloudless.core.quick import quick_frozen
from cloudless.core.replacing import replace


@quick_frozen
class SetDefaultProtection(Command):
    copies: bool = False


def set_default_protection(t: Transition, command: SetDefaultProtection) -> ApplyResult:
    """Turns the fabric's default protection on or off, and emits an event if that changes it."""
    before = protection_of(t.state)
    if before.copies == command.copies:
        return t.accepted("unchanged", revision=before.revision)
    t.put(PROTECTION, replace(before, copies=command.copies))
    t.emit("cluster.default_protection", "cluster", f"default protection is {'on' if command.copies else 'off'}")
    return t.accepted("updated")


TABLE: Final = PROTECTION
COMMANDS: Final = (CommandType(SetDefaultProtection, set_default_protection, since=SCHEMA),)
