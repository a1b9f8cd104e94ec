"""Serves the searches of variables."""

from collections.abc import AsyncIterator
from typing import Any, Final

from cloudless.api.v1 import run_pb2
from cloudless.coordinator.rpc.gateway.foreign import Exchange, Reply
from cloudless.coordinator.workflows.compat.camunda import keys, searching, visits
from cloudless.coordinator.workflows.compat.camunda.fields import TENANT, unsupported
from cloudless.coordinator.workflows.compat.camunda.searching import Item, run_in
from cloudless.errors import InvalidArgument, NotFound
from cloudless.workflow.engine.values import json_values

VALUE_CHARS_MAX: Final = 8191  # of a truncated variable


async def scopes_of(exchange: Exchange, run_id: int) -> dict[str, dict[str, Any]]:
    """Returns a run's variables by token; empty if the run does not exist."""
    request = run_pb2.GetWorkflowRunContextRequest(namespace=exchange.namespace, id=run_id, scopes=True)
    try:
        context = await exchange.call("WorkflowRunService/GetWorkflowRunContext", request)
    except NotFound:
        return {}
    return dict(json_values.decode(context.scopes_json))


async def search(exchange: Exchange) -> Reply:
    """Answers a search of variables, which needs a name, a process instance or a scope."""
    filters = dict.fromkeys(("processInstanceKey", "scopeKey", "name", "value"), str)
    wanted = await searching.read(exchange, ("name", "value", "scopeKey", "processInstanceKey"), **filters)
    scope = wanted.filter.get("scopeKey")
    run_id = keys.split_element(scope, "scopeKey")[0] if scope else run_in(wanted)
    named = next(
        (test.operand for test in wanted.conditions if test.field == "name" and test.operator in ("$eq", "$in")), None
    )
    if not run_id and named is None:
        raise unsupported("a search of variables without a name, processInstanceKey or scopeKey")

    async def runs() -> AsyncIterator[tuple[int, dict[str, dict[str, Any]]]]:
        """Yields the id and the variables by scope of the given run, or of runs with the named variables."""
        if run_id:
            yield run_id, await scopes_of(exchange, run_id)
        elif named:
            async for entry, scopes in visits.runs(exchange, wanted, executor=visits.NONE, variables=sorted(named)):
                yield entry.run.id, scopes

    async def items() -> AsyncIterator[Item]:
        async for owner, scopes in runs():
            for token, variables in scopes.items():
                for name, value in variables.items():
                    yield variable(name, value, run_id=owner, token=int(token))

    return truncated(exchange, await wanted.answer(items()))


def variable(name: str, value: Any, *, run_id: int, token: int) -> Item:
    """Returns Camunda's item for a variable of a token's scope, with its value as JSON text."""
    where = {"scopeKey": keys.element(run_id, token), "processInstanceKey": str(run_id)}
    named = {"name": name, "variableKey": keys.derived(run_id, str(token), name), "tenantId": TENANT}
    return {**where, **named, "value": json_values.encode(value), "rootProcessInstanceKey": None}


def truncated(exchange: Exchange, answer: Item) -> Reply:
    """Returns the reply to a search of variables, with long values truncated unless `truncateValues` is false."""
    if (truncate := exchange.query.get("truncateValues", "true").lower()) not in ("true", "false"):
        raise InvalidArgument("truncateValues must be true or false", reason="BadValue")
    for item in answer["items"]:
        item["isTruncated"] = truncate == "true" and len(item["value"]) > VALUE_CHARS_MAX
        item["value"] = item["value"][: VALUE_CHARS_MAX if item["isTruncated"] else None]
    return Reply(answer)
