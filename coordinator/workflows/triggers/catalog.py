"""Follows the engine's index: keeps the lookups of triggers, and puts on the agenda whatever a change concerns."""

import bisect
from collections.abc import Collection, Iterable
from dataclasses import dataclass, field
from typing import Final

from cloudless.coordinator.core.state import State
from cloudless.coordinator.core.table import Key
from cloudless.coordinator.workflows.core.records import (
    EngineRecord,
    LiveRun,
    WorkflowVersion,
    current_version,
    live_run,
)
from cloudless.coordinator.workflows.runs import previous
from cloudless.coordinator.workflows.runs.decoding import graph_of
from cloudless.coordinator.workflows.runs.engine import RunEngine
from cloudless.coordinator.workflows.runs.index import MESSAGE, PHASE, POOL_HOLDER, POOL_WAITER, Entry
from cloudless.coordinator.workflows.runs.transaction import Transaction
from cloudless.coordinator.workflows.triggers import metrics, records
from cloudless.coordinator.workflows.triggers.agenda import CLEANUP, EXPIRY, FRESHNESS, TOPIC, Agenda, Subject
from cloudless.coordinator.workflows.triggers.buffer import FABRIC, Buffer
from cloudless.coordinator.workflows.triggers.declarations import Declarations, declared
from cloudless.workflow.engine.model.run import Phase

_OF_WORKFLOW: Final = (
    records.SCHEDULE,
    records.TIMERS,
    records.QUEUE,
    records.BACKFILL,
    records.CONSUMED,
    records.OUTBOX,
    FRESHNESS,
    CLEANUP,
)
_COMPETING: Final = ("schedule", "manual", "task")  # the causes of the runs that `concurrency` is about
_EXPIRY_STEP_MS: Final = 5000  # records that expire within one step go in one entry


@dataclass(slots=True)
class Workflow:
    """Holds a workflow's lookups, for as long as it has a current version, records or unfinished runs."""

    declarations: Declarations | None = None
    records: dict[str, dict[str, None]] = field(default_factory=dict)  # their names, by kind
    running: int = 0
    queued: list[tuple[int, int]] = field(default_factory=list)  # log index and run id, sorted
    competing: dict[int, None] = field(default_factory=dict)


def is_needed(current: WorkflowVersion | None, name: records.Name) -> bool:
    """Returns whether a workflow's record is still of use."""
    if current is None or current.first_uid != name.first_uid:
        return False
    if name.kind == previous.KIND:
        return name.item in previous.nodes_of(graph_of(current))
    if name.kind in (records.WRITE, records.FAILURE, records.CHANGE):
        return name.item in declared(current).writers
    if name.kind in (records.INCOMPLETE, records.READY):
        return bool(declared(current).mappers)
    return name.kind not in (records.WATCHED, records.STALE) or name.item in graph_of(current).definition.freshness


