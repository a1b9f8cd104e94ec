"""Stores the restore points that the leader has planned."""

from typing import Final

from cloudless.coordinator.core.command_type import CommandType
from cloudless.coordinator.core.commands import Command
from cloudless.coordinator.core.outcome import ApplyResult
from cloudless.coordinator.core.transition import Transition
from cloudless.coordinator.volumes.core.restore_points import POINTS, SCHEMA
from cloudless.core.quick import quick_frozen
from cloudless.core.spec import Metadata
from cloudless.resources.app.model import App
from cloudless.resources.app.restore_point import RestorePoint

TABLE: Final = POINTS


@quick_frozen
class RecordRestorePoints(Command):
    stored: tuple[RestorePoint, ...] = ()
    removed: tuple[Metadata, ...] = ()


def record_restore_points(t: Transition, command: RecordRestorePoints) -> ApplyResult:
    """Deletes the removed restore points, and stores the new ones whose app still exists."""
    for metadata in command.removed:
        if (key := (metadata.namespace, metadata.name)) in t.state.table(RestorePoint):
            t.remove(TABLE, key)
    for point in command.stored:
        app = t.state.table(App).get((point.metadata.namespace, point.app))
        if app is not None and app.created_at_ms == point.app_created_at_ms:
            t.put(TABLE, point)
    return t.accepted("updated")


COMMANDS: Final = (CommandType(RecordRestorePoints, record_restore_points, since=SCHEMA),)
