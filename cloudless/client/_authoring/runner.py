"""Runs one scenario through `advance`. It simulates the clock, the executors and the message broker."""

from __future__ import annotations

import heapq
import itertools
import json
import math
from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field
from typing import Any, Final

from cloudless.client._authoring.results import WorkflowTestResult
from cloudless.client._authoring.scenario import Scenario
from cloudless.client._authoring.stubs import ACTOR, Stubs
from cloudless.core.syntax import cron
from cloudless.errors import CloudlessError, InvalidArgument
from cloudless.resources.workflow.bpmn.names import workflow_name
from cloudless.workflow.engine.advance import advance
from cloudless.workflow.engine.model import events
from cloudless.workflow.engine.model.graph import Executor, Graph, Timer
from cloudless.workflow.engine.model.history import HistoryRecord, Type
from cloudless.workflow.engine.model.run import (
    CancelChild,
    Effect,
    Failure,
    NotifyParent,
    Origin,
    Parent,
    Phase,
    Run,
    StartChild,
    Status,
    Token,
    output_of,
    task_input,
    visible_variables,
)
from cloudless.workflow.engine.payloads import large_inputs
from cloudless.workflow.engine.schedules import timers, timetable
from cloudless.workflow.engine.tokens import calls
from cloudless.workflow.engine.values import json_values
from cloudless.workflow.engine.values.large import Reference

EVENTS_MAX: Final = 50_000
_MAIN: Final = 1
_LEASE_MS: Final = 2**50  # a stub keeps its lease
_ENDS: Final = (Type.STEP_SUCCEEDED, Type.STEP_FAILED, Type.STEP_SKIPPED, Type.STEP_CANCELLED)
_ACTIVE: Final = (Status.QUEUED, Status.RUNNING, Status.WAITING)


@dataclass(frozen=True, slots=True)
class _Message:
    name: str
    key: str
    payload: str
    from_ms: int
    until_ms: float
    taken_by: set[str] = field(default_factory=set)  # each workflow takes it once


