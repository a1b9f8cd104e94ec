"""Folds a run's history into one message for each execution of a step. Pure."""

from collections.abc import Collection, Iterable
from typing import Any, Final

from cloudless.api.v1.visit_pb2 import StepVisit
from cloudless.coordinator.workflows.api import views
from cloudless.coordinator.workflows.api.people import Person
from cloudless.workflow.engine.model.graph import ROOT, Executor, Graph, Node
from cloudless.workflow.engine.model.history import HistoryRecord, Type
from cloudless.workflow.engine.model.run import ROOT_TOKEN, Run, Status, Token, task_input
from cloudless.workflow.engine.payloads.masking import mask_of
from cloudless.workflow.engine.values import json_values

OPEN: Final = "open"
BODY: Final = "body"
_ENDS: Final = (Type.STEP_SUCCEEDED, Type.STEP_FAILED, Type.STEP_SKIPPED, Type.STEP_CANCELLED)
_MESSAGE_CHARS_MAX: Final = 500  # the history has it whole


def steps_of(graph: Graph, executor: str, step: str) -> list[str]:
    """Returns the ids of the author's steps that match. Empty arguments match all."""
    return [
        node.id
        for node in graph.definition.nodes
        if node.id != ROOT and not node.hidden and step in ("", node.id)
        if not executor or (node.work is not None and node.work.executor.value == executor)
    ]


def fold(graph: Graph, records: Iterable[HistoryRecord], run: Run | None) -> list[StepVisit]:
    """Returns a visit for each started step in the records, which are of steps in the graph. `run` is needed if it is
    live or its graph has a mask."""
    found: dict[int, StepVisit] = {}
    for record in records:
        detail = json_values.decode(record.detail) if record.detail else {}
        if record.type == Type.STEP_STARTED:
            found[record.token] = _started(graph, graph.nodes[record.node], record, detail)
        elif visit := found.get(record.token):
            _add(visit, record, detail)
    mask = mask_of(graph, run) if run and any(visit.error.message for visit in found.values()) else None
    for visit in found.values():
        if visit.error.message:
            visit.error.message = (mask.text(visit.error.message) if mask else visit.error.message)[:_MESSAGE_CHARS_MAX]
        if run and visit.state == OPEN and (token := run.tokens.get(visit.token)):
            _update(visit, token)
    return list(found.values())


def _started(graph: Graph, node: Node, record: HistoryRecord, detail: dict[str, Any]) -> StepVisit:
    """Returns a new open visit for the step's start record, with its element type and attempts."""
    element = node.element or node.kind.value
    if detail.get("role") == BODY:
        element = BODY
    elif any(member.opens_scope for member in graph.members.get(node.id, ())):
        element = "eventSubProcess"
    return StepVisit(
        token=record.token,
        parent=record.parent,
        step=node.id,
        name=node.name,
        element=element,
        state=OPEN,
        started_ms=record.time_ms,
        changed_ms=record.time_ms,
        headers=node.work.headers if node.work and element != BODY else None,
        attempts_left=node.retry.max_retries + 1,
    )


def _add(visit: StepVisit, record: HistoryRecord, detail: dict[str, Any]) -> None:
    """Updates the visit's state, holder, attempts and error from one history record."""
    visit.changed_ms = record.time_ms
    if record.type in _ENDS:
        visit.state = record.type.partition(".")[2]
    elif record.type == Type.ATTEMPT_STARTED:
        visit.task_type, visit.holder = detail.get("type", ""), detail.get("holder", "")
        visit.candidates[:] = detail.get("candidates", ())
    elif record.type in (Type.TASK_ASSIGNED, Type.ATTEMPT_SUCCEEDED, Type.ATTEMPT_FAILED):
        visit.holder = detail.get("holder", "")
    if record.type == Type.ATTEMPT_SUCCEEDED:
        visit.completed_by = record.actor
    elif record.type == Type.ATTEMPT_FAILED:
        visit.attempts_left = max(0, visit.attempts_left - 1)
        visit.error.code, visit.error.message = detail["error"]["code"], detail["error"]["message"]


def _update(visit: StepVisit, token: Token) -> None:
    """Updates an open visit from its live token: a lease is in no record, and a worker may change the retries."""
    stuck = token.status is Status.INCIDENT
    visit.status, visit.incident = token.status.value, token.incident if stuck else 0
    visit.holder = token.holder or (visit.holder if stuck else "")
    visit.attempts_left = 0 if stuck else token.retries + 1
    visit.candidates[:] = token.candidates
    visit.lease_until_ms = token.due_ms if token.status is Status.RUNNING else 0


def is_own(graph: Graph, visit: StepVisit, person: Person) -> bool:
    """Returns whether the visit is the user's own human task, which it may see without viewing the run."""
    work = graph.nodes[visit.step].work
    if work is None or work.executor is not Executor.HUMAN or not visit.task_type:
        return False
    return visit.completed_by == person.actor or any(map(person.is_named, (visit.holder, *visit.candidates)))


def scopes(graph: Graph, run: Run, names: Collection[str], *, shown_by: Iterable[StepVisit] | None = None) -> str:
    """Returns as JSON the variables of these names, by token. With `shown_by`, it returns only those that these tasks
    show while they are open."""
    if shown_by is None:
        held = json_values.decode(views.scopes(graph, run))
    else:
        mask, tokens = mask_of(graph, run), (run.tokens.get(visit.token) for visit in shown_by)
        given = {str(task.id): json_values.decode(mask.json(task_input(run, task))) for task in tokens if task}
        held = {token: values for token, values in given.items() if isinstance(values, dict)}
        held[str(ROOT_TOKEN)] = {name: value for values in held.values() for name, value in values.items()}
    named = {token: {name: values[name] for name in names if name in values} for token, values in held.items()}
    return json_values.encode({token: values for token, values in named.items() if values})
