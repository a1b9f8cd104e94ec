"""Collects every command and table: those in `fsm.apply`, and those in the `state` module of each registered kind."""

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
from cloudless.resources import KINDS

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
_OF_KINDS: Final = tuple(kind.load("cloudless.coordinator.resources", "state") for kind in KINDS)
_OF_SUBSYSTEMS: Final = subsystems.load("state")
_NO_OP: Final = CommandType(NoOp, lambda t, command: t.accepted("unchanged"), since=1)

COMMANDS: Final[Mapping[type[Command], CommandType[Any]]] = {NoOp: _NO_OP} | {
    declared.cls: declared for module in (*_BUILT_IN, *_OF_KINDS, *_OF_SUBSYSTEMS) for declared in module.COMMANDS
}
# `MORE_TABLES`: those of records that belong to a kind and are no resources themselves.
TABLES: Final[tuple[Table[Any], ...]] = (
    tuple(table for module in _OF_KINDS for table in (module.TABLE, *getattr(module, "MORE_TABLES", ())))
    + authority.TABLES
    + tuple(table for module in _OF_SUBSYSTEMS for table in module.TABLES)
)
DISK_TABLES: Final[tuple[DiskTable, ...]] = tuple(
    table for module in (*_BUILT_IN, *_OF_KINDS, *_OF_SUBSYSTEMS) for table in getattr(module, "DISK_TABLES", ())
)


def schema_of(command: Command) -> int:
    """The oldest log schema that can represent the whole command."""
    declared = COMMANDS[type(command)]
    since, needs = declared.since, declared.needs
    schema = max(schema_used(command, LAST_BY_FUNCTION), 0 if needs is None else needs(command))
    return schema if schema > since else since
