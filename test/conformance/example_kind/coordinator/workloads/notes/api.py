"""NoteService."""

from __future__ import annotations

from typing import Final

from cloudless.api.v1 import note_pb2
from cloudless.coordinator.rpc.kind import KindHandlers
from cloudless.coordinator.workloads.notes.state import TABLE, DeleteNote, PutNote
from cloudless.resources.note.model import Note, NoteSpec, validate_note


class Notes(KindHandlers[Note, NoteSpec]):
    service = note_pb2.DESCRIPTOR.services_by_name["NoteService"]
    table = TABLE
    noun = "note"
    spec_type = NoteSpec
    validate = staticmethod(validate_note)
    put_command = PutNote
    delete_command = DeleteNote


SERVICERS: Final = (Notes.servicer(),)
