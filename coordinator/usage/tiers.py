"""Manages the usage history's tables: adds samples, rolls them up into coarser tiers, and deletes the oldest. Blocks.

Rows are ordered by tier and time, then by series, so that each minute changes only the last pages of the file.
"""

import itertools
import sqlite3
from collections.abc import Iterable, Sequence
from typing import Final

from cloudless.coordinator.usage.model import NODE, TIERS, Series, Values

# `minutes`: how many were measured. `reports`: how many measurements were summed; the row with more is more complete.
COLUMNS: Final = ("minutes", "reports", "cpu_peak_micros", "memory_peak_bytes", *Values._fields)
SCHEMA: Final = f"""
    CREATE TABLE IF NOT EXISTS series (
        id INTEGER PRIMARY KEY, {", ".join(f"{name} TEXT" for name in Series._fields)},
        first_minute INTEGER, last_minute INTEGER, UNIQUE (kind, namespace, name));
    CREATE INDEX IF NOT EXISTS series_by_node ON series (node_id, name);
    CREATE TABLE IF NOT EXISTS points (
        step INTEGER, minute INTEGER, series INTEGER, {", ".join(f"{name} INTEGER" for name in COLUMNS)},
        PRIMARY KEY (step, minute, series)) WITHOUT ROWID;
    CREATE TABLE IF NOT EXISTS copied (coordinator TEXT PRIMARY KEY, minute INTEGER);
"""
# The columns of several rows, combined into those of one.
COMBINED: Final = ", ".join(
    ["sum(minutes)", "sum(reports)", "max(cpu_peak_micros)", "max(memory_peak_bytes)"]
    + [f"round(total({name} * minutes) / sum(minutes * ({name} IS NOT NULL)))" for name in Values._fields]
)
_INSERT: Final = f"INSERT INTO points VALUES (?, ?, ?{', ?' * len(COLUMNS)})"
_ON_CONFLICT: Final = "ON CONFLICT (step, minute, series) DO UPDATE SET"
_ADD: Final = ", ".join(
    f"{name} = coalesce({name} + excluded.{name}, {name}, excluded.{name})" for name in COLUMNS if name != "minutes"
)
_UNLESS_LESS_COMPLETE: Final = (
    f"{_ON_CONFLICT} {', '.join(f'{name} = excluded.{name}' for name in COLUMNS)} WHERE excluded.reports > reports"
)

Row = tuple[Series, Sequence[int | None]]  # the values of COLUMNS


def has_sample(db: sqlite3.Connection, node_id: str, minute: int) -> bool:
    """Returns whether the node's own series has a one-minute point at this minute."""
    found = db.execute(
        "SELECT 1 FROM points WHERE step = 1 AND minute = ? AND series = "
        "(SELECT id FROM series WHERE kind = ? AND namespace = '' AND name = ?)",
        (minute, NODE, node_id),
    )
    return found.fetchone() is not None


def replica(db: sqlite3.Connection, node_id: str, replica_id: str) -> Series | None:
    """Returns the stored series of the replica on this node, or None."""
    found = db.execute(
        f"SELECT {', '.join(Series._fields)} FROM series WHERE node_id = ? AND name = ?", (node_id, replica_id)
    ).fetchone()
    return Series(*found) if found else None


def add(db: sqlite3.Connection, minute: int, measured: Iterable[tuple[Series, Values]]) -> None:
    """Adds the values to those that their series already have in that minute."""
    rows = [
        (1, minute, _series_id(db, series, minute), 1, 1, values.cpu_micros, values.memory_bytes, *values)
        for series, values in measured
    ]
    db.executemany(f"{_INSERT} {_ON_CONFLICT} {_ADD}", rows)


def merge(db: sqlite3.Connection, step: int, minute: int, rows: Iterable[Row]) -> None:
    """Stores another coordinator's rows, where they are more complete. May be repeated."""
    values = [(step, minute, _series_id(db, series, minute), *columns) for series, columns in rows]
    db.executemany(f"{_INSERT} {_UNLESS_LESS_COMPLETE}", values)


