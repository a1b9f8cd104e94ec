"""Drives workflow graphs through `advance` in memory: real transactions, effects and apply, but no log and no loop.

    run = drive(dag(task("a"), task("b", needs=("a",))))
    run.complete("a", {"rows": 3}).fail("b")
    assert run.phase is Phase.FAILED and run.states == {"a": "succeeded", "b": "failed"}

Each event is followed by the effects, pauses and timers that are due, and each state is checked by `validate`.
"""

from __future__ import annotations

import random
from collections.abc import Callable, Mapping
from typing import Any, Final, Self, TypeVar

from cloudless.coordinator.core.state import State
from cloudless.coordinator.core.transition import Transition
from cloudless.coordinator.fsm import log_entry
from cloudless.coordinator.workflows.api import migrations
from cloudless.coordinator.workflows.core.records import SCHEMA, LiveRun, WorkflowVersion
from cloudless.coordinator.workflows.runs import apply, effects, starts, versions
from cloudless.coordinator.workflows.runs.admission import RunCounts
from cloudless.coordinator.workflows.runs.commands import APPLIED, ChangeRuns, RunEvent
from cloudless.coordinator.workflows.runs.decoding import RunCache
from cloudless.coordinator.workflows.runs.transaction import Batch, Transaction
from cloudless.testing.checkers.run_invariants import validate
from cloudless.workflow.engine.model import events, graph
from cloudless.workflow.engine.model.graph import Definition, Edge, Executor, Graph, Kind, Language, Node, Value, Work
from cloudless.workflow.engine.model.history import HistoryRecord, Type
from cloudless.workflow.engine.model.run import (
    Failure,
    Phase,
    PublishMessage,
    Role,
    Run,
    Status,
    Token,
    output_of,
    task_input,
    visible_variables,
)
from cloudless.workflow.engine.tokens.draft import Advanced
from cloudless.workflow.engine.values import json_values
from cloudless.workflow.engine.values.json_values import encode

T = TypeVar("T")

NAMESPACE: Final = "default"
START_MS: Final = 1_800_000_000_000  # 2027-01-15T08:00:00Z
_TURNS_MAX: Final = 10_000


def const(value: Any) -> Value:
    return Value(Language.JSON, encode(value))


def cel(text: str) -> Value:
    return Value(Language.CEL, text)


def step(node_id: str, kind: Kind, *to: str | Edge, **fields: Any) -> Node:
    """A node with edges to `to`. `fields` are those of `Node`."""
    edges = tuple(Edge(each) if isinstance(each, str) else each for each in to)
    return Node(node_id, kind, edges=edges, **{"name": node_id, **fields})


def task(node_id: str, *to: str | Edge, executor: Executor = Executor.WORKER, **fields: Any) -> Node:
    """A work node whose task type is its id."""
    return step(node_id, Kind.WORK, *to, **{"work": Work(executor, const(node_id)), **fields})


def dag(*nodes: Node, **root: Any) -> Definition:
    """Nodes that are ordered by `needs`."""
    return Definition((Node(graph.ROOT, Kind.SCOPE, **{"dag": True, "keeps_steps": True, **root}), *nodes))


def flow(*nodes: Node, **root: Any) -> Definition:
    """Nodes that are ordered by edges; the first is the start."""
    return Definition((Node(graph.ROOT, Kind.SCOPE, **{"starts": (nodes[0].id,), "keeps_steps": True, **root}), *nodes))


def drive(
    definition: Definition, run_input: Any = None, *, called: Mapping[str, Definition] | None = None, **request: Any
) -> DrivenRun:
    """Starts a run of the workflow `main`. `called` has the workflows that it calls; `request` has further fields of
    `StartRequest`."""
    runs = Runs()
    for name, each in {**(called or {}), "main": definition}.items():
        runs.publish(name, each)
    return runs.start("main", run_input, **request)


