"""Implements the replicated store: propose, snapshot, watch.

    result = await store.propose(ScaleWorkload(...), actor="user/alice", request_id="...")
    state = store.snapshot.state                       # immutable; not copied
    async for batch in store.watch(from_index): ...    # ordered; on WatchLagged or Compacted, list again and resume

The store owns the data directory and the state. It applies committed entries to the pure state machine in order, keeps
recent changes for watchers (`watch`), retries proposals whose outcome is unknown (`proposer`), and writes snapshots
when they are due (`snapshotter`). Row changes go to its on-disk `tables`.

Its `engine.interface.ConsensusEngine`, for which it is the `StateHost`, commits entries and manages the disk. All
methods must be called on the event loop.
"""

import asyncio
import itertools
import secrets
import time
import weakref
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager
from pathlib import Path
from typing import Any

import structlog
from opentelemetry import trace
from prometheus_client import Gauge

from cloudless.aio.clock import Clock
from cloudless.config import StoreConfig
from cloudless.coordinator.core.commands import NoOp
from cloudless.coordinator.core.dedup_horizon import IndexTimeline
from cloudless.coordinator.core.fabric_time import ClockStability, FabricTime, has_leader_time
from cloudless.coordinator.core.outcome import ApplyResult
from cloudless.coordinator.engine.interface import (
    ConsensusEngine,
    EngineDependencies,
    EngineStatus,
    Membership,
    NotReplicated,
    OpenEngine,
    Purgeable,
    RunBlocking,
)
from cloudless.coordinator.engine.single import open_single
from cloudless.coordinator.store.proposer import PROPOSE_TIMEOUT_S, Proposer
from cloudless.coordinator.store.snapshotter import Snapshot, SnapshotWriter
from cloudless.coordinator.store.watch import Batch, Feed, Watch
from cloudless.coordinator.tables import errors as table_errors
from cloudless.coordinator.tables.database import OsDatabase
from cloudless.coordinator.tables.file import TableFile
from cloudless.coordinator.tables.tables import Tables
from cloudless.coordinator.wal import gc_tuning, snapshots
from cloudless.coordinator.wal.files import DirectoryLock, Filesystem, OsFilesystem
from cloudless.coordinator.wal.machine import Machine, TableMachine
from cloudless.coordinator.wal.record import LogEntry, is_internal
from cloudless.core.model import Event
from cloudless.errors import CloudlessError, Corrupt, InvalidArgument, from_code
from cloudless.observe import tracing
from cloudless.observe.histograms import LoopHistogram

__all__ = ["Batch", "Snapshot", "Store", "Watch"]

log = structlog.get_logger(__name__)
tracer = trace.get_tracer("cloudless.store")

APPLIED_INDEX = Gauge("cloudless_raft_applied_index", "Index of the last applied entry.")
APPLY_SECONDS = LoopHistogram(
    "cloudless_raft_apply_duration_seconds",
    "Time to apply one entry to the state.",
    buckets=(0.00001, 0.000025, 0.00005, 0.0001, 0.00025, 0.0005, 0.001, 0.0025, 0.005, 0.01, 0.05, 0.25),
)

_HAND_OVER_S = 2.0  # after this timeout, the leadership transfer is left to the engine's `close`
_ENGINES = ("raft", "single", "etcd")
_EVENTS_FOR_TIME = 1000  # how many of a snapshot's events are searched for a leader's timestamp
_THREADS = 4  # one thread for the log, and one each for writing, receiving and sending a snapshot
_TABLE_READERS = 3


