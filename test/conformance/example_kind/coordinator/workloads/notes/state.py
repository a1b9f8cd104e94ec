"""Stores notes."""

from __future__ import annotations

from typing import Final

from cloudless.coordinator.core.command_type import CommandType
from cloudless.coordinator.core.commands import Command
from cloudless.coordinator.core.outcome import ApplyResult
from cloudless.coordinator.core.preconditions import expect_revision
from cloudless.coordinator.core.table import Table
from cloudless.coordinator.core.transition import Transition
from cloudless.core.quick import quick_frozen
from cloudless.core.spec import Metadata
from cloudless.errors import NotFound, ResourceExhausted
from cloudless.resources.note.model import Note, NoteSpec

NOTES_MAX: Final = 1000  # every coordinator holds all records in memory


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


def put_note(t: Transition, command: PutNote) -> ApplyResult:
    metadata, spec, notes = command.metadata, command.spec, t.state.table(Note)
    before = notes.get((metadata.namespace, metadata.name))
    expect_revision(before, command.expected_revision, resource=f"note {metadata.namespace}/{metadata.name}")
    if before is None and len(notes) >= NOTES_MAX:
        raise ResourceExhausted(f"the limit of {NOTES_MAX} notes is reached", reason="TooManyNotes")
    if before is not None and (before.metadata, before.spec) == (metadata, spec):
        return t.accepted("unchanged", revision=before.revision)
    created_at_ms = t.now_ms if before is None else before.created_at_ms
    t.put(TABLE, Note(metadata, spec, created_at_ms=created_at_ms, updated_at_ms=t.now_ms))
    return t.accepted("created" if before is None else "updated")


def delete_note(t: Transition, command: DeleteNote) -> ApplyResult:
    key = (command.namespace, command.name)
    if key not in t.state.table(Note):
        raise NotFound(f"note {command.namespace}/{command.name} does not exist", reason="NoteNotFound")
    t.remove(TABLE, key)
    return t.accepted("deleted")


COMMANDS: Final = (
    CommandType(PutNote, put_note, since=14),
    CommandType(DeleteNote, delete_note, since=14),
)
