"""Runs the leader's repair loop. A survey finds the chunks that need work; each is then planned again on its present
rows, until nothing is left to do. Batches are in the replicated state, so any coordinator can serve them."""

import asyncio
import math
from collections.abc import Sequence
from dataclasses import dataclass, field
from functools import partial
from itertools import islice
from typing import Final

import structlog

from cloudless.aio.backoff import exponential_delay
from cloudless.config.repair import RepairConfig
from cloudless.coordinator.core.commands import Command
from cloudless.coordinator.core.maintenance import maintenance_of
from cloudless.coordinator.core.state import State
from cloudless.coordinator.storage.core.object_store import ledger_of
from cloudless.coordinator.storage.repair import metrics, planning, queries
from cloudless.coordinator.storage.repair.fleet import INDEX_BYTES, Availability, Fleet, basis_of, fleet_of
from cloudless.coordinator.storage.repair.planning import Copy, Plan
from cloudless.coordinator.storage.repair.queries import Chunk
from cloudless.coordinator.storage.repair.records import ChunkCopy, RepairBatch, RepairTask, health_of
from cloudless.coordinator.storage.repair.state import AssignRepair, BeginSweep, DropCopies, RecordStorageHealth
from cloudless.coordinator.storage.repair.survey import Survey
from cloudless.coordinator.storage.repair.waiting import until
from cloudless.coordinator.store.leader_loop import LeaderLoop
from cloudless.coordinator.store.store import Store
from cloudless.coordinator.tables.view import View
from cloudless.core.quick import replace
from cloudless.core.storage.storage_node import StorageNode
from cloudless.errors import CloudlessError, Conflict
from cloudless.resources.bucket.model import Bucket

log = structlog.get_logger(__name__)

TICK_S: Final = 2.0
_QUIET_S_MAX: Final = 60.0
BATCH_TASKS_MAX: Final = 256
BATCH_BYTES_MAX: Final = 32 << 20
BATCH_LIFE_MS: Final = 900_000
BATCHES_MAX: Final = 8  # at once; bounds the load on a node from which all others read
_PLANNED_MAX: Final = 512  # chunks in one round
_FAILURES_MAX: Final = 3
_RETRY_S_MIN, _RETRY_S_MAX = 5.0, 1800.0
# The rest between two surveys grows with their cost. Writes get the longer one, because they never stop.
_CHUNKS_PER_REST_S: Final = 30_000
_WRITE_REST_FACTOR: Final = 10
_PAGE_PAUSE_S: Final = 0.05  # about four times what a page takes


@dataclass(slots=True)
class _QueuedChunk:
    asked: list[tuple[str, int]] = field(default_factory=list)  # node and position, in the last batches
    asked_after: int = 0  # a log index
    failed: list[str] = field(default_factory=list)
    blocked_by: str = ""  # a node that has a batch already


class RepairController(LeaderLoop):
    def __init__(self, store: Store[State], config: RepairConfig) -> None:
        super().__init__(store, "repair", period_s=TICK_S)
        self._store, self._config = store, config
        self._repair: _RepairTerm | None = None
        self._last_cause = ""

    async def lead(self, term: int) -> float | None:
        """Publishes the metrics and runs one repair step, unless there is nothing to maintain."""
        if not self._publish_metrics():
            self._repair = None
            return None
        self._repair = self._repair or _RepairTerm(self._store, self._config, term)
        await self._repair.step()
        self._last_cause = ""
        return 0

    async def follow(self) -> None:
        self._publish_metrics()

    def end_term(self) -> None:
        self._repair = None

    def on_error(self, error: CloudlessError) -> None:
        """Logs the error as a warning, unless it is a conflict or repeats the last one."""
        if error.message != self._last_cause and not isinstance(error, Conflict):
            log.warning("repair.step_failed", reason=error.reason, cause=error.message)
        self._last_cause = error.message

    def on_bug(self, error: Exception) -> float:
        """Logs the unexpected error, drops the term's repair state, and returns the seconds to wait."""
        log.error("repair.failed", exc_info=error)
        self._repair = None
        return _RETRY_S_MIN * 6

    def _publish_metrics(self) -> bool:
        """Publishes the metrics and returns True, unless the fabric has never used the object store."""
        state = self._store.snapshot.state
        if used := bool(state.table(StorageNode) or state.table(Bucket) or health_of(state).revision):
            metrics.publish(state, self._store.snapshot.index)
        return used


