"""Note manifests."""

from __future__ import annotations

from dataclasses import dataclass

from cloudless.resources import registered
from cloudless.resources.document import Document
from cloudless.resources.note.model import NoteSpec, validate_note


@dataclass(frozen=True, slots=True)
class NoteManifest(Document):
    spec: NoteSpec

    kind = registered("Note")
    validate = validate_note
    field_docs = {"metadata": "Name, namespace and labels of the note.", "spec": "Content of the note."}
    spec_docs = {NoteSpec: {"text": "Text of the note."}}
