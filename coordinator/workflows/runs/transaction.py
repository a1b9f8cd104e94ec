"""Decides changes of several runs and records on one state. Pure: `committer` proposes the result.

A transaction is applied only if the runs that it changed and the records that it read are still as it saw them. The
transactions of one batch see each other's changes, and one that does is applied only if the earlier one was.
"""

import dataclasses
import hashlib
import random
import uuid
from collections import Counter
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from functools import partial
from typing import Final, cast

from cloudless.coordinator.access.core.quotas.limits import runs_limit
from cloudless.coordinator.core.state import State
from cloudless.coordinator.core.table import Key
from cloudless.coordinator.workflows.core.records import EngineRecord, LiveRun, WorkflowVersion, live_run
from cloudless.coordinator.workflows.runs import admission, summaries
from cloudless.coordinator.workflows.runs.commands import (
    ANY_REVISION,
    RecordChange,
    RunChange,
    RunEvent,
    RunTransaction,
    WorkflowEvent,
)
from cloudless.coordinator.workflows.runs.decoding import RunCache, graph_of, version_of
from cloudless.coordinator.workflows.runs.deferral import Deferred, Held, Memo, Result
from cloudless.core.allowance import Allowance, Exceeded
from cloudless.core.quick import replace
from cloudless.errors import NotFound, ResourceExhausted
from cloudless.workflow.engine import limits
from cloudless.workflow.engine.advance import advance
from cloudless.workflow.engine.model import events
from cloudless.workflow.engine.model import run as runs
from cloudless.workflow.engine.model.graph import Graph
from cloudless.workflow.engine.model.history import HistoryRecord, Type
from cloudless.workflow.engine.model.run import Run
from cloudless.workflow.engine.tokens.draft import Advanced
from cloudless.workflow.engine.values import json_values

GUARDS: Final = 4096
_ID_BLOCK: Final = 1000
_OVERHEAD_BYTES: Final = 100  # of a change or a history record in an entry

# Called after each `advance`, with the run as it was before. It may read and write records, and must not raise.
type Observer = Callable[["Transaction", Graph, Run | None, Advanced], None]


class Outdated(Exception):
    """Signals that a lookup on disk may be outdated, so that it and the decision must be repeated."""


@dataclass(slots=True)
class PendingRun:
    """Holds the changes of one run in a transaction."""

    version: WorkflowVersion
    before: Run | None
    run: Run
    expected_revision: int
    restored: bool = False
    parts: dict[str, str | None] = dataclasses.field(default_factory=dict)
    history: list[HistoryRecord] = dataclasses.field(default_factory=list)


@dataclass(eq=False)
class Batch:
    """Holds the transactions of one log entry. `member` is the id of this coordinator. `tally` is that of `state`."""

    state: State
    now_ms: int
    _: dataclasses.KW_ONLY
    member: str
    cache: RunCache
    tally: admission.RunCounts
    rng: random.Random
    observers: Sequence[Observer] = ()

    def __post_init__(self) -> None:
        self.transactions: list[RunTransaction] = []
        self.runs: dict[int, tuple[PendingRun, int]] = {}  # each with the position of its last transaction
        self.records: dict[Key, tuple[str, int]] = {}
        self.held: Mapping[int, Memo] = {}  # by run: the decision that has a computation about it
        self.size_bytes = 0
        self.started: Counter[str] = Counter()  # by namespace: runs that are live after it, and were not before
        self.grown: Counter[str] = Counter()  # by namespace: bytes, at most

    def add(self, transaction: Transaction) -> None:
        """Appends the transaction's command, and makes its runs, records and sizes part of the batch."""
        position = len(self.transactions)
        self.transactions.append(transaction.command())
        self.runs |= {run_id: (pending, position) for run_id, pending in transaction.runs.items()}
        self.records |= {key: (data, position) for key, data in transaction.written.items()}
        self.size_bytes += transaction.size_bytes
        self.started += transaction.started
        self.grown += transaction.grown