class ScenarioRunner:
    def __init__(self, graphs: Mapping[str, Graph], main: str, namespace: str, scenario: Scenario, stubs: Stubs):
        self._graphs, self._main, self._namespace = graphs, main, namespace
        self._scenario, self._stubs = scenario, stubs
        self._start_ms = self._now_ms = timers.due_ms(Timer.UNTIL, scenario.start, since_ms=0, fired=0) or 0
        self._runs: dict[int, Run] = {}
        self._live: dict[int, None] = {}
        self._succeeded: dict[tuple[int, int], dict[int, str]] = {}  # details by run, parent token and index
        self._offered: list[tuple[int, int, int]] = []  # run, token and attempt
        self._replies: list[tuple[int, int, int, events.Event]] = []  # a heap of time, order, run and event
        self._order = itertools.count()
        self._events = 0
        self._messages: list[_Message] = []
        self._published: list[dict[str, Any]] = []
        self._warnings: list[str] = []
        self._steps = {name: _pending() for name in step_ids(graphs, main) if "/" not in name}

    def run(self) -> WorkflowTestResult:
        """Raises InvalidArgument if the run cannot start."""
        scenario, problems = self._scenario, []
        for message in scenario.messages:
            payload = json_values.checked(message.payload, f"message {message.name}")
            self._messages.append(
                _Message(
                    message.name, str(message.key), payload, self._now_ms + timers.duration_ms(message.after), math.inf
                )
            )
        self._start(self._main, json_values.checked(scenario.input, "the input"), None)
        try:
            while self._effect() or self._answer() or self._grant() or self._deliver() or self._wait():
                if self._events > EVENTS_MAX:
                    raise InvalidArgument(f"the run has not ended after {EVENTS_MAX:,} events; it may loop without end")
        except InvalidArgument as error:
            problems.append(error.message)
        return self._result(problems)

    def _start(self, workflow: str, given: str, parent: Parent | None) -> int:
        """Starts a simulated run of the workflow with the input `given`, and returns its number."""
        number, graph = len(self._runs) + 1, self._graphs[workflow]
        at = self._scenario.at if parent is None else ""
        schedule = self._graphs[self._main].definition.schedule
        origin = Origin(
            number,
            f"00000000-0000-4000-8000-{number:012}",
            self._namespace,
            workflow,
            version=1,
            generation=1,
            actor=ACTOR,
            cause="manual" if parent is None else "call",
            date_ms=self._start_ms,
            utc_offset_ms=cron.utc_offset_ms(schedule.time_zone, self._start_ms) if schedule else 0,
            interval_ms=timetable.interval(schedule, self._start_ms) if schedule else (),
            parent=parent,
            at=(at,) if at else (),
        )
        previous = {
            node: json_values.checked(self._scenario.previous[self._step_id(workflow, node)], "previous")
            for node in graph.nodes
            if self._step_id(workflow, node) in self._scenario.previous
        }
        self._advance(number, workflow, events.Start(origin, given, previous=previous))
        return number

    def _step_id(self, workflow: str, node: str) -> str:
        """Returns the node's ID, prefixed with its workflow unless that is the main one."""
        return node if workflow == self._main else f"{workflow}/{node}"

    def _send(self, number: int, event: events.Event) -> None:
        """Advances the numbered run by one event."""
        self._advance(number, self._runs[number].header.origin.workflow, event)

    def _advance(self, number: int, workflow: str, event: events.Event) -> None:
        """Applies one event to the run, and records its steps' results and the attempts that it started."""
        self._events += 1
        advanced = advance(self._graphs[workflow], self._runs.get(number), event, self._now_ms)
        self._runs[number], self._live[number] = advanced.run, None
        if advanced.run.done:
            del self._live[number]
        for record in advanced.history:
            if record.type == Type.STEP_SUCCEEDED:
                self._succeeded.setdefault((number, record.parent), {})[record.index] = record.detail
            if record.type == Type.ATTEMPT_STARTED:
                self._offered.append((number, record.token, record.attempt))
            if record.node and not self._graphs[workflow].nodes[record.node].hidden:
                self._note(self._step_id(workflow, record.node), record)

    def _note(self, name: str, record: HistoryRecord) -> None:
        """Updates a step's state, attempts and result, or the warnings, from a history record."""
        step, detail = self._steps.setdefault(name, _pending()), json.loads(record.detail or "{}")
        if record.type == Type.ATTEMPT_STARTED:
            step["attempts"] += 1
        elif record.type == Type.CHECKS_EVALUATED:
            self._warnings += [f"{name}: {check}" for check in detail.get("warned") or ()]
        elif record.type == Type.INCIDENT_RAISED:
            step |= {"state": "incident", "error": detail.get("error")}
        elif detail.get("role") == "item":
            return
        elif record.type == Type.STEP_STARTED:
            step["state"] = "running"
        elif record.type in _ENDS:
            state = detail.get("state") or record.type.removeprefix("step.")
            step |= {"state": state, "output": detail.get("output"), "error": detail.get("error")}

    # Each of these takes one action, and returns whether there was one to take.

    def _effect(self) -> bool:
        """Carries out one pending effect of a run, and returns whether there was one."""
        run = next((self._runs[number] for number in self._live if self._runs[number].outbox), None)
        if run is None:
            return False
        number, effect = next(iter(run.outbox.items()))
        self._send(run.id, events.EffectDone(number, self._carry_out(run, effect)))
        return True

    def _carry_out(self, run: Run, effect: Effect) -> int:
        """Starts or cancels a child, notifies a parent or publishes a message. Returns the run that it started, or
        0."""
        if isinstance(effect, StartChild):
            return self._start_child(run, effect)
        if isinstance(effect, CancelChild):
            if not self._runs[effect.run].header.phase.finished:
                self._send(effect.run, events.Cancel("the step that called it has ended"))
        elif isinstance(effect, NotifyParent):
            parent = run.header.origin.parent
            assert parent is not None
            token = calls.calling(self._runs[parent.run], parent.token, parent.attempt)
            if token is not None and (event := calls.notice(run, token, effect)) is not None:
                self._send(parent.run, event)
        elif effect.signal:
            self._published.append({"name": effect.name, "key": "", "payload": json.loads(effect.payload)})
            self._broadcast(run, effect.name, effect.payload)
        else:
            self._published.append({"name": effect.name, "key": effect.key, "payload": json.loads(effect.payload)})
            self._messages.append(_Message(effect.name, effect.key, effect.payload, 0, self._now_ms + effect.ttl_ms))
        return 0

    def _broadcast(self, sender: Run, name: str, payload: str) -> None:
        """Delivers a signal to each token of the live runs that was already waiting for it."""
        for run in [self._runs[number] for number in self._live]:
            last = next(iter(sender.outbox)) if run is sender else run.header.last_id
            for token in run.tokens.values():
                wait = self._graphs[run.header.origin.workflow].nodes[token.node].wait
                subscribed = wait and wait.signal and (token.status, token.task_type) == (Status.WAITING, name)
                if subscribed and token.id <= last and token.id in self._runs[run.id].tokens:
                    self._send(run.id, events.Deliver(token.id, payload))

    def _start_child(self, run: Run, effect: StartChild) -> int:
        """Starts the called workflow and returns its run number, or 0 if stubbed, obsolete or refused."""
        token, workflow = calls.calling(run, effect.token, effect.attempt), run.header.origin.workflow
        graph = self._graphs[workflow]
        if token is None or self._stubs.name_for(self._step_id(workflow, token.node), graph.nodes[token.node], token):
            return 0
        called = (
            workflow_name(token.task_type) if graph.nodes[token.node].element == "callActivity" else token.task_type
        )
        if called not in self._graphs:
            raise InvalidArgument(f"step {token.node} calls workflow {called}; give its file too, or a stub")
        try:
            return self._start(called, calls.input_of(run, token), calls.parent_of(graph, run, token))
        except CloudlessError as error:
            self._send(run.id, calls.refusal(token, error))
            return 0

    def _grant(self) -> bool:
        """Grants a pool slot to one waiting task, and returns whether there was one. Pools have no limit here."""
        for number in self._live:
            for token in self._runs[number].tokens.values():
                if token.status is Status.POOLED:
                    self._send(number, events.Grant(token.id))
                    return True
        return False

    def _answer(self) -> bool:
        """Schedules a stub's reply to the next offered attempt, and returns whether there was one."""
        if not self._offered:
            return False
        number, token_id, attempt = self._offered.pop(0)
        run = self._runs[number]
        token, workflow = run.tokens.get(token_id), run.header.origin.workflow
        if token is None or token.attempt != attempt or token.status not in _ACTIVE:
            return True
        node, step = self._graphs[workflow].nodes[token.node], self._step_id(workflow, token.node)
        if step in self._steps:
            self._steps[step]["input"] = self._input(run, token)
        stub = self._stubs.name_for(step, node, token)
        if node.work is None or (stub is None and node.work.executor is Executor.CALL):
            return True
        reply = self._stubs.reply(stub, step, node, token, self._input(run, token), self._now_ms)
        if token.pending and node.work.executor is Executor.JOB:
            self._send(number, events.Begin(token.id, token.attempt))
        if reply is not None:
            if token.status is Status.QUEUED:
                self._send(number, events.Lease(token.id, "stub", _LEASE_MS))
            heapq.heappush(self._replies, (self._now_ms + reply[0], next(self._order), number, reply[1]))
        return True

    def _input(self, run: Run, token: Token) -> Any:
        """Returns the parsed input of the token's task, with references to large values expanded."""

        def records(reference: Reference) -> Iterator[tuple[int, str]]:
            """Yields the index and detail of each succeeded item that a reference to a large value covers."""
            for body in reference.tokens:
                details = self._succeeded.get((run.id, body), {})
                yield from (pair for pair in details.items() if reference.index in (None, pair[0]))

        return json.loads(large_inputs.expanded(task_input(run, token), run.header.origin.uid, records))

    def _deliver(self) -> bool:
        """Delivers one message to a step that waits for it, and returns whether it did."""
        self._messages = [kept for kept in self._messages if kept.until_ms >= self._now_ms]
        for message, number in itertools.product(self._messages, self._live):
            run = self._runs[number]
            workflow = run.header.origin.workflow
            if message.from_ms > self._now_ms or workflow in message.taken_by:
                continue
            if token := next(
                (waiting for waiting in run.tokens.values() if self._awaits(workflow, waiting, message)), None
            ):
                message.taken_by.add(workflow)
                self._send(number, events.Deliver(token.id, message.payload))
                return True
        return False

    def _awaits(self, workflow: str, token: Token, message: _Message) -> bool:
        """Returns whether the token waits for a message with this name and key."""
        waits = token.status is Status.WAITING and self._graphs[workflow].nodes[token.node].wait is not None
        return waits and (token.task_type, token.key) == (message.name, message.key)

    def _wait(self) -> bool:
        """Moves the clock to the next result, timer or message and handles it, a result before a timer of the same
        time. Returns whether there was one."""
        wakes = [(self._runs[number].header.wake_ms, 1, number) for number in self._live]
        coming = [wake for wake in wakes if 0 < wake[0] < _LEASE_MS]
        coming += [(reply[0], 0, reply[2]) for reply in self._replies[:1]]
        coming += [(message.from_ms, 2, 0) for message in self._messages if message.from_ms > self._now_ms]
        if not coming or not self._live:
            return False
        time_ms, what, number = min(coming)
        self._now_ms = max(self._now_ms, time_ms)
        if what == 1:
            self._send(number, events.Tick())
        elif what == 0:
            try:
                self._send(number, heapq.heappop(self._replies)[3])
            except CloudlessError as error:
                if error.reason not in ("AttemptEnded", "TaskNotFound"):  # else a timer has come first
                    raise InvalidArgument(f"the answer of a stub was refused: {error.message}") from None
        return True

    def _result(self, problems: list[str]) -> WorkflowTestResult:
        run = self._runs[_MAIN]
        header, tokens = run.header, (token for number in self._live for token in self._runs[number].tokens.values())
        incident = next((token.failure for token in tokens if token.status is Status.INCIDENT), None)
        return WorkflowTestResult(
            name=self._scenario.name,
            workflow=self._main,
            phase=header.phase.value if header.phase.finished else "Incident" if incident else "Waiting",
            elapsed_ms=(header.ended_ms or self._now_ms) - self._start_ms,
            output=json.loads(output_of(run)) if header.phase is Phase.SUCCEEDED else None,
            error=_error(header.failure or incident),
            variables=json.loads(json_values.encode(visible_variables(run))),
            steps=self._steps,
            messages=self._published,
            warnings=self._warnings,
            problems=problems,
        )


def step_ids(graphs: Mapping[str, Graph], main: str) -> list[str]:
    """Returns the ids of all visible steps, prefixed by their workflow unless it is the main one."""
    nodes = ((name, node) for name, graph in graphs.items() for node in graph.definition.nodes[1:] if not node.hidden)
    return [node.id if name == main else f"{name}/{node.id}" for name, node in nodes]


def _pending() -> dict[str, Any]:
    """Returns the result entry of a step that has not started."""
    return {"state": "pending", "attempts": 0, "input": None, "output": None, "error": None}


def _error(failure: Failure | None) -> dict[str, Any] | None:
    return None if failure is None else {"code": failure.code, "message": failure.message, "step": failure.node}
