"""Serves process instances and their incidents."""

import asyncio
from collections.abc import AsyncIterator
from contextlib import aclosing
from typing import Any, Final

from cloudless.api.v1 import run_pb2 as pb
from cloudless.coordinator.rpc.gateway.foreign import Exchange, Reply
from cloudless.coordinator.workflows.compat.camunda import keys, searching, visits
from cloudless.coordinator.workflows.compat.camunda.definitions import Definition, Definitions, workflow_in
from cloudless.coordinator.workflows.compat.camunda.fields import Fields, body, date, unsupported, variables_of
from cloudless.coordinator.workflows.compat.camunda.searching import Item, run_in
from cloudless.errors import DeadlineExceeded, FailedPrecondition, InvalidArgument, NotFound
from cloudless.workflow.engine.values import json_values

RUNS: Final = "WorkflowRunService/"
DONE: Final = Reply(status=204)
AWAIT_MS: Final = 15_000
_PHASES: Final = {"ACTIVE": ("Queued", "Running"), "COMPLETED": ("Succeeded",), "TERMINATED": ("Failed", "Cancelled")}
_STATES: Final = {phase: state for state, phases in _PHASES.items() for phase in phases}
_ERROR_TYPES: Final = {
    "WorkerError": "JOB_NO_RETRIES",
    "ExpressionFailed": "EXTRACT_VALUE_ERROR",
    "NoEdgeTaken": "CONDITION_ERROR",
    "WorkflowNotFound": "CALLED_ELEMENT_ERROR",
    "ValueTooLarge": "MESSAGE_SIZE_EXCEEDED",
    "VariablesTooLarge": "MESSAGE_SIZE_EXCEEDED",
}


def _run_id(exchange: Exchange) -> int:
    return keys.number(exchange.variables["key"], "processInstanceKey")


async def _run(exchange: Exchange, run_id: int) -> Any:
    """Fetches the workflow run with this id in the request's namespace."""
    request = pb.GetWorkflowRunRequest(namespace=exchange.namespace, id=run_id)
    return (await exchange.call(RUNS + "GetWorkflowRun", request)).run


async def create(exchange: Exchange) -> Reply:
    """Starts a process instance, optionally waits for its result, and replies with its key."""
    given = await body(
        exchange,
        processDefinitionId=str,
        processDefinitionKey=str,
        processDefinitionVersion=int,
        variables=dict,
        startInstructions=list,
        awaitCompletion=bool,
        fetchVariables=list,
        requestTimeout=int,
    )
    key, generation = given.get("processDefinitionKey"), max(0, given.get("processDefinitionVersion", 0))
    fetched, definitions = given.texts("fetchVariables"), Definitions(exchange)
    if key is not None and (generation or given.get("processDefinitionId")):
        raise InvalidArgument("with processDefinitionKey, give no id and no version", reason="BadValue")
    if key is None:
        definition = await definitions.by_id(given.need("processDefinitionId"), generation)
    else:
        definition = await definitions.by_key(keys.number(key, "processDefinitionKey"))
    request = pb.StartWorkflowRunRequest(
        namespace=exchange.namespace,
        workflow=definition.view.name,
        input_json=given.json("variables") or "{}",
        at=[start.need("elementId") for start in given.each("startInstructions", elementId=str)],
        version=definition.view.version if key or generation else 0,
    )
    run = (await exchange.call(RUNS + "StartWorkflowRun", request)).run
    if run.version != definition.view.version:
        definition = await definitions.by_key(run.version)
    output = ""
    if given.get("awaitCompletion"):
        output = await _output(exchange, run.id, max(0, given.get("requestTimeout", 0)) or AWAIT_MS)
    variables = variables_of(output, fetched, otherwise="output")
    answer: Item = {"processInstanceKey": str(run.id), "variables": variables, "tags": [], "businessId": None}
    return Reply(definition.fields | answer)


async def _output(exchange: Exchange, run_id: int, timeout_ms: int) -> str:
    """Waits for a run to end, and returns its output. Raises DeadlineExceeded, or FailedPrecondition unless it
    succeeded."""
    request = pb.WatchWorkflowRunRequest(namespace=exchange.namespace, id=run_id, outcome_only=True)
    try:
        async with (
            asyncio.timeout(timeout_ms / 1000),
            aclosing(exchange.stream(RUNS + "WatchWorkflowRun", request)) as runs,
        ):
            (run,) = [response.run async for response in runs]
    except TimeoutError:
        raise DeadlineExceeded(f"process instance {run_id} has not completed in time; it continues") from None
    if run.phase != "Succeeded":
        raise FailedPrecondition(f"process instance {run_id} was terminated: {run.error.code}", reason="RunTerminated")
    return str(run.output_json)