class Transaction:
    """Collects changes of runs and records that are applied together. The on-disk tables were looked up at `read_index`
    or later; see `guard`.

    With an `allowance`, what advances a run or computes may raise Deferred or Held: see `deferral`.
    """

    def __init__(
        self, batch: Batch, *, read_index: int = 0, allowance: Allowance | None = None, memo: Memo | None = None
    ) -> None:
        self.allowance, self._memo = allowance, memo
        self.results: list[Result] = []  # only with a memo
        self.run_ids: list[int] = []
        self.batch, self.state, self.now_ms = batch, batch.state, batch.now_ms
        self.runs: dict[int, PendingRun] = {}
        self.written: dict[Key, str] = {}
        self.after: set[int] = set()
        self.events: list[WorkflowEvent] = []
        self.size_bytes = self.cost = 0
        self.started: Counter[str] = Counter()  # both as in Batch
        self.grown: Counter[str] = Counter()
        self._read_index = read_index
        self._read: dict[Key, int] = {}

    @property
    def writes(self) -> bool:
        """Returns whether the transaction has changed a run or a record."""
        return bool(self.runs or self.written)

    @property
    def full(self) -> bool:
        """Returns whether a loop over many runs should leave the rest to another transaction. That includes when a
        further start would be refused, which would undo the earlier ones."""
        if self.size_bytes > limits.BYTES_PER_ADVANCE or self.cost > limits.COST_PER_ADVANCE:
            return True
        return any(count and self.refusal(namespace) for namespace, count in self.started.items())

    def refusal(self, namespace: str, *, called: bool = False) -> ResourceExhausted | None:
        """Returns the error that would refuse one more run in the namespace, or None."""
        return admission.refusal(self._use(namespace), runs_limit(self.state, namespace), called=called)

    def admit(self, namespace: str, *, called: bool = False) -> None:
        """Raises ResourceExhausted unless the namespace may have one more live run."""
        if (refusal := self.refusal(namespace, called=called)) is not None:
            raise refusal
        if runs_limit(self.state, namespace):  # starts on different coordinators must not exceed it together
            name = guard_name(f"quota/{namespace}")
            self.record("", name)
            self.put_record("", name, "1")

    def _use(self, namespace: str) -> admission.RunUsage:
        """Returns the usage of live runs, including the changes of this batch and this transaction."""
        batch, tally = self.batch, self.batch.tally
        return admission.RunUsage(
            namespace,
            own_runs=tally.runs[namespace] + batch.started[namespace] + self.started[namespace],
            own_bytes=tally.bytes[namespace] + batch.grown[namespace] + self.grown[namespace],
            runs=len(self.state.table(LiveRun)) + batch.started.total() + self.started.total(),
            bytes=self.state.epoch(LiveRun) + batch.grown.total() + self.grown.total(),
            namespaces=len(tally.runs) + (namespace not in tally.runs),
        )

    def _find(self, namespace: str, run_id: int) -> PendingRun | None:
        """Returns a live run's latest state from this transaction, its batch or the store, or None."""
        found = self.runs.get(run_id)
        if found is None and run_id in self.batch.runs:
            earlier, position = self.batch.runs[run_id]
            self.after.add(position)
            found = PendingRun(earlier.version, earlier.run, earlier.run, ANY_REVISION)
        elif found is None and (live := live_run(self.state, namespace, run_id)) is not None:
            run = self.batch.cache.decode(live)
            found = PendingRun(version_of(self.state, live), run, run, live.revision)
        return None if found is None or found.run.done or found.version.namespace != namespace else found

    def run(self, namespace: str, run_id: int) -> Run | None:
        """Returns the run if it is live, and None otherwise."""
        found = self._find(namespace, run_id)
        return None if found is None else found.run

    def version(self, run: Run) -> WorkflowVersion:
        """Returns the version of a run, which must come from this transaction."""
        found = self.runs.get(run.id) or self._find(run.header.origin.namespace, run.id)
        assert found is not None
        return found.version

    def graph(self, run: Run) -> Graph:
        return graph_of(self.version(run))

    def send(self, namespace: str, run_id: int, event: events.Event) -> Run:
        """Advances a live run. A refused event raises, and leaves the transaction as it was."""
        found = self._find(namespace, run_id)
        if found is None:
            raise NotFound(f"run {run_id} in namespace {namespace} has ended, or never existed", reason="RunNotLive")
        return self._keep(found, found.run, self._advance(found.version, found.run, event))

    def migrate(self, run: Run, target: WorkflowVersion, event: events.Migrate) -> Run:
        """Moves a live run, which must come from this transaction, to another version. `revive` takes a finished
        one."""
        found = self._find(target.namespace, run.id)
        assert found is not None
        advanced = self._advance(target, run, event)
        found.version = target
        return self._keep(found, run, advanced)

    def begin(self, version: WorkflowVersion, event: events.Start) -> Run:
        """Creates a run. Use `starts.start` instead, which calls `admit` first."""
        advanced = self._advance(version, None, event)
        return self._keep(PendingRun(version, None, advanced.run, 0), None, advanced)

    def revive(self, version: WorkflowVersion, parts: Mapping[str, str], event: events.Event) -> Run:
        """Advances a finished run, whose version and parts were looked up on disk."""
        run = runs.decode(parts)
        self.guard(f"run/{run.id}")
        if run.id in self.batch.runs or live_run(self.state, version.namespace, run.id) is not None:
            raise Outdated
        self.admit(version.namespace)
        advanced = self._advance(version, run, event)
        self.size_bytes += len(version.graph) + len(version.spec) + sum(map(json_values.size, parts.values()))
        return self._keep(PendingRun(version, None, run, 0, True, dict(parts)), run, advanced)

    def _advance(self, version: WorkflowVersion, run: Run | None, event: events.Event) -> Advanced:
        """Computes the run's next state for the event, or raises `Held` if another decision holds it."""
        run_id = 0 if run is None else run.id
        if self.batch.held.get(run_id, self._memo) is not self._memo:
            raise Held(run_id)
        use = self._use(version.namespace)
        room_bytes, crowded = admission.growth_bytes(use), admission.is_crowded(use)
        work = partial(advance, graph_of(version), run, event, room_bytes=room_bytes, crowded=crowded)
        key = () if self._memo is None else (run_id, version.uid, self._repeatable(event), run)
        advanced = self._computed(key, work, run_id)
        self.cost += advanced.cost
        return advanced

    def _repeatable(self, event: events.Event) -> events.Event:
        """Returns the event without the fields that change when its decision is repeated."""
        if not isinstance(event, events.Start):
            return event
        date_ms = 0 if event.origin.date_ms == self.now_ms else event.origin.date_ms
        return dataclasses.replace(event, origin=replace(event.origin, uid="", date_ms=date_ms))

    def compute[T](self, function: Callable[..., T], *args: object) -> T:
        """Calls a pure function that reports its work to `allowance.spend`."""
        return self._computed((function, *args), lambda _now_ms: function(*args), 0)

    def _computed[T](self, key: tuple[object, ...], work: Callable[[int], T], run_id: int) -> T:
        """Returns the result of `work`, from the memo or computed within the allowance. Raises Deferred if that is
        exceeded."""
        if self.allowance is None:
            return work(self.now_ms)
        if self._memo is not None and (found := self._memo.find(key)) is not None:
            self.results.append(found)
            return cast(T, found.get())
        try:
            value = self.allowance.call(partial(work, self.now_ms))
        except Exceeded:
            raise Deferred(key, work, run_id) from None
        if self._memo is not None:
            self.results.append(Result(key, value))
        return value

    def _keep(self, pending: PendingRun, before: Run | None, advanced: Advanced) -> Run:
        """Adds the result of an advance to the transaction, calls the observers, and returns the run."""
        run = advanced.run
        if not advanced.changed and not advanced.removed:
            return run
        namespace = pending.version.namespace
        self.started[namespace] += pending.before is None and run.id not in self.runs and not run.done
        self.runs[run.id], pending.run = pending, run
        pending.parts |= dict.fromkeys(advanced.removed) | dict(advanced.changed)
        pending.history += advanced.history
        written_bytes = sum(len(key) + json_values.size(text) for key, text in advanced.changed.items())
        self.grown[namespace] += written_bytes
        self.size_bytes += written_bytes
        self.size_bytes += sum(_OVERHEAD_BYTES + json_values.size(record.detail) for record in advanced.history)
        self.size_bytes += _OVERHEAD_BYTES + sum(map(len, advanced.removed))
        if run.done and _was_rerun(run):
            self.put_record("", guard_name(f"run/{run.id}"), "1")  # its earlier final state is outdated
        for observer in self.batch.observers:
            observer(self, graph_of(pending.version), before, advanced)
        return run

    def new_run_id(self) -> int:
        """Returns and records the id that an earlier try of this decision reserved, or else a new one."""
        reserved = () if self._memo is None else self._memo.run_ids[len(self.run_ids) :]
        self.run_ids.append(reserved[0] if reserved else self._draw_run_id())
        return self.run_ids[-1]

    def _draw_run_id(self) -> int:
        """Takes the next run id. Each coordinator draws from its own block of numbers, so that their starts do not
        conflict."""
        name = f"ids/{self.batch.member}"
        number = int(self.record("", name) or 0)
        if number % _ID_BLOCK == 0:
            number = int(self.record("", "ids") or 0)
            self.put_record("", "ids", str(number + _ID_BLOCK))
        self.put_record("", name, str(number + 1))
        return number + 1

    def new_uid(self) -> str:
        return str(uuid.UUID(int=self.batch.rng.getrandbits(128), version=4))

    # Records. Empty data means that there is none.

    def peek(self, namespace: str, name: str) -> str:
        """Returns the data of a record, or "", without a check that it stays the same."""
        key = (namespace, name)
        if key in self.written:
            return self.written[key]
        if key in self.batch.records:
            data, position = self.batch.records[key]
            self.after.add(position)
            return data
        found = self.state.table(EngineRecord).get(key)
        return "" if found is None else found.data

    def record(self, namespace: str, name: str) -> str:
        """Returns the data of a record, or "". The transaction is applied only if the record stays the same."""
        key = (namespace, name)
        if key not in self.written and key not in self.batch.records:
            found = self.state.table(EngineRecord).get(key)
            self._read[key] = 0 if found is None else found.revision
        return self.peek(namespace, name)

    def put_record(self, namespace: str, name: str, data: str) -> None:
        """Writes a record; empty data deletes it. The write is unconditional unless `record` has read it."""
        self.written[namespace, name] = data
        self.size_bytes += _OVERHEAD_BYTES + len(name) + json_values.size(data)

    def guard(self, subject: str) -> None:
        """Protects a decision that rests on rows of the on-disk tables, which apply cannot read. Every transaction
        that changes those rows must guard the same subject. Raises Outdated if one has since the lookup."""
        name = guard_name(subject)
        self.record("", name)
        if ("", name) in self.batch.records or self._read.get(("", name), 0) > self._read_index:
            raise Outdated
        self.put_record("", name, "1")

    def emit(self, version: WorkflowVersion, type_: str, description: str, *, warning: bool = False) -> None:
        """Adds a fabric event about a workflow. It is stored only if the transaction also writes something."""
        self.events.append(WorkflowEvent(version.namespace, version.name, RunEvent(type_, description, warning)))
        self.size_bytes += _OVERHEAD_BYTES + len(description)

    def command(self) -> RunTransaction:
        """Returns the transaction's run changes, record changes and events as a `RunTransaction`."""
        records = (
            RecordChange(*key, self._read.get(key, ANY_REVISION), self.written.get(key))
            for key in self._read | self.written
        )
        changes = tuple(map(_change, self.runs.values()))
        return RunTransaction(changes, tuple(records), tuple(sorted(self.after)), tuple(self.events))


