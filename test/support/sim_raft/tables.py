"""The register machine with on-disk tables, and the check that a member's tables follow from its state."""

from __future__ import annotations

import json
from dataclasses import replace
from typing import Final

from cloudless.coordinator.core.disk_table import AppendRow, DeleteRange, DiskTable, PutRow, Row, RowChange
from cloudless.coordinator.tables.view import View
from cloudless.testing.fakes.journal import LINES
from cloudless.testing.sim_raft.registers import Applied, RegisterMachine, Registers, Value

VALUES: Final = DiskTable("registers", {"name": str, "value": str}, key=("name",))
LINES_KEPT: Final = 20
QUEUE_BYTES: Final = (2000, 100_000)  # with the first, back-pressure is frequent; with the second, batches wait


class TabledMachine(RegisterMachine):
    """Each new request stores its register in `VALUES`, and its id in the hash chain `LINES`, which is trimmed."""

    def apply(self, state: Registers, data: bytes, *, index: int, term: int) -> Applied:
        applied = super().apply(state, data, index=index, term=term)
        if applied.state is state:
            return applied
        request_id, _, key, _, _ = json.loads(data)
        rows: tuple[RowChange, ...] = (
            PutRow(VALUES, (key, json.dumps(applied.state.values.get(key)))),
            AppendRow(LINES, request_id),
            DeleteRange(LINES, stop=(len(applied.state.answers) - LINES_KEPT + 1,)),
        )
        return replace(applied, rows=rows)

    def disk_tables(self) -> tuple[DiskTable, ...]:
        return VALUES, LINES

    def rows_index(self, state: Registers) -> int:
        return max((index for index, _ in state.answers.values()), default=0)


def value_of(view: View, key: str) -> Value:
    row = view.get(VALUES, (key,))
    value: Value | list[int] = None if row is None else json.loads(row[1])
    return tuple(value) if isinstance(value, list) else value


def difference(view: View, state: Registers) -> str:
    """How the tables differ from those that the state's requests lead to, up to the view's entry; empty: not at all.
    The last line's hash covers every request, so a change that was lost or repeated at any time shows."""
    assert LINES.derive is not None
    lines: list[Row] = []
    for index, request_id in sorted((index, request_id) for request_id, (index, _) in state.answers.items()):
        if index <= view.index and (line := LINES.derive(lines[-1] if lines else None, request_id)):
            lines.append(line)
    if (found := list(view.scan(LINES))) != lines[-LINES_KEPT:]:
        return f"at entry {view.index} the lines end with {found[-1:]}, not {lines[-1:]}"
    return ""
