"""Derives the state of each step of a run from its history and its live tokens. Pure."""

import dataclasses
from collections.abc import Iterator
from dataclasses import dataclass
from typing import Any, Final

from cloudless.workflow.engine.model.graph import EXIT, ROOT, Graph, Node
from cloudless.workflow.engine.model.history import HistoryRecord, Type
from cloudless.workflow.engine.model.run import Failure, Role, Run, Status, StepState, Token
from cloudless.workflow.engine.tokens import sensors
from cloudless.workflow.engine.values import json_values

_ENDED: Final[dict[str, str]] = {
    Type.STEP_SUCCEEDED: StepState.SUCCEEDED.value,
    Type.STEP_FAILED: StepState.FAILED.value,
    Type.STEP_SKIPPED: StepState.SKIPPED.value,
    Type.STEP_CANCELLED: StepState.CANCELLED.value,
}
_ATTEMPT_ENDED: Final = (Type.ATTEMPT_SUCCEEDED, Type.ATTEMPT_FAILED, Type.ATTEMPT_LOST)
# Of several tokens at one step, the last in this order gives the step its state.
_LIVE: Final = {
    Status.OPEN: "running",
    Status.READY: "running",
    Status.JOINING: "waiting",
    Status.WAITING: "waiting",
    Status.POOLED: "queued",
    Status.QUEUED: "queued",
    Status.BACKOFF: "retrying",
    Status.RUNNING: "running",
    Status.INCIDENT: "incident",
}
_RANK: Final = {status: rank for rank, status in enumerate(_LIVE)}


@dataclass(slots=True)
class Step:
    """Holds the state of one step, with the fields of `WorkflowRunStep`."""

    state: str = "pending"
    visits: int = 0
    token: int = 0
    attempt: int = 0
    started_ms: int = 0
    ended_ms: int = 0
    due_ms: int = 0
    items: int = 0
    items_done: int = 0
    items_failed: int = 0
    holder: str = ""
    child: int = 0
    failure: Failure | None = None
    info: Any = None
    warnings: tuple[str, ...] = ()


class Progress:
    """Folds a run's history, in order. Its size depends on the graph only."""

    def __init__(self, graph: Graph) -> None:
        self.graph = graph
        self.sequence = 0
        self._steps: dict[str, Step] = {}

    def add(self, record: HistoryRecord) -> None:
        """Folds one history record into its step's state; a rerun resets the steps that it names."""
        self.sequence = record.sequence
        detail = json_values.decode(record.detail) if record.detail else {}
        if record.type == Type.RUN_RERUN:
            self._reset({*detail["nodes"], EXIT})
            return
        step, of_item = self._steps.setdefault(record.node, Step()), detail.get("role") == Role.ITEM
        if record.type == Type.STEP_STARTED and of_item:
            step.items += 1
        elif record.type == Type.STEP_STARTED:
            self._steps[record.node] = Step("running", step.visits + 1, record.token, started_ms=record.time_ms)
        elif record.type in _ENDED and of_item:
            step.items_done += record.type in (Type.STEP_SUCCEEDED, Type.STEP_SKIPPED)
            step.items_failed += record.type == Type.STEP_FAILED
        elif record.type in _ENDED:
            if record.type == Type.STEP_SKIPPED and record.token != step.token:  # it never started
                step = self._steps[record.node] = Step(visits=step.visits, token=record.token)
            step.state, step.ended_ms = detail.get("state", _ENDED[record.type]), record.time_ms
            step.failure = failure_in(detail)
            step.items = max(step.items, detail.get("items", 0))
        else:
            _add_detail(step, record, detail)

    def _reset(self, top_level: set[str]) -> None:
        """Resets the steps in and below these top-level nodes to pending, but keeps their number of visits."""
        for node_id, step in self._steps.items():
            node = self.graph.nodes.get(node_id)  # None: a step of an earlier version
            if node is None or not top_level.isdisjoint(scope.id for scope in (node, *self.graph.scopes_of(node))):
                self._steps[node_id] = Step(visits=step.visits)

    def steps(self, run: Run) -> Iterator[tuple[Node, Step]]:
        """Yields each of the author's steps with its state. `run` is the state at `sequence`."""
        tokens: dict[str, list[Token]] = {}
        for token in run.tokens.values():
            tokens.setdefault(token.node, []).append(token)
        for node in self.graph.definition.nodes:
            if node.id != ROOT and (not node.hidden or node.id in run.header.origin.at):
                step = self._steps.get(node.id) or Step()
                yield node, _with_tokens(node, step, tokens[node.id]) if node.id in tokens else step


def _add_detail(step: Step, record: HistoryRecord, detail: dict[str, Any]) -> None:
    """Updates the step's attempt, holder, kept items, child or warnings from the history record."""
    if record.type == Type.ATTEMPT_STARTED:
        step.attempt = record.attempt
    elif record.type in _ATTEMPT_ENDED:
        step.holder, step.info, step.failure = detail.get("holder", ""), detail.get("info"), failure_in(detail)
    elif record.type == Type.ITEMS_KEPT:
        step.items = step.items_done = detail["count"]
    elif record.type == Type.CHILD_STARTED:
        step.child = detail["run"]
    elif record.type == Type.CHECKS_EVALUATED:
        step.warnings = tuple(dict.fromkeys((*step.warnings, *detail["warned"])))


def failure_in(detail: dict[str, Any]) -> Failure | None:
    error = detail.get("error")
    return None if error is None else Failure(error["code"], error["message"], node=error["step"])


def _with_tokens(node: Node, step: Step, tokens: list[Token]) -> Step:
    """Returns the step updated from its live tokens, with the state of the highest-ranked one."""
    token = max(tokens, key=lambda live: _RANK[live.status])
    return dataclasses.replace(
        step,
        state="waiting" if sensors.is_waiting(node, token) else _LIVE[token.status],
        started_ms=step.started_ms or token.since_ms,
        ended_ms=0,
        due_ms=token.due_ms,
        items=max(step.items, *(live.total for live in tokens)),
        holder="" if token.status is Status.BACKOFF else token.holder,
        failure=token.failure,
    )
