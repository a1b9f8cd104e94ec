"""Stores notes."""

from __future__ import annotations

from typing import Final

from cloudless.coordinator.core.command_type import CommandType
from cloudless.coordinator.core.commands import Command
from cloudless.coordinator.core.plain_kind import PlainKind
from cloudless.coordinator.core.table import Table
from cloudless.core.quick import quick_frozen
from cloudless.core.spec import Metadata
from cloudless.resources.note.model import Note, NoteSpec


@quick_frozen
class PutNote(Command):
    metadata: Metadata = Metadata()
    spec: NoteSpec = NoteSpec()
    expected_revision: int | None = None


@quick_frozen
class DeleteNote(Command):
    namespace: str = ""
    name: str = ""


TABLE: Final = Table(kind="note", record=Note, field="notes", since=8)
_KIND: Final = PlainKind(TABLE, "note", "notes")
COMMANDS: Final = (
    CommandType(PutNote, _KIND.put, since=14),
    CommandType(DeleteNote, _KIND.delete, since=14),
)
