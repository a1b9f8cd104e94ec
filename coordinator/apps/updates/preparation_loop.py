"""Connects `preparing` to the generic reconcile loop, and has the nodes pull, or compare uploaded files."""

import asyncio
import random
from collections.abc import Awaitable, Callable
from dataclasses import dataclass, field
from typing import Final

from cloudless.coordinator.apps.updates.plan import ACTOR
from cloudless.coordinator.apps.updates.preparing import Preparing
from cloudless.coordinator.controllers.runner import ReconcileLoop
from cloudless.coordinator.core.state import State, WorkloadKey
from cloudless.coordinator.store.store import Batch, Store
from cloudless.coordinator.workloads.core.reconcile import Plan
from cloudless.coordinator.workloads.core.reconcile.replica_groups import Deadlines
from cloudless.coordinator.workloads.core.start_obstacles import Fetched
from cloudless.core.model import WorkloadRecord

type Fetch = Callable[[State, WorkloadRecord, Callable[[str], None]], Awaitable[Fetched]]

_POLL_MS: Final = 2_000  # for the changes that mark no workload, such as a new secret or free memory
_REPORT_S: Final = 5.0  # each report of progress is a log entry
_RETRY_S: Final = 1.0
_RETRY_S_MAX: Final = 300.0
_RETRY_GROWTH: Final = 1.2  # slow, because the image is often pushed or imported right after the failure


@dataclass(slots=True)
class _Pull:
    attempt: tuple[int, str, int]  # the generation, the step of its preparation, and when that last began
    task: asyncio.Task[None] = field(init=False)
    answer: Fetched | None = None
    progress: str = ""


class PreparationLoop(ReconcileLoop[State, WorkloadKey]):
    """Answers are kept in memory; a new leader asks again."""

    def __init__(self, store: Store[State], fetch: Fetch, *, rng: random.Random) -> None:
        super().__init__(
            store,
            name="preparations",
            dirty=self._dirty,
            all_keys=lambda state: sorted(key for key, record in state.workloads.items() if record.preparation),
            reconcile=self._plan,
            rng=rng,
            actor=ACTOR,
        )
        self._fetch = fetch
        self._pulls: dict[WorkloadKey, _Pull] = {}
        self._waiting: set[WorkloadKey] = set()  # for siblings, stops or snapshots

    def begin_term(self) -> None:
        """Forgets the pulls and the waiting workloads, and begins the leader's term."""
        self._pulls, self._waiting = {}, set()
        super().begin_term()

    def _dirty(self, batch: Batch[State]) -> list[WorkloadKey]:
        """Returns the workloads to plan again after a batch: changed ones in preparation, and waiting ones."""
        found = []
        for change in batch.changes:
            if change.kind == "workload":
                record = batch.state.workloads.get(key := (change.namespace, change.key))
                if record is not None and record.preparation is not None:
                    found.append(key)
            if self._waiting and change.kind in ("workload", "replica", "volumesnapshot"):
                found += sorted(waiter for waiter in self._waiting if waiter[0] == change.namespace)
        return found

    def _plan(self, state: State, key: WorkloadKey, now_ms: int, _seed: int) -> Plan:
        """Plans a workload's next preparation step, and starts or cancels its pull on the nodes."""
        record = state.workloads.get(key)
        self._waiting.discard(key)
        if record is None or record.preparation is None or record.deleting:
            self._forget(key)
            return Plan()
        deadlines = Deadlines(now_ms, self._store.clock_stability, now_ms + _POLL_MS)
        step = Preparing(state, record, index=self._store.snapshot.index, deadlines=deadlines)
        attempt = record.generation, record.preparation.step, record.preparation.since_ms
        if not (step.needs_images or record.preparation.reason):
            self._waiting.add(key)
        if not (step.needs_images or step.needs_comparison):
            self._forget(key)
        elif key not in self._pulls or self._pulls[key].attempt != attempt:
            self._forget(key)
            self._pulls[key] = _Pull(attempt)
            self._pulls[key].task = self.spawn(self._pull(key, self._pulls[key]))
        pull = self._pulls.get(key) or _Pull(attempt)
        return Plan(tuple(step.plan(pull.answer, progress=pull.progress)), deadlines.earliest_ms)

    def _forget(self, key: WorkloadKey) -> None:
        """Cancels a workload's pull, and removes its record."""
        if key in self._pulls:
            self._pulls.pop(key).task.cancel()

    async def _pull(self, key: WorkloadKey, pull: _Pull) -> None:
        """Fetches the workload's images until that succeeds. A failure stands until a retry has ended, so that the
        status does not flap."""
        now_s, delay_s, due_s = asyncio.get_running_loop().time, _RETRY_S, 0.0

        def tell(progress: str) -> None:
            """Records the pull's progress, at most once per `_REPORT_S`."""
            nonlocal due_s
            if now_s() >= due_s:
                pull.progress, due_s = progress, now_s() + _REPORT_S

        while (record := (state := self._store.snapshot.state).workloads.get(key)) is not None:
            try:
                pull.answer = await self._fetch(state, record, tell)
            except Exception as error:  # without an answer, the workload would wait until the next election
                self.on_bug(error)
                pull.answer = Fetched(unanswered="internal error; see the leader's log")
            self.mark(key)
            if not (pull.answer.obstacle or pull.answer.unanswered):
                return
            await asyncio.sleep(delay_s)
            delay_s = min(delay_s * _RETRY_GROWTH, _RETRY_S_MAX)
