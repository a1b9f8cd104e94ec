"""Defines the table of last lines, and the command that writes it."""

import dataclasses
from operator import attrgetter
from typing import Final

from cloudless.coordinator.core.command_type import CommandType
from cloudless.coordinator.core.commands import Command
from cloudless.coordinator.core.disk_table import DeleteRange, DiskTable, PutRow, columns_of
from cloudless.coordinator.core.outcome import ApplyResult
from cloudless.coordinator.core.transition import Transition
from cloudless.core.containers.last_lines import LastLines
from cloudless.core.quick import quick_frozen, replace

SCHEMA: Final = 17
LAST_LINES: Final = DiskTable(
    "last_lines",
    columns_of(LastLines),
    key=("replica_id", "container"),
    indexes=(("saved_at_ms", "replica_id"), ("namespace", "workload", "saved_at_ms")),
)
_row_of: Final = attrgetter(*(field.name for field in dataclasses.fields(LastLines)))


@quick_frozen
class RecordLastLines(Command):
    items: tuple[LastLines, ...] = ()
    expired: tuple[str, ...] = ()


def record_last_lines(t: Transition, command: RecordLastLines) -> ApplyResult:
    """Deletes the rows of the expired replicas, and writes the items with the current time."""
    for replica_id in command.expired:
        t.rows.append(DeleteRange(LAST_LINES, (replica_id,), (replica_id + " ",)))
    for item in command.items:
        t.rows.append(PutRow(LAST_LINES, _row_of(replace(item, saved_at_ms=t.now_ms))))
    return t.accepted("created")


DISK_TABLES: Final = (LAST_LINES,)
COMMANDS: Final = (CommandType(RecordLastLines, record_last_lines, since=SCHEMA, remembered=False),)
