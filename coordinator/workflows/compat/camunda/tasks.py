"""User tasks. Only open ones can be read."""

from __future__ import annotations

from collections.abc import AsyncIterator
from typing import Any, Final

from cloudless.api.v1 import task_pb2 as pb
from cloudless.coordinator.rpc.gateway.foreign import Exchange, Reply
from cloudless.coordinator.workflows.compat.camunda import keys, searching
from cloudless.coordinator.workflows.compat.camunda.definitions import form_fields, process_fields, workflow_in
from cloudless.coordinator.workflows.compat.camunda.fields import body, date, unsupported, variables_of
from cloudless.coordinator.workflows.compat.camunda.instances import DONE, run_in, truncated, variable
from cloudless.coordinator.workflows.compat.camunda.searching import Item
from cloudless.resources.workflow.bpmn.tasks import FORM_ID, FORM_KEY

TASKS: Final = "HumanTaskService/"
_GROUP: Final = "group/"
_EMBEDDED: Final = "camunda-forms:bpmn:"


def _named(exchange: Exchange) -> dict[str, Any]:
    run_id, token = keys.split(exchange.variables["key"], "userTaskKey")
    return {"namespace": exchange.namespace, "run_id": run_id, "token": token}


def _form_id(headers: Any) -> str:
    key = headers.get(FORM_KEY, "")
    return str(key.removeprefix(_EMBEDDED) if key.startswith(_EMBEDDED) else headers.get(FORM_ID, ""))


def _form(task: Any) -> Item:
    return form_fields(_form_id(task.headers), version=task.version, generation=task.process.generation)


def _task(task: Any) -> Item:
    headers, key = dict(task.headers), keys.inner(task.run_id, task.token)
    form_id = _form_id(headers)
    return {
        **process_fields(task.process.id, version=task.version, generation=task.process.generation),
        **dict.fromkeys(("completionDate", "followUpDate", "dueDate", "rootProcessInstanceKey", "businessId")),
        "userTaskKey": key,
        "elementInstanceKey": key,
        "processInstanceKey": str(task.run_id),
        "processName": task.process.name or None,
        "elementId": task.step,
        "name": task.name or None,
        "state": "CREATED",
        "assignee": task.assignee or None,
        "candidateUsers": [each for each in task.candidates if not each.startswith(_GROUP)],
        "candidateGroups": [each.removeprefix(_GROUP) for each in task.candidates if each.startswith(_GROUP)],
        "creationDate": date(task.created_ms),
        "formKey": _form(task)["formKey"] if form_id else None,
        "externalFormReference": None if form_id else headers.get(FORM_KEY),
        "customHeaders": {name: value for name, value in headers.items() if name not in (FORM_ID, FORM_KEY)},
        "tags": [],
        "priority": 50,
    }


async def search(exchange: Exchange) -> Reply:
    names = ("state", "assignee", "candidateUser", "candidateGroup", "elementId", "name", "processDefinitionId")
    by_key = ("userTaskKey", "elementInstanceKey", "processInstanceKey", "processDefinitionKey")
    wanted = await searching.read(exchange, ("creationDate", "name"), **dict.fromkeys((*names, *by_key), str))
    if wanted.filter.get("state", "CREATED") != "CREATED":
        raise unsupported("a search of user tasks that are not CREATED")

    async def items() -> AsyncIterator[Item]:
        request = pb.ListHumanTasksRequest(
            namespace=exchange.namespace,
            workflow=workflow_in(wanted),
            run_id=run_in(wanted),
            page_size=1000,
            with_process=True,
        )
        async for task in searching.listed(exchange, TASKS + "ListHumanTasks", request, "tasks"):
            yield _task(task)

    return Reply(await wanted.answer(items()))


async def _get(exchange: Exchange) -> Any:
    request = pb.GetHumanTaskRequest(**_named(exchange), with_process=True)
    return (await exchange.call(TASKS + "GetHumanTask", request)).task


async def get(exchange: Exchange) -> Reply:
    return Reply(_task(await _get(exchange)))


async def form(exchange: Exchange) -> Reply:
    task = await _get(exchange)
    return Reply({**_form(task), "schema": task.process.form}) if task.process.form else DONE


async def variables(exchange: Exchange) -> Reply:
    """They come with the task, because its candidates need not be allowed to read the run."""
    wanted = await searching.read(exchange, ("name", "value", "variableKey", "scopeKey"), name=str)
    task = (await exchange.call(TASKS + "GetHumanTask", pb.GetHumanTaskRequest(**_named(exchange)))).task

    async def items() -> AsyncIterator[Item]:
        for name, value in variables_of(task.input_json, [], otherwise="input").items():
            yield variable(name, value, run_id=task.run_id, token=task.token)

    return truncated(exchange, await wanted.answer(items()))


async def assign(exchange: Exchange) -> Reply:
    given = await body(exchange, assignee=str, allowOverride=bool, action=str)
    if given.get("action", "assign") != "assign":
        raise unsupported("a custom action")
    request = pb.ClaimHumanTaskRequest(
        **_named(exchange), assignee=given.need("assignee"), force=given.get("allowOverride", True)
    )
    await exchange.call(TASKS + "ClaimHumanTask", request)
    return DONE


async def complete(exchange: Exchange) -> Reply:
    given = await body(exchange, variables=dict, action=str)
    if given.get("action", "complete") != "complete":
        raise unsupported("a custom action")
    request = pb.CompleteHumanTaskRequest(**_named(exchange), output_json=given.json("variables") or "{}")
    request.ignore_form = True  # Camunda checks forms in the browser only, and its clients rely on that
    await exchange.call(TASKS + "CompleteHumanTask", request)
    return DONE