def _instance(run: pb.WorkflowRun, definition: Definition) -> Item:
    unknown = ("processDefinitionVersionTag", "suspendedDate", "parentElementInstanceKey", "businessId")
    return {
        **definition.fields,
        **dict.fromkeys(unknown),
        "processDefinitionName": definition.name,
        "processInstanceKey": str(run.id),
        "parentProcessInstanceKey": str(run.parent) if run.parent else None,
        "rootProcessInstanceKey": None if run.parent else str(run.id),
        "startDate": date(run.created_ms),
        "endDate": date(run.ended_ms),
        "state": _STATES[run.phase],
        "hasIncident": bool(run.incidents),
        "tags": [],
    }


async def get(exchange: Exchange) -> Reply:
    """Answers with the process instance that the path's key names."""
    run = await _run(exchange, _run_id(exchange))
    return Reply(_instance(run, await Definitions(exchange).by_key(run.version)))


async def search(exchange: Exchange) -> Reply:
    """Answers a search of process instances, by their fields or their variables."""
    wanted = await searching.read(
        exchange,
        ("processInstanceKey", "processDefinitionId", "processDefinitionKey", "startDate", "endDate", "state"),
        processInstanceKey=str,
        parentProcessInstanceKey=str,
        processDefinitionId=str,
        processDefinitionKey=str,
        processDefinitionVersion=int,
        state=str,
        hasIncident=bool,
        startDate=str,
        endDate=str,
        variables=list,
    )
    given, definitions = wanted.filter, Definitions(exchange)
    if given.get("state", "ACTIVE") not in _PHASES:
        raise unsupported(f"the state {given['state']}")
    by_date = [name for name, _ in wanted.sort] == ["startDate"] and not wanted.variable_names()
    version, parent = (
        keys.number(given[name], name) if name in given else 0
        for name in ("processDefinitionKey", "parentProcessInstanceKey")
    )
    request = pb.ListWorkflowRunsRequest(
        namespace=exchange.namespace,
        workflow=workflow_in(wanted),
        version=version,
        parent=parent,
        phases=_PHASES.get(given.get("state", "ACTIVE" if given.get("hasIncident") else ""), ()),
        oldest_first=not (by_date and wanted.sort[0][1]),
        page_size=1000,
    )

    async def items() -> AsyncIterator[Item]:
        """Yields the candidate process instances, found by variables, by key or from the run list."""
        if wanted.variable_names():
            live = not any(wanted.admits("state", state) for state in ("COMPLETED", "TERMINATED"))
            async for entry, scopes in visits.runs(exchange, wanted, executor=visits.NONE, live=live):
                if wanted.has_variables("variables", scopes.values()):
                    yield _instance(entry.run, await definitions.by_key(entry.run.version))
            return
        if run_id := run_in(wanted):
            try:
                run = await _run(exchange, run_id)
            except NotFound:
                return
            yield _instance(run, await definitions.by_key(run.version))
            return
        async for run in searching.listed(exchange, RUNS + "ListWorkflowRuns", request, "runs"):
            yield _instance(run, await definitions.by_key(run.version))

    return Reply(await wanted.answer(items(), ordered=by_date))


async def cancel(exchange: Exchange) -> Reply:
    """Cancels the process instance that the path's key names."""
    await body(exchange)
    request = pb.CancelWorkflowRunRequest(namespace=exchange.namespace, id=_run_id(exchange))
    await exchange.call(RUNS + "CancelWorkflowRun", request)
    return DONE


