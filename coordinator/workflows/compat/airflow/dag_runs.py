"""Serves the routes of DAG runs."""

import re
from collections.abc import Sequence
from typing import Any, Final

from cloudless.api.v1 import airflow_pb2, run_pb2, workflow_pb2
from cloudless.coordinator.rpc.gateway.foreign import Exchange, Reply
from cloudless.coordinator.workflows.compat.airflow import parameters, search, views
from cloudless.coordinator.workflows.compat.airflow.dags import RUN_STATES, call, name_of
from cloudless.coordinator.workflows.compat.airflow.parameters import (
    ALL,
    Condition,
    Listing,
    equal,
    one_of,
    patterns,
    ranges,
)
from cloudless.coordinator.workflows.compat.airflow.refusals import Refusal, invalid, unsupported
from cloudless.coordinator.workflows.triggers.dates import start_key
from cloudless.workflow.engine.schedules.partition_mappers import KEY_CHARS_MAX
from cloudless.workflow.engine.values import json_values

_TYPES: Final = ("backfill", "scheduled", "manual", "operator_triggered", "asset_triggered", "asset_materialization")
_DATES: Final = ("run_after", "logical_date", "start_date", "end_date", "updated_at")
_OF_AIRFLOWCTL: Final = (("start_date", "gte"), ("end_date", "lte"))
RUNS: Final = Listing(
    equal("state", RUN_STATES)
    | equal("run_type", one_of(*_TYPES))
    | equal("dag_version", parameters.integer)
    | ranges(*_DATES)
    | {name: parameters.Filter(name, end, parameters.instant) for name, end in _OF_AIRFLOWCTL}
    | ranges("duration", parse=parameters.seconds)
    | patterns("run_id", "dag_id", "triggering_user_name"),
    ("id", "state", "dag_id", "run_id", "dag_run_id", *_DATES, "duration"),
    {"dag_run_id": "run_id"},
)
_RUN_ID: Final = re.compile(r"[A-Za-z0-9_.~:+-]{1,250}")
_FIELDS: Final = {"logical_date": "logical_time"}  # those that have another name in `search`
_PHASES: Final = {"success": "Succeeded", "failed": "Failed"}


async def find(exchange: Exchange, conditions: Sequence[Condition] = (), **fields: Any) -> Any:
    """Searches the runs of the path's DAG. `fields` are further fields of the request."""
    dag_id = exchange.variables["dag_id"]
    request = airflow_pb2.SearchDagRunsRequest(workflow="" if dag_id == ALL else dag_id, **fields)
    for field, operator, values in conditions:
        texts = isinstance(values[0], str)
        name = _FIELDS.get(field, field)
        request.conditions.add(field=name, operator=operator, **{"texts" if texts else "numbers": values})
    request.order_by[:] = [re.sub(r"\w+", lambda x: _FIELDS.get(x[0], x[0]), order) for order in request.order_by]
    return await call(exchange, "AirflowService/SearchDagRuns", request)


async def one(exchange: Exchange, run_id: str = "", *, with_input: bool = False) -> Any:
    """Returns the run that the path or `run_id` names. Raises Refusal (404)."""
    dag_id, run_id = exchange.variables["dag_id"], run_id or exchange.variables["dag_run_id"]
    if ALL in (dag_id, run_id):
        raise unsupported("path", "dag_id" if dag_id == ALL else "dag_run_id", "name one DAG and one run")
    for run in (await find(exchange, run_id=run_id, limit=1, with_input=with_input)).runs:
        return run
    raise Refusal(404, f"The DagRun with dag_id: `{dag_id}` and run_id: `{run_id[:250]}` was not found")


async def several(exchange: Exchange, conditions: Sequence[Condition]) -> list[airflow_pb2.DagRun]:
    """Returns every matching run. Raises Refusal if there are more than `search.LIMIT_MAX`."""
    response = await find(exchange, conditions, limit=search.LIMIT_MAX)
    if response.total > search.LIMIT_MAX:
        raise Refusal(400, f"{response.total} runs match, and the limit is {search.LIMIT_MAX}; narrow the dates")
    return list(response.runs)


async def list_runs(exchange: Exchange) -> Reply:
    query = RUNS.read(exchange)
    paging = {"order_by": query.order, "limit": query.limit, "offset": query.offset}
    response = await find(exchange, query.conditions, with_input=True, **paging)
    runs = [views.dag_run(run) for run in response.runs]
    return Reply({"dag_runs": runs, "total_entries": response.total, **views.NO_CURSORS})


async def get_run(exchange: Exchange, run_id: str = "") -> Reply:
    """Answers with the DAG run that has the given id, or else the one in the path, with its input."""
    return Reply(views.dag_run(await one(exchange, run_id, with_input=True)))


