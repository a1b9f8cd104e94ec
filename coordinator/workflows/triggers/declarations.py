"""Collects what a graph declares about messages, timers and datasets, in the form that lookups need."""

from collections.abc import Mapping
from dataclasses import dataclass
from functools import lru_cache
from typing import Any

from cloudless.coordinator.workflows.core.records import WorkflowVersion
from cloudless.coordinator.workflows.runs.decoding import graph_of
from cloudless.coordinator.workflows.runs.index import SIGNAL
from cloudless.workflow.engine.model.graph import Graph, Node, StartEvent, Value
from cloudless.workflow.engine.payloads import evaluation
from cloudless.workflow.engine.values import json_values, schemas
from cloudless.workflow.expressions.context import Detached, ExpressionError


@dataclass(frozen=True, slots=True)
class Declarations:
    messages: Mapping[str, tuple[str, ...]]  # by the name of a message that starts a run: `Origin.at`
    webhooks: frozenset[str]
    timers: tuple[StartEvent, ...]
    readers: Mapping[str, list[Node]]  # by dataset
    writers: Mapping[str, list[Node]]
    datasets: tuple[str, ...]
    mappers: Mapping[str, str]  # by the dataset whose partitions start runs
    has_timetable: bool


def constant(value: Value | None, now_ms: int = 0) -> Any:
    """Evaluates an expression without variables; None stays None. Raises ExpressionError."""
    return None if value is None else evaluation.evaluate(value, Detached(now_ms, {}))


def no_input(version: WorkflowVersion) -> str:
    """Returns the default input of a run: null, or an empty object if the workflow's schema refuses null."""
    schema = graph_of(version).root.schema
    return "{}" if schema and schemas.violation(schema, json_values.NULL) is not None else json_values.NULL


def scheduled_input(version: WorkflowVersion) -> str:
    """Returns the input that the schedule declares, or else the version's empty input."""
    schedule = graph_of(version).definition.schedule
    return schedule.input if schedule is not None and schedule.input else no_input(version)


def entry_of(event: StartEvent) -> tuple[str, ...]:
    """Returns the event's entry node as a tuple of one, or an empty tuple if it names none."""
    return (event.at,) if event.at else ()


def declared(version: WorkflowVersion) -> Declarations:
    return _declared(graph_of(version))


@lru_cache(1024)
def _declared(graph: Graph) -> Declarations:
    definition = graph.definition
    messages: dict[str, tuple[str, ...]] = {}
    for event in definition.start_events:
        try:
            name = constant(event.wait.message)
        except ExpressionError:  # the compilers refuse such a name; it must not stop the index
            continue
        if name is not None:
            messages.setdefault(f"{SIGNAL}{name}" if event.wait.signal else str(name), entry_of(event))
    readers: dict[str, list[Node]] = {}
    writers: dict[str, list[Node]] = {}
    for node in definition.nodes:
        for steps, named in ((readers, node.reads), (writers, node.writes)):
            for dataset in dict.fromkeys(named):
                steps.setdefault(dataset, []).append(node)
    timers = tuple(event for event in definition.start_events if event.wait.timer is not None)
    mappers = {name: text for group in definition.start_partitions for name, text in group.items()}
    datasets = {*readers, *writers, *mappers, *definition.freshness}.union(*definition.start_datasets)
    return Declarations(
        messages,
        frozenset(hook.id for hook in definition.webhooks),
        timers,
        readers,
        writers,
        tuple(sorted(datasets)),
        mappers,
        definition.schedule is not None and bool(definition.schedule.timetable),
    )
