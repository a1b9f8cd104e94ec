"""The golden log of notes."""

from __future__ import annotations

from collections.abc import Iterator

from cloudless.coordinator.core.commands import Command
from cloudless.coordinator.workloads.notes.state import DeleteNote, PutNote
from cloudless.core.spec import Metadata
from cloudless.resources.note.model import NoteSpec


def commands() -> Iterator[tuple[str, Command]]:
    """The actor and command of each entry, from index 1. Append only."""
    alice, todo = "user/alice", Metadata("todo", "team")
    yield alice, PutNote(todo, NoteSpec("renew the certificates"), 0)
    yield alice, PutNote(todo, NoteSpec("done"), 0)  # rejected: it exists
    yield alice, DeleteNote("team", "todo")
