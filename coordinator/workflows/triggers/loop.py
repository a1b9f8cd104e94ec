"""Connects triggers to an engine, and on the leader does the work that is due.

It is level-triggered, like `RunScheduler`. Every decision checks the revisions of its records, so a former leader can
only lose.
"""

from collections import Counter
from collections.abc import Callable, Iterator
from typing import Final

import structlog

from cloudless.coordinator.store.leader_loop import LeaderLoop
from cloudless.coordinator.workflows.runs.engine import RunEngine
from cloudless.coordinator.workflows.runs.scheduler import DUE_PER_PASS, sleep_s
from cloudless.coordinator.workflows.runs.transaction import Transaction
from cloudless.coordinator.workflows.triggers import (
    agenda,
    backfills,
    correlation,
    deadlines,
    failures,
    messages,
    pools,
    queueing,
    records,
    schedules,
    timers,
)
from cloudless.coordinator.workflows.triggers.agenda import Subject
from cloudless.coordinator.workflows.triggers.catalog import Catalog, clean_up
from cloudless.coordinator.workflows.triggers.data import dataset_starts, datasets, partitions
from cloudless.core import shares
from cloudless.errors import CloudlessError
from cloudless.workflow.engine.model.run import PublishMessage, Run

log = structlog.get_logger(__name__)

IN_FLIGHT_MAX: Final = 64
RETRY_MS: Final = 1000


def catalog_of(engine: RunEngine) -> Catalog:
    """Returns the engine's catalog. The first call also connects triggers to the engine, and must come before its first
    transaction."""
    if isinstance(engine.publish, _Publisher):
        return engine.publish.catalog
    catalog = Catalog(engine)
    engine.publish = _Publisher(catalog)
    engine.observers += (correlation.observe, datasets.observe, deadlines.observe, failures.observe)
    return catalog


class _Publisher:
    def __init__(self, catalog: Catalog) -> None:
        self.catalog = catalog

    def __call__(self, transaction: Transaction, run: Run, effect: PublishMessage) -> None:
        messages.publish_effect(self.catalog, transaction, run, effect)


async def publish(engine: RunEngine, message: messages.Message) -> tuple[records.Receipt, bool]:
    """Validates and commits a message as `messages.publish` does. It finds every subscription that was opened before
    this call."""
    messages.validate(message)
    catalog = catalog_of(engine)
    await engine.store.read_barrier()
    return await engine.transact(
        lambda transaction: messages.publish(transaction, catalog, message),
        namespace=message.namespace,
        linearizable=False,
    )


class TriggerLoop(LeaderLoop):
    def __init__(self, engine: RunEngine) -> None:
        self._engine, self._catalog = engine, catalog_of(engine)
        super().__init__(engine.store, "triggers", prepare=engine.index.settle, woken=self._catalog.agenda.changed)
        self._clock_stability = engine.store.clock_stability
        self._busy: dict[Subject, bool] = {}  # whether it has come up again since its work began
        self._due = shares.FairQueue[Subject]()

    async def lead(self, term: int) -> float | None:
        """Starts work on the subjects that are due, and returns the delay until the next one."""
        store = self._engine.store
        now_ms = store.now_ms()
        if store.clock_stability != self._clock_stability:
            self._clock_stability = store.clock_stability
            self._catalog.recheck_times()
        for subject in self._take_work(now_ms):
            self.spawn(self._work(subject), ends_with_term=False)
        return sleep_s(self._catalog.agenda.next_ms(), now_ms=now_ms)

    def _take_work(self, now_ms: int) -> Iterator[Subject]:
        """Yields the due subjects and marks them as busy. Namespaces take turns, and each gets only its share of the
        work in flight."""
        for _ in range(DUE_PER_PASS):
            if (subject := self._catalog.agenda.take_due(now_ms)) is None:
                break
            self._due.add(subject.namespace, subject)
        busy = Counter(active.namespace for active in self._busy)
        while subject := self._due.pop_if(lambda namespace: shares.has_room(IN_FLIGHT_MAX, busy, namespace)):
            again = self._busy[subject] = subject in self._busy
            if not again:
                busy[subject.namespace] += 1
                yield subject

    async def _work(self, subject: Subject) -> None:
        """Reconciles the subject, and puts it back on the agenda for its next time or a retry."""
        due = self._catalog.agenda
        try:
            next_ms = await self._reconcile(subject)
        except Exception as error:  # one workflow's trouble must not stop the others' triggers
            known = isinstance(error, CloudlessError)
            log.warning(
                "workflows.trigger_delayed",
                kind=subject.kind,
                namespace=subject.namespace,
                name=subject.name,
                reason=getattr(error, "reason", "Internal"),
                exc_info=not known,
            )
            del self._busy[subject]
            due.add(subject, self._engine.store.now_ms() + RETRY_MS)
        else:
            if self._busy.pop(subject):
                due.add(subject)
            elif next_ms is not None:
                due.add(subject, next_ms)
        self.wake()

    async def _reconcile(self, subject: Subject) -> int | None:
        """Does the subject's work, and returns its next due time, or `None` if it awaits a change."""
        engine, catalog = self._engine, self._catalog
        if subject.kind == records.SCHEDULE:
            return await schedules.work(engine, catalog, subject)
        if subject.kind == records.BACKFILL:
            await backfills.work(engine, catalog, subject)
            return None
        decisions: dict[str, Callable[[Transaction], int | None]] = {
            records.TIMERS: lambda transaction: timers.decide(transaction, subject, engine.store.clock_stability),
            records.QUEUE: lambda transaction: queueing.decide(transaction, catalog, subject),
            records.POOL: lambda transaction: pools.decide(transaction, catalog, subject),
            records.CONSUMED: lambda transaction: dataset_starts.decide(transaction, catalog, subject),
            records.OUTBOX: lambda transaction: partitions.decide(transaction, catalog, subject),
            records.DUE: lambda transaction: deadlines.decide(transaction, subject),
            agenda.TOPIC: lambda transaction: correlation.decide(transaction, catalog, subject),
            agenda.EXPIRY: lambda transaction: messages.expire(transaction, subject),
            agenda.FRESHNESS: lambda transaction: datasets.decide_freshness(transaction, catalog, subject),
            agenda.CLEANUP: lambda transaction: clean_up(transaction, catalog, subject),
        }
        return await engine.transact(decisions[subject.kind], namespace=subject.namespace, linearizable=False)
