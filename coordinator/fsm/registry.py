"""Collects every command and table: those in `fsm.apply`, and those in the `state` modules of the subsystems."""

from collections.abc import Iterable, Mapping
from typing import TYPE_CHECKING, Any, Final, Union

from cloudless.coordinator.core import subsystems
from cloudless.coordinator.core.command_type import CommandType
from cloudless.coordinator.core.commands import Command, NoOp
from cloudless.coordinator.core.disk_table import DiskTable
from cloudless.coordinator.core.outcome import ApplyResult
from cloudless.coordinator.core.table import Table
from cloudless.coordinator.core.transition import Transition
from cloudless.coordinator.fsm.apply import (
    audit,
    authority,
    coordinators,
    imports,
    network,
    nodes,
    plan,
    platforms,
    replicas,
    rollouts,
    runs,
    tokens,
    users,
    volumes,
    workloads,
)
from cloudless.core.oldest_release import OLDEST_SCHEMA
from cloudless.core.quick import quick_frozen
from cloudless.core.since import finders
from cloudless.errors import InvalidArgument

_BUILT_IN: Final = (
    authority,
    audit,
    coordinators,
    imports,
    network,
    nodes,
    plan,
    platforms,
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

_SINGLE: Final[dict[type[Command], CommandType[Any]]] = {NoOp: _NO_OP} | {
    declared.cls: declared for module in _MODULES for declared in module.COMMANDS
}
if TYPE_CHECKING:
    _AnySingle = Command
else:
    _AnySingle = Union[*_SINGLE]  # `convert` maps a union of classes to the oneof


@quick_frozen
class Step:
    command: _AnySingle = NoOp()


@quick_frozen
class Batch(Command):
    """Applies all commands in order, or none. They share one log index, so at most one of them may use it as an id."""

    steps: tuple[Step, ...] = ()

    @classmethod
    def of(cls, commands: Iterable[Command]) -> Batch:
        return cls(tuple(map(Step, commands)))


def _apply_batch(t: Transition, batch: Batch) -> ApplyResult:
    """Applies the batch's commands in order in one transition, and returns the combined outcome."""
    before = t.state
    for step in batch.steps:
        if step.command is None:
            raise InvalidArgument("a step of the batch holds no command of this version", reason="BadEntry")
        _SINGLE[type(step.command)].apply(t, step.command)
    return t.outcome(before, revision=t.index)


def _schema_of_batch(batch: Batch) -> int:
    """Returns the highest log schema that any command of the batch needs."""
    return max((schema_of(step.command) for step in batch.steps if step.command is not None), default=0)


COMMANDS: Final[Mapping[type[Command], CommandType[Any]]] = _SINGLE | {
    Batch: CommandType(Batch, _apply_batch, since=17, needs=_schema_of_batch)
}
TABLES: Final[tuple[Table[Any], ...]] = (
    *(module.TABLE for module in _MODULES if hasattr(module, "TABLE")),
    *(table for module in _MODULES for table in getattr(module, "TABLES", ())),
)
DISK_TABLES: Final[tuple[DiskTable, ...]] = tuple(
    table for module in _MODULES for table in getattr(module, "DISK_TABLES", ())
)
_SCHEMA_USED: Final = finders(OLDEST_SCHEMA)


def schema_of(command: Command) -> int:
    """Returns the oldest log schema that can represent the whole command, and at least `OLDEST_SCHEMA`."""
    declared = COMMANDS[type(command)]
    needed = 0 if declared.needs is None else declared.needs(command)
    return max(OLDEST_SCHEMA, declared.since, needed, _SCHEMA_USED[type(command)](command))
