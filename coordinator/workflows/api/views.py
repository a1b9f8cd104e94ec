"""Builds the messages that show runs and tasks. Pure. Values are masked, except for the user or worker that does a
task."""

from collections.abc import Sequence
from typing import Any, Final

from cloudless.api.v1 import run_pb2, task_pb2, workflow_pb2
from cloudless.coordinator.workflows.api.progress import Progress, Step
from cloudless.coordinator.workflows.core.records import WorkflowVersion
from cloudless.coordinator.workflows.runs.commands import StoredRun
from cloudless.coordinator.workflows.runs.decoding import graph_of
from cloudless.coordinator.workflows.runs.polling import Leased
from cloudless.coordinator.workflows.runs.summaries import NOT_DELIVERED, summary
from cloudless.core import allowance
from cloudless.errors import NotFound
from cloudless.workflow.engine.model.graph import ROOT, Graph, Node
from cloudless.workflow.engine.model.history import HistoryRecord
from cloudless.workflow.engine.model.run import (
    INPUT,
    ROOT_TOKEN,
    STEP_ERROR,
    STEP_OUTPUT,
    STEP_STATE,
    VARIABLE,
    Failure,
    Phase,
    Role,
    Run,
    Status,
    Token,
    ancestry,
    output_of,
    task_input,
    visible_variables,
)
from cloudless.workflow.engine.payloads.masking import Mask, mask_of
from cloudless.workflow.engine.tokens.variables import run_facts
from cloudless.workflow.engine.values import json_values

_TITLE_CHARS_MAX: Final = 500
_LISTED_MESSAGE_CHARS_MAX: Final = 500  # a run may show a thousand errors; the history has them whole
_NO_MASK: Final = Mask(())
MESSAGE_UNITS: Final = 5  # of the allowance, for the message of one step, token or task


def listed(row: StoredRun) -> run_pb2.WorkflowRun:
    """Returns the message of a run in a listing, from its row."""
    error = run_pb2.StepError(code=row.error_code) if row.error_code else None
    if error and row.error_code == NOT_DELIVERED and row.phase != Phase.FAILED:
        return _run(row, undelivered=[error])
    return _run(row, error=error)


def _run(row: StoredRun, **more: Any) -> run_pb2.WorkflowRun:
    return run_pb2.WorkflowRun(
        namespace=row.namespace,
        id=row.id,
        workflow=row.workflow,
        generation=row.generation,
        version=row.version,
        phase=row.phase,
        cause=row.cause,
        actor=row.actor,
        key=row.start_key,
        parent=row.parent,
        date_ms=row.date_ms,
        logical_date_ms=row.logical_ms,
        interval_start_ms=row.interval_start_ms,
        interval_end_ms=row.interval_end_ms,
        created_ms=row.created_ms,
        started_ms=row.started_ms,
        ended_ms=row.ended_ms,
        expires_ms=row.expires_ms,
        warnings=row.warnings,
        **more,
    )


def incidents_of(run: Run) -> list[Token]:
    return [token for token in run.tokens.values() if token.status is Status.INCIDENT]


def brief(graph: Graph, run: Run) -> run_pb2.WorkflowRun:
    """Returns a run's message without steps and values."""
    header = run.header
    mask = mask_of(graph, run) if header.failure or header.undelivered else _NO_MASK
    return _run(
        summary(graph, run),
        uid=header.origin.uid,
        error=_error(header.failure, mask),
        undelivered=filter(None, (_error(failure, mask) for failure in header.undelivered)),
        incidents=len(incidents_of(run)),
        sequence=header.sequence,
    )


def detailed(graph: Graph, run: Run, progress: Progress | None) -> run_pb2.WorkflowRun:
    """Returns a run's message with its values, and with its steps if there is `progress`."""
    shown, mask = brief(graph, run), mask_of(graph, run)
    shown.input_json = mask.json(run.value(ROOT_TOKEN, INPUT) or json_values.NULL)
    if run.header.phase is Phase.SUCCEEDED:
        shown.output_json = mask.json(output_of(run))
    if progress is not None:
        allowance.spend(MESSAGE_UNITS * (len(graph.nodes) + len(run.tokens)))
        shown.steps.extend(_step(node, step, mask) for node, step in progress.steps(run))
        live = (token for token in run.tokens.values() if token.node != ROOT or token.status is Status.INCIDENT)
        shown.tokens.extend(_token(graph, run, token, mask) for token in live)
    return shown