class _RepairTerm:
    """Holds the queue and the surveys of one term."""

    def __init__(self, store: Store[State], config: RepairConfig, term: int) -> None:
        self._store, self._config, self._term = store, config, term
        self._now_s = asyncio.get_running_loop().time
        self._queue: dict[bytes, _QueuedChunk] = {}
        self._basis = b""  # of the last survey
        self._surveyed_s = -math.inf
        self._rest_s = 0.0
        self._again_s = math.inf  # when to survey although nothing changed
        self._idle_surveys = 0  # in a row, with no work or change in between
        self._worked = False  # since the last survey
        self._ledger_at_loss: object = None  # of the last survey, if that found lost chunks

    async def step(self) -> None:
        """Runs one round: cancels dead batches, begins a due sweep or survey, then dispatches work or waits."""
        state, now_ms = self._store.snapshot.state, self._store.now_ms()
        fleet = fleet_of(state, self._config, now_ms)
        await self._cancel_batches(state, fleet, now_ms)
        await self._begin_sweep(now_ms)
        basis = basis_of(state, fleet)
        if self._survey_due(basis):
            await self._survey()
        batches = self._store.snapshot.state.table(RepairBatch)
        if not self._queue:
            await asyncio.sleep(TICK_S)
            if not self._is_outdated(basis):
                await until(self._store, lambda: self._store.snapshot.state is not state, self._quiet_s(state, fleet))
        elif await self._dispatch():
            await asyncio.sleep(0.01)
        else:
            await until(self._store, lambda: self._store.snapshot.state.table(RepairBatch) is not batches, TICK_S)

    def _quiet_s(self, state: State, fleet: Fleet) -> float:
        """Returns how long it is until work is due, unless the state changes."""
        config, record, now_ms = self._config, maintenance_of(state), self._store.now_ms()
        due_ms = [record.marked_at_ms + config.collection_interval_ms] if record.garbage else []
        for member in fleet.members.values():
            if member.availability is Availability.BRIEFLY_AWAY:
                due_ms.append(member.absent_since_ms + config.urgent_delay_ms)
            if member.availability in (Availability.BRIEFLY_AWAY, Availability.AWAY):
                due_ms.append(member.gone_at_ms)
        return min([_QUIET_S_MAX, self._again_s - self._now_s(), *((at_ms - now_ms) / 1000 for at_ms in due_ms)])

    async def _cancel_batches(self, state: State, fleet: Fleet, now_ms: int) -> None:
        """Cancels the batches of holders that are offline, and those older than `BATCH_LIFE_MS`."""
        for (_, node_id), batch in sorted(state.table(RepairBatch).items()):
            member = fleet.members.get(node_id)
            if member is None or not member.online or abs(now_ms - batch.issued_at_ms) > BATCH_LIFE_MS:
                await self._propose(AssignRepair(node_id))

    async def _begin_sweep(self, now_ms: int) -> None:
        """Proposes a sweep if there is garbage, the interval has passed and collection is not suspended."""
        snapshot = self._store.snapshot
        record = maintenance_of(snapshot.state)
        due = abs(now_ms - record.marked_at_ms) >= self._config.collection_interval_ms
        if record.garbage and due and not record.suspended(snapshot.index):
            await self._propose(BeginSweep(record.mark))

    def _is_outdated(self, basis: bytes) -> bool:
        """Returns whether the last survey is outdated. Deleting an object leaves the basis as it is, but may end a
        loss."""
        written = self._ledger_at_loss not in (None, ledger_of(self._store.snapshot.state))
        return basis != self._basis or self._worked or written

    def _survey_due(self, basis: bytes) -> bool:
        """Returns whether a new survey is due, given the changes since the last one and the time rested."""
        rested_s = self._now_s() - self._surveyed_s
        only_writes = basis[:-INDEX_BYTES] == self._basis[:-INDEX_BYTES]
        if not only_writes or (self._worked and not self._queue):
            return rested_s >= self._rest_s
        if self._is_outdated(basis):
            return rested_s >= max(TICK_S, _WRITE_REST_FACTOR * self._rest_s)
        return not self._queue and self._now_s() >= self._again_s

    async def _survey(self) -> None:
        """Scans all chunks, drops unreferenced copies, records the health, and rebuilds the queue."""
        store = self._store
        state, now_ms = store.snapshot.state, store.now_ms()
        fleet = fleet_of(state, self._config, now_ms)
        basis, survey = basis_of(state, fleet), Survey(fleet, now_ms)

        def read(after: bytes, view: View) -> tuple[list[Copy], bytes | None]:
            """Surveys one page of chunks. Returns its unreferenced copies, and where the next page starts."""
            chunks, last = queries.page(view, after)
            return survey.add(chunks, partial(queries.live_references, view)), last

        after: bytes | None = b""
        complete, routine = True, basis[:-INDEX_BYTES] == self._basis[:-INDEX_BYTES] and not self._worked
        while after is not None:
            if after and routine:  # a survey at full speed doubles the latency of reads
                await asyncio.sleep(_PAGE_PAUSE_S)
            seen = store.snapshot.index
            unreferenced, after = await store.tables.read(partial(read, after))
            complete &= await self._drop(unreferenced, seen)
        health, before = survey.health(state.table(Bucket).values(), basis), health_of(store.snapshot.state)
        if replace(health, revision=before.revision, surveyed_at_ms=before.surveyed_at_ms) != before:
            await self._propose(RecordStorageHealth(health))
        self._queue = {name: self._queue.get(name) or _QueuedChunk() for name in survey.queue()}
        self._idle_surveys = 0 if self._worked or basis != self._basis else self._idle_surveys + 1
        retry_s = exponential_delay(self._idle_surveys, first=_RETRY_S_MIN, limit=_RETRY_S_MAX)
        self._basis, self._worked = basis, False
        self._ledger_at_loss = ledger_of(state) if any(bucket.lost for bucket in health.buckets) else None
        self._surveyed_s, self._rest_s = self._now_s(), survey.chunks / _CHUNKS_PER_REST_S
        self._again_s = self._surveyed_s + retry_s + self._rest_s if self._queue or not complete else math.inf

    async def _dispatch(self) -> bool:
        """Plans the first chunks of the queue that wait for nothing. Returns whether there were any."""
        store = self._store
        seen, state, now_ms = store.snapshot.index, store.snapshot.state, store.now_ms()
        batches = state.table(RepairBatch)
        busy = {node_id for _, node_id in batches}
        if len(busy) >= BATCHES_MAX:
            return False
        running = {task.copy.chunk for batch in batches.values() for task in batch.tasks}
        ready = (name for name, entry in self._queue.items() if name not in running and entry.blocked_by not in busy)
        names = list(islice(ready, _PLANNED_MAX))
        if not names:
            return False
        fleet = fleet_of(state, self._config, now_ms)
        chunks = await store.tables.read(lambda view: queries.chunks(view, names))
        new = _NewBatches(busy, min(BATCH_BYTES_MAX, 60 * self._config.rate_bytes))
        drops: list[Copy] = []
        for name in names:
            queued, chunk = self._queue[name], chunks.get(name) or Chunk(name)
            plan = self._plan(chunk, queued, fleet, now_ms)
            if not plan.work:
                del self._queue[name]
            drops += plan.drop
            queued.asked_after, queued.blocked_by = seen, ""
            for node_id, position in plan.ensure:
                if new.add(node_id, _task(chunk, node_id, position, urgent=plan.urgent)):
                    queued.asked.append((node_id, position))
                else:
                    queued.blocked_by = node_id
        self._worked |= bool(drops)
        await self._drop(drops, seen)
        for node_id, tasks in new.tasks.items():
            await self._propose(AssignRepair(node_id, tuple(tasks)))
        return True

    def _plan(self, chunk: Chunk, queued: _QueuedChunk, fleet: Fleet, now_ms: int) -> Plan:
        """Notes which requested copies failed, and returns the chunk's next plan without those nodes."""
        stored = {(copy.node_id, copy.position) for copy in chunk.copies if copy.written > queued.asked_after}
        queued.failed += [node_id for node_id, position in queued.asked if (node_id, position) not in stored]
        queued.asked.clear()
        policy = fleet.policy(chunk.buckets)
        if policy is None:
            self._worked = True
            return Plan()
        if len(queued.failed) > _FAILURES_MAX:
            return Plan()
        plan = planning.plan(chunk.name, chunk.size, chunk.copies, policy, fleet, now_ms=now_ms, failed=queued.failed)
        # Giving up a chunk is not progress, so retries of a lasting failure back off.
        if not plan.work:
            rest = planning.plan(chunk.name, chunk.size, chunk.copies, policy, fleet, now_ms=now_ms)
            self._worked |= not rest.work
        return plan

    async def _drop(self, copies: Sequence[Copy], seen: int) -> bool:
        """Proposes to drop the copies. Returns False if others were removed since `seen`. A page or a round bounds the
        entry's size."""
        if copies:
            rows = tuple(ChunkCopy(copy.chunk, copy.position, copy.node_id) for copy in copies)
            try:
                await self._propose(DropCopies(seen, rows))
            except Conflict:
                return False
        return True

    async def _propose(self, command: Command) -> None:
        await self._store.propose(command, actor="system/repair", term=self._term)


