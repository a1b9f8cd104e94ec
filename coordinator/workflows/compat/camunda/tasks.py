"""Serves user tasks."""

from collections.abc import AsyncIterator
from typing import TYPE_CHECKING, Any, Final

from cloudless.aio import work_pool
from cloudless.api.v1 import task_pb2 as pb
from cloudless.api.v1.convert import from_proto
from cloudless.coordinator.rpc.gateway.foreign import Exchange, Reply
from cloudless.coordinator.workflows.compat.camunda import keys, searching, visits
from cloudless.coordinator.workflows.compat.camunda.definitions import (
    Definitions,
    form_fields,
    process_fields,
    workflow_in,
)
from cloudless.coordinator.workflows.compat.camunda.fields import body, date, unsupported, variables_of
from cloudless.coordinator.workflows.compat.camunda.instances import DONE
from cloudless.coordinator.workflows.compat.camunda.searching import Item, run_in
from cloudless.coordinator.workflows.compat.camunda.variables import scopes_of, truncated, variable
from cloudless.errors import NotFound
from cloudless.resources.workflow.bpmn import files
from cloudless.resources.workflow.bpmn.tasks import FORM_ID, FORM_KEY
from cloudless.resources.workflow.model import WorkflowSpec
from cloudless.workflow.engine.model.run import ROOT_TOKEN

if TYPE_CHECKING:
    from cloudless.api.v1 import visit_pb2

TASKS: Final = "HumanTaskService/"
_OPEN: Final = "CREATED"
_ENDED: Final = {"succeeded": "COMPLETED", "failed": "CANCELED", "cancelled": "CANCELED", "skipped": "CANCELED"}
_GROUP: Final = "group/"
_EMBEDDED: Final = "camunda-forms:bpmn:"


def _named(exchange: Exchange) -> dict[str, Any]:
    """Returns the request fields that identify the task of the path's key."""
    run_id, token = keys.split(exchange.variables["key"], "userTaskKey")
    return {"namespace": exchange.namespace, "run_id": run_id, "token": token}


def _form_id(headers: Any) -> str:
    """Returns the id of the task's embedded or linked form from its headers, or ""."""
    key = headers.get(FORM_KEY, "")
    return str(key.removeprefix(_EMBEDDED) if key.startswith(_EMBEDDED) else headers.get(FORM_ID, ""))


def _form(task: pb.HumanTask) -> Item:
    return form_fields(_form_id(task.headers), version=task.version, generation=task.process.generation)


def _task(task: pb.HumanTask, state: str = _OPEN, ended_ms: int = 0) -> Item:
    """Returns Camunda's item for a user task, in the given state and with the given end time."""
    headers, key = dict(task.headers), keys.inner(task.run_id, task.token)
    form_id = _form_id(headers)
    return {
        **process_fields(task.process.id, version=task.version, generation=task.process.generation),
        **dict.fromkeys(("followUpDate", "dueDate", "rootProcessInstanceKey", "businessId")),
        "userTaskKey": key,
        "elementInstanceKey": key,
        "processInstanceKey": str(task.run_id),
        "processName": task.process.name or None,
        "elementId": task.step,
        "name": task.name or None,
        "state": state,
        "completionDate": date(ended_ms),
        "assignee": task.assignee or None,
        "candidateUsers": [name for name in task.candidates if not name.startswith(_GROUP)],
        "candidateGroups": [name.removeprefix(_GROUP) for name in task.candidates if name.startswith(_GROUP)],
        "creationDate": date(task.created_ms),
        "formKey": _form(task)["formKey"] if form_id else None,
        "externalFormReference": None if form_id else headers.get(FORM_KEY),
        "customHeaders": {name: value for name, value in headers.items() if name not in (FORM_ID, FORM_KEY)},
        "tags": [],
        "priority": 50,
    }


def _visited(run: visit_pb2.RunVisits, visit: visit_pb2.StepVisit) -> Any:
    """Converts a visit into a task, as the list of open tasks has it."""
    return pb.HumanTask(
        run_id=run.run.id,
        version=run.run.version,
        process=run.process,
        token=visit.token,
        step=visit.step,
        name=visit.name,
        assignee=visit.holder,
        candidates=visit.candidates,
        created_ms=visit.started_ms,
        headers=visit.headers,
    )


def _item(run: Any, visit: visit_pb2.StepVisit) -> Item:
    """Returns Camunda's user task item for a step visit, whether it is open or has ended."""
    state = _ENDED.get(visit.state, _OPEN)
    return _task(_visited(run, visit), state, 0 if state == _OPEN else visit.changed_ms)


