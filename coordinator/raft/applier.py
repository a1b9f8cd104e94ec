"""Applies committed entries to the host in log order, and installs the snapshots that replace them."""

import asyncio
from collections import deque
from collections.abc import Callable, Coroutine
from dataclasses import KW_ONLY, dataclass
from typing import Any, Final

from cloudless.coordinator.engine.interface import RunBlocking, StateHost
from cloudless.coordinator.engine.single import COMMIT_INDEX
from cloudless.coordinator.raft.cache import RecentEntries
from cloudless.coordinator.raft.core.events import SnapshotInstalled
from cloudless.coordinator.raft.core.messages import SnapshotChunk
from cloudless.coordinator.raft.core.model import CONFIGURATION
from cloudless.coordinator.raft.proposals import Proposals
from cloudless.coordinator.raft.reads import ReadBatcher
from cloudless.coordinator.tables.tables import Tables
from cloudless.coordinator.wal.log import Log
from cloudless.coordinator.wal.record import LogEntry
from cloudless.coordinator.wal.snapshots import StoredSnapshot
from cloudless.errors import CloudlessError, Internal

SLICE_S: Final = 0.005  # the applier yields to the event loop after this long
READ_ENTRIES: Final = 1024
_LOOK_AT_CLOCK: Final = 16  # entries applied between two clock checks


@dataclass(eq=False, repr=False)
class Applier:
    """Applies committed entries to the host. `index` is the last applied index. `on_applied(term)` is called after the
    first entry of each term, `on_configuration` after a membership change, and `on_bug` if the host raises."""

    host: StateHost
    wal: Log
    cache: RecentEntries
    proposals: Proposals
    reads: ReadBatcher
    _: KW_ONLY
    run_blocking: RunBlocking
    seconds: Callable[[], float]
    spawn: Callable[[Coroutine[Any, Any, None]], None]
    on_bug: Callable[[BaseException], None]
    on_applied: Callable[[int], None]
    on_configuration: Callable[[], None]
    on_installed: Callable[[SnapshotInstalled], None]
    tables: Tables | None = None

    def __post_init__(self) -> None:
        self._loop = asyncio.get_running_loop()
        self.index = self.host.applied_index
        self._term = 0  # the term of the last entry that this process applied
        self._commit_index = self.index
        self._fetched: deque[LogEntry] = deque()  # entries read from the log because the cache evicted them
        self._scheduled = False
        self._held_up = False  # a log read or a snapshot installation is in progress
        self._stopped = False
        self._free: asyncio.Event = asyncio.Event()  # set while `_held_up` is false
        self._free.set()

    def committed(self, index: int) -> None:
        """Allows the next `run` to apply the entries up to this index."""
        self._commit_index = index
        COMMIT_INDEX.value = index

    @property
    def done(self) -> bool:
        return self.index >= self._commit_index

    def run(self) -> None:
        """Applies committed entries for one time slice, and reschedules itself for the rest."""
        if self.index < self._commit_index and not (self._scheduled or self._held_up or self._stopped):
            self._run()

    def stop(self) -> None:
        self._stopped = True

    def _run(self) -> None:
        """Applies committed entries for one time slice, and reschedules itself if more remain."""
        self._scheduled = False
        if self._held_up or self._stopped:
            return
        began = self.seconds()
        apply, settle = self.host.apply, self.proposals.applied
        while self.index < self._commit_index:
            if self.tables is not None and self.tables.congested:
                self._scheduled = True
                self.tables.when_drained(self._run)
                break
            entries = self._next()
            if not entries:
                self._hold_up()
                self.spawn(self._fetch(self.index + 1))
                break
            for entry in entries:
                try:
                    outcome = apply(entry)
                except Exception as error:  # `apply` must not raise; continuing would serve a wrong state
                    self._fail(entry, error)
                    return
                self.index = entry.index
                settle(entry, outcome)
                if entry.term != self._term:
                    self._term = entry.term
                    self.on_applied(entry.term)
                if entry.data.startswith(CONFIGURATION):
                    self.on_configuration()
            if self.index < self._commit_index and self.seconds() - began > SLICE_S:
                self._scheduled = True
                self._loop.call_soon(self._run)
                break
        self.reads.applied(self.index)

    def _next(self) -> list[LogEntry]:
        """Returns the next few committed entries; empty if they must be read from the log first."""
        first, last = self.index + 1, min(self.index + _LOOK_AT_CLOCK, self._commit_index)
        if entries := self.cache.span(first, last):
            return entries
        while self._fetched and self._fetched[0].index < first:
            self._fetched.popleft()
        return [self._fetched.popleft()] if self._fetched and self._fetched[0].index == first else []

    def _fail(self, entry: LogEntry, error: Exception) -> None:
        """Reports the failure to `on_bug`, wrapped as Internal unless it is a CloudlessError."""
        if isinstance(error, CloudlessError):  # a deliberate, fatal error: pass it on unchanged
            self.on_bug(error)
            return
        failure = Internal(f"applying entry {entry.index} failed: {error!r}", remedy="report this as a bug")
        failure.__cause__ = error
        self.on_bug(failure)

    async def _fetch(self, index: int) -> None:
        """Reads entries from the log. Committed entries are never truncated, so the result cannot become stale."""
        last = min(self._commit_index, index + READ_ENTRIES - 1)
        try:
            found = await self.run_blocking(lambda: self.wal.entries(index, last + 1))
        finally:
            self._go_on()
        if not found:
            raise Internal(f"committed entry {index} is not in the log", remedy="report this as a bug")
        self._fetched.extend(found)
        self.run()

    def _hold_up(self) -> None:
        """Pauses applying, for a log read or a snapshot installation."""
        self._held_up = True
        self._free.clear()

    def _go_on(self) -> None:
        """Allows applying to continue after a pause."""
        self._held_up = False
        self._free.set()

    async def install(self, snapshot: StoredSnapshot, chunk: SnapshotChunk, leader: str) -> None:
        """Installs a durable snapshot from another member, unless its index is already applied. Raises Corrupt or
        ValueError, leaving the state unchanged."""
        while self._held_up:  # another waiter may have taken its turn first
            await self._free.wait()
        self._hold_up()
        try:
            if snapshot.index > self.index:
                await self.host.install(snapshot.body)
                self.index = self.host.applied_index
                self._term = 0
                self._commit_index = max(self._commit_index, self.index)
        finally:
            self._go_on()
        if not self._stopped:
            self.on_installed(SnapshotInstalled(leader, snapshot.index, snapshot.term, chunk.configuration))