class Store[S]:
    """Holds the replicated state, and is its engine's `engine.interface.StateHost`. Created by `Store.open`."""

    def __init__(
        self,
        *,
        machine: Machine[S],
        config: StoreConfig,
        clock: Clock,
        run_blocking: RunBlocking,
        seconds: Callable[[], float],
        new_request_id: Callable[[], str],
        table_file: TableFile,
        run_table_writer: RunBlocking,
        run_table_reader: RunBlocking,
    ) -> None:
        self._machine = machine
        self._table_machine = machine if isinstance(machine, TableMachine) else None
        self.tables = Tables(
            table_file, run_writer=run_table_writer, run_reader=run_table_reader, on_failure=self._on_failure
        )
        self._tables_behind: Corrupt | None = None  # why the newest snapshot could not be loaded
        self._clock = clock
        self._run_blocking = run_blocking
        self._seconds = seconds
        self._new_request_id = new_request_id
        self._snapshot = Snapshot(machine.empty(), 0, 0)
        self._snapshot_writer = SnapshotWriter(
            machine,
            lambda: self._snapshot,
            entries=config.snapshot_entries,
            sync_tables=self.tables.sync,
            run_blocking=run_blocking,
            seconds=seconds,
        )
        self._feed: Feed[S] = Feed(0)
        self._entry_listeners: list[Callable[[LogEntry], None]] = []
        self._time = FabricTime()
        self._timeline = IndexTimeline()
        self._failure: CloudlessError | None = None
        self._failed: asyncio.Event = asyncio.Event()
        self._closed: asyncio.Event | None = None  # None while open; set once `close` completes
        self._lock: DirectoryLock | None = None
        self._stop_threads: Callable[[], None] = lambda: None
        self._engine: ConsensusEngine | None = None  # None: opening
        self._proposer: Proposer  # set together with the engine

    @classmethod
    async def open(
        cls,
        directory: Path,
        *,
        machine: Machine[S],
        clock: Clock,
        config: StoreConfig | None = None,
        member: str = "",
        filesystem: Filesystem | None = None,
        run_blocking: RunBlocking | None = None,
        seconds: Callable[[], float] = time.perf_counter,
        random_bits: Callable[[int], int] = secrets.randbits,
        engine: OpenEngine | None = None,
        propose_timeout_s: float = PROPOSE_TIMEOUT_S,
    ) -> Store[S]:
        """Locks the directory, recovers the state, and returns a store that accepts proposals.

        `engine` defaults to the single-member engine, regardless of the settings. `filesystem`, `run_blocking`,
        `seconds` (a monotonic timer) and `random_bits` default to real implementations; a simulation passes its own. A
        `filesystem` that also simulates databases has an `open_database` method.

        `propose_timeout_s`: see `propose`. Raises FailedPrecondition (DataDirectoryInUse), Corrupt (damage that needs
        the operator; nothing was changed), DiskFull (not even an empty log fits), InvalidArgument (unknown engine), and
        the engine's errors.
        """
        config = config or StoreConfig()
        if config.engine not in _ENGINES:
            raise InvalidArgument(
                f"store.engine {config.engine!r} is not an engine",
                reason="BadSetting",
                remedy="use raft, single or etcd",
            )
        real_io = filesystem is None and run_blocking is None
        filesystem = filesystem or OsFilesystem()
        filesystem.make_dir(directory)
        lock = filesystem.lock(directory / "lock")
        threads = ExitStack()
        stop_threads = threads.close
        # The tables have their own threads, so that neither a batch nor a query delays the log.
        run_table_writer = run_blocking or _threads(1, "tables", threads)
        run_table_reader = run_blocking or _threads(_TABLE_READERS, "queries", threads)
        run_blocking = run_blocking or _threads(_THREADS, "store", threads)
        table_file = TableFile(
            directory,
            machine.disk_tables() if isinstance(machine, TableMachine) else (),
            filesystem=filesystem,
            open_database=getattr(filesystem, "open_database", OsDatabase),
        )
        try:
            table_file.remove_leftovers()
            table_file.open()
            self = cls(
                machine=machine,
                config=config,
                clock=clock,
                run_blocking=run_blocking,
                seconds=seconds,
                new_request_id=lambda: f"{random_bits(128):032x}",
                table_file=table_file,
                run_table_writer=run_table_writer,
                run_table_reader=run_table_reader,
            )
            parts = EngineDependencies(
                directory=directory,
                member=member,
                config=config,
                filesystem=filesystem,
                run_blocking=run_blocking,
                clock=clock,
                seconds=seconds,
                random_bits=random_bits,
                on_failure=self._on_failure,
                real_io=real_io,
                tables=self.tables,
            )
            began = seconds()
            with gc_tuning.paused():
                self._engine = await self._open_engine(engine or open_single, parts)
        except BaseException:
            table_file.close()
            lock.release()
            stop_threads()
            raise
        self._lock, self._stop_threads = lock, stop_threads
        self._proposer = Proposer(self._engine, timeout_s=propose_timeout_s)
        self._learn_past()
        self._recovered(seconds() - began)
        return self

    async def _open_engine(self, engine: OpenEngine, parts: EngineDependencies) -> ConsensusEngine:
        """Opens the engine, and raises the tables' lag instead of a Corrupt error that it has caused."""
        try:
            return await engine(parts, self)
        except Corrupt as error:
            # The engine fell back to an older snapshot or none, and lacks the log to replay. Report the root cause.
            if self._tables_behind is not None and not self._snapshot.index:
                raise self._tables_behind from error
            raise

    def _recovered(self, took_s: float) -> None:
        """Logs the end of recovery, and starts the writers of tables and snapshots."""
        this = weakref.ref(self)
        APPLIED_INDEX.set_function(lambda: store.applied_index if (store := this()) is not None else 0)
        log.info(
            "store.recovered",
            index=self._snapshot.index,
            term=self._snapshot.term,
            snapshot_index=self._snapshot_writer.stored_index,
            entries=self._snapshot.index - self._snapshot_writer.stored_index,
            seconds=round(took_s, 3),
        )
        self.tables.start()
        self._snapshot_writer.start(self._running)

    @property
    def snapshot(self) -> Snapshot[S]:
        """Returns the newest state that is applied here. Reading it is linearizable after `read_barrier`."""
        return self._snapshot

    async def read_barrier(self) -> int:
        """Waits until the local state includes every write that any member acknowledged before the call, and returns an
        index that it has reached. Raises Unavailable (NoLeader), which may be retried."""
        return await self._running.read_index()

    read_index = read_barrier  # the engine's name for this method

    def watch(self, from_index: int | None = None) -> Watch[S]:
        """Watches every batch after `from_index` (None: from now on), in order. The caller must close the watch.

        Raises Compacted if those batches are no longer kept, or if `from_index` is ahead of this store. The iterator
        raises WatchLagged if its reader was too slow, and Compacted if an installed snapshot replaced unread changes.
        In each case, read `snapshot` and watch again from its index. Raises Unavailable when the store closes or fails.
        """
        return self._feed.watch(self._snapshot.index if from_index is None else from_index)

    @contextmanager
    def entries_to(self, listener: Callable[[LogEntry], None]) -> Iterator[None]:
        """Passes each entry to the listener once it is applied. An installed snapshot leaves a gap."""
        self._entry_listeners.append(listener)
        try:
            yield
        finally:
            self._entry_listeners.remove(listener)

    def traceparent(self, index: int) -> str:
        """Returns the trace context of the entry at `index`, if it is among the last few thousand; else ""."""
        return self._feed.traceparent(index)

    def now_ms(self) -> int:
        """Returns fabric time (`core.fabric_time`), used to check the state's deadlines and to timestamp proposals. It
        stays close to the wall clock, and is continuous across leader changes."""
        return self._time.now_ms(wall_ms=self._clock.now_ms(), monotonic_ms=self._clock.monotonic_ms())

    @property
    def clock_stability(self) -> ClockStability:
        """Returns fabric time's latest jump on this member, and how long it has been stable."""
        return self._time.clock_stability

    def _learn_time(self, event: Event, *, following: bool) -> None:
        """Learns the leader's time from one of its events."""
        wall_ms, monotonic_ms = self._clock.now_ms(), self._clock.monotonic_ms()
        self._time.heard(event.time_ms, wall_ms=wall_ms, monotonic_ms=monotonic_ms, following=following)

    def _learn_past(self) -> None:
        """Estimates the log index at past times that this process did not observe."""
        at_s = self._seconds()
        self._timeline = IndexTimeline.by(self._machine.events(self._snapshot.state), now_ms=self.now_ms(), at_s=at_s)
        self._timeline.note(self._snapshot.index, at_s)

    @property
    def seconds(self) -> Callable[[], float]:
        """Returns the monotonic timer that durations are measured with; virtual in a simulation."""
        return self._seconds

    async def propose(
        self,
        command: object,
        *,
        actor: str,
        request_id: str | None = None,
        now_ms: int | None = None,
        term: int | None = None,
        sent_s: float | None = None,
    ) -> ApplyResult:
        """Proposes a command. When this returns, it is durable and applied on this member.

        - `actor`: the requester (`user/alice`, `node/n1`, `system/reconciler`).
        - `request_id`: makes the call idempotent, so that a retry gets the first result. Random by default.
        - `now_ms`: defaults to fabric time.
        - `term`: fences the leader's own work to the term in which it was planned; see `ConsensusEngine.propose`.
        - `sent_s`: for a retry, when the request was first sent, by `seconds`. If the first result may have been
          evicted, the retry is refused (FailedPrecondition, AnswerForgotten) instead of applied twice.

        While there is no leader or the outcome is unknown, the proposal is retried with the same request id for
        `propose_timeout_s`, unless it has a `term`. Cancelling the call leaves the outcome unknown.

        Raises the state machine's error (`errors.from_code`), or:

        - InvalidArgument: the command cannot be encoded.
        - ResourceExhausted, DiskFull: not accepted; retry later.
        - FailedPrecondition (LeadershipLost, with a `term`): it will never be committed.
        - Unavailable: the outcome is unknown; retry with the same request id.
        """
        with tracing.span(tracer, "store.propose") as span:
            if self.tables.congested:
                await self.tables.admit()
            try:
                data = self._machine.entry(
                    command,
                    state=self._snapshot.state,
                    actor=actor,
                    request_id=request_id or self._new_request_id(),
                    issued_at_ms=self.now_ms() if now_ms is None else now_ms,
                    traceparent=tracing.traceparent(),
                    since_index=0 if sent_s is None else self._timeline.since(sent_s),
                )
            except ValueError as error:
                raise InvalidArgument(f"{type(command).__name__}: {error}", reason="BadCommand") from None
            committed = await self._proposer.propose(data, term=term)
            if span.is_recording():
                span.set_attributes({"command": type(command).__name__, "index": committed.index})
            result: ApplyResult = committed.outcome
            if not result.accepted:
                raise from_code(result.code, result.message, reason=result.reason, remedy=result.remedy)
            return result

    async def purge(self, index: int) -> tuple[str, ...]:
        """Removes this member's entries up to `index`, which is applied, and its earlier snapshots. Returns
        descriptions of the copies that it cannot remove. Raises Unavailable: try again."""
        engine = self._running
        assert isinstance(engine, Purgeable), "every real engine can purge"
        engine.begin_purge()
        for _ in range(snapshots.KEEP):  # each snapshot needs its own index
            await self.propose(NoOp(), actor="system/purge")
            await self._snapshot_writer.write_now()
        return await engine.finish_purge(index)

    @property
    def _running(self) -> ConsensusEngine:
        """Returns the engine, which must be open."""
        assert self._engine is not None, "the store is not open yet"
        return self._engine

    @property
    def term(self) -> int:
        return self._running.term

    @property
    def leading(self) -> bool:
        """Returns whether this coordinator may run the leader's loops."""
        return self._running.leading

    @property
    def leader_id(self) -> str:
        """Returns the known leader's id, or ""."""
        return self._running.leader

    def status(self) -> EngineStatus:
        return self._running.status()

    def on_leadership(self, listener: Callable[[bool], None]) -> None:
        """Calls the listener at once and at every change, on the event loop; see `ConsensusEngine.on_leadership`."""
        self._running.on_leadership(listener)

    @property
    def membership(self) -> Membership:
        """Returns the interface for membership changes, which refuses them if the engine does not manage members."""
        engine = self._running
        return engine if isinstance(engine, Membership) else NotReplicated(engine.status().engine)

    # The StateHost methods, which the engine calls

    @property
    def applied_index(self) -> int:
        return self._snapshot.index

    @property
    def applied_term(self) -> int:
        return self._snapshot.term

    def apply(self, entry: LogEntry) -> ApplyResult | None:
        """Applies the next entry, notifies watchers, and returns its result, or None if it is internal."""
        index, before = entry.index, self._snapshot
        assert index == before.index + 1, f"entry {index} behind {before.index}"
        if is_internal(entry.data):
            self._snapshot = Snapshot(before.state, index, entry.term)
            self._feed.advance(index)
            result = None
        else:
            began = self._seconds()
            applied = self._machine.apply(before.state, entry.data, index=index, term=entry.term)
            self._snapshot = Snapshot(applied.state, index, entry.term)
            APPLY_SECONDS.observe(self._seconds() - began)
            if self._table_machine is not None and (rows := applied.rows):  # type: ignore[attr-defined]
                self.tables.add(index, rows, len(entry.data))
            self._timeline.note(index, began)
            self._feed.add(index, applied)
            for event in applied.events:
                if has_leader_time(event):
                    # A leader's own entries carry its own time, and entries replayed during `open` are old.
                    self._learn_time(event, following=self._engine is not None and not self._engine.leading)
                    break
            result = applied.result
        for listener in self._entry_listeners:
            listener(entry)
        self._snapshot_writer.applied(index)
        return result

    def load(self, body: bytes) -> tuple[int, int]:
        """Replaces the state with the decoded snapshot, and returns its index and term."""
        state, index, term = self._machine.decode(body)
        self._check_tables(state)
        self._replace(Snapshot(state, index, term))
        return index, term

    async def install(self, body: bytes) -> tuple[int, int]:
        """Decodes a snapshot in a thread, adopts it if it is newer, and returns its index and term."""
        with self._snapshot_writer.paused():
            state, index, term = await self._run_blocking(lambda: self._decode(body))
        if index > self._snapshot.index:
            self._check_tables(state)
            self._replace(Snapshot(state, index, term))
            self._learn_past()
            log.info("store.installed", index=index, term=term, bytes=len(body))
        return index, term

    def _check_tables(self, state: S) -> None:
        """Raises Corrupt if the table file is behind the index that the state needs."""
        file, needed = self.tables.file, 0 if self._table_machine is None else self._table_machine.rows_index(state)
        if file.index < needed:
            behind = table_errors.behind(file.path, index=file.index, needed=needed)
            self._tables_behind = self._tables_behind or behind
            raise behind

    def _decode(self, body: bytes) -> tuple[S, int, int]:
        """Decodes a snapshot to its state, index and term, with garbage collection paused."""
        with gc_tuning.paused(freeze=True):
            return self._machine.decode(body)

    def _replace(self, snapshot: Snapshot[S]) -> None:
        """Adopts the snapshot as the current state, resets the feed, and learns the time from its events."""
        self._snapshot = snapshot
        self._snapshot_writer.loaded(snapshot.index)
        self._feed.replace(snapshot.index)
        newest = itertools.islice(self._machine.events(snapshot.state), _EVENTS_FOR_TIME)
        for event in filter(has_leader_time, newest):
            self._learn_time(event, following=False)
            break

    @property
    def failure(self) -> CloudlessError | None:
        """Returns why the store can never write again (a failed disk, removed from the cluster), or None."""
        return self._failure

    async def wait_failed(self) -> CloudlessError:
        """Waits for a failure and returns it. The process should then log it and exit."""
        await self._failed.wait()
        assert self._failure is not None
        return self._failure

    def _on_failure(self, error: CloudlessError) -> None:
        """Records the fatal error, signals it, and closes the watchers' feed."""
        self._failure = error
        self._failed.set()
        self._feed.close()

    async def close(self) -> None:
        """Finishes pending proposals, ends the watches, closes the files and unlocks the directory. Idempotent."""
        if self._closed is not None:
            await self._closed.wait()
            return
        self._closed = asyncio.Event()
        self._proposer.close()
        writing = self._snapshot_writer.close()
        try:
            if writing is not None:
                await self._hand_over()  # the write may finish meanwhile
                await asyncio.wait([writing])
            try:
                await self._running.close()
            finally:
                await self.tables.close()
        finally:
            self._feed.close()
            if self._lock is not None:
                self._lock.release()
            self._stop_threads()
            self._closed.set()

    async def _hand_over(self) -> None:
        """Transfers leadership early, so that the cluster does not wait seconds for a snapshot to finish."""
        engine = self._running
        if engine.leading and isinstance(engine, Membership):
            try:
                async with asyncio.timeout(_HAND_OVER_S):
                    await engine.transfer()
            except (CloudlessError, TimeoutError) as error:
                log.info("store.kept_leadership", cause=str(error))


def _threads(count: int, name: str, stack: ExitStack) -> RunBlocking:
    """Returns a function that runs blocking work in a new pool of `count` threads, which `stack` shuts down."""
    executor = ThreadPoolExecutor(count, thread_name_prefix=f"cloudless-{name}")
    stack.callback(executor.shutdown, wait=False)

    def run(work: Callable[[], Any]) -> Any:
        return asyncio.get_running_loop().run_in_executor(executor, work)

    return run
