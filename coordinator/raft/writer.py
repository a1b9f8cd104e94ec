"""Persists a member's entries and hard state, with one write and one fdatasync per group.

Only one group is in flight at a time. If the disk is full, the failed group and all later groups stay queued in order
and are retried. No message that depends on them is sent meanwhile. Any other disk error is fatal.
"""

import asyncio
from collections import deque
from collections.abc import Callable, Coroutine, Sequence
from contextlib import closing
from dataclasses import KW_ONLY, dataclass
from typing import Any, Final

import structlog

from cloudless.aio.backoff import Backoff
from cloudless.coordinator.engine.interface import RunBlocking
from cloudless.coordinator.wal.log import Log
from cloudless.coordinator.wal.record import HEADER_BYTES, HardState, LogEntry
from cloudless.coordinator.wal.sync_policy import SyncPolicy
from cloudless.coordinator.wal.syncer import Syncer
from cloudless.errors import DiskFull

log = structlog.get_logger(__name__)

GROUP_ENTRIES_MAX: Final = 4096
GROUP_BYTES_MAX: Final = 8 * 2**20

# Limits on writes that run on the event loop (see `sync_policy`). Messages from other members wait meanwhile, so a
# write may take only about as long as building it.
INLINE_SYNC_S: Final = 0.001
INLINE_APPEND_S: Final = 0.005  # sync latency limit: on a slower disk, even a write to its cache may block
INLINE_ENTRIES_MAX: Final = 128
INLINE_BYTES_MAX: Final = 64 * 2**10

STALL_S: Final = 0.03  # once a write takes longer, proposals stop waiting to form a larger group
RETRY_S: Final = 0.05
RETRY_S_MAX: Final = 1.0


@dataclass(slots=True)
class _Write:
    """Either `work`, or a truncation, a hard state and entries. `number`: the newest Persist that it covers."""

    number: int = 0
    truncate_from: int = 0
    hard_state: HardState | None = None
    entries: Sequence[LogEntry] = ()
    work: Callable[[], None] | None = None
    size_bytes: int = 0


