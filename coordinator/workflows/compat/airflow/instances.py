"""Derives a run's task instances: one for each step, or for each item of a step that fans out. Pure."""

from collections.abc import Iterator
from dataclasses import dataclass, replace
from typing import Final

from cloudless.coordinator.workflows.api.progress import Progress, Step
from cloudless.resources.workflow.airflow import identity
from cloudless.workflow.engine.model.graph import Executor, Graph, Node
from cloudless.workflow.engine.model.history import HistoryRecord, Type
from cloudless.workflow.engine.model.run import Failure, Role, Run, Status
from cloudless.workflow.engine.tokens import joins, sensors
from cloudless.workflow.engine.values import json_values

UNMAPPED: Final = -1

_STATES: Final = {
    "pending": "",
    "queued": "queued",
    "running": "running",
    "waiting": "deferred",
    "asking": "awaiting_input",
    "retrying": "up_for_retry",
    "incident": "failed",  # as in Airflow, clearing it runs it again
    "succeeded": "success",
    "failed": "failed",
    "cancelled": "failed",
    "skipped": "skipped",
    "upstreamFailed": "upstream_failed",
}
_LIVE: Final = {
    Status.POOLED: "queued",
    Status.QUEUED: "queued",
    Status.WAITING: "waiting",
    Status.BACKOFF: "retrying",
    Status.INCIDENT: "incident",
}
_ENDS: Final = (Type.STEP_SUCCEEDED, Type.STEP_FAILED, Type.STEP_SKIPPED, Type.STEP_CANCELLED)


@dataclass(frozen=True, slots=True)
class Instance:
    node: Node
    map_index: int
    step: Step
    tries: list[tuple[int, int]]  # token and attempt; of a sensor's pokes, the last one
    success: int  # the sequence number of the history record with its last output
    failure: int = 0  # the same for its last failed attempt

    @property
    def state(self) -> str:
        """Returns Airflow's name for the step's state, which is `awaiting_input` for a waiting human task."""
        human = self.node.work is not None and self.node.work.executor is Executor.HUMAN
        return "awaiting_input" if human and self.step.state == "waiting" else _STATES[self.step.state]

    @property
    def max_tries(self) -> int:
        """Returns Airflow's `max_tries`: the retries, plus the tries before the last clear."""
        earlier = len(self.tries) - sum(token == self.tries[-1][0] for token, _ in self.tries if self.step.started_ms)
        return earlier + self.node.retry.max_retries