async def modify(exchange: Exchange) -> Reply:
    """Activates, moves and terminates elements of a process instance, as one move of its run."""
    given = await body(exchange, activateInstructions=list, moveInstructions=list, terminateInstructions=list)
    request = pb.MoveWorkflowRunRequest(namespace=exchange.namespace, id=_run_id(exchange))
    activated = given.each(
        "activateInstructions", elementId=str, variableInstructions=list, ancestorElementInstanceKey=str
    )
    moved = given.each(
        "moveInstructions", sourceElementInstruction=dict, targetElementId=str, variableInstructions=list
    )
    tokens = (await _run(exchange, request.id)).tokens

    def chosen(fields: Fields, by_id: str, by_key: str) -> list[int]:
        """Returns the tokens that an instruction names, by element instance key or by element id."""
        if fields.get(by_key) is not None:
            return [_token_in(request.id, fields.get(by_key))]
        return [token.id for token in tokens if token.step == fields.need(by_id) and token.role in ("step", "body")]

    for termination in given.each("terminateInstructions", elementId=str, elementInstanceKey=str):
        request.cancel_tokens.extend(chosen(termination, "elementId", "elementInstanceKey"))
    for move in moved:
        known = dict.fromkeys(("sourceType", "sourceElementId", "sourceElementInstanceKey"), str)
        source = Fields(move.need("sourceElementInstruction"), "sourceElementInstruction.", **known)
        sources = chosen(source, "sourceElementId", "sourceElementInstanceKey")
        request.cancel_tokens.extend(sources)
        request.start_steps.extend([move.need("targetElementId")] * len(sources))
    request.start_steps.extend(activation.need("elementId") for activation in activated)
    ancestors = {change.get("ancestorElementInstanceKey", "-1") for change in (*activated, *moved)}
    if len(ancestors) > 1:
        raise unsupported("more than one ancestor in one modification")
    if ancestors - {"-1"}:
        request.scope = _token_in(request.id, ancestors.pop())
    variables: dict[str, Any] = {}
    for entry in (*activated, *moved):
        for instruction in entry.each("variableInstructions", variables=dict, scopeId=str):
            if instruction.get("scopeId"):
                raise unsupported("variableInstructions with a scopeId")
            variables |= instruction.need("variables")
    request.variables_json = json_values.checked(variables, "the variables") if variables else ""
    await exchange.call(RUNS + "MoveWorkflowRun", request)
    return DONE


def _token_in(run_id: int, key: str) -> int:
    """Returns the token of an element instance key, and rejects a key of another run."""
    owner, token = keys.split_element(key, "elementInstanceKey")
    if owner != run_id:
        raise InvalidArgument(f"element instance {key} is not part of process instance {run_id}", reason="BadKey")
    return token


async def set_variables(exchange: Exchange) -> Reply:
    """Sets variables in the scope of the element instance that the path's key names."""
    given = await body(exchange, variables=dict, local=bool)
    given.need("variables")
    run_id, token = keys.split_element(exchange.variables["key"], "elementInstanceKey")
    request = pb.SetWorkflowRunVariablesRequest(
        namespace=exchange.namespace,
        id=run_id,
        token=token,
        variables_json=given.json("variables"),
        local=given.get("local"),
    )
    await exchange.call(RUNS + "SetWorkflowRunVariables", request)
    return DONE


async def search_incidents(exchange: Exchange) -> Reply:
    """Answers a search of active incidents with their creation times, and refuses other states."""
    names = ("incidentKey", "processInstanceKey", "processDefinitionId", "processDefinitionKey", "elementId")
    filters = dict.fromkeys((*names, "elementInstanceKey", "jobKey", "errorType", "state"), str)
    wanted = await searching.read(exchange, tuple(filters), **filters)
    if not wanted.admits("state", "ACTIVE"):
        raise unsupported("a search of incidents that are not ACTIVE")
    definitions = Definitions(exchange)

    async def items() -> AsyncIterator[Item]:
        request = pb.ListIncidentsRequest(
            namespace=exchange.namespace, workflow=workflow_in(wanted), run_id=run_in(wanted), page_size=1000
        )
        async for incident in searching.listed(exchange, RUNS + "ListIncidents", request, "incidents"):
            fields = (await definitions.by_key(incident.version)).fields
            element = keys.element(incident.run_id, incident.token)
            del fields["processDefinitionVersion"]
            kind = "UNHANDLED_ERROR_EVENT" if incident.business else _ERROR_TYPES.get(incident.error.code, "UNKNOWN")
            yield fields | {
                "incidentKey": keys.inner(incident.run_id, incident.sequence),
                "processInstanceKey": str(incident.run_id),
                "rootProcessInstanceKey": None,
                "elementId": incident.step or fields["processDefinitionId"],
                "elementInstanceKey": element,
                "jobKey": element if kind == "JOB_NO_RETRIES" else None,
                "errorType": kind,
                "errorMessage": incident.error.message or incident.error.code,
                "state": "ACTIVE",
            }

    answer = await wanted.answer(items())
    for item in answer["items"]:
        run_id, sequence = keys.split(item["incidentKey"], "incidentKey")
        raised = pb.ListWorkflowRunHistoryRequest(
            namespace=exchange.namespace, id=run_id, page_size=1, page_token=str(sequence - 1)
        )
        item["creationTime"] = date((await exchange.call(RUNS + "ListWorkflowRunHistory", raised)).records[0].time_ms)
    return Reply(answer)


async def resolve(exchange: Exchange) -> Reply:
    """Resolves the incident that the path's key names, by retrying its step."""
    await body(exchange)
    run_id, sequence = keys.split(exchange.variables["key"], "incidentKey")
    request = pb.ResolveIncidentRequest(namespace=exchange.namespace, id=run_id, sequence=sequence)
    await exchange.call(RUNS + "ResolveIncident", request)
    return DONE