def outline(graph: Graph) -> list[run_pb2.WorkflowRunStep]:
    """Returns the author's steps as they are before any run."""
    return [_step(node, Step(), _NO_MASK) for node in graph.definition.nodes if node.id != ROOT and not node.hidden]


def _error(failure: Failure | None, mask: Mask, chars_max: int | None = None) -> run_pb2.StepError | None:
    """Returns the failure as a message with masked and optionally shortened text, or None for None."""
    if failure is None:
        return None
    return run_pb2.StepError(code=failure.code, message=mask.text(failure.message)[:chars_max], step=failure.node)


def _step(node: Node, step: Step, mask: Mask) -> run_pb2.WorkflowRunStep:
    return run_pb2.WorkflowRunStep(
        id=node.id,
        name=node.name,
        type=node.element or node.kind.value,
        scope=node.scope,
        needs=node.needs,
        next=dict.fromkeys(node.targets),
        host=node.host,
        state=step.state,
        visits=step.visits,
        token=step.token,
        attempt=step.attempt,
        started_ms=step.started_ms,
        ended_ms=step.ended_ms,
        due_ms=step.due_ms,
        error=_error(step.failure, mask, _LISTED_MESSAGE_CHARS_MAX),
        items=step.items,
        items_done=step.items_done,
        items_failed=step.items_failed,
        holder=step.holder,
        child=step.child,
        info_json="" if step.info is None else mask.json(json_values.encode(step.info)),
        warnings=step.warnings,
    )


def _token(graph: Graph, run: Run, token: Token, mask: Mask) -> run_pb2.WorkflowRunToken:
    work = None if token.role is Role.BODY else graph.nodes[token.node].work
    return run_pb2.WorkflowRunToken(
        id=token.id,
        step=token.node,
        parent=token.parent,
        role=token.role.value,
        status=token.status.value,
        key=run.step_key(token) if token.visit else "",
        index=token.index,
        attempt=token.attempt,
        since_ms=token.since_ms,
        due_ms=token.due_ms,
        deadline_ms=token.deadline_ms,
        executor=work.executor.value if work else "",
        task_type=token.task_type,
        correlation_key=mask.text(token.key),
        holder=token.holder,
        candidates=token.candidates,
        child=token.child,
        error=_error(token.failure, mask, _LISTED_MESSAGE_CHARS_MAX),
    )


def history(graph: Graph, run: Run, records: Sequence[HistoryRecord]) -> list[run_pb2.WorkflowRunRecord]:
    """Converts the history records to messages, masking their details with values from all of them."""
    mask = mask_of(graph, run)
    for record in records:
        mask.learn(record.detail)
    return [
        run_pb2.WorkflowRunRecord(
            sequence=record.sequence,
            time_ms=record.time_ms,
            type=record.type,
            step=record.node,
            token=record.token,
            parent=record.parent,
            index=record.index,
            attempt=record.attempt,
            since_ms=record.since_ms,
            actor=record.actor,
            detail_json=mask.json(record.detail) or "{}",
        )
        for record in records
    ]


def context(graph: Graph, run: Run, token_id: int = ROOT_TOKEN) -> run_pb2.GetWorkflowRunContextResponse:
    """Returns the masked input, variables and step results that a token can see. Raises NotFound."""
    if token_id != ROOT_TOKEN and token_id not in run.tokens:
        raise NotFound(f"token {token_id} of run {run.id} has ended, or never existed", reason="TaskNotFound")
    mask, origin = mask_of(graph, run), run.header.origin
    steps: dict[str, Any] = {}
    for owner in ancestry(run.tokens, token_id):
        scope = run.tokens.get(owner) or Token(ROOT_TOKEN, ROOT)
        if scope.role is not Role.BODY and graph.nodes[scope.node].keeps_steps:
            for node in graph.members.get(scope.node, ()):
                if node.name:  # an interrupt has none
                    steps.setdefault(node.name, _result(run, owner, node, mask))
    token = run.tokens.get(token_id)
    at_task = token is not None and token.attempt and token.role is not Role.BODY and graph.nodes[token.node].work
    return run_pb2.GetWorkflowRunContextResponse(
        task_input_json=mask.json(task_input(run, token)) if token and at_task else "",
        input_json=mask.json(run.value(ROOT_TOKEN, INPUT) or json_values.NULL),
        vars_json=mask.json(json_values.encode(visible_variables(run, token_id))),
        steps_json=json_values.encode(steps),
        run_json=json_values.encode(run_facts(origin)),
    )