class Runs:
    """The runs of one namespace, in virtual time. Without `settles`, the caller takes each `turn` itself."""

    def __init__(self, *, settles: bool = True, validates: bool = True) -> None:
        self.settles, self.validates = settles, validates
        self.now_ms = START_MS
        self.state = State.empty("test.local")
        self.by_id: dict[int, DrivenRun] = {}
        self.definitions: dict[int, Definition] = {}  # by generation
        self.published: list[PublishMessage] = []
        self.events: list[RunEvent] = []
        self.entry_bytes_max = 0  # of the log entries that it would have written
        self._index = 0
        self._cache, self._rng = RunCache(), random.Random(0)

    def _transition(self) -> Transition:
        self._index += 1
        return Transition(self.state, index=self._index, now_ms=self.now_ms, actor="test", request_id="")

    def publish(self, name: str, definition: Definition) -> None:
        t = self._transition()
        versions.publish(t, NAMESPACE, name, generation=t.index, graph=graph.encode(definition), spec=b"")
        self.state = t.state
        self.definitions[t.index] = definition

    def start(self, name: str, run_input: Any = None, **request: Any) -> DrivenRun:
        wanted = starts.StartRequest(NAMESPACE, name, encode(run_input), **request)
        run = self.transact(lambda transaction: starts.start(transaction, wanted))
        self.settle()
        return self.by_id[run.id]

    def transact(self, decide: Callable[[Transaction], T]) -> T:
        seen: list[tuple[WorkflowVersion, Graph, Run | None, Advanced]] = []

        def observe(transaction: Transaction, found: Graph, before: Run | None, advanced: Advanced) -> None:
            seen.append((transaction.runs[advanced.run.id].version, found, before, advanced))

        tally = RunCounts(self.state.table(LiveRun).values())
        batch = Batch(
            self.state, self.now_ms, member="test", cache=self._cache, tally=tally, rng=self._rng, observers=[observe]
        )
        transaction = Transaction(batch, read_index=self._index)
        result = decide(transaction)
        if transaction.writes:
            t, command = self._transition(), ChangeRuns((transaction.command(),))
            entry = log_entry.encode(log_entry.Entry(SCHEMA, "request", self.now_ms, "test", command))
            self.entry_bytes_max = max(self.entry_bytes_max, len(entry))
            assert apply.change_runs(t, command).changed == APPLIED
            self.events += [each for change in command.transactions[0].runs for each in change.events]
            self.state = t.state
        for version, found, before, advanced in seen:
            run = advanced.run
            if run.id not in self.by_id:
                self.by_id[run.id] = DrivenRun(self, version, found, run)
            self.by_id[run.id].version, self.by_id[run.id].graph = version, found
            self.by_id[run.id].note(advanced)
            new = (effect for number, effect in run.outbox.items() if before is None or number not in before.outbox)
            self.published += [effect for effect in new if isinstance(effect, PublishMessage)]
        return result

    def turn(self, until_ms: int = 0) -> bool:
        """Delivers the effects of one run, or else ticks the run that is due first. Time moves on to a timer that is
        due by `until_ms`, and to the end of a pause. False: there was nothing to do."""
        live = [each.run for each in self.by_id.values() if not each.run.done]
        if (sender := next((run for run in live if run.outbox), None)) is not None:
            self.transact(lambda transaction: effects.deliver(transaction, NAMESPACE, sender.id, lambda *_: None))
            return True
        due = [run for run in live if run.header.paused or 0 < run.header.wake_ms <= max(until_ms, self.now_ms)]
        if due:
            first = min(due, key=lambda run: run.header.wake_ms)
            self.now_ms = max(self.now_ms, first.header.wake_ms)
            self.transact(lambda transaction: transaction.send(NAMESPACE, first.id, events.Tick()))
        return bool(due)

    def settle(self, until_ms: int = 0) -> None:
        for _ in range(_TURNS_MAX):
            if not self.settles or not self.turn(until_ms):
                return
        raise AssertionError(f"the runs are still busy after {_TURNS_MAX} turns")

    def sleep(self, duration_ms: int) -> None:
        until_ms = self.now_ms + duration_ms
        self.settle(until_ms)
        self.now_ms = max(self.now_ms, until_ms)


