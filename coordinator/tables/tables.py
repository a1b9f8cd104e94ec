"""Feeds the table file from the event loop: a bounded queue of row changes, written in batches, and queries."""

import asyncio
import itertools
import sqlite3
from collections.abc import Awaitable, Callable, Coroutine, Sequence
from contextlib import closing
from dataclasses import KW_ONLY, dataclass
from pathlib import Path
from typing import Any, Final

import structlog

from cloudless.coordinator.core.disk_table import RowChange
from cloudless.coordinator.tables import errors
from cloudless.coordinator.tables.copies import TableCopy
from cloudless.coordinator.tables.file import TEMPORARY, EntryRows, TableFile, index_of
from cloudless.coordinator.tables.view import View
from cloudless.errors import CloudlessError, DiskFull, Internal, ResourceExhausted, Unavailable
from cloudless.observe.gauges import LoopGauge

log = structlog.get_logger(__name__)

Run = Callable[[Callable[[], Any]], Awaitable[Any]]

QUEUED_BYTES = LoopGauge("cloudless_tables_queued_bytes", "Estimated size of the row changes that await the writer.")
INDEX = LoopGauge("cloudless_tables_index", "Index of the last log entry whose changes are in the table file.")

QUEUE_BYTES_MAX: Final = 8 * 2**20
CHANGE_BYTES: Final = 256  # queue size counted per change, in addition to its entry's size
BATCH_DELAY_S: Final = 0.1  # time to collect changes, unless a query waits for them or the queue fills up
FULL_RETRY_S: Final = 1.0
ADMIT_TIMEOUT_S: Final = 5.0
QUERY_TIMEOUT_S: Final = 30.0
_QUERY_STEPS: Final = 100_000  # SQLite VM instructions between two cancellation checks


