"""Implements the single-member engine: an entry is committed once it is on the local disk."""

import asyncio
from collections import deque
from collections.abc import Callable, Sequence
from dataclasses import dataclass

import structlog
from prometheus_client import Counter, Gauge

from cloudless.coordinator.engine.interface import (
    Committed,
    EngineDependencies,
    EngineStatus,
    MemberStatus,
    StateHost,
    purge_incomplete,
)
from cloudless.coordinator.engine.members import one_of_several, other_members
from cloudless.coordinator.engine.storage import Storage
from cloudless.coordinator.wal import record
from cloudless.coordinator.wal.record import HardState, LogEntry
from cloudless.coordinator.wal.snapshots import StoredSnapshot
from cloudless.coordinator.wal.sync_policy import SyncPolicy
from cloudless.errors import (
    CloudlessError,
    DiskFull,
    FailedPrecondition,
    Internal,
    InvalidArgument,
    ResourceExhausted,
    Unavailable,
)
from cloudless.observe.gauges import LoopGauge
from cloudless.observe.histograms import LoopHistogram

log = structlog.get_logger(__name__)

COMMIT_SECONDS = LoopHistogram(
    "cloudless_raft_commit_duration_seconds",
    "Time from the proposal of an entry until it is durable and applied.",
    buckets=(0.0001, 0.00025, 0.0005, 0.001, 0.0025, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1, 2.5, 10),
)
COMMIT_INDEX = LoopGauge("cloudless_raft_commit_index", "Index of the last committed entry.")
TERM = Gauge("cloudless_raft_term", "Current term.")
STATE = Gauge("cloudless_raft_state", "1 for this member's current role.", ["state"])
LEADER_CHANGES = Counter("cloudless_raft_leader_changes_total", "Leader changes seen by this member.")

# Limits on proposals that wait for the disk. Above them, callers are told to retry.
QUEUE_ENTRIES_MAX = 16_384
QUEUE_BYTES_MAX = 128 * 2**20
# Limits on one group, which is one write and one fdatasync.
GROUP_ENTRIES_MAX = 2048
GROUP_BYTES_MAX = 8 * 2**20
ENTRY_BYTES_MAX = 16 * 2**20
assert ENTRY_BYTES_MAX <= record.PAYLOAD_BYTES_MAX

# Small groups are written on the event loop while syncs are fast (see `wal.sync_policy`).
INLINE_SYNC_S = 0.0005
INLINE_ENTRIES_MAX = 8
INLINE_BYTES_MAX = 32 * 2**10

APPLY_SLICE_S = 0.005  # applying yields to the event loop after this long


@dataclass(slots=True)
class _Pending:
    data: bytes
    future: asyncio.Future[Committed]
    since_s: float
    entry: LogEntry | None = None


async def open_single(parts: EngineDependencies, host: StateHost) -> SingleEngine:
    """Opens the single-member engine, and recovers the host to the end of the log, all of which is committed. Raises as
    an `OpenEngine`, and InvalidArgument (WrongEngine), without changing anything, for a data directory from a larger
    cluster, where the end of the log may be uncommitted."""

    def check(start: StoredSnapshot | None, internal: Sequence[LogEntry]) -> None:
        """Raises if the stored log shows other members."""
        if others := other_members(parts.member, start, internal):
            raise one_of_several(others)

    storage = Storage.open(parts, host, check=check)
    try:
        storage.replay(host, to_index=storage.wal.last_index)
        return SingleEngine(parts, host, storage)
    except BaseException:
        storage.close()
        raise


