"""Queries the on-disk tables."""

import sqlite3
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from typing import Any, Final

from cloudless.coordinator.core.disk_table import DiskTable, Row, RowKey
from cloudless.coordinator.tables import statements

PAGE_ROWS_MAX: Final = 10_000
_SCAN_ROWS: Final = 1000


@dataclass(frozen=True, slots=True)
class Page:
    """Holds one page of rows. `next` is the `after` of the next page; None on the last page."""

    rows: list[Row]
    next: RowKey | None = None


class View:
    """Reads the tables as of one log entry: `index` is the last entry that changed them. Every method blocks. Valid
    only inside the function that was given to `Tables.read`."""

    def __init__(self, connection: sqlite3.Connection | None, index: int) -> None:
        self._connection = connection  # None: no row was ever written
        self.index = index

    def get(self, table: DiskTable, key: RowKey) -> Row | None:
        condition, parameters = statements.bounds(table, ("=", key))
        rows = self.query(statements.select(table, condition, reverse=False), [*parameters, 1])
        return rows[0] if rows else None

    def page(
        self,
        table: DiskTable,
        *,
        limit: int,
        after: RowKey | None = None,
        start: RowKey = (),
        stop: RowKey = (),
        where: str = "1",
        parameters: Sequence[Any] = (),
        reverse: bool = False,
    ) -> Page:
        """Returns up to `limit` rows (1 to `PAGE_ROWS_MAX`) with `start` <= key < `stop`, in ascending or descending
        key order, starting after the key `after`. `where` is an SQL condition on the columns. It must be a constant of
        the program: pass values as `parameters`, one for each `?`."""
        limit = max(1, min(limit, PAGE_ROWS_MAX))
        condition, bound = statements.bounds(table, ("<" if reverse else ">", after or ()), (">=", start), ("<", stop))
        statement = statements.select(table, f"{condition} AND ({where})", reverse=reverse)
        rows = self.query(statement, [*bound, *parameters, limit + 1])
        return Page(rows[:limit], table.key_of(rows[limit - 1]) if len(rows) > limit else None)

    def scan(self, table: DiskTable, *, start: RowKey = (), stop: RowKey = ()) -> Iterator[Row]:
        """Yields all rows of a range in key order, in bounded memory."""
        after: RowKey | None = ()
        while after is not None:
            page = self.page(table, limit=_SCAN_ROWS, after=after, start=() if after else start, stop=stop)
            yield from page.rows
            after = page.next

    def used_bytes(self) -> int:
        """Returns the size of the file without its free pages."""
        rows = self.query(
            "SELECT (page_count - freelist_count) * page_size "
            "FROM pragma_page_count, pragma_freelist_count, pragma_page_size"
        )
        return rows[0][0] if rows else 0

    def query(self, statement: str, parameters: Sequence[Any] = ()) -> list[Row]:
        """Runs any SELECT with a bounded result, such as an aggregate. Before the first row was written to any table,
        the result is empty, even for an aggregate."""
        return [] if self._connection is None else self._connection.execute(statement, parameters).fetchall()
