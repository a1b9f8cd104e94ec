"""Translates table declarations and row changes into SQL. Names come from declarations; values are always bound."""

import itertools
import sqlite3
from collections.abc import Iterable, Sequence
from typing import Any, Final

from cloudless.coordinator.core.disk_table import (
    AppendRow,
    DeleteRange,
    DeleteRow,
    DeleteRowUnlessNewer,
    DiskTable,
    Row,
    RowChange,
    RowKey,
)

_TYPES: Final = {int: ("INTEGER", "0"), str: ("TEXT", "''"), bytes: ("BLOB", "x''")}
# Each statement inserts many rows. A statement releases the GIL, and under load regains it only after a switch
# interval. With one row per statement, the writer could not keep up with the event loop.
_ROWS_PER_STATEMENT: Final = 256
_VALUES_PER_STATEMENT: Final = 32_766 if sqlite3.sqlite_version_info >= (3, 32) else 999


class BadRow(Exception):
    """Signals that a change does not fit its table, or that `derive` raised: a bug that affects every member
    equally."""


def quoted(names: Iterable[str]) -> str:
    """Returns the names in double quotes, joined by commas."""
    return ", ".join(f'"{name}"' for name in names)


def migrate(connection: sqlite3.Connection, table: DiskTable) -> None:
    """Creates the table, or adds the columns and indexes that it lacks."""
    columns = {
        name: f'"{name}" {_TYPES[kind][0]} NOT NULL DEFAULT {_TYPES[kind][1]}' for name, kind in table.columns.items()
    }
    present = {row[1] for row in connection.execute(f'PRAGMA table_info("{table.name}")')}
    if present:
        for name in (name for name in columns if name not in present):
            connection.execute(f'ALTER TABLE "{table.name}" ADD COLUMN {columns[name]}')
    else:
        layout = "" if [table.columns[name] for name in table.key] == [int] else " WITHOUT ROWID"
        definition = f"{', '.join(columns.values())}, PRIMARY KEY ({quoted(table.key)})"
        connection.execute(f'CREATE TABLE "{table.name}" ({definition}){layout}')
    for names in table.indexes:
        index = f"{table.name}:{','.join(names)}"
        connection.execute(f'CREATE INDEX IF NOT EXISTS "{index}" ON "{table.name}" ({quoted(names)})')


def bounds(table: DiskTable, *comparisons: tuple[str, RowKey]) -> tuple[str, list[object]]:
    """Returns a condition that compares the key with each bound, and its parameters. Empty bounds are left out."""
    given = [(operator, bound) for operator, bound in comparisons if bound]
    terms = [
        f"({quoted(table.key[: len(bound)])}) {operator} ({_placeholders(len(bound))})" for operator, bound in given
    ]
    return " AND ".join(terms) or "1", [value for _, bound in given for value in bound]


def select(table: DiskTable, condition: str, *, reverse: bool) -> str:
    """Returns a SELECT statement whose parameters are the condition's parameters, then a limit."""
    order = ", ".join(f'"{name}" {"DESC" if reverse else "ASC"}' for name in table.key)
    return f'SELECT {quoted(table.columns)} FROM "{table.name}" WHERE {condition} ORDER BY {order} LIMIT ?'  # noqa: S608


def write(connection: sqlite3.Connection, changes: Iterable[RowChange]) -> None:
    """Executes changes in the open transaction. The result does not depend on how they are split into calls. Raises
    BadRow, sqlite3.Error."""
    by_table: dict[DiskTable, list[RowChange]] = {}
    for change in changes:
        by_table.setdefault(change.table, []).append(change)
    for table, ordered in by_table.items():
        for kind, same in itertools.groupby(ordered, type):
            run: list[Any] = list(same)
            if kind is DeleteRow:
                for deletion in run:
                    _check(table, table.key, deletion.key)
                    _delete(connection, table, ("=", deletion.key))
            elif kind is DeleteRowUnlessNewer:
                for deletion in run:
                    _check(table, (*table.key, deletion.column), (*deletion.key, deletion.seen))
                    condition, parameters = bounds(table, ("=", deletion.key))
                    statement = f'DELETE FROM "{table.name}" WHERE {condition} AND "{deletion.column}" <= ?'  # noqa: S608
                    _execute(connection, table, statement, [*parameters, deletion.seen])
            elif kind is DeleteRange:
                for deletion in run:
                    for bound in (deletion.start, deletion.stop):
                        _check(table, table.key[: len(bound)], bound)
                    _delete(connection, table, (">=", deletion.start), ("<", _stop_of(connection, deletion)))
            elif kind is AppendRow:
                _insert(connection, table, _derived(connection, table, run))
            else:
                _insert(connection, table, [put.row for put in run])


