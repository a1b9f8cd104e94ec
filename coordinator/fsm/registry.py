"""Collects every command and table: those in `fsm.apply`, and those in the `state` modules of the subsystems."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any, Final

from cloudless.coordinator.core import subsystems
from cloudless.coordinator.core.command_type import CommandType
from cloudless.coordinator.core.commands import Command, NoOp
from cloudless.coordinator.core.disk_table import DiskTable
from cloudless.coordinator.core.table import Table
from cloudless.coordinator.fsm.apply import (
    audit,
    authority,
    coordinators,
    network,
    nodes,
    plan,
    replicas,
    rollouts,
    runs,
    tokens,
    users,
    volumes,
    workloads,
)
from cloudless.core.since import LAST_BY_FUNCTION, schema_used

_BUILT_IN: Final = (
    authority,
    audit,
    coordinators,
    network,
    nodes,
    plan,
    replicas,
    rollouts,
    runs,
    tokens,
    users,
    volumes,
    workloads,
)
_MODULES: Final = (*_BUILT_IN, *subsystems.load("state"))
_NO_OP: Final = CommandType(NoOp, lambda t, command: t.accepted("unchanged"), since=1)

COMMANDS: Final[Mapping[type[Command], CommandType[Any]]] = {NoOp: _NO_OP} | {
    declared.cls: declared for module in _MODULES for declared in module.COMMANDS
}
TABLES: Final[tuple[Table[Any], ...]] = (
    *(module.TABLE for module in _MODULES if hasattr(module, "TABLE")),
    *(table for module in _MODULES for table in getattr(module, "TABLES", ())),
)
DISK_TABLES: Final[tuple[DiskTable, ...]] = tuple(
    table for module in _MODULES for table in getattr(module, "DISK_TABLES", ())
)


def schema_of(command: Command) -> int:
    """The oldest log schema that can represent the whole command."""
    declared = COMMANDS[type(command)]
    since, needs = declared.since, declared.needs
    schema = max(schema_used(command, LAST_BY_FUNCTION), 0 if needs is None else needs(command))
    return schema if schema > since else since
