"""Stores snapshot schedules."""

from typing import Final

from cloudless.coordinator.core.command_type import CommandType
from cloudless.coordinator.core.commands import Command
from cloudless.coordinator.core.plain_kind import PlainKind
from cloudless.coordinator.volumes.core.schedules import SCHEDULES
from cloudless.core.quick import quick_frozen
from cloudless.core.spec import Metadata
from cloudless.resources.snapshotschedule.model import SnapshotScheduleSpec


@quick_frozen
class PutSnapshotSchedule(Command):
    metadata: Metadata = Metadata()
    spec: SnapshotScheduleSpec = SnapshotScheduleSpec()
    expected_revision: int | None = None


@quick_frozen
class DeleteSnapshotSchedule(Command):
    namespace: str = ""
    name: str = ""


TABLE: Final = SCHEDULES
_KIND: Final = PlainKind(TABLE, "snapshot schedule", "snapshot schedules")
COMMANDS: Final = (
    CommandType(PutSnapshotSchedule, _KIND.put, since=17),
    CommandType(DeleteSnapshotSchedule, _KIND.delete, since=17),
)
