"""Indexes the live runs. Each coordinator derives the index from its state; nothing here is replicated."""

import asyncio
import heapq
from collections import OrderedDict
from collections.abc import Callable, Collection, Iterator
from typing import Final

from cloudless.coordinator.core.state import State
from cloudless.coordinator.core.table import Key
from cloudless.coordinator.store.store import Store
from cloudless.coordinator.store.watch import Batch
from cloudless.coordinator.workflows.core.records import RECORDS, RUNS, VERSIONS, EngineRecord, LiveRun, WorkflowVersion
from cloudless.coordinator.workflows.runs.admission import RunCounts
from cloudless.coordinator.workflows.runs.decoding import RunCache, graph_of, version_of
from cloudless.errors import Compacted, WatchLagged
from cloudless.workflow.engine.model.builtin import CHANNEL_TASK
from cloudless.workflow.engine.model.graph import Executor, Graph
from cloudless.workflow.engine.model.run import Run, Status, Token

# The first element of a bucket; the comments give the others.
WORKER: Final = "worker"  # namespace, task type: queued tasks
BUILTIN: Final = "builtin"  # namespace: queued tasks of the built-in worker
BATCH: Final = "batch"  # namespace, workflow, version, step: queued items
BATCH_AGAIN: Final = "batch-again"  # the same: those among them that have had an attempt
BATCH_LEASED: Final = "batch-leased"  # the same: items that a node has
CHANNEL: Final = "channel"  # namespace: queued messages to notification channels
LEASED: Final = "leased"  # namespace, executor
JOB: Final = "job"  # attempts whose job is wanted
HUMAN: Final = "human"  # namespace
MESSAGE: Final = "message"  # namespace, name, correlation key: subscriptions
INCIDENT: Final = "incident"  # namespace
POOL_WAITER: Final = "pool-waiter"  # namespace, pool
POOL_HOLDER: Final = "pool-holder"  # namespace, pool; such a task is in its executor's bucket too
PHASE: Final = "phase"  # namespace, workflow, phase: runs, with token 0
OUTBOX: Final = "outbox"  # runs that have effects, with token 0
PAUSED: Final = "paused"  # runs that used up their turn, with token 0

type Bucket = tuple[str, ...]
type Member = tuple[str, int, int]  # namespace, run, token
type Entry = tuple[Bucket, int]  # with the token

SIGNAL: Final = "\0"  # the correlation key of signals, which no message can have

_UPDATES_PER_TURN: Final = 200
_BYTES_PER_UPDATE: Final = 4096  # a large graph or run takes long to decode, and counts as several
_PARTS_PER_UPDATE: Final = 20
_KINDS: Final = (RUNS.kind, RECORDS.kind, VERSIONS.kind)