class Instances(Progress):
    def __init__(self, graph: Graph) -> None:
        super().__init__(graph)
        self._items: dict[str, dict[int, Step]] = {}
        self._earlier: dict[str, dict[int, Step]] = {}  # the items before a rerun
        self._tries: dict[tuple[str, int], list[tuple[int, int]]] = {}
        self._poking: set[int] = set()  # tokens whose last attempt was not ready
        self._marked: set[str] = set()  # steps whose state was set by the end of their run
        self._successes: dict[tuple[str, int], int] = {}
        self._failures: dict[tuple[str, int], int] = {}

    def add(self, record: HistoryRecord) -> None:
        """Folds one history record into the tries, items and results of the task instances."""
        super().add(record)
        if record.node not in self.graph.nodes:  # a step of an earlier version
            return
        detail = json_values.decode(record.detail or "{}")
        mapped = detail.get("role") == Role.ITEM and self.graph.nodes[record.node].each is not None
        key = (record.node, record.index if mapped else UNMAPPED)
        if record.type == Type.ATTEMPT_STARTED:
            tries = self._tries.setdefault(key, [])
            replaced = 1 if record.token in self._poking else 0
            tries[len(tries) - replaced :] = [(record.token, record.attempt)]
            self._poking.discard(record.token)
        elif record.type == Type.ATTEMPT_FAILED and detail.get("error", {}).get("code") == sensors.NOT_READY:
            self._poking.add(record.token)
        elif record.type == Type.STEP_SUCCEEDED:
            self._successes[key] = record.sequence
        elif record.type == Type.STEP_STARTED and detail.get("role") == Role.BODY:
            self._earlier[record.node] = self._items.pop(record.node, {})
            self._marked.discard(record.node)
        elif record.type == Type.ITEMS_KEPT:
            earlier = self._earlier[record.node].items()
            self._items[record.node] = {at: kept for at, kept in earlier if kept.state in ("succeeded", "skipped")}
        if record.type == Type.ATTEMPT_FAILED:
            self._failures[key] = record.sequence
        elif record.type == Type.STEP_STARTED or (record.type == Type.STEP_SKIPPED and not record.attempt):
            self._failures.pop(key, None)
        if mapped and record.type == Type.STEP_STARTED:
            self._items.setdefault(record.node, {})[record.index] = Step("running", started_ms=record.time_ms)
        elif mapped and (item := self._items.get(record.node, {}).get(record.index)) is not None:
            item.holder = detail.get("holder", item.holder)
            if error := detail.get("error"):
                item.failure = Failure(error["code"], error["message"])
            if record.type in _ENDS:
                item.state, item.ended_ms = record.type.removeprefix("step."), record.time_ms
        elif "countsAs" in detail:
            self._steps[record.node].state = detail["countsAs"]
            self._marked.add(record.node)

    def of(self, run: Run) -> Iterator[Instance]:
        """Yields the run's task instances, with the state of its live tokens applied."""
        for token in run.tokens.values():
            if token.role is Role.ITEM and (item := self._items.get(token.node, {}).get(token.index)) is not None:
                item.state, item.holder = _LIVE.get(token.status, "running"), token.holder
                if sensors.is_waiting(self.graph.nodes[token.node], token):
                    item.state = "waiting"
        steps = {node.id: step for node, step in self.steps(run)}
        if identity.stated(self.graph.root, "dag"):
            _show_parts(self.graph, steps)
            (_show_abandoned if self.graph.root.fails_fast else _show_doomed)(self.graph, steps)
        for node, step in ((self.graph.nodes[name], step) for name, step in steps.items()):
            items = self._items.get(node.id) if step.started_ms else None
            if items is not None and node.id in self._marked:
                items = _marked_items(step, items)
            for index, shown in sorted((items or {UNMAPPED: step}).items()):
                key = (node.id, index)
                yield Instance(
                    node,
                    index,
                    shown,
                    self._tries.get(key, []),
                    self._successes.get(key, 0),
                    self._failures.get(key, 0),
                )


def _marked_items(step: Step, items: dict[int, Step]) -> dict[int, Step]:
    """Returns a mapped task's items after the end of the run has set its state. Airflow skips the unfinished ones, or
    else marks all of them, also the finished ones."""
    unstarted = Step("cancelled", ended_ms=step.ended_ms)
    every = dict.fromkeys(range(step.items), unstarted) | items
    kept = ("succeeded", "failed") if step.state == "skipped" else ()
    return {index: item if item.state in kept else replace(item, state=step.state) for index, item in every.items()}


def _show_parts(graph: Graph, steps: dict[str, Step]) -> None:
    """Gives a task the state of the step that prepares it, while that runs or after it has failed."""
    for name, step in list(steps.items()):
        node = graph.nodes[name]
        if step.state not in ("pending", "succeeded", "skipped", "upstreamFailed") and identity.owner(node) in steps:
            asks = step.state == "waiting" and node.work is not None and node.work.executor is Executor.HUMAN
            steps[identity.owner(node)] = replace(step, state="asking") if asks else step


def _show_abandoned(_graph: Graph, steps: dict[str, Step]) -> None:
    """Marks unstarted tasks as skipped once one has failed, as Airflow does with fail_fast."""
    if any(step.state == "failed" for step in steps.values()):
        unstarted = (
            name for name, step in steps.items() if step.state in ("pending", "cancelled") and not step.started_ms
        )
        steps |= {name: replace(steps[name], state="skipped") for name in unstarted}


def _show_doomed(graph: Graph, steps: dict[str, Step]) -> None:
    """Marks tasks as upstream_failed as soon as that is certain, as Airflow does. The engine waits for the other
    upstream steps."""
    states = {name: None if step.state == "pending" else step.state for name, step in steps.items()}
    steps |= {name: replace(steps[name], state="upstreamFailed") for name in joins.doomed(graph, states)}