def _stop_of(connection: sqlite3.Connection, deletion: DeleteRange) -> RowKey:
    """Returns the key of the first row that a deletion leaves."""
    if not deletion.limit:
        return deletion.stop
    table = deletion.table
    condition, parameters = bounds(table, (">=", deletion.start), ("<", deletion.stop))
    statement = f"{select(table, condition, reverse=False)} OFFSET ?"
    row = connection.execute(statement, [*parameters, 1, deletion.limit]).fetchone()
    return deletion.stop if row is None else table.key_of(row)


def _derived(connection: sqlite3.Connection, table: DiskTable, run: Sequence[AppendRow]) -> list[Row]:
    """Returns the rows that the table derives from appended items, each from the row before it. Raises BadRow."""
    last: Row | None = connection.execute(select(table, "1", reverse=True), (1,)).fetchone()
    positions = [list(table.columns).index(name) for name in table.key]
    rows = []
    try:
        assert table.derive is not None, "the table declares no derive"
        for change in run:
            row = table.derive(last, change.item)
            if row is not None:
                if last is not None and [row[at] for at in positions] <= [last[at] for at in positions]:
                    raise ValueError("the key is not above the last one")
                rows.append(last := row)
    except MemoryError:
        raise
    except Exception as error:
        raise BadRow(f"table {table.name}: cannot derive a row: {type(error).__name__}") from error
    return rows


def _insert(connection: sqlite3.Connection, table: DiskTable, rows: Sequence[Row]) -> None:
    """Inserts or replaces the rows in batches, after checking their types."""
    types = tuple(table.columns.values())
    for row in rows:
        if tuple(map(type, row)) != types:
            _check(table, tuple(table.columns), row)
    step = min(_ROWS_PER_STATEMENT, _VALUES_PER_STATEMENT // len(types))
    for start in range(0, len(rows), step):
        some = rows[start : start + step]
        values = ",".join([f"({_placeholders(len(types))})"] * len(some))
        statement = f'INSERT OR REPLACE INTO "{table.name}" ({quoted(table.columns)}) VALUES {values}'  # noqa: S608
        _execute(connection, table, statement, list(itertools.chain.from_iterable(some)))


def _delete(connection: sqlite3.Connection, table: DiskTable, *comparisons: tuple[str, RowKey]) -> None:
    condition, parameters = bounds(table, *comparisons)
    _execute(connection, table, f'DELETE FROM "{table.name}" WHERE {condition}', parameters)  # noqa: S608


def _execute(connection: sqlite3.Connection, table: DiskTable, statement: str, parameters: Sequence[object]) -> None:
    """Executes the statement, and raises BadRow if a value cannot be stored."""
    try:
        connection.execute(statement, parameters)
    except (OverflowError, UnicodeEncodeError, sqlite3.DataError) as error:
        raise BadRow(f"table {table.name}: a value cannot be stored: {type(error).__name__}") from error


def _check(table: DiskTable, names: Sequence[str], values: Sequence[object]) -> None:
    """Raises BadRow unless the values have their columns' types. SQLite would convert a value of another type, and a
    derived row would then depend on the batch's size."""
    types = [table.columns[name] for name in names]
    if len(values) != len(types) or not all(map(isinstance, values, types)):
        found = ", ".join(type(value).__name__ for value in values)
        raise BadRow(f"table {table.name}: the columns ({', '.join(names)}) cannot hold ({found})")


def _placeholders(count: int) -> str:
    return ",".join("?" * count)