class RunIndex:
    """Indexes live runs by bucket and by timer. Listeners run on the event loop, in the middle of an update: they may
    only take notes and wake a task.

    `on_run(namespace, id, added)` follows each change of a run, and its end. `on_record(namespace, name)` and
    `on_version(namespace, name)` follow each change of an engine record and of a workflow's current version.
    """

    def __init__(self, store: Store[State]) -> None:
        """Opens a watch on the store, and marks all runs, records and versions for indexing."""
        self.cache = RunCache()
        self.tally = RunCounts()
        self.on_run: list[Callable[[str, int, Collection[Entry]], None]] = []
        self.on_record: list[Callable[[str, str], object]] = []
        self.on_version: list[Callable[[str, str], object]] = []
        self._store = store
        self._buckets: dict[Bucket, OrderedDict[Member, None]] = {}
        self._entries: dict[Key, tuple[Entry, ...]] = {}
        self._wake_ms: dict[Key, int] = {}
        self._timers: list[tuple[int, Key]] = []  # a heap; entries that differ from `_wake_ms` are outdated
        self._dirty: OrderedDict[tuple[str, Key], None] = OrderedDict()
        self._seen = store.snapshot.state
        self._watch = store.watch()
        self._mark_all()

    def members(self, bucket: Bucket) -> Collection[Member]:
        """Returns a bucket's members, oldest first. The collection changes when the caller awaits."""
        return self._buckets.get(bucket, ())

    def buckets(self, kind: str) -> list[Bucket]:
        """Returns the non-empty buckets of a kind, by scanning all buckets."""
        return [bucket for bucket in self._buckets if bucket[0] == kind]

    def next_timer_ms(self) -> int | None:
        """Returns the earliest time at which a run must wake, or None, after dropping outdated timers."""
        while self._timers and self._wake_ms.get(self._timers[0][1]) != self._timers[0][0]:
            heapq.heappop(self._timers)
        return self._timers[0][0] if self._timers else None

    def take_due(self, now_ms: int) -> tuple[str, int] | None:
        """Removes the earliest timer that is due. Call `restore_timer` when it was handled, with or without success."""
        due_ms = self.next_timer_ms()
        if due_ms is None or due_ms > now_ms:
            return None
        namespace, name = heapq.heappop(self._timers)[1]
        return namespace, int(name)

    def restore_timer(self, namespace: str, run_id: int) -> None:
        """Puts the run's wake time back on the timer heap, if it has one."""
        if (key := (namespace, str(run_id))) in self._wake_ms:
            heapq.heappush(self._timers, (self._wake_ms[key], key))

    async def run(self) -> None:
        """Keeps the index in step with the store's changes, watching again after a lag, until cancelled."""
        try:
            while True:
                await self.settle()
                try:
                    await self._watch.wait()
                except Compacted, WatchLagged:
                    self._watch_again()
        finally:
            self._watch.close()

    async def settle(self) -> None:
        """Catches up with the store. On return, and until the caller awaits again, the index matches
        `store.snapshot`."""
        while True:
            try:
                while (batch := self._watch.ready()) is not None:
                    self._mark(batch)
            except Compacted, WatchLagged:
                self._watch_again()
            state = self._seen = self._store.snapshot.state
            updates = 0
            while self._dirty and updates < _UPDATES_PER_TURN:
                kind, key = self._dirty.popitem(last=False)[0]
                updates += _weight(state, kind, key)
                self._update(state, kind, key)
            if not self._dirty:
                return
            await asyncio.sleep(0)

    def _mark(self, batch: Batch[State]) -> None:
        """Marks the runs, records and versions that the batch changed as dirty."""
        for change in batch.changes:
            if change.kind in _KINDS:
                self._dirty[change.kind, (change.namespace, change.key)] = None

    def _watch_again(self) -> None:
        """Replaces the store watch with a new one, and marks everything as dirty."""
        self._watch.close()
        self._watch = self._store.watch()
        self._mark_all()

    def _mark_all(self) -> None:
        """Marks every run, record and version of the last seen and the current state as dirty."""
        for kind, record in zip(_KINDS, (LiveRun, EngineRecord, WorkflowVersion), strict=True):
            keys = {*self._seen.table(record), *self._store.snapshot.state.table(record)}
            self._dirty.update(((kind, key), None) for key in sorted(keys, key=lambda key: (len(key[1]), key)))

    def _update(self, state: State, kind: str, key: Key) -> None:
        """Reindexes a changed run, or notifies the listeners of a changed record or version."""
        if kind == RUNS.kind:
            self._update_run(state, key)
        elif kind == RECORDS.kind or "/" not in key[1]:
            for listener in self.on_record if kind == RECORDS.kind else self.on_version:
                listener(*key)

    def _update_run(self, state: State, key: Key) -> None:
        """Updates one run's tally, cache, buckets and timer, and tells the listeners its new entries."""
        namespace, run_id = key[0], int(key[1])
        live, before = state.table(LiveRun).get(key), set(self._entries.pop(key, ()))
        entries: tuple[Entry, ...] = ()
        wake_ms = 0
        self.tally.update(key, live)
        if live is None:
            self.cache.forget(run_id)
        else:
            run = self.cache.decode(live)
            entries = self._entries[key] = tuple(_entries(graph_of(version_of(state, live)), run))
            wake_ms = run.header.wake_ms
        for bucket, token in before.difference(entries):
            del self._buckets[bucket][namespace, run_id, token]
            if not self._buckets[bucket]:
                del self._buckets[bucket]
        added = [entry for entry in entries if entry not in before]
        for bucket, token in added:
            self._buckets.setdefault(bucket, OrderedDict())[namespace, run_id, token] = None
        self._set_timer(key, wake_ms)
        for listener in self.on_run:
            listener(namespace, run_id, added)

    def _set_timer(self, key: Key, wake_ms: int) -> None:
        """Sets the run's wake time, or clears it for 0, and rebuilds the heap if much of it is outdated."""
        before_ms = self._wake_ms.pop(key, 0)
        if wake_ms:
            self._wake_ms[key] = wake_ms
            if wake_ms != before_ms:
                heapq.heappush(self._timers, (wake_ms, key))
        if len(self._timers) > 2 * len(self._wake_ms) + 1000:
            self._timers = [(time_ms, run_key) for run_key, time_ms in self._wake_ms.items()]
            heapq.heapify(self._timers)


