"""Recovers the state from disk: the newest valid snapshot plus the entries after it."""

import dataclasses
from collections.abc import Callable

import structlog

from cloudless.coordinator.wal.index import Index
from cloudless.coordinator.wal.log import Log
from cloudless.coordinator.wal.record import LogEntry
from cloudless.coordinator.wal.segment import REMEDY
from cloudless.coordinator.wal.snapshots import Snapshots, StoredSnapshot
from cloudless.errors import Corrupt

log = structlog.get_logger(__name__)

_READ_ENTRIES = 4096


def load_newest(snapshots: Snapshots, load: Callable[[bytes], tuple[int, int]]) -> StoredSnapshot | None:
    """Passes the newest valid snapshot to `load` (see `StateHost.load`), and returns it without its body; None if there
    is none."""
    for stored in snapshots.good():
        try:
            load(stored.body)
        except (Corrupt, ValueError) as error:
            log.warning("snapshot.unreadable", directory=str(snapshots.directory), index=stored.index, cause=str(error))
            snapshots.reject(stored.index)
            continue
        return dataclasses.replace(stored, body=b"")
    return None


def check_continuity(start: StoredSnapshot | None, index: Index, snapshots: Snapshots) -> None:
    """Raises Corrupt if entries are missing between the snapshot (or entry 1) and the log's `index`, or if the two have
    different histories."""
    covered = start.index if start else 0
    if index.base_index > covered:
        have = f"the newest readable snapshot is of entry {covered}" if start else "there is no readable snapshot"
        raise Corrupt(
            f"entries {covered + 1} to {index.base_index} are missing: {have} in {snapshots.directory}, "
            f"and the log begins at entry {index.base_index + 1}",
            remedy=REMEDY,
        )
    if start and covered <= index.last_index and index.term_at(covered) != start.term:
        raise Corrupt(
            f"the snapshot of entry {covered} has term {start.term}, but that entry has term "
            f"{index.term_at(covered)} in the log: they come from different histories",
            remedy=REMEDY,
        )


def replay(wal: Log, apply: Callable[[LogEntry], object], *, after: int, to_index: int) -> None:
    """Passes the entries from `after + 1` to `to_index` inclusive to `apply`. Raises Corrupt."""
    while after < to_index:
        entries = wal.entries(after + 1, min(after + 1 + _READ_ENTRIES, to_index + 1))
        if not entries:
            return
        for entry in entries:
            apply(entry)
        after = entries[-1].index