async def search(exchange: Exchange) -> Reply:
    """Answers a search of user tasks, which finds only open ones unless the filter asks for ended ones."""
    names = ("state", "assignee", "candidateUser", "candidateGroup", "elementId", "name", "processDefinitionId")
    by_key = ("userTaskKey", "elementInstanceKey", "processInstanceKey", "processDefinitionKey")
    dates = ("creationDate", "completionDate", "dueDate", "followUpDate")
    wanted = await searching.read(
        exchange,
        (*dates, "name", "priority"),
        **dict.fromkeys((*names, *by_key, *dates), str),
        priority=int,
        processInstanceVariables=list,
        localVariables=list,
    )
    # Release 0.2 found only open tasks, and a program written for it would take an ended one for open.
    with_ended = wanted.names("state", "completionDate") and any(
        wanted.admits("state", state) for state in _ENDED.values()
    )

    async def open_ones() -> AsyncIterator[Item]:
        request = pb.ListHumanTasksRequest(
            namespace=exchange.namespace,
            workflow=workflow_in(wanted),
            run_id=run_in(wanted),
            page_size=1000,
            with_process=True,
        )
        async for task in searching.listed(exchange, TASKS + "ListHumanTasks", request, "tasks"):
            yield _task(task)

    async def from_history() -> AsyncIterator[Item]:
        """Yields the user tasks in the runs' histories that match the variable filters."""
        async for run, scopes in visits.runs(exchange, wanted, executor="human", live=not with_ended):
            if not wanted.has_variables("processInstanceVariables", scopes.values()):
                continue
            for visit in run.visits:
                is_task = visit.task_type and (visit.status == "waiting" or (with_ended and visit.state in _ENDED))
                if is_task and wanted.has_variables("localVariables", [scopes.get(str(visit.token), {})]):
                    yield _item(run, visit)

    return Reply(await wanted.answer(from_history() if with_ended or wanted.variable_names() else open_ones()))


async def _open(exchange: Exchange, *, with_process: bool = True) -> Any:
    """Returns the path's open task, or None if it has ended or the caller may not see it."""
    request = pb.GetHumanTaskRequest(**_named(exchange), with_process=with_process)
    try:
        return (await exchange.call(TASKS + "GetHumanTask", request)).task
    except NotFound:
        return None


async def _ended(exchange: Exchange) -> tuple[Any, Any]:
    """Returns the run and the visit of the path's ended task. Raises NotFound."""
    run_id, token = keys.split(exchange.variables["key"], "userTaskKey")
    run, visit = await visits.one(exchange, run_id, token, executor="human")
    if visit is None or visit.state not in _ENDED or not visit.task_type:
        raise NotFound(f"no user task has the key {exchange.variables['key']}", reason="TaskNotFound")
    return run, visit


async def get(exchange: Exchange) -> Reply:
    """Answers with the user task that the path's key names, whether it is open or has ended."""
    task = await _open(exchange)
    return Reply(_task(task) if task else _item(*await _ended(exchange)))


async def form(exchange: Exchange) -> Reply:
    """Replies with the form of an open or ended user task, or with no content if it has none."""
    if (task := await _open(exchange)) is None:
        task = _visited(*await _ended(exchange))
        spec = from_proto((await Definitions(exchange).by_key(task.version)).view.spec, WorkflowSpec)
        task.process.form = await work_pool.run(exchange.namespace, files.form_of, spec, dict(task.headers)) or ""
    return Reply({**_form(task), "schema": task.process.form}) if task.process.form else DONE


async def variables(exchange: Exchange) -> Reply:
    """Searches a task's variables. An open task brings its own, because its candidates need not be allowed to read the
    run. An ended one has those of its process instance."""
    wanted = await searching.read(exchange, ("name", "value", "variableKey", "scopeKey"), name=str)

    async def items() -> AsyncIterator[Item]:
        """Yields an open task's input variables, or the run's root variables if the task has ended."""
        if task := await _open(exchange, with_process=False):
            for name, value in variables_of(task.input_json, [], otherwise="input").items():
                yield variable(name, value, run_id=task.run_id, token=task.token)
            return
        run_id = (await _ended(exchange))[0].run.id
        for name, value in (await scopes_of(exchange, run_id)).get(str(ROOT_TOKEN), {}).items():
            yield variable(name, value, run_id=run_id, token=ROOT_TOKEN)

    return truncated(exchange, await wanted.answer(items()))


async def assign(exchange: Exchange) -> Reply:
    """Assigns the user task, by default overriding another assignee; refuses a custom action."""
    given = await body(exchange, assignee=str, allowOverride=bool, action=str)
    if given.get("action", "assign") != "assign":
        raise unsupported("a custom action")
    request = pb.ClaimHumanTaskRequest(
        **_named(exchange), assignee=given.need("assignee"), force=given.get("allowOverride", True), as_backend=True
    )
    await exchange.call(TASKS + "ClaimHumanTask", request)
    return DONE


async def unassign(exchange: Exchange) -> Reply:
    await exchange.call(TASKS + "ReleaseHumanTask", pb.ReleaseHumanTaskRequest(**_named(exchange), as_backend=True))
    return DONE


async def complete(exchange: Exchange) -> Reply:
    """Completes the user task with the variables, without checking them against its form."""
    given = await body(exchange, variables=dict, action=str)
    if given.get("action", "complete") != "complete":
        raise unsupported("a custom action")
    request = pb.CompleteHumanTaskRequest(
        **_named(exchange), output_json=given.json("variables") or "{}", as_backend=True
    )
    request.ignore_form = True  # Camunda checks forms in the browser only, and its clients rely on that
    await exchange.call(TASKS + "CompleteHumanTask", request)
    return DONE
