"""A small state machine with on-disk tables, for tests of the store, the engines and backups."""

from __future__ import annotations

import hashlib
import json
from dataclasses import dataclass
from typing import Any, Final

from cloudless.coordinator.core.disk_table import AppendRow, DeleteRange, DiskTable, Row, RowChange
from cloudless.coordinator.core.outcome import ApplyResult
from cloudless.coordinator.fsm.machine import Applied
from cloudless.coordinator.tables.view import View
from cloudless.core.model import Event


def _chained(last: Row | None, text: str) -> Row:
    number, digest = (0, b"") if last is None else (last[0], last[2])
    return number + 1, text, hashlib.sha256(digest + text.encode()).digest()


LINES: Final = DiskTable("lines", {"number": int, "text": str, "digest": bytes}, key=("number",), derive=_chained)


@dataclass(frozen=True, slots=True)
class Write:
    """Appends `count` lines, and deletes those numbered below `trim`."""

    text: str
    count: int = 1
    trim: int = 0


@dataclass(frozen=True, slots=True)
class Journal:
    written: int = 0
    rows_index: int = 0


def verified_count(view: View) -> int:
    """The number of the last line. Raises AssertionError unless each line follows from the one before."""
    last: Row | None = None
    for row in view.scan(LINES):
        assert last is None or row == _chained(last, row[1]), f"line {row[0]} does not follow line {last[0]}"
        last = row
    return 0 if last is None else int(last[0])


class JournalMachine:
    """A `TableMachine`. It does not deduplicate requests."""

    def empty(self) -> Journal:
        return Journal()

    def entry(self, command: Write, **_: Any) -> bytes:
        return json.dumps([command.text, command.count, command.trim]).encode()

    def apply(self, state: Journal, data: bytes, *, index: int, term: int) -> Any:
        text, count, trim = json.loads(data)
        rows: list[RowChange] = [AppendRow(LINES, text)] * count
        if trim:
            rows.append(DeleteRange(LINES, stop=(trim,)))
        after: Any = Journal(state.written + count, index if rows else state.rows_index)
        return Applied(after, ApplyResult(accepted=True, revision=index), rows=tuple(rows))

    def encode(self, state: Journal, *, index: int, term: int) -> bytes:
        return json.dumps([index, term, state.written, state.rows_index]).encode()

    def decode(self, data: bytes) -> tuple[Journal, int, int]:
        index, term, written, rows_index = json.loads(data)
        return Journal(written, rows_index), index, term

    def state_hash(self, state: Journal) -> str:
        return f"{state.written}@{state.rows_index}"

    def events(self, state: Journal) -> tuple[Event, ...]:
        return ()

    def disk_tables(self) -> tuple[DiskTable, ...]:
        return (LINES,)

    def rows_index(self, state: Journal) -> int:
        return state.rows_index