class DrivenRun:
    """One run. A method that takes a node id acts on its first token that has no tokens of the same node inside."""

    def __init__(self, runs: Runs, version: WorkflowVersion, found: Graph, run: Run) -> None:
        self.runs, self.version, self.graph, self.run = runs, version, found, run
        self.parts: dict[str, str] = {}
        self.history: list[HistoryRecord] = []

    def note(self, advanced: Advanced) -> None:
        for key in advanced.removed:
            del self.parts[key]
        self.parts |= advanced.changed
        self.history += advanced.history
        self.run = advanced.run
        assert [each.sequence for each in advanced.history] == list(
            range(len(self.history) - len(advanced.history) + 1, self.run.header.sequence + 1)
        ), "the history has a gap"
        if self.runs.validates:
            validate(self.graph, self.run, self.parts, max(self.runs.now_ms, self.run.header.changed_ms))

    # Events

    def send(self, event: events.Event) -> Self:
        """A finished run is revived for the event."""
        if self.run.done:
            self.runs.transact(lambda transaction: transaction.revive(self.version, self.parts, event))
        else:
            self.runs.transact(lambda transaction: transaction.send(NAMESPACE, self.run.id, event))
        self.runs.settle()
        return self

    def migrate(self, definition: Definition, rerun: events.Rerun | None = None) -> Self:
        def decide(transaction: Transaction) -> None:
            planned = migrations.to_current(transaction, self.version, actor="test", rerun=rerun)
            assert planned is not None
            if self.run.done:
                transaction.revive(planned[0], self.parts, planned[1])
            else:
                transaction.migrate(self.run, *planned)

        self.runs.publish(self.version.name, definition)
        self.runs.transact(decide)
        self.runs.settle()
        return self

    def complete(self, node: str | Token, output: Any = None) -> Self:
        token = self.token(node)
        return self.send(events.Complete(token.id, token.attempt, encode(output)))

    def fail(self, node: str | Token, code: str = "Failed", *, business: bool = False, **fields: Any) -> Self:
        token = self.token(node)
        return self.send(events.Fail(token.id, token.attempt, Failure(code, "it failed", business), **fields))

    def deliver(self, node: str | Token, payload: Any = None) -> Self:
        return self.send(events.Deliver(self.token(node).id, encode(payload)))

    def sleep(self, duration_ms: int) -> Self:
        self.runs.sleep(duration_ms)
        return self

    # Observations

    def tokens(self, node: str) -> list[Token]:
        return [token for token in self.run.tokens.values() if token.node == node]

    def token(self, node: str | Token) -> Token:
        if isinstance(node, Token):
            return node
        tokens = self.tokens(node)
        assert tokens, f"{node} has no token; there are: {[token.node for token in self.run.tokens.values()]}"
        parents = {token.parent for token in tokens}
        return next(token for token in tokens if token.id not in parents)

    def input(self, node: str | Token) -> Any:
        return json_values.decode(task_input(self.run, self.token(node)))

    def child(self, node: str | Token) -> DrivenRun:
        """The run that a call step has started."""
        return self.runs.by_id[self.token(node).child]

    def records(self, type_: Type, node: str | None = None) -> list[HistoryRecord]:
        return [each for each in self.history if each.type == type_ and node in (None, each.node)]

    @property
    def phase(self) -> Phase:
        return self.run.header.phase

    @property
    def output(self) -> Any:
        return json_values.decode(output_of(self.run))

    @property
    def variables(self) -> dict[str, Any]:
        return visible_variables(self.run)

    @property
    def active(self) -> list[str]:
        """The nodes, sorted, whose tokens wait for an executor, a timer or a message; without boundary events."""
        waiting = (Status.QUEUED, Status.RUNNING, Status.WAITING)
        return sorted(t.node for t in self.run.tokens.values() if t.status in waiting and t.role is not Role.WATCH)

    @property
    def incidents(self) -> dict[str, str]:
        """The error code, by node."""
        return {t.node: t.failure.code for t in self.run.tokens.values() if t.status is Status.INCIDENT and t.failure}

    @property
    def succeeded(self) -> list[str]:
        """The nodes of the tokens that succeeded, in order."""
        return [each.node for each in self.records(Type.STEP_SUCCEEDED)]

    @property
    def states(self) -> dict[str, str]:
        """The latest `StepState` of each node that has one, from the history."""
        found = {}
        for record in self.history:
            if record.type.startswith("step."):
                state = json_values.decode(record.detail or "{}").get("state", record.type.removeprefix("step."))
                found[record.node] = "running" if state == "started" else state
        return found
