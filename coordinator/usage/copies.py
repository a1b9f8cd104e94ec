"""Copies the history between coordinators, so that a new one has the past, and one that was down has no gap."""

import sqlite3
from collections.abc import AsyncGenerator, AsyncIterator, Callable
from contextlib import aclosing
from functools import partial
from typing import Final

from cloudless.api.v1 import usage_pb2 as pb
from cloudless.coordinator.usage import tiers
from cloudless.coordinator.usage.history import UsageHistory
from cloudless.coordinator.usage.model import MINUTE_MS, TIERS, Series

Fetch = Callable[[str, pb.CopyUsageHistoryRequest], AsyncGenerator[pb.CopyUsageHistoryResponse]]

_ROWS_AT_ONCE: Final = 1000
_VALUE_MAX: Final = 2**62  # SQLite turns a sum that overflows into a float


async def parts(history: UsageHistory, *, start_minute: int) -> AsyncIterator[pb.CopyUsageHistoryResponse]:
    """Yields the rows of every step that ends after `start_minute`, in parts. Raises as `UsageHistory.run`."""
    for step, _ in reversed(TIERS):
        for minute in await history.run(partial(tiers.times, step=step)):
            if minute + step > start_minute:
                for part in await history.run(partial(_encoded, step=step, minute=minute)):
                    yield part


async def fill_from(history: UsageHistory, coordinator_id: str, fetch: Fetch, *, now_minute: int) -> None:
    """Merges what that coordinator has recorded since the last copy from it. Raises CloudlessError; a copy that failed
    is repeated in full."""
    copied = await history.run(
        lambda db: db.execute("SELECT minute FROM copied WHERE coordinator = ?", (coordinator_id,)).fetchone()
    )
    failures = history.failures
    # The other coordinator may not have had the last minutes then.
    start_minute = min(copied[0], now_minute) - TIERS[1].step_minutes if copied else 0
    async with aclosing(fetch(coordinator_id, pb.CopyUsageHistoryRequest(start_ms=start_minute * MINUTE_MS))) as found:
        async for part in found:
            await history.run(partial(merge, history, part))
    if history.failures == failures:
        mark = (coordinator_id, now_minute)
        await history.run(lambda db: db.execute("INSERT OR REPLACE INTO copied VALUES (?, ?)", mark).rowcount)


def _encoded(db: sqlite3.Connection, *, step: int, minute: int) -> list[pb.CopyUsageHistoryResponse]:
    """Returns the rows of one tier and minute as response messages of limited size."""
    rows = [
        pb.UsageRow(series=series, values=[-1 if value is None else min(value, _VALUE_MAX) for value in values])
        for series, values in tiers.rows_at(db, step, minute)
    ]
    return [
        pb.CopyUsageHistoryResponse(step_minutes=step, minute=minute, rows=rows[at : at + _ROWS_AT_ONCE])
        for at in range(0, len(rows), _ROWS_AT_ONCE)
    ]


def merge(history: UsageHistory, part: pb.CopyUsageHistoryResponse, db: sqlite3.Connection) -> None:
    """Merges a part of another coordinator's history into this one, and trims it to its size limit."""
    # A later release may append tiers, attributes and columns.
    if part.step_minutes not in dict(TIERS):
        return
    rows = [
        (Series(*row.series[: len(Series._fields)]), [None if n < 0 else n for n in row.values[: len(tiers.COLUMNS)]])
        for row in part.rows
    ]
    tiers.merge(db, part.step_minutes, part.minute, rows)
    if tiers.used_bytes(db) > (room_bytes := history.room_bytes()):
        tiers.trim(db, bytes_max=room_bytes)
