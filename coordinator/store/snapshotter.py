"""Writes snapshots of the state, so that the log before them can be compacted.

A snapshot is due after enough entries have been applied. Snapshots are written one at a time while the store keeps
serving: the state is immutable and is encoded in a thread. A failed snapshot is retried later; the log is complete
without it.
"""

import asyncio
from collections.abc import Awaitable, Callable, Iterator
from contextlib import contextmanager
from dataclasses import KW_ONLY, dataclass

import structlog
from prometheus_client import Counter, Gauge, Histogram

from cloudless.coordinator.engine.interface import ConsensusEngine, RunBlocking
from cloudless.coordinator.wal.machine import Machine
from cloudless.coordinator.wal.snapshots import StoredSnapshot
from cloudless.core.quick import quick_frozen
from cloudless.errors import Corrupt, DiskFull, Unavailable
from cloudless.observe.counters import from_zero

log = structlog.get_logger(__name__)

SNAPSHOTS = from_zero(Counter("cloudless_raft_snapshot_total", "Snapshots written.", ["result"]), "written", "failed")
SNAPSHOT_SECONDS = Histogram("cloudless_raft_snapshot_duration_seconds", "Time to encode and write a snapshot.")
SNAPSHOT_BYTES = Gauge("cloudless_raft_snapshot_size_bytes", "Size of the newest snapshot.")


@quick_frozen
class Snapshot[S]:
    """Holds the state as of one log entry. Immutable, so it may be kept indefinitely."""

    state: S
    index: int
    term: int


@dataclass(eq=False, repr=False)
class SnapshotWriter[S]:
    """Writes one store's snapshots. `newest` returns the current state. `entries` is the number of entries between
    snapshots. `seconds` is a monotonic timer. `sync_tables` makes the row changes of all applied entries durable. Event
    loop only."""

    machine: Machine[S]
    newest: Callable[[], Snapshot[S]]
    _: KW_ONLY
    entries: int
    sync_tables: Callable[[], Awaitable[None]]
    run_blocking: RunBlocking
    seconds: Callable[[], float]

    def __post_init__(self) -> None:
        self.stored_index = 0  # the index of the newest stored snapshot
        self.task: asyncio.Task[None] | None = None  # the write in progress, if any
        self._due_index = self.entries
        self._pauses = 0
        self._closed = False
        self._engine: ConsensusEngine | None = None  # stores the snapshots; None before `start`

    def start(self, engine: ConsensusEngine) -> None:
        """Enables snapshots. No snapshot is written before this call."""
        self._engine = engine
        self._write_when_due()

    def applied(self, index: int) -> None:
        """Starts a snapshot if the applied entry at `index` makes one due."""
        if index >= self._due_index:
            self._write_when_due()

    def loaded(self, index: int) -> None:
        """Records that a snapshot at `index` has been stored or loaded, and sets when the next is due."""
        self.stored_index = index
        self._due_index = index + self.entries

    async def write_now(self) -> None:
        """Writes a snapshot even if none is due. A failure is only logged."""
        if self.task is not None:
            await asyncio.wait([self.task])
        if (index := self.newest().index) > self.stored_index:
            self._due_index = min(self._due_index, index)
            self._write_when_due()
        if self.task is not None:
            await asyncio.wait([self.task])

    @contextmanager
    def paused(self) -> Iterator[None]:
        """Prevents new snapshots within the block. May be nested."""
        self._pauses += 1
        try:
            yield
        finally:
            self._pauses -= 1

    def close(self) -> asyncio.Task[None] | None:
        """Starts no more snapshots. Returns the task of the write in progress, if any."""
        self._closed = True
        return self.task

    def _write_when_due(self) -> None:
        """Starts writing a snapshot if one is due, none is in progress, and writing is not paused."""
        if self.task is not None or self._pauses or self._closed or self._engine is None:
            return
        snapshot = self.newest()
        if snapshot.index < self._due_index:
            return
        self.task = asyncio.get_running_loop().create_task(self._write(snapshot, self._engine))
        self.task.add_done_callback(self._ended)

    async def _write(self, snapshot: Snapshot[S], engine: ConsensusEngine) -> None:
        """Encodes and stores the snapshot after syncing the tables; a failure is logged and retried later."""
        began = self.seconds()
        try:
            body = await self.run_blocking(
                lambda: self.machine.encode(snapshot.state, index=snapshot.index, term=snapshot.term)
            )
            await self.sync_tables()  # recovery replays only the entries after the snapshot
            size, removed = await engine.save_snapshot(StoredSnapshot(snapshot.index, snapshot.term, body))
        except (Corrupt, DiskFull, OSError, Unavailable) as error:
            SNAPSHOTS.labels("failed").inc()
            log.warning("snapshot.failed", index=snapshot.index, cause=str(error))
            self._due_index = self.newest().index + max(1, self.entries // 4)
            return
        seconds = self.seconds() - began
        SNAPSHOTS.labels("written").inc()
        SNAPSHOT_SECONDS.observe(seconds)
        SNAPSHOT_BYTES.set(size)
        if snapshot.index > self.stored_index:  # otherwise a newer snapshot was installed meanwhile
            self.loaded(snapshot.index)
        log.info(
            "snapshot.written",
            index=snapshot.index,
            term=snapshot.term,
            bytes=size,
            segments_removed=removed,
            seconds=round(seconds, 3),
        )

    def _ended(self, task: asyncio.Task[None]) -> None:
        """Clears the finished task, logs any bug, and starts the next snapshot if it is due."""
        self.task = None
        if task.cancelled():
            return
        if (error := task.exception()) is not None:
            SNAPSHOTS.labels("failed").inc()
            log.error("snapshot.bug", exc_info=error)
            self._due_index = self.newest().index + self.entries
        self._write_when_due()  # the next snapshot may already be due
