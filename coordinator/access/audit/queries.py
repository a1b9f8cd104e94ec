"""Reads the audit log from this coordinator's table file."""

from collections.abc import AsyncIterator, Collection
from dataclasses import dataclass
from functools import partial
from typing import Final

from cloudless.coordinator.access.core.audit import CHECKPOINTS, RECORDS
from cloudless.coordinator.core.disk_table import DiskTable, Row
from cloudless.coordinator.core.state import State
from cloudless.coordinator.store.store import Store
from cloudless.coordinator.tables.view import View
from cloudless.core.access.audit import AuditCheckpoint, AuditRecord

SCAN_MAX: Final = 100_000  # records that one page of a list examines
_ROWS: Final = 1000
_TEXT_MAX: Final = 16 * 1024


@dataclass(frozen=True, slots=True)
class Filter:
    """Selects audit records; empty values match everything. `namespaces` is None for all records, including those
    without a namespace."""

    namespaces: Collection[str] | None = None
    since_ms: int = 0
    until_ms: int = 0
    actor: str = ""
    resource: str = ""
    action: str = ""
    outcome: str = ""

    def sql(self) -> tuple[str, list[object]]:
        """Returns the filter's SQL condition and its parameter values."""
        given = {
            "time_ms >= ?": self.since_ms,
            "time_ms < ?": self.until_ms,
            "? IN (actor, token_id)": self.actor,
            "instr(resource || '/', ? || '/') = 1": self.resource,
            '"action" = ?': self.action,
            "outcome = ?": self.outcome,
        }
        terms = [term for term, value in given.items() if value]
        values = [value for value in given.values() if value]
        if self.namespaces is not None:
            terms.append(f"namespace IN ({','.join('?' * len(self.namespaces))})")
            values.extend(self.namespaces)
        return " AND ".join(terms) or "1", values


async def newest(store: Store[State], wanted: Filter, *, before: int, limit: int) -> tuple[list[AuditRecord], int]:
    """Returns the matching records with a sequence below `before` (0: any), newest first, and the `before` of the next
    page, which is 0 after the last page."""
    state = store.snapshot.state
    first, end = state.audit_checkpoint.first_sequence, state.audit_sequence + 1
    stop = min(before or end, end)
    start = max(first, stop - SCAN_MAX)
    where, values = wanted.sql()
    page = await store.tables.read(
        lambda view: view.page(
            RECORDS, limit=limit, start=(start,), stop=(stop,), where=where, parameters=values, reverse=True
        )
    )
    following = page.next[0] if page.next else start if start > first else 0
    return [AuditRecord(*typed(RECORDS, row)) for row in page.rows], following


async def rows(store: Store[State], first: int, last: int) -> AsyncIterator[list[Row]]:
    """Yields the stored records from `first` to `last`, in batches."""
    while first <= last:
        batch = await store.tables.read(partial(_batch, RECORDS, first, last))
        if not batch:
            return
        yield batch
        first = batch[-1][0] + 1


async def checkpoints(store: Store[State], first: int, last: int) -> AsyncIterator[AuditCheckpoint]:
    """Yields the stored checkpoints of the records from `first` to `last`."""
    while first <= last and (batch := await store.tables.read(partial(_batch, CHECKPOINTS, first, last))):
        for row in batch:
            checkpoint = AuditCheckpoint(*typed(CHECKPOINTS, row))
            first = checkpoint.sequence + 1
            yield checkpoint


def _batch(table: DiskTable, first: int, last: int, view: View) -> list[Row]:
    """Returns one page of the table's rows with sequence numbers from `first` to `last`."""
    return view.page(table, limit=_ROWS, start=(first,), stop=(last + 1,)).rows


def typed(table: DiskTable, row: Row) -> Row:
    """Returns the row with each value coerced to its column's type. SQLite accepts any type in any column, and an
    edited value must fail verification, not the call."""
    types = tuple(table.columns.values())
    if tuple(map(type, row)) == types:
        return row
    return tuple(
        value if type(value) is kind else -1 if kind is int else repr(value)[:_TEXT_MAX]
        for value, kind in zip(row, types, strict=True)
    )