class Catalog:
    """Holds the lookups of triggers, which match the state whenever `engine.index` does."""

    def __init__(self, engine: RunEngine) -> None:
        """Registers callbacks with the index, and loads the existing versions, records, runs and pools."""
        self.agenda, self.buffer, self.index = Agenda(), Buffer(), engine.index
        self.started_by: dict[tuple[str, str], set[str]] = {}  # by namespace and message name: workflows
        self.webhooks: dict[tuple[str, str], set[str]] = {}  # the same by the id of a webhook
        self.datasets: dict[str, set[Key]] = {}  # the workflows that declare each
        self.pools: dict[str, set[str]] = {}  # by namespace: those that have a size
        self._pools_of: dict[tuple[str, int], set[str]] = {}  # by live run: those that it has used
        self._store = engine.store
        self._workflows: dict[Key, Workflow] = {}
        self._runs: dict[tuple[str, int], tuple[str, int]] = {}  # unfinished: workflow, and log index if it is queued
        self.index.on_run.append(self._on_run)
        self.index.on_record.append(self._on_record)
        self.index.on_version.append(self._on_version)
        # The index may have announced these before this object existed.
        for key in sorted(key for key, version in self._state.table(WorkflowVersion).items() if not version.retired):
            self._on_version(*key)
        for key in sorted(self._state.table(EngineRecord)):
            self._on_record(*key)
        for namespace, run_id in sorted(self._state.table(LiveRun)):
            self._track(namespace, int(run_id))
        for bucket in (*self.index.buckets(POOL_HOLDER), *self.index.buckets(POOL_WAITER)):
            for namespace, run, token in self.index.members(bucket):
                self._wake_pools(namespace, run, [(bucket, token)])

    @property
    def _state(self) -> State:
        return self._store.snapshot.state

    def workflow(self, namespace: str, name: str) -> Workflow:
        return self._workflows.get((namespace, name)) or Workflow()

    def items(self, current: WorkflowVersion, kind: str) -> list[str]:
        """Returns the items of the workflow's records of that kind, unordered."""
        names = map(records.parse, self.workflow(current.namespace, current.name).records.get(kind, ()))
        return [name.item for name in names if name is not None and name.first_uid == current.first_uid]

    def recheck_times(self) -> None:
        """Puts all time-based triggers on the agenda again, because after a jump of the clock its times may be too
        late."""
        for key in self._workflows:
            self._wake(key, records.SCHEDULE, records.TIMERS, records.CONSUMED, FRESHNESS)

    def _wake(self, key: Key, *kinds: str) -> None:
        """Puts the workflow's subjects of these kinds on the agenda, due at once."""
        for kind in kinds:
            self.agenda.add(Subject(kind, *key))

    def _forget_if_unused(self, key: Key) -> None:
        """Deletes the workflow's entry and its agenda subjects, if the entry is empty."""
        if self._workflows[key] == Workflow():
            del self._workflows[key]
            for kind in _OF_WORKFLOW:
                self.agenda.discard(Subject(kind, *key))

    def _on_version(self, namespace: str, name: str) -> None:
        """Reindexes a workflow's messages, webhooks and datasets, and puts its triggers on the agenda."""
        key, current = (namespace, name), current_version(self._state, namespace, name)
        workflow = self._workflows.setdefault(key, Workflow())
        if (before := workflow.declarations) is not None:
            _unlist(self.started_by, ((namespace, message) for message in before.messages), name)
            _unlist(self.webhooks, ((namespace, webhook) for webhook in before.webhooks), name)
            _unlist(self.datasets, before.datasets, key)
        workflow.declarations = None if current is None else declared(current)
        if (after := workflow.declarations) is not None:
            for message in after.messages:
                self.started_by.setdefault((namespace, message), set()).add(name)
            for webhook in after.webhooks:
                self.webhooks.setdefault((namespace, webhook), set()).add(name)
            for dataset in after.datasets:
                self.datasets.setdefault(dataset, set()).add(key)
        self._wake(key, *_OF_WORKFLOW)
        self._forget_if_unused(key)

    def _on_run(self, namespace: str, run_id: int, added: Collection[Entry]) -> None:
        """Tracks a run's change of phase, and wakes the message topics and pools that it concerns."""
        for bucket, _ in added:
            if bucket[0] == MESSAGE and (bucket[1], bucket[2], bucket[3]) in self.buffer:
                self.agenda.add(Subject(TOPIC, *bucket[1:]))
        if any(bucket[0] == PHASE for bucket, _ in added) or live_run(self._state, namespace, run_id) is None:
            self._track(namespace, run_id)
        self._wake_pools(namespace, run_id, added)

    def _wake_pools(self, namespace: str, run_id: int, added: Collection[Entry]) -> None:
        """Wakes each pool that a run has used and that has waiters, since any change of the run may have freed a
        slot."""
        names = self._pools_of.pop((namespace, run_id), set())
        names.update(bucket[2] for bucket, _ in added if bucket[0] in (POOL_HOLDER, POOL_WAITER))
        for name in sorted(names):
            if self.index.members((POOL_WAITER, namespace, name)):
                self._wake((namespace, name), records.POOL)
        if names and live_run(self._state, namespace, run_id) is not None:
            self._pools_of[namespace, run_id] = names

    def _track(self, namespace: str, run_id: int) -> None:
        """Updates the counts of its workflow's running and queued runs for a run that has changed."""
        if (before := self._runs.pop((namespace, run_id), None)) is not None:
            self._untrack((namespace, before[0]), run_id, before[1])
        live = live_run(self._state, namespace, run_id)
        if live is None or (header := self.index.cache.decode(live).header).phase.finished:
            return
        workflow = self._workflows.setdefault((namespace, live.workflow), Workflow())
        queued = header.phase is Phase.QUEUED
        self._runs[namespace, run_id] = live.workflow, live.revision if queued else 0
        if header.origin.cause in _COMPETING:
            workflow.competing[run_id] = None
        if queued:
            bisect.insort(workflow.queued, (live.revision, run_id))
            self._wake((namespace, live.workflow), records.QUEUE)
        else:
            workflow.running += 1

    def _untrack(self, key: Key, run_id: int, queued_at: int) -> None:
        """Removes the run from the workflow's counts, and wakes the triggers that may have waited for it."""
        workflow = self._workflows[key]
        workflow.competing.pop(run_id, None)
        if queued_at:
            del workflow.queued[bisect.bisect_left(workflow.queued, (queued_at, run_id))]
        else:
            workflow.running -= 1
        if workflow.queued:
            self._wake(key, records.QUEUE)
        paced = workflow.declarations is not None and workflow.declarations.has_timetable
        if records.SCHEDULE in workflow.records and (paced or not workflow.competing):
            self._wake(key, records.SCHEDULE)
        self._wake(key, *(kind for kind in (records.BACKFILL, records.CONSUMED) if kind in workflow.records))
        if records.READY in workflow.records:
            self._wake(key, records.CONSUMED)
        self._forget_if_unused(key)

    def _on_record(self, namespace: str, name: str) -> None:
        """Updates the lookups, the message buffer and the agenda for a changed engine record."""
        if not namespace:
            return
        record = self._state.table(EngineRecord).get((namespace, name))
        if (parsed := records.parse(name)) is not None:
            self._on_workflow_record(namespace, name, parsed, record)
        elif name.startswith(records.MESSAGE):
            envelope = self.buffer.update_message(self._state, namespace, int(name.removeprefix(records.MESSAGE)))
            metrics.BUFFERED.set(self.buffer.messages[FABRIC])
            metrics.BUFFERED_BYTES.set(self.buffer.bytes[FABRIC])
            if envelope is not None:
                self._expire(namespace, name, None if record is None else envelope.expires_ms)
                topic = (namespace, envelope.name, envelope.key)
                if topic not in self.buffer:
                    self.agenda.discard(Subject(TOPIC, *topic))
                elif envelope.starts or self.index.members((MESSAGE, *topic)):
                    self.agenda.add(Subject(TOPIC, *topic))
        elif name.startswith(records.POOL):
            self._on_pool(namespace, name.removeprefix(records.POOL), exists=record is not None)
        elif name.startswith(records.RECEIPT):
            self.buffer.update_receipt(namespace, name, exists=record is not None)
            receipt = None if record is None else records.decode(record.data, records.Receipt)
            self._expire(namespace, name, None if receipt is None else receipt.expires_ms)

    def _on_pool(self, namespace: str, name: str, *, exists: bool) -> None:
        """Updates the set of pools, and wakes the pool if tasks are waiting for it."""
        self.pools.setdefault(namespace, set()).add(name)
        if not exists:
            _unlist(self.pools, [namespace], name)
        if self.index.members((POOL_WAITER, namespace, name)):
            self._wake((namespace, name), records.POOL)

    def _expire(self, namespace: str, name: str, time_ms: int | None) -> None:
        """Schedules a record's expiry, or cancels it for None."""
        if time_ms is None:
            self.agenda.discard(Subject(EXPIRY, namespace, name))
        else:
            self.agenda.add(Subject(EXPIRY, namespace, name), time_ms + -time_ms % _EXPIRY_STEP_MS)

    def _on_workflow_record(self, namespace: str, name: str, parsed: records.Name, record: EngineRecord | None) -> None:
        """Indexes a workflow's changed record, and puts the triggers that it concerns on the agenda."""
        key, kind, item = (namespace, parsed.workflow), parsed.kind, parsed.item
        workflow = self._workflows.setdefault(key, Workflow())
        names = workflow.records.setdefault(kind, {})
        if record is None:
            names.pop(name, None)
        else:
            names[name] = None
            if not is_needed(current_version(self._state, *key), parsed):
                self._wake(key, CLEANUP)
        if not names:
            del workflow.records[kind]
        metrics.count_records(kind, *key, len(names))
        if kind == records.SCHEDULE:
            self._wake(key, records.SCHEDULE, records.TIMERS, records.CONSUMED)  # it holds the pause of all
        elif kind in (records.TIMERS, records.QUEUE, records.BACKFILL, records.CONSUMED, records.OUTBOX):
            self._wake(key, kind)
        elif kind in (records.INCOMPLETE, records.READY):
            self._wake(key, records.CONSUMED)
        elif kind in (records.WATCHED, records.STALE):
            self._wake(key, FRESHNESS)
        elif kind == records.DUE and record is not None:
            self.agenda.add(Subject(kind, *key, item), int(record.data))
        elif kind == records.DUE:
            self.agenda.discard(Subject(kind, *key, item))
        elif kind in (records.WRITE, records.CHANGE):
            self._on_dataset(item)
        elif kind == records.KEY and record is None and workflow.declarations is not None:
            for message in workflow.declarations.messages:
                if (namespace, message, item) in self.buffer:
                    self.agenda.add(Subject(TOPIC, namespace, message, item))
        self._forget_if_unused(key)

    def _on_dataset(self, dataset: str) -> None:
        """Wakes the freshness checks and dataset starts of the workflows that name the dataset."""
        for watcher in sorted(self.datasets.get(dataset, ())):
            if records.STALE in self._workflows[watcher].records:
                self._wake(watcher, FRESHNESS)
            if records.CONSUMED in self._workflows[watcher].records:
                self._wake(watcher, records.CONSUMED)

    def workflow_of(self, namespace: str, run_id: int) -> str:
        """Returns the workflow of an unfinished run, and "" for any other run."""
        return self._runs.get((namespace, run_id), ("", 0))[0]


def _unlist[K, V](lists: dict[K, set[V]], keys: Iterable[K], member: V) -> None:
    """Removes the member from the set at each key, and deletes the sets that become empty."""
    for key in keys:
        lists[key].discard(member)
        if not lists[key]:
            del lists[key]


def clean_up(transaction: Transaction, catalog: Catalog, subject: Subject) -> int | None:
    """Removes the records of a deleted workflow, and those for steps and datasets that a new version no longer has."""
    current = current_version(transaction.state, subject.namespace, subject.name)
    for names in catalog.workflow(subject.namespace, subject.name).records.values():
        for name in names:
            if transaction.full:
                return transaction.now_ms
            if (parsed := records.parse(name)) is not None and not is_needed(current, parsed):
                transaction.record(subject.namespace, name)  # a version that is unknown here may have written it again
                transaction.put_record(subject.namespace, name, "")
    return None
