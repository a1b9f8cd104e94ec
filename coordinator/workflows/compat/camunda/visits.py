"""Reads the open and ended steps of runs, for the searches that reach into history."""

from collections.abc import AsyncIterator, Sequence
from typing import Any, Final

from cloudless.api.v1 import visit_pb2 as pb
from cloudless.coordinator.rpc.gateway.foreign import Exchange
from cloudless.coordinator.workflows.compat.camunda import keys, searching
from cloudless.coordinator.workflows.compat.camunda.definitions import workflow_in
from cloudless.workflow.engine.values import json_values

RPC: Final = "StepVisitService/ListStepVisits"
NONE: Final = "none"
_INNER_KEYS: Final = ("userTaskKey", "jobKey", "elementInstanceKey", "elementInstanceScopeKey")


async def runs(
    exchange: Exchange,
    wanted: searching.Search,
    *,
    executor: str = "",
    live: bool = False,
    variables: Sequence[str] = (),
) -> AsyncIterator[tuple[Any, dict[str, dict[str, Any]]]]:
    """Yields the runs in which the search can find something, each with the variables that it names, by token."""
    given = wanted.filter
    owners = [keys.split_element(given[name], f"filter.{name}")[0] for name in _INNER_KEYS if name in given]
    version = given.get("processDefinitionKey")
    request = pb.ListStepVisitsRequest(
        namespace=exchange.namespace,
        workflow=workflow_in(wanted),
        version=0 if version is None else keys.number(version, "filter.processDefinitionKey"),
        run_id=owners[0] if owners else searching.run_in(wanted),
        live=live,
        executor=executor,
        step=given.get("elementId"),
        variables=variables or wanted.variable_names(),
    )
    async for run in searching.listed(exchange, RPC, request, "runs"):
        yield run, json_values.decode(run.scopes_json or "{}")


async def one(exchange: Exchange, run_id: int, token: int, *, executor: str = "") -> tuple[Any, Any]:
    """Returns a run and a token's visit. Each is None if it does not exist, or the caller may not see it."""
    request = pb.ListStepVisitsRequest(namespace=exchange.namespace, run_id=run_id, executor=executor)
    run = next(iter((await exchange.call(RPC, request)).runs), None)
    return run, next((visit for visit in run.visits if visit.token == token), None) if run else None