def scopes(graph: Graph, run: Run) -> str:
    """Returns as JSON the variables that each token holds itself."""
    mask, found = mask_of(graph, run), {}
    for owner, values in run.values.items():
        own = {name.removeprefix(VARIABLE): text for name, text in values.items() if name.startswith(VARIABLE)}
        if own:
            variables = {name: json_values.decode(text) for name, text in own.items()}
            found[str(owner)] = mask.value(variables) if mask else variables
    return json_values.encode(found)


def _result(run: Run, owner: int, node: Node, mask: Mask) -> dict[str, object]:
    """Returns a step's state, output and error within a scope, masked."""

    def value(prefix: str) -> Any:
        return json_values.decode(mask.json(run.value(owner, prefix + node.id) or json_values.NULL))

    state = run.value(owner, STEP_STATE + node.id) or "pending"
    return {"state": state, "output": value(STEP_OUTPUT), "error": value(STEP_ERROR)}


def incidents(found: Sequence[tuple[Graph, Run, Token]]) -> list[run_pb2.Incident]:
    allowance.spend(MESSAGE_UNITS * len(found))
    masks: dict[int, Mask] = {}
    for graph, run, _ in found:
        if run.id not in masks:
            masks[run.id] = mask_of(graph, run)
    return [incident(run, token, masks[run.id]) for _, run, token in found]


def incident(run: Run, token: Token, mask: Mask) -> run_pb2.Incident:
    origin = run.header.origin
    return run_pb2.Incident(
        namespace=origin.namespace,
        run_id=origin.id,
        workflow=origin.workflow,
        token=token.id,
        step=token.node,
        error=_error(token.failure, mask),
        sequence=token.incident,
        version=origin.version,
        business=token.failure is not None and token.failure.business,
    )


def undelivered_code(run: Run, token: Token) -> str:
    """Returns the error code of the task's undelivered notification, or ""."""
    return next((failure.code for failure in run.header.undelivered if failure.node == token.node), "")


def process(version: WorkflowVersion) -> task_pb2.HumanTaskProcess:
    """Returns the message with the id, name and generation of the version's process."""
    spec = workflow_pb2.WorkflowSpec.FromString(version.spec)
    return task_pb2.HumanTaskProcess(
        id=spec.bpmn.process_id or version.name, name=spec.description, generation=version.generation
    )


def human_task(graph: Graph, run: Run, token: Token, *, whole: bool, mask: Mask | None) -> task_pb2.HumanTask:
    """Returns a human task's message. Without a `mask`, it has the real values."""
    origin, node = run.header.origin, graph.nodes[token.node]
    assert node.work is not None
    allowance.spend(MESSAGE_UNITS)
    mask = mask or _NO_MASK
    task = task_pb2.HumanTask(
        namespace=origin.namespace,
        run_id=origin.id,
        token=token.id,
        key=run.step_key(token),
        workflow=origin.workflow,
        step=node.id,
        name=node.name,
        type=token.task_type,
        assignee=token.holder,
        candidates=token.candidates,
        created_ms=token.since_ms,
        version=origin.version,
        deadline_ms=token.deadline_ms,
        undelivered=undelivered_code(run, token),
    )
    given = json_values.decode(run.value(token.id, INPUT) or json_values.NULL)
    if isinstance(given, dict) and isinstance(given.get("title"), str):
        task.title = mask.text(given["title"])[:_TITLE_CHARS_MAX]
    if whole:
        task.input_json, task.schema_json = mask.json(task_input(run, token)), node.schema
        task.headers.update(node.work.headers)
    return task


def worker_task(leased: Leased) -> task_pb2.WorkerTask:
    """Returns the message for a leased task, with its unmasked input, headers, retries and lease."""
    run, token, origin = leased.run, leased.token, leased.run.header.origin
    work = graph_of(leased.version).nodes[token.node].work
    assert work is not None
    return task_pb2.WorkerTask(
        id=task_pb2.TaskAttempt(run_id=origin.id, token=token.id, attempt=token.attempt, key=run.step_key(token)),
        type=token.task_type,
        workflow=origin.workflow,
        step=token.node,
        input_json=task_input(run, token),
        headers=work.headers,
        retries=token.retries,
        lease_until_ms=token.due_ms,
        deadline_ms=token.deadline_ms,
        traceparent=origin.traceparent,
        generation=origin.generation,
        version=origin.version,
    )