def _weight(state: State, kind: str, key: Key) -> int:
    """Returns the cost of indexing one record, counted in updates."""
    if kind == RUNS.kind and (live := state.table(LiveRun).get(key)) is not None:
        return 1 + len(live.parts) // _PARTS_PER_UPDATE
    if kind == VERSIONS.kind and (version := state.table(WorkflowVersion).get(key)) is not None:
        return 1 + len(version.spec) // _BYTES_PER_UPDATE
    return 1


def _entries(graph: Graph, run: Run) -> Iterator[Entry]:
    """Yields the index entries of a run and its tokens."""
    origin = run.header.origin
    yield (PHASE, origin.namespace, origin.workflow, run.header.phase.value), 0
    if run.outbox:
        yield (OUTBOX,), 0
    if run.header.paused:
        yield (PAUSED,), 0
    for token in run.tokens.values():
        if (bucket := bucket_of(graph, origin.namespace, token)) is not None:
            own = (origin.workflow, str(origin.version), token.node) if bucket[0] in (BATCH, BATCH_LEASED) else ()
            yield bucket + own, token.id
            if token.attempt > 1 and bucket[0] == BATCH:
                yield (BATCH_AGAIN, origin.namespace, *own), token.id
        if (pool := graph.nodes[token.node].pool) is not None and token.status in (Status.QUEUED, Status.RUNNING):
            yield (POOL_HOLDER, origin.namespace, pool.name), token.id


def bucket_of(graph: Graph, namespace: str, token: Token) -> Bucket | None:
    """Returns the bucket that a token belongs in, or None. For a batch's item, it has only the first two elements."""
    node, status = graph.nodes[token.node], token.status
    if status is Status.INCIDENT:
        return INCIDENT, namespace
    if status is Status.POOLED:  # after a migration, its step may have no pool
        return POOL_WAITER, namespace, node.pool.name if node.pool else ""
    if node.work is None:
        subscribed = status is Status.WAITING and node.wait is not None and node.wait.message is not None
        key = SIGNAL if node.wait is not None and node.wait.signal else token.key
        return (MESSAGE, namespace, token.task_type, key) if subscribed else None
    executor = node.work.executor
    if executor is Executor.BATCH:
        return (
            (BATCH, namespace)
            if status is Status.QUEUED
            else (BATCH_LEASED, namespace)
            if status is Status.RUNNING
            else None
        )
    if executor is Executor.BUILTIN and token.task_type == CHANNEL_TASK:
        return (CHANNEL, namespace) if status is Status.QUEUED else None
    if status is Status.QUEUED:
        return (WORKER, namespace, token.task_type) if executor is Executor.WORKER else (BUILTIN, namespace)
    if status is Status.RUNNING and executor is not Executor.CALL:
        return (JOB,) if executor is Executor.JOB else (LEASED, namespace, executor.value)
    return (HUMAN, namespace) if status is Status.WAITING else None