class SingleEngine:
    """Implements `interface.ConsensusEngine` for a single member. Every start begins a new term, which it leads.

    Proposals that arrive while one group is being synced form the next group. Proposals of one caller keep their order.
    """

    def __init__(self, parts: EngineDependencies, host: StateHost, storage: Storage) -> None:
        """Starts a new term after the log's last one, with this member as its leader."""
        self._host = host
        self._apply = host.apply
        self._storage = storage
        self._wal = storage.wal
        self._member = parts.member
        self._run_blocking = parts.run_blocking
        self._seconds = parts.seconds
        self._on_failure = parts.on_failure
        self._loop = asyncio.get_running_loop()
        self._term = max(self._wal.hard_state.term, self._wal.last_term) + 1
        self._new_term: HardState | None = HardState(self._term, parts.member)  # written with the first group
        self._queue: deque[_Pending] = deque()
        self._durable: deque[_Pending] = deque()
        self._commit_index = self._wal.last_index
        self._held_entries = 0
        self._held_bytes = 0
        self._flushing = False  # a flush is scheduled or in progress
        self._applying = False  # a slice of applying is scheduled or in progress
        self._pace = SyncPolicy(INLINE_SYNC_S)
        self._idle: asyncio.Event = asyncio.Event()
        self._idle.set()
        self._saving = asyncio.Lock()
        self._tasks: set[asyncio.Task[None]] = set()
        self._listeners: list[Callable[[bool], None]] = []
        self._closed = False
        self._failure: CloudlessError | None = None
        TERM.set(self._term)
        STATE.labels("leader").set(1)

    @property
    def term(self) -> int:
        return self._term

    @property
    def leading(self) -> bool:
        return not self._closed and self._failure is None

    @property
    def failure(self) -> CloudlessError | None:
        return self._failure

    def on_leadership(self, listener: Callable[[bool], None]) -> None:
        """Registers a leadership listener, and calls it at once with the current state."""
        self._listeners.append(listener)
        listener(self.leading)

    @property
    def leader(self) -> str:
        return self._member if self.leading else ""

    def status(self) -> EngineStatus:
        last_index = self._wal.last_index
        return EngineStatus(
            engine="single",
            member=self._member,
            role="leader" if self.leading else "follower",
            leader=self.leader,
            term=self._term,
            commit_index=self._commit_index,
            applied_index=self._host.applied_index,
            first_index=self._wal.first_index,
            last_index=last_index,
            members=(MemberStatus(self._member, leader=self.leading, match_index=self._commit_index),),
        )

    async def propose(self, data: bytes, *, term: int | None = None) -> Committed:
        """Queues the entry and waits until it is on disk and applied; refuses an old term or a full queue."""
        self._check_usable()
        if term is not None and term != self._term:
            raise FailedPrecondition(
                f"term {term} has ended; the current term is {self._term}", reason="LeadershipLost"
            )
        if len(data) > ENTRY_BYTES_MAX:
            raise InvalidArgument(f"an entry has {len(data)} bytes; the limit is {ENTRY_BYTES_MAX}", reason="TooLarge")
        if self._held_entries >= QUEUE_ENTRIES_MAX or self._held_bytes + len(data) > QUEUE_BYTES_MAX:
            raise ResourceExhausted(
                f"{self._held_entries} writes are waiting for the disk",
                reason="ProposalQueueFull",
                remedy="retry shortly, with fewer concurrent writes",
            )
        future: asyncio.Future[Committed] = self._loop.create_future()
        self._queue.append(_Pending(data, future, self._seconds()))
        self._held_entries += 1
        self._held_bytes += len(data)
        self._idle.clear()
        self._schedule()
        return await future

    async def read_index(self) -> int:
        """Returns the applied index, because no write is acknowledged before it is applied here."""
        self._check_usable()
        return self._host.applied_index

    async def save_snapshot(self, snapshot: StoredSnapshot) -> tuple[int, int]:
        async with self._saving:
            self._check_usable()
            saved: tuple[int, int] = await self._run_blocking(lambda: self._storage.save_snapshot(snapshot))
            return saved

    def begin_purge(self) -> None:
        self._wal.end_segment()

    async def finish_purge(self, index: int) -> tuple[str, ...]:
        """Raises unless the log is purged through `index`, and otherwise returns ()."""
        if not await self._run_blocking(lambda: self._storage.is_purged(index)):  # each snapshot compacts all it can
            raise purge_incomplete(index)
        return ()

    async def close(self) -> None:
        """Finishes the proposals and the snapshot in progress, and closes the files. Idempotent."""
        if not self._closed:
            led, self._closed = self.leading, True
            if led:
                self._lead_no_more()
        await self._idle.wait()
        async with self._saving:
            self._storage.close()

    def _check_usable(self) -> None:
        """Raises the engine's failure, or Unavailable if it is closed."""
        if self._failure is not None:
            raise self._failure.copy()
        if self._closed:
            raise Unavailable("the store is closed", reason="StoreClosed")

    def _lead_no_more(self) -> None:
        """Clears the leader gauge, and tells the listeners that leadership has ended."""
        STATE.labels("leader").set(0)
        for listener in self._listeners:
            listener(False)

    def _schedule(self) -> None:
        """Schedules a flush. All proposals from one event loop iteration form one group."""
        if not self._flushing:
            self._flushing = True
            self._loop.call_soon(self._flush)

    def _flush(self) -> None:
        """Writes the next group of queued entries to the log: inline if small and fast, else in a thread."""
        group = self._next_group()
        if not group:
            self._flushing = False
            self._settle()
            return
        size = sum(len(pending.data) for pending in group)
        if len(group) <= INLINE_ENTRIES_MAX and size <= INLINE_BYTES_MAX and self._pace.quick:
            try:
                self._write(group)
            except Exception as error:
                self._refuse(group, error)
            else:
                self._committed(group)
            self._flushed()
            return
        task = self._loop.create_task(self._write_off_loop(group))
        self._tasks.add(task)
        task.add_done_callback(self._tasks.discard)

    async def _write_off_loop(self, group: list[_Pending]) -> None:
        """Writes the group to the log in a thread, commits or refuses it, and finishes the flush."""
        try:
            await self._run_blocking(lambda: self._write(group))
        except Exception as error:
            self._refuse(group, error)
        else:
            self._committed(group)
        self._flushed()

    def _next_group(self) -> list[_Pending]:
        """Removes and returns the next bounded group of queued proposals, dropping abandoned ones."""
        group: list[_Pending] = []
        size = 0
        while self._queue and len(group) < GROUP_ENTRIES_MAX and size < GROUP_BYTES_MAX:
            pending = self._queue.popleft()
            if pending.future.done():  # its caller gave up before anything was written
                self._release(pending)
                continue
            group.append(pending)
            size += len(pending.data)
        return group

    def _write(self, group: list[_Pending]) -> None:
        """Numbers the group's entries and appends them to the log, with the new term on the first write."""
        index = self._wal.last_index
        entries = []
        for offset, pending in enumerate(group, start=1):
            pending.entry = LogEntry(index + offset, self._term, pending.data)
            entries.append(pending.entry)
        self._wal.append(entries, hard_state=self._new_term)
        self._new_term = None

    def _flushed(self) -> None:
        """Ends a flush, and schedules the next if proposals are waiting."""
        self._flushing = False
        if self._queue:
            self._schedule()
        else:
            self._settle()

    def _committed(self, group: list[_Pending]) -> None:
        """Marks a written group as committed, and applies it."""
        self._pace.took(self._wal.last_sync_s)
        self._durable.extend(group)
        self._commit_index = self._wal.last_index
        COMMIT_INDEX.value = self._commit_index
        if not self._applying:
            self._apply_durable()

    def _apply_durable(self) -> None:
        """Applies durable entries in order, in time slices, so that writes to the log continue meanwhile."""
        self._applying = True
        began = self._seconds()
        while self._durable:
            pending = self._durable.popleft()
            entry = pending.entry
            assert entry is not None
            try:
                outcome = self._apply(entry)
            except Exception as error:  # `apply` must not raise; continuing would serve a wrong state
                log.exception("store.apply_bug", index=entry.index, term=entry.term)
                self._fail(
                    [pending],
                    Internal(f"applying entry {entry.index} failed: {error!r}", remedy="report this as a bug"),
                )
                return
            self._release(pending)
            now = self._seconds()
            COMMIT_SECONDS.observe(now - pending.since_s)
            if not pending.future.done():
                pending.future.set_result(Committed(entry.index, entry.term, outcome))
            if now - began > APPLY_SLICE_S and self._durable:
                self._loop.call_soon(self._apply_durable)
                return
        self._applying = False
        self._settle()

    def _refuse(self, group: list[_Pending], error: Exception) -> None:
        """Fails a group's proposals after a write error. Any error but DiskFull also fails the engine."""
        if isinstance(error, DiskFull):
            for pending in group:
                self._answer(pending, error)
        elif isinstance(error, CloudlessError):
            self._fail(group, error)
        else:
            log.error("store.write_bug", exc_info=error)
            self._fail(group, Internal(f"bug in the write path: {error!r}", remedy="restart, and report this"))

    def _fail(self, group: list[_Pending], error: CloudlessError) -> None:
        """Fails the engine permanently. The outcome of every pending proposal is unknown."""
        if self._failure is None:
            led, self._failure = self.leading, error
            log.critical("store.failed", cause=str(error))
            if led:
                self._lead_no_more()
            self._on_failure(error)
        for pending in (*group, *self._durable, *self._queue):
            self._answer(pending, error)
        self._durable.clear()
        self._queue.clear()
        self._settle()

    def _answer(self, pending: _Pending, error: CloudlessError) -> None:
        """Fails one proposal with the error."""
        self._release(pending)
        if not pending.future.done():
            pending.future.set_exception(error.copy())

    def _release(self, pending: _Pending) -> None:
        """Subtracts the proposal from the counts of held entries and bytes."""
        self._held_entries -= 1
        self._held_bytes -= len(pending.data)

    def _settle(self) -> None:
        """Signals that the engine is idle, if no proposal or flush is pending."""
        if not self._held_entries and not self._flushing and not self._durable:
            self._idle.set()