def _was_rerun(run: Run) -> bool:
    return run.value(runs.ROOT_TOKEN, runs.VISITS) not in (None, "1")


def guard_name(subject: str) -> str:
    """Returns the name of a subject's guard record. Subjects share a fixed number of records; a collision costs a
    retry. Every release must compute the same name."""
    return f"guard/{int.from_bytes(hashlib.blake2b(subject.encode(), digest_size=4).digest()) % GUARDS}"


def _change(pending: PendingRun) -> RunChange:
    """Returns the log change for a pending run: its parts, history, events and any changed summary."""
    run, version, graph = pending.run, pending.version, graph_of(pending.version)
    summary = summaries.summary(graph, run)
    return RunChange(
        namespace=version.namespace,
        id=run.id,
        expected_revision=pending.expected_revision,
        workflow=version.name,
        version=version.uid,
        changed={key: text for key, text in pending.parts.items() if text is not None},
        removed=tuple(key for key, text in pending.parts.items() if text is None),
        history=tuple(pending.history),
        summary=summary if pending.before is None or summary != summaries.summary(graph, pending.before) else None,
        archive=run.done,
        migrated=Type.RUN_MIGRATED in {record.type for record in pending.history},
        restored=version if pending.restored else None,
        events=summaries.events(run, pending.history) + summaries.waiting_events(graph, pending.before, run),
    )
