"""Declares on-disk tables, and the row changes that apply functions emit for them.

An on-disk table holds rows that are too many for the in-memory state. Apply never reads one: it appends changes to
`Transition.rows`, and a thread writes them later (`coordinator.tables`). List a table in `DISK_TABLES` of the module
that declares its commands.

    NOTES = DiskTable("notes", {"id": int, "author": str, "text": bytes}, key=("id",), indexes=(("author", "id"),))
    t.rows.append(PutRow(NOTES, (7, "alice", b"hello")))

Only entries of log schema 15 or later may emit changes: an older member has no tables.
"""

import dataclasses
import re
from collections.abc import Callable, Mapping
from dataclasses import dataclass
from typing import Any, Final

from cloudless.core.quick import quick_frozen

SNAPSHOT_SCHEMA: Final = 9  # the snapshot schema of a state whose log has changed rows

type Row = tuple[Any, ...]  # one value for each column, in their order; never None
type RowKey = tuple[Any, ...]  # one value per key column; a bound may be a prefix

_NAME: Final = re.compile(r"[a-z][a-z0-9_]{0,62}")


@dataclass(frozen=True, slots=True, eq=False)
class DiskTable:
    """Declares an on-disk table. `columns` have the type int (signed, 64 bits), str or bytes. Rows are ordered by
    `key`, text and bytes bytewise. Each of `indexes` names the columns of a secondary index.

    Migration is declarative: a later release may append columns and add indexes. They are added when a file is opened,
    and existing rows get 0 or empty values. Names, types and the key never change.

    `derive(last, item)` makes the row of an `AppendRow` in the writer thread. `last` is the row with the highest key,
    or None in an empty table. It must be pure, and return the same row in every release, because members run it
    independently. It returns None to add no row.
    """

    name: str
    columns: Mapping[str, type]
    key: tuple[str, ...]
    indexes: tuple[tuple[str, ...], ...] = ()
    derive: Callable[[Row | None, Any], Row | None] | None = None

    def __post_init__(self) -> None:
        """Raises ValueError for an invalid name, column type, key or index."""
        if not all(_NAME.fullmatch(name) for name in (self.name, *self.columns)):
            raise ValueError(f"table {self.name}: names must match {_NAME.pattern}")
        if not set(self.columns.values()) <= {int, str, bytes}:
            raise ValueError(f"table {self.name}: a column's type must be int, str or bytes")
        if not all(names and set(names) <= set(self.columns) for names in (self.key, *self.indexes)):
            raise ValueError(f"table {self.name}: the key and each index must name at least one of its columns")

    def key_of(self, row: Row) -> RowKey:
        names = list(self.columns)
        return tuple(row[names.index(name)] for name in self.key)


@quick_frozen
class PutRow:
    """Inserts a row, or replaces the row that has the same key."""

    table: DiskTable
    row: Row


@quick_frozen
class AppendRow:
    """Puts the row that `table.derive` builds from the immutable `item`. The row's key must be above all others."""

    table: DiskTable
    item: Any


@quick_frozen
class DeleteRow:
    """Deletes the row with this key, if there is one."""

    table: DiskTable
    key: RowKey


@quick_frozen
class DeleteRowUnlessNewer:
    """Deletes the row with this key if its integer `column` is at most `seen`. If that column holds the log index of
    the row's last write, the deletion spares a row that was rewritten after the query."""

    table: DiskTable
    key: RowKey
    column: str
    seen: int


@quick_frozen
class DeleteRange:
    """Deletes the rows with `start` <= key < `stop`. An empty bound is open. The range is deleted in one transaction,
    while later changes wait: keep it to some 100,000 rows. With a `limit`, only that many are deleted, lowest first."""

    table: DiskTable
    start: RowKey = ()
    stop: RowKey = ()
    limit: int = 0


type RowChange = PutRow | AppendRow | DeleteRow | DeleteRowUnlessNewer | DeleteRange


def columns_of(record: Any, **renamed: str) -> dict[str, type]:
    """Returns one column for each field of a record class. Its fields and their order thus become a stored format."""
    return {renamed.get(field.name, field.name): type(field.default) for field in dataclasses.fields(record)}