async def trigger(exchange: Exchange) -> Reply:
    """Starts a manual run of the DAG and replies with it, or with 409 if its run id exists."""
    fixed = dict.fromkeys(("note", "run_after", "data_interval_start", "data_interval_end"))
    types = {"dag_run_id": str, "logical_date": str, "conf": dict, "partition_key": str}
    given = await parameters.body(exchange, types, fixed=fixed)
    if (partition := given.get("partition_key")) is not None:
        if not partition.strip() or len(partition) > KEY_CHARS_MAX:
            raise Refusal(400, f"partition_key must have 1 to {KEY_CHARS_MAX} characters")
        given["conf"] = given.get("conf", {}) | {"partitionKey": partition}
    date_ms = parameters.time_ms("body", "logical_date", given["logical_date"]) if "logical_date" in given else None
    if date_ms is not None and not 0 <= date_ms < 2**47:
        raise unsupported("body", "logical_date", "give a date between 1970 and 6000")
    # Airflow has one run per logical date. Without a run id, the key enforces that.
    key = given.get("dag_run_id") or ("" if date_ms is None else start_key("manual", date_ms))
    if key and (key == ALL or not _RUN_ID.fullmatch(key)):
        raise Refusal(400, f"The run_id provided '{key[:250]}' does not match regex pattern '^{_RUN_ID.pattern}$'")
    if "__" in key and (kind := key.partition("__")[0]) in _TYPES and kind != "manual":
        raise Refusal(400, f"A manual DAG run cannot use ID '{key}' since it is reserved for {kind} runs")
    request = run_pb2.StartWorkflowRunRequest(
        workflow=name_of(exchange),
        key=key,
        date_ms=date_ms,
        input_json=json_values.checked(given.get("conf", {}), "conf"),
    )
    response = await call(exchange, "WorkflowRunService/StartWorkflowRun", request)
    if not response.created:
        message = f"A DagRun with run_id `{response.run.key}` exists already"
        hidden = dict.fromkeys(("statement", "orig_error"), "hidden")
        raise Refusal(409, {"reason": "Unique constraint violation", **hidden, "message": message})
    run = response.run
    return await get_run(exchange, run.key or f"{start_key('manual', run.created_ms // 1000 * 1000)}_{run.id}")


async def patch_run(exchange: Exchange) -> Reply:
    """Ends the run in the requested state, `success` or `failed`, and replies with the run."""
    given = await parameters.body(exchange, {"state": str}, fixed={"note": None})
    if set(exchange.query.getall("update_mask", [])) - {"state"}:
        raise unsupported("query", "update_mask", "only the state can be changed")
    if given.get("state") == "queued":
        raise unsupported("body", "state", "clear the run instead")
    if "state" in given:
        if given["state"] not in _PHASES:
            raise invalid("body", "state", "enum", "Input should be 'queued', 'success' or 'failed'")
        found = await one(exchange)
        reason, phase = f"marked as {given['state']} through the Airflow API", _PHASES[given["state"]]
        if found.state != given["state"]:
            request = run_pb2.CancelWorkflowRunRequest(id=found.run.id, reason=reason, phase=phase)
            await call(exchange, "WorkflowRunService/CancelWorkflowRun", request)
    return await get_run(exchange)


async def delete_run(exchange: Exchange) -> Reply:
    request = run_pb2.DeleteWorkflowRunRequest(id=(await one(exchange)).run.id)
    await call(exchange, "WorkflowRunService/DeleteWorkflowRun", request)
    return Reply(status=204)


async def delete_dag(exchange: Exchange) -> Reply:
    """Deletes a DAG. One from a file also loses its runs, as in Airflow, or they would return with the file. They go
    first, so that an interrupted request can be repeated."""
    (dag,) = (await call(exchange, "AirflowService/ListDags", airflow_pb2.ListDagsRequest(name=name_of(exchange)))).dags
    if dag.file and (await find(exchange, [Condition("state", "eq", ["queued", "running"])], limit=1)).total:
        raise Refusal(409, f"The DAG `{dag.dag_id}` has unfinished runs; wait for them, or mark them as failed")
    ended = [Condition("state", "eq", list(_PHASES))]
    while dag.file and (runs := (await find(exchange, ended, limit=search.LIMIT_MAX)).runs):
        for entry in runs:
            await call(
                exchange, "WorkflowRunService/DeleteWorkflowRun", run_pb2.DeleteWorkflowRunRequest(id=entry.run.id)
            )
    await call(exchange, "WorkflowService/DeleteWorkflow", workflow_pb2.DeleteWorkflowRequest(name=dag.name))
    return Reply(status=204)
