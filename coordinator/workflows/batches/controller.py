"""Keeps warm containers for each batch step with items, and removes them when they are idle. Runs on the leader."""

import contextlib
from collections.abc import Collection
from typing import Final

import structlog

from cloudless.coordinator.core.commands import ApplyPlan, DeleteWorkload
from cloudless.coordinator.core.state import State
from cloudless.coordinator.store.leader_loop import LeaderLoop
from cloudless.coordinator.workflows.batches import pools
from cloudless.coordinator.workflows.batches.dispatch import LOST
from cloudless.coordinator.workflows.batches.pools import Pool
from cloudless.coordinator.workflows.core.records import find_version
from cloudless.coordinator.workflows.runs.committer import ACTOR
from cloudless.coordinator.workflows.runs.engine import RunEngine
from cloudless.coordinator.workflows.runs.index import BATCH, BATCH_LEASED, Entry
from cloudless.coordinator.workflows.runs.transaction import Transaction
from cloudless.core.batch import runs_items_once
from cloudless.core.model import ReplicaPhase, WorkloadRecord
from cloudless.errors import CloudlessError, FailedPrecondition, InvalidArgument, NotFound, PermissionDenied
from cloudless.workflow.engine.model import events
from cloudless.workflow.engine.model.run import Phase, Status

log = structlog.get_logger(__name__)

IDLE_MS: Final = 60_000  # the next run of a batch may still be on its way from the client
PERIOD_S: Final = 1.0
_REFUSED: Final = ("QuotaNeedsLimit", "QuotaExceeded", "HostPortInUse")
_GONE: Final = (ReplicaPhase.FAILED, ReplicaPhase.SUCCEEDED)


class BatchController(LeaderLoop):
    def __init__(self, engine: RunEngine) -> None:
        super().__init__(engine.store, "batches", prepare=engine.index.settle)
        self._engine, self._store = engine, engine.store
        self._busy_ms: dict[Pool, int] = {}  # when each last had an item; only on the leader
        self._survey = True
        engine.index.on_run.append(self._on_run)

    def end_term(self) -> None:
        self._survey = True

    def _on_run(self, _namespace: str, _run_id: int, added: Collection[Entry]) -> None:
        """Marks the pools with new items as busy, and wakes the loop for an unknown pool."""
        for bucket in {bucket for bucket, _ in added if bucket[0] == BATCH} if self.leading else ():
            if (pool := Pool.of_bucket(bucket)) not in self._busy_ms:
                self.wake()
            self._busy_ms[pool] = self._store.now_ms()

    async def lead(self, term: int) -> float | None:
        """Reconciles every batch pool once, and returns the delay to the next pass, or `None` if idle."""
        if not (self._survey or self._busy_ms):
            return None
        workloads, now_ms = _workloads(self._store.snapshot.state), self._store.now_ms()
        if self._survey:
            buckets = (bucket for kind in (BATCH, BATCH_LEASED) for bucket in self._engine.index.buckets(kind))
            self._survey, self._busy_ms = False, dict.fromkeys(map(Pool.of_bucket, buckets), now_ms)
        for pool in sorted({*self._busy_ms, *workloads}):
            try:
                await self._reconcile(pool, workloads.get(pool, []), term)
            except CloudlessError as error:  # the next period decides again
                log.warning("workflows.batch_delayed", workflow=pool.workflow, cause=error.message)
        return PERIOD_S if self._busy_ms else None

    async def _reconcile(self, pool: Pool, workloads: list[WorkloadRecord], term: int) -> None:
        """Creates the pool's workload while it has items, deletes it when idle, and fails lost items."""
        store, index = self._store, self._engine.index
        await index.settle()
        state, now_ms = store.snapshot.state, store.now_ms()
        version = find_version(state, pool.namespace, pool.workflow, pool.version)
        has_items = bool(index.members(pool.queued) or index.members(pool.leased))
        if has_items or pool not in self._busy_ms:
            self._busy_ms[pool] = now_ms
        is_idle = version is None or now_ms - self._busy_ms[pool] >= IDLE_MS
        for record in workloads if is_idle else workloads[1:]:  # a proposal in doubt can leave a second one
            with contextlib.suppress(NotFound):
                await store.propose(DeleteWorkload(pool.namespace, record.metadata.name), actor=ACTOR, term=term)
        if is_idle and not index.members(pool.queued):
            del self._busy_ms[pool]
        if workloads and not is_idle and runs_items_once(workloads[0].spec):
            await self._stop_drained(pool, workloads[0], term)
        if version is None or not has_items:
            return
        if workloads:
            if runs_items_once(workloads[0].spec):
                await self._fail_lost(pool)
            return
        try:
            put = pools.put_pool(state, version, pool, serial=store.snapshot.index, now_ms=now_ms)
            await store.propose(put, actor=ACTOR, term=term)
        except CloudlessError as error:
            if not isinstance(error, InvalidArgument | PermissionDenied) and error.reason not in _REFUSED:
                raise
            await self._fail_runs(pool, "; ".join(filter(None, (error.message, error.remedy))))

    async def _stop_drained(self, pool: Pool, record: WorkloadRecord, term: int) -> None:
        """Proposes stopping the pool's drained replicas that hold no leased item."""
        engine = self._engine
        if not pools.drained(self._store.snapshot.state, record, ()):
            return
        await engine.index.settle()
        leased = (
            (engine.live(pool.namespace, run_id), token_id) for _, run_id, token_id in engine.index.members(pool.leased)
        )
        holders = {live[1].tokens[token_id].holder for live, token_id in leased if live}
        if stops := pools.drained(self._store.snapshot.state, record, holders):
            await self._store.propose(
                ApplyPlan(pool.namespace, record.metadata.name, stops=stops), actor=ACTOR, term=term
            )

    async def _fail_runs(self, pool: Pool, cause: str) -> None:
        """Fails every run that has queued items in the pool, because its containers cannot start."""
        event = events.Cancel(f"its containers cannot start: {cause}", Phase.FAILED, actor=ACTOR)
        for run_id in sorted({run_id for _, run_id, _ in self._engine.index.members(pool.queued)}):
            with contextlib.suppress(NotFound, FailedPrecondition):
                await self._engine.send(pool.namespace, run_id, event)

    async def _fail_lost(self, pool: Pool) -> None:
        """Fails the leased items whose replica is gone. An item that may run only once keeps its lease for as long as
        its replica could return."""

        def decide(transaction: Transaction) -> None:
            """Fails, without retry, each running item whose replica is gone."""
            for _, run_id, token_id in self._engine.index.members(pool.leased):
                run = transaction.run(pool.namespace, run_id)
                token = None if run is None or transaction.full else run.tokens.get(token_id)
                if token is None or token.status is not Status.RUNNING:
                    continue
                if (replica := transaction.state.replicas.get(token.holder)) is None or replica.status.phase in _GONE:
                    transaction.send(pool.namespace, run_id, events.Fail(token_id, token.attempt, LOST, retries=0))

        await self._engine.transact(decide, namespace=pool.namespace, linearizable=False)


def _workloads(state: State) -> dict[Pool, list[WorkloadRecord]]:
    """Returns the workloads of each pool, oldest first."""
    found: dict[Pool, list[WorkloadRecord]] = {}
    records = (
        workload for workload in state.workloads.values() if workload.spec.batch is not None and not workload.deleting
    )
    for record in sorted(records, key=lambda workload: (workload.created_at_ms, workload.metadata.name)):
        assert record.spec.batch is not None
        found.setdefault(Pool.of_worker(record.metadata.namespace, record.spec.batch), []).append(record)
    return found