@dataclass(eq=False, repr=False)
class Writer:
    """Writes groups of records to the log. `on_durable(number, last_index, last_term)`: all writes up to this Persist
    are durable, and the log ends at that entry. `on_full`: an attempt to write a group found the disk full. `on_room`:
    a retry succeeded. `on_error`: a disk failure or a bug, after which nothing is written. All are called on the event
    loop.

    The writer takes ownership of `syncer`. If it is None, syncs off the loop use `run_blocking`.
    """

    wal: Log
    _: KW_ONLY
    run_blocking: RunBlocking
    spawn: Callable[[Coroutine[Any, Any, None]], None]
    on_durable: Callable[[int, int, int], None]
    on_full: Callable[[DiskFull], None]
    on_room: Callable[[], None]
    on_error: Callable[[Exception], None]
    syncer: Syncer | None = None

    def __post_init__(self) -> None:
        self._loop = asyncio.get_running_loop()
        self._queue: deque[_Write] = deque()
        self._group: list[_Write] = []  # the group in flight; completed writes are removed from its front
        self._busy = False
        self._began_s = 0.0  # when the group in flight started
        self._number = 0  # the newest Persist written
        self._reported = 0
        self._full: DiskFull | None = None
        self._backoff = Backoff(first_s=RETRY_S, max_s=RETRY_S_MAX)
        self._retry: asyncio.TimerHandle | None = None
        self._pace = SyncPolicy(INLINE_SYNC_S)
        self._append_pace = SyncPolicy(INLINE_APPEND_S)
        self._stopped = False

    @property
    def busy(self) -> bool:
        """Returns whether a group is being written. New writes then join the next one."""
        return self._busy

    @property
    def behind(self) -> bool:
        """Returns whether proposals should wait, because one group is being written and another is queued. A disk stall
        (up to 1 s on a memory card) gives False unless the queue is too large, so that the peers keep committing."""
        if not self._busy or not self._queue:
            return False
        return self._loop.time() - self._began_s < STALL_S or self.unwritten_bytes > GROUP_BYTES_MAX

    @property
    def unwritten_bytes(self) -> int:
        """Returns the size of the queued records that may not be in the file yet."""
        size = 0
        for write in (*self._group, *self._queue):
            size += write.size_bytes + len(write.entries) * HEADER_BYTES
        return size

    @property
    def idle(self) -> bool:
        return not self._busy and not self._queue

    @property
    def written_index(self) -> int:
        """Returns the index up to which the log is readable and no queued write will change it."""
        index = self.wal.last_index
        for write in (*self._group, *self._queue):
            if write.truncate_from:
                index = min(index, write.truncate_from - 1)
            if write.entries:
                index = min(index, write.entries[0].index - 1)
        return index

    @property
    def full(self) -> DiskFull | None:
        """Returns the error, if the newest group did not fit on the disk."""
        return self._full

    def put(
        self, number: int, *, truncate_from: int, hard_state: HardState | None, entries: Sequence[LogEntry]
    ) -> None:
        """Queues a write after all earlier ones. Nothing is written until `flush`."""
        size = sum([len(entry.data) for entry in entries])
        if self._queue:  # merge with the previous write if possible
            last = self._queue[-1]
            if last.work is None and not truncate_from and len(last.entries) + len(entries) <= GROUP_ENTRIES_MAX:
                # The newer term then precedes the earlier entries. That is harmless: nothing depends on either yet.
                last.number = number
                last.hard_state = hard_state or last.hard_state
                last.entries = [*last.entries, *entries] if last.entries else entries
                last.size_bytes += size
                return
        self._queue.append(_Write(number, truncate_from, hard_state, entries, None, size))

    def put_work(self, work: Callable[[], None]) -> None:
        """Queues another operation on the log, in order with the writes. It is retried while it raises DiskFull."""
        self._queue.append(_Write(work=work))

    def flush(self, *, aside: bool = False) -> None:
        """Starts writing the queue, unless a group is in flight; its completion flushes again. `on_durable` may be
        called before this returns. `aside` prevents that by syncing in a thread, however fast the disk is."""
        while self._queue and not self._busy and self._retry is None and not self._stopped:
            small = self._take_group()
            self._busy = True
            self._began_s = self._loop.time()
            if not small or not self._append_pace.quick:
                self.spawn(self._outside(self._write))
                return
            try:
                self._append()
                if aside or not self._pace.quick:
                    self._sync_aside()
                    return
                self.wal.sync()
            except Exception as error:
                self._failed(error)
            else:
                self._done()

    def stop(self) -> None:
        """Starts no further writes."""
        self._stopped = True
        if self._retry is not None:
            self._retry.cancel()

    async def close(self) -> None:
        """After `stop`, waits for the syncer and closes it. The owner must wait for the spawned tasks."""
        syncer, self.syncer = self.syncer, None
        if syncer is not None:
            with closing(syncer):
                await syncer.join()

    def _take_group(self) -> bool:
        """Moves the next group from the queue to `_group`. Returns whether it is small enough to write on the event
        loop."""
        group = self._group = [self._queue.popleft()]
        count, size = len(group[0].entries), group[0].size_bytes
        if group[0].work is not None:
            return False
        while self._queue and self._queue[0].work is None:
            write = self._queue[0]
            count, size = count + len(write.entries), size + write.size_bytes
            if count > GROUP_ENTRIES_MAX or size > GROUP_BYTES_MAX:
                break
            group.append(self._queue.popleft())
        return count <= INLINE_ENTRIES_MAX and size <= INLINE_BYTES_MAX

    def _sync_aside(self) -> None:
        """Runs only the sync in a thread: appending there too would contend with the event loop for the GIL."""
        if self.syncer is None:
            self.spawn(self._outside(self.wal.sync))
        else:
            self.syncer.sync(self.wal.descriptor, self._synced)

    def _synced(self, error: OSError | None, took_s: float) -> None:
        """Completes a background sync, reports durability, and flushes the writes queued meanwhile."""
        try:
            self.wal.synced(error, took_s)
            self._done()
            self.flush(aside=True)  # flushes the writes that were queued meanwhile
        except Exception as failure:
            self.stop()
            self.on_error(failure)

    async def _outside(self, work: Callable[[], None]) -> None:
        """Runs `work` in a thread, completes or fails the group, and starts the next one."""
        try:
            await self.run_blocking(work)
        except Exception as error:
            self._failed(error)
        else:
            self._done()
        self.flush(aside=True)  # flushes the writes that were queued meanwhile

    def _write(self) -> None:
        """Appends the group to the log and syncs it. Runs in a thread."""
        self._append()
        self.wal.sync()

    def _append(self) -> None:
        """Appends the group to the log without a sync; may run in a thread. Writes that completed before an error are
        removed from the group; if the error is DiskFull, `Log` has made them durable."""
        wal, group = self.wal, self._group
        while group:
            write = group[0]
            if write.work is not None:
                write.work()
            else:
                if write.truncate_from:
                    wal.truncate_from(write.truncate_from)
                    write.truncate_from = 0
                if write.entries or write.hard_state is not None:
                    wal.append(write.entries, hard_state=write.hard_state, sync=False)
                self._number = write.number
            del group[0]

    def _done(self) -> None:
        """Marks the group as written, reports durability, and clears the disk-full state."""
        self._busy = False
        self._backoff.reset()
        full, self._full = self._full, None
        self._report()  # report first, because peers are waiting
        took_s = self.wal.last_sync_s
        self._pace.took(took_s)
        self._append_pace.took(took_s)
        if full is not None:
            self.on_room()

    def _failed(self, error: Exception) -> None:
        """Requeues the group for a retry if the disk is full, and otherwise stops the writer."""
        if not isinstance(error, DiskFull):
            self.stop()
            self.on_error(error)
            return
        self._queue.extendleft(reversed(self._group))
        self._group = []
        self._busy = False
        self._full = error
        if not self._stopped:
            self._retry = self._loop.call_later(self._backoff.fail(), self._try_again)
        self._report()
        self.on_full(error)

    def _report(self) -> None:
        """Calls `on_durable` if more writes have become durable since the last call."""
        if self._number > self._reported:
            self._reported = self._number
            self.on_durable(self._number, self.wal.last_index, self.wal.last_term)

    def _try_again(self) -> None:
        self._retry = None
        self.flush()
