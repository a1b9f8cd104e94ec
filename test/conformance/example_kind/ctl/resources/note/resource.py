"""The table columns of notes."""

from __future__ import annotations

from typing import Final

from cloudless.ctl.output.times import age
from cloudless.ctl.resources.resource import Column
from cloudless.ctl.resources.standard import standard
from cloudless.ctl.resources.stub import Stub
from cloudless.resources import registered

NOTE: Final = standard(
    Stub(registered("Note")),
    (
        Column("NAME", lambda note, _: note.metadata.name),
        Column("TEXT", lambda note, _: note.spec.text),
        Column("AGE", lambda note, at: age(note.created_at_ms, at.now_ms)),
    ),
)