@dataclass(eq=False, repr=False)
class Tables:
    """Manages one store's tables. `run_writer` and `run_reader` run blocking work outside the event loop. `on_failure`
    is called once when the file can never be written again. Event loop only."""

    file: TableFile
    _: KW_ONLY
    run_writer: Run
    run_reader: Run
    on_failure: Callable[[CloudlessError], None]

    def __post_init__(self) -> None:
        self.queue_bytes_max = QUEUE_BYTES_MAX
        self.congested = False  # the queue is full: apply no more entries
        self._loop = asyncio.get_running_loop()
        self._queue: list[EntryRows] = []  # a batch stays here until it is committed
        self._queued_bytes = 0
        self._writing = asyncio.Lock()
        self._timer: asyncio.TimerHandle | None = None
        self._timer_due_s = 0.0  # stored because a uvloop timer that is due at once has no `when`
        self._tasks: set[asyncio.Task[Any]] = set()
        self._progress = asyncio.Event()  # replaced each time that it is set
        self._drain_callbacks: list[Callable[[], None]] = []
        self._readers = 0
        self._replacing = False
        self._started = False
        self._closed = False
        self._full: DiskFull | None = None  # why the last write failed
        self._failure: CloudlessError | None = None
        self._temporaries = itertools.count(1)

    def start(self) -> None:
        """Ends recovery, during which nothing is written in the background."""
        self._started = True
        INDEX.value = self.file.index
        self._schedule(BATCH_DELAY_S)

    def add(self, index: int, rows: Sequence[RowChange], entry_bytes: int) -> None:
        """Queues the changes of the next entry. Rows cause no other work on the event loop."""
        if index <= self.file.index:
            return
        self._queue.append((index, rows))
        self._queued_bytes += entry_bytes + CHANGE_BYTES * len(rows)
        if self._queued_bytes >= self.queue_bytes_max // 4:
            self._hurry()
        elif self._timer is None:
            self._schedule(BATCH_DELAY_S)

    def _hurry(self) -> None:
        """Writes the queue as soon as possible; during recovery, at once on the event loop."""
        self.congested = self._started and self._queued_bytes >= self.queue_bytes_max
        QUEUED_BYTES.value = self._queued_bytes
        if self._started or self._full is not None:
            self._schedule(0)
            return
        try:  # recovery replays the log without yielding to the event loop
            self.file.write(self._queue)
        except DiskFull as error:  # a full disk must not prevent a start
            self._full = error
        else:
            self._queue, self._queued_bytes = [], 0

    def _schedule(self, delay_s: float) -> None:
        """Arms the timer for the next write of queued rows, unless it is set to fire sooner."""
        if not self._queue or not self._started or self._closed or self._failure is not None:
            return
        due_s = self._loop.time() + (delay_s if self._full is None else FULL_RETRY_S)
        if self._timer is not None:
            if self._timer_due_s <= due_s:
                return
            self._timer.cancel()
        self._timer, self._timer_due_s = self._loop.call_at(due_s, self._due), due_s

    def _due(self) -> None:
        """Starts writing the queued rows when the timer fires, unless a write is in progress."""
        self._timer = None
        if not self._writing.locked():  # otherwise the lock's holder schedules the next write
            self._spawn(self._exclusively(self._write))

    def _spawn[T](self, work: Coroutine[object, object, T]) -> asyncio.Task[T]:
        """Runs `work` in a task that is never cancelled, because its threads cannot be."""
        task = self._loop.create_task(work)
        self._tasks.add(task)
        task.add_done_callback(self._ended)
        return task

    def _ended(self, task: asyncio.Task[object]) -> None:
        self._tasks.discard(task)
        if not task.cancelled():
            task.exception()  # already reported to the task's waiter, and by `_write`

    async def _exclusively[T](self, work: Callable[[], Awaitable[T]]) -> T:
        """Runs `work` under the write lock, then updates the congestion state and schedules the next write."""
        try:
            async with self._writing:
                self._check_usable()
                return await work()
        finally:
            self.congested = self._started and self._queued_bytes >= self.queue_bytes_max
            QUEUED_BYTES.value, INDEX.value = self._queued_bytes, self.file.index
            self._notify()
            while self._drain_callbacks and not self.congested:
                self._loop.call_soon(self._drain_callbacks.pop())
            self._schedule(0 if self._queued_bytes >= self.queue_bytes_max // 4 else BATCH_DELAY_S)

    async def _write(self, *, durable: bool = False) -> None:
        """Writes every change that is queued at the time of the call."""
        batch, size = self._queue.copy(), self._queued_bytes
        try:
            await self.run_writer(lambda: self.file.write(batch, durable=durable))
        except DiskFull as error:
            if self._full is None:
                log.error("tables.disk_full", cause=str(error))
            self._full = error
            raise
        except Exception as error:
            raise self._fail(error) from error
        if self._full is not None:
            log.info("tables.writing_again", index=self.file.index)
            self._full = None
        del self._queue[: len(batch)]
        self._queued_bytes -= size

    def _fail(self, cause: Exception) -> CloudlessError:
        """Marks the tables as failed, reports that, and returns the error to raise."""
        if isinstance(cause, CloudlessError):
            self._failure = cause
        else:
            self._failure = Internal(f"writing the on-disk tables failed: {cause!r}", remedy="report this as a bug")
        log.critical("tables.failed", cause=str(self._failure))
        self.on_failure(self._failure)
        return self._failure.copy()

    def _notify(self) -> None:
        """Wakes all that wait for progress, and replaces the event with a new one."""
        self._progress.set()
        self._progress = asyncio.Event()

    def _check_usable(self) -> None:
        """Raises the tables' failure, or Unavailable if they are closed."""
        if self._failure is not None:
            raise self._failure.copy()
        if self._closed:
            raise Unavailable("the store is closed", reason="StoreClosed")

    async def sync(self) -> None:
        """Makes every change that was added durable, so that the log may be compacted. Raises DiskFull, Unavailable,
        Corrupt."""
        if self._queue or self.file.index:
            await asyncio.shield(self._spawn(self._exclusively(lambda: self._write(durable=True))))

    def when_drained(self, callback: Callable[[], None]) -> None:
        """Calls back once, when the queue is no longer `congested`."""
        self._drain_callbacks.append(callback)

    async def drained(self) -> None:
        """Returns once the queue is not `congested`, or the tables are closed."""
        while self.congested and not self._closed:
            await self._progress.wait()

    async def admit(self) -> None:
        """Holds a proposal back while the queue is full. Raises DiskFull, ResourceExhausted (TablesBusy)."""
        try:
            async with asyncio.timeout(ADMIT_TIMEOUT_S):
                await self._until(lambda: not self.congested)
        except TimeoutError:
            raise ResourceExhausted(
                "the coordinator's disk cannot keep up with the changes to its on-disk tables",
                reason="TablesBusy",
                remedy="retry shortly, with fewer concurrent writes",
            ) from None

    async def _until(self, condition: Callable[[], bool]) -> None:
        """Hurries the writes until `condition` holds. Raises if the tables have failed or the disk is full."""
        while not condition():
            self._check_usable()
            if self._full is not None and self._queue:
                raise self._full.copy()
            self._schedule(0)
            await self._progress.wait()

    async def read[T](self, query: Callable[[View], T], *, timeout_s: float = QUERY_TIMEOUT_S) -> T:
        """Runs `query` in a thread, on a view with the changes of every entry that is applied here. It is linearizable
        after `Store.read_barrier`, which a `READ` method has passed. Split long work into pages: a query is stopped
        after `timeout_s`, and when its caller is cancelled.

        Raises DeadlineExceeded, DiskFull (the file cannot catch up), Corrupt (TablesDamaged), Unavailable, and the
        errors of `query`.
        """
        if not self.file.is_open:
            await self.sync()  # opens a file that a full disk kept closed
        needed = self._queue[-1][0] if self._queue else 0
        await self._until(lambda: self.file.index >= needed and not self._replacing)
        self._check_usable()
        stopped = False

        def stop() -> None:
            nonlocal stopped
            stopped = True

        def run() -> T:
            """Runs the query on a read connection, or on an empty view if there is no table file."""
            connection = self.file.reader()
            if connection is None:
                return query(View(None, 0))
            with errors.translated(self.file.path), closing(connection):
                connection.set_progress_handler(lambda: stopped or self._closed, _QUERY_STEPS)
                return query(View(connection, index_of(connection, self.file.path)))

        timer = self._loop.call_later(timeout_s, stop)
        try:
            result: T = await asyncio.shield(self._reading(run))
            return result
        finally:
            timer.cancel()
            stop()

    def _reading(self, work: Callable[[], Any]) -> asyncio.Task[Any]:
        """Runs `work` in a reader thread. The file is neither replaced nor closed before it has ended."""

        async def run() -> Any:
            try:
                return await self.run_reader(work)
            finally:
                self._readers -= 1
                self._notify()

        self._readers += 1
        return self._spawn(run())

    def temporary(self) -> Path:
        """Returns an unused name beside the file. A file that a crash leaves there is removed at the next start."""
        return self.file.path.with_name(f"{self.file.path.stem}-{next(self._temporaries)}{TEMPORARY}")

    async def copy[T](self, capture: Callable[[], T]) -> tuple[T, TableCopy | None]:
        """Copies the tables to a temporary file, while writing continues. Returns the result of `capture` as of the
        copy, and the copy itself (None if there are no tables). The caller must `discard` the copy. Raises DiskFull,
        Corrupt, Unavailable."""
        target = self.temporary()

        def write_copy(reader: sqlite3.Connection, index: int) -> TableCopy:
            """Copies the table file to the target and returns its description; a failure removes the target."""
            try:
                self.file.copy(reader, target)
                return TableCopy.of(self.file.filesystem, target, index=index)
            except Exception:
                self.file.remove(target)
                raise

        async def begin() -> tuple[T, asyncio.Task[TableCopy] | None]:
            """Calls `capture`, writes the queued changes, and starts copying the file as of that moment."""
            captured = capture()
            await self._write(durable=not self.file.is_open)
            index = self.file.index
            reader = await self.run_writer(self.file.reader) if index else None
            return captured, None if reader is None else self._reading(lambda: write_copy(reader, index))

        async def make() -> tuple[T, TableCopy | None]:
            captured, copying = await self._exclusively(begin)
            return captured, None if copying is None else await copying

        task = self._spawn(make())
        try:
            return await asyncio.shield(task)
        except asyncio.CancelledError:
            task.add_done_callback(lambda _: self._discard(target))
            raise

    def discard(self, copy: TableCopy | None) -> None:
        """Removes a copy in the background."""
        if copy is not None:
            self._discard(copy.path)

    def _discard(self, path: Path) -> None:
        """Removes the file, in a reader thread without waiting, or directly once closed."""
        if self._closed:  # the threads may be gone
            self.file.remove(path)
        else:
            self._reading(lambda: self.file.remove(path))

    async def install(self, copy: Path) -> None:
        """Replaces the file with another member's synced `temporary` copy, unless the local file is at least as new.
        Afterwards the file is durable and the copy is gone. Raises Corrupt, DiskFull, Unavailable."""

        async def replace(index: int) -> None:
            """Replaces the table file with the copy, or only syncs it if it has already reached `index`."""
            if index <= self.file.index:
                await self._write(durable=True)
                return
            self._replacing = True
            try:
                while self._readers:
                    await self._progress.wait()
                await self.run_writer(lambda: self.file.replace(copy))
            except DiskFull:
                raise
            except Exception as error:
                raise self._fail(error) from error
            finally:
                self._replacing = False
            log.info("tables.installed", index=index)

        async def install() -> None:
            """Examines the copy and replaces the table file with it, and removes the copy in any case."""
            try:
                index = await self.run_reader(lambda: self.file.examine(copy))
                await self._exclusively(lambda: replace(index))
            finally:
                await self.run_reader(lambda: self.file.remove(copy))

        self._check_usable()
        await asyncio.shield(self._spawn(install()))

    async def close(self) -> None:
        """Writes the queued changes if possible; the log has them in any case. Stops the queries."""
        self._closed = True
        if self._timer is not None:
            self._timer.cancel()
        self._notify()
        while self._tasks:
            await asyncio.wait(self._tasks)
        try:
            if self._queue and self._failure is None:
                await self._write()
        except CloudlessError as error:
            log.warning("tables.not_written", cause=str(error))
        finally:
            self.file.close()
