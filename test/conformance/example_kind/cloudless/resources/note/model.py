"""Notes and their validation. Each class has the fields of its message in note.proto."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from cloudless.core.quick import quick_frozen
from cloudless.core.rules.validation import validate_metadata
from cloudless.core.spec import Metadata
from cloudless.core.violations import Violation

TEXT_MAX: Final = 1000  # characters


@quick_frozen
class NoteSpec:
    text: str = ""


@quick_frozen
class Note:
    metadata: Metadata = Metadata()
    spec: NoteSpec = NoteSpec()
    revision: int = 0
    created_at_ms: int = 0
    updated_at_ms: int = 0


def validate_note(metadata: Metadata, spec: NoteSpec) -> Iterator[Violation]:
    yield from validate_metadata(metadata)
    if not 0 < len(spec.text) <= TEXT_MAX:
        yield Violation("spec.text", f"the text has {len(spec.text)} characters", f"use 1 to {TEXT_MAX}")