def rows_at(db: sqlite3.Connection, step: int, minute: int) -> list[Row]:
    """Returns every series with its values at this minute, in the tier of this step."""
    found = db.execute(
        f"SELECT {', '.join((*Series._fields, *COLUMNS))} FROM points JOIN series ON id = series "
        "WHERE step = ? AND minute = ?",
        (step, minute),
    )
    return [(Series(*row[: -len(COLUMNS)]), row[-len(COLUMNS) :]) for row in found]


def roll_up(db: sqlite3.Connection, minutes: Iterable[int]) -> None:
    """Computes the coarser rows that cover these minutes. May be repeated."""
    for (finer, _), (step, _) in itertools.pairwise(TIERS):
        minutes = sorted({minute - minute % step for minute in minutes})
        db.executemany(
            f"INSERT INTO points SELECT {step}, :start, series, {COMBINED} FROM points WHERE step = {finer} "
            f"AND minute >= :start AND minute < :start + {step} GROUP BY series {_UNLESS_LESS_COMPLETE}",
            [{"start": start} for start in minutes],
        )


def times(db: sqlite3.Connection, step: int) -> list[int]:
    """Returns the minutes at which a tier has rows, oldest first."""
    found = db.execute(
        "WITH RECURSIVE seen(at) AS (SELECT min(minute) FROM points WHERE step = :step UNION ALL "
        "SELECT (SELECT min(minute) FROM points WHERE step = :step AND minute > at) FROM seen WHERE at IS NOT NULL) "
        "SELECT at FROM seen WHERE at IS NOT NULL",
        {"step": step},
    )
    return [minute for (minute,) in found]


def used_bytes(db: sqlite3.Connection) -> int:
    """Returns the size of the database's pages that are not free."""
    pages, free, size = (db.execute(f"PRAGMA {n}").fetchone()[0] for n in ("page_count", "freelist_count", "page_size"))
    return int((pages - free) * size)


def trim(db: sqlite3.Connection, *, bytes_max: int) -> None:
    """Deletes the oldest steps beyond each tier's number, and more, in proportion, until the rows fit into `bytes_max`.

    It counts steps and reads no clock, so that a wrong date does not erase the history.
    """
    kept = {tier: times(db, tier.step_minutes) for tier in TIERS}
    while True:
        fullest = max(TIERS, key=lambda tier: len(kept[tier]) / tier.steps)
        if not kept[fullest] or (len(kept[fullest]) <= fullest.steps and used_bytes(db) <= bytes_max):
            return
        db.execute("DELETE FROM points WHERE step = ? AND minute = ?", (fullest.step_minutes, kept[fullest].pop(0)))
        if fullest is TIERS[-1]:
            oldest = min((minutes[0] for minutes in kept.values() if minutes), default=2**62)
            db.execute("DELETE FROM series WHERE last_minute < ?", (oldest,))


def _series_id(db: sqlite3.Connection, series: Series, minute: int) -> int:
    """Returns the id of a series, after creating its row or extending it to this minute."""
    known = db.execute(
        "SELECT id, first_minute, last_minute FROM series WHERE kind = ? AND namespace = ? AND name = ?", series[:3]
    ).fetchone()
    if known is None:
        row = (*series, minute, minute)
        return db.execute("INSERT INTO series VALUES (NULL, ?, ?, ?, ?, ?, ?, ?, ?)", row).lastrowid or 0
    series_id, first_minute, last_minute = known
    if minute < first_minute:
        db.execute("UPDATE series SET first_minute = ? WHERE id = ?", (minute, series_id))
    if minute > last_minute:
        db.execute(
            "UPDATE series SET app = ?, workload = ?, node_id = ?, last_minute = ? WHERE id = ?",
            (*series[3:], minute, series_id),
        )
    return int(series_id)