class _NewBatches:
    """Collects the batches of one round."""

    def __init__(self, busy: set[str], bytes_max: int) -> None:
        self._busy, self._bytes_max = busy, bytes_max
        self._bytes: dict[str, int] = {}
        self.tasks: dict[str, list[RepairTask]] = {}

    def add(self, node_id: str, task: RepairTask) -> bool:
        """Adds the task to the node's batch. Returns False if the node is busy or a limit is reached."""
        if node_id in self._busy or (node_id not in self.tasks and len(self._busy) + len(self.tasks) >= BATCHES_MAX):
            return False
        tasks = self.tasks.setdefault(node_id, [])
        if len(tasks) >= BATCH_TASKS_MAX or self._bytes.get(node_id, 0) >= self._bytes_max:
            return False
        tasks.append(task)
        self._bytes[node_id] = self._bytes.get(node_id, 0) + task.copy.size
        return True


def _task(chunk: Chunk, node_id: str, position: int, *, urgent: bool) -> RepairTask:
    """Builds the task that makes a copy or shard of the chunk on the node, with a shard's known name."""
    # Any shard of this position may be on the node, or in its trash, under the name that it has elsewhere.
    known = sorted((copy.node_id != node_id, copy.name) for copy in chunk.copies if copy.position == position)
    name = b"" if position < 0 or not known else known[0][1]
    return RepairTask(ChunkCopy(chunk.name, position, name=name, size=chunk.size), urgent)
