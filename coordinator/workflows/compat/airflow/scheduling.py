"""Serves the routes of backfills, assets and pools."""

import zlib
from collections.abc import Mapping, Sequence
from typing import Any, Final

from cloudless.api.v1 import airflow_pb2, lineage_pb2, trigger_pb2, workflow_pb2
from cloudless.coordinator.rpc.gateway.foreign import Exchange, ForeignRoute, Reply
from cloudless.coordinator.workflows.compat.airflow import bulk, parameters, views
from cloudless.coordinator.workflows.compat.airflow.parameters import PAGING, page_of
from cloudless.coordinator.workflows.compat.airflow.refusals import Refusal, invalid
from cloudless.resources.workflow.airflow import identity
from cloudless.resources.workflow.bpmn.names import workflow_name
from cloudless.workflow.engine.model import graph
from cloudless.workflow.engine.values import json_values

_TRIGGERS: Final = "TriggerService/"
_DATASETS: Final = "LineageService/ListDatasets"
_POOL: Final = {"name": str, "slots": int, "description": str, "include_deferred": bool}
_BACKFILLS_MAX: Final = 10**6  # ours are numbered within their workflow, so Airflow's id also has a hash of its name


async def _call(exchange: Exchange, method: str, **fields: Any) -> Any:
    """Calls the named `TriggerService` method with a request built from the fields."""
    try:
        request = getattr(trigger_pb2, f"{method}Request")(namespace=exchange.namespace, **fields)
    except ValueError, TypeError:
        raise invalid("body", "", "value_error", "A value is out of range") from None
    return await exchange.call(_TRIGGERS + method, request)


def _backfill(dag_id: str, found: trigger_pb2.Backfill) -> views.Body:
    """Returns Airflow's body for a backfill, with an id derived from its workflow and its number."""
    return {
        **dict.fromkeys(("dag_id", "dag_display_name"), dag_id),
        **dict.fromkeys(("created_at", "updated_at"), views.time(found.created_ms)),
        **dict.fromkeys(("dag_run_conf", "completed_at")),
        "id": zlib.crc32(found.workflow.encode()) * _BACKFILLS_MAX + found.id,
        "from_date": views.time(found.from_ms),
        "to_date": views.time(found.to_ms),
        "is_paused": False,
        "reprocess_behavior": found.reprocess.replace("all", "completed") or "none",
        "max_active_runs": found.max_active_runs,
    }


async def create_backfill(exchange: Exchange) -> Reply:
    required = ("dag_id", "from_date", "to_date")
    types: dict[str, type] = dict.fromkeys((*required, "reprocess_behavior"), str)
    types |= {"dag_run_conf": dict, "max_active_runs": int, "run_on_latest_version": bool}
    given = await parameters.body(exchange, types, required=required, fixed={"run_backwards": False})
    # airflowctl sends times without a zone, which mean UTC.
    texts = (given[name] for name in required[1:])
    start, end = (f"{text}Z" if len(text) == len("2026-01-01T00:00:00") else text for text in texts)
    answer = await _call(
        exchange,
        "CreateBackfill",
        workflow=workflow_name(given["dag_id"]),
        start=start,
        end=end,
        reprocess=given.get("reprocess_behavior", "none").replace("completed", "all"),
        max_active_runs=given.get("max_active_runs", 10),
        input_json=json_values.checked(given.get("dag_run_conf", {}), "dag_run_conf"),
    )
    return Reply(_backfill(given["dag_id"], answer.backfill))


async def list_backfills(exchange: Exchange) -> Reply:
    if not (dag_id := exchange.query.get("dag_id")):
        raise invalid("query", "dag_id", "missing", "Field required")
    found = (await _call(exchange, "ListBackfills", workflow=workflow_name(dag_id))).backfills
    return Reply(page_of(exchange, "backfills", [_backfill(dag_id, backfill) for backfill in found]))


async def _backfill_of(exchange: Exchange) -> tuple[str, Any]:
    """Returns the DAG id and the backfill that the path's id names. Raises Refusal (404)."""
    text = exchange.variables["id"][:20]
    code, number = divmod(int(text) if text.isdecimal() else 0, _BACKFILLS_MAX)
    listed = await exchange.call("AirflowService/ListDags", airflow_pb2.ListDagsRequest(namespace=exchange.namespace))
    for dag in (candidate for candidate in listed.dags if zlib.crc32(candidate.name.encode()) == code):
        for backfill in (await _call(exchange, "ListBackfills", workflow=dag.name)).backfills:
            if backfill.id == number:
                return dag.dag_id, backfill
    raise Refusal(404, f"The Backfill with id: `{text}` was not found")


async def get_backfill(exchange: Exchange) -> Reply:
    return Reply(_backfill(*await _backfill_of(exchange)))


async def cancel_backfill(exchange: Exchange) -> Reply:
    dag_id, found = await _backfill_of(exchange)
    answer = await _call(exchange, "CancelBackfill", workflow=found.workflow, id=found.id)
    return Reply(_backfill(dag_id, answer.backfill))


async def _assets(exchange: Exchange, datasets: Sequence[lineage_pb2.Dataset]) -> list[views.Body]:
    """Fetches the graphs of the workflows that use the datasets, and returns the assets' bodies."""
    graphs = {}
    for name in {step.workflow for dataset in datasets for step in (*dataset.writers, *dataset.readers)}:
        request = workflow_pb2.GetWorkflowVersionRequest(namespace=exchange.namespace, name=name)
        graphs[name] = graph.decode((await exchange.call("WorkflowService/GetWorkflowVersion", request)).version.graph)
    return [_asset(dataset, graphs) for dataset in datasets]


def _task(step: Any, found: graph.Graph) -> views.Body:
    """Returns the `dag_id` and `task_id` of a step that reads or writes a dataset."""
    node = found.nodes.get(step.step)
    dag_id = identity.stated(found.root, "dag") or step.workflow
    return {"dag_id": dag_id, "task_id": identity.task_id(node) if node else step.step}


def _asset(dataset: lineage_pb2.Dataset, graphs: Mapping[str, graph.Graph]) -> views.Body:
    times = dict.fromkeys(("created_at", "updated_at"), views.time(dataset.last_write.time_ms))
    tasks = {"producing_tasks": dataset.writers, "consuming_tasks": dataset.readers}
    return {
        "id": zlib.crc32(dataset.name.encode()),
        "name": dataset.name,
        "uri": dataset.name,
        "group": "asset",
        **times,
        **{key: [_task(step, graphs[step.workflow]) | times for step in steps] for key, steps in tasks.items()},
        **{key: [] for key in ("scheduled_dags", "aliases", "watchers")},
    }


async def _datasets(exchange: Exchange) -> list[lineage_pb2.Dataset]:
    """Fetches all datasets of the namespace, across all pages."""
    request, found = lineage_pb2.ListDatasetsRequest(namespace=exchange.namespace), []
    while True:
        page = await exchange.call(_DATASETS, request)
        found += page.datasets
        request.page_token = page.next_page_token
        if not request.page_token:
            return found


async def list_assets(exchange: Exchange) -> Reply:
    body = page_of(exchange, "assets", await _datasets(exchange))
    return Reply(body | {"assets": await _assets(exchange, body["assets"])})


async def get_asset(exchange: Exchange) -> Reply:
    """Answers with the asset whose name has the path's id as its CRC-32, or refuses with 404."""
    for dataset in await _datasets(exchange):
        if str(zlib.crc32(dataset.name.encode())) == exchange.variables["id"]:
            return Reply((await _assets(exchange, [dataset]))[0])
    raise Refusal(404, f"The Asset with ID: `{exchange.variables['id'][:20]}` was not found")


async def _pools(exchange: Exchange) -> dict[str, views.Body]:
    """Fetches the namespace's pools, and returns their Airflow bodies by name."""
    return {
        pool.name: {
            "name": pool.name,
            "slots": pool.slots if pool.HasField("slots") else -1,
            "open_slots": max(pool.slots - pool.used_slots, 0) if pool.HasField("slots") else -1,
            "scheduled_slots": pool.waiting_tasks,
            "include_deferred": False,
            **dict.fromkeys(("occupied_slots", "running_slots"), pool.used_slots),
            **dict.fromkeys(("queued_slots", "deferred_slots"), 0),
            **dict.fromkeys(("description", "team_name")),
        }
        for pool in (await _call(exchange, "ListPools")).pools
    }


async def list_pools(exchange: Exchange) -> Reply:
    return Reply(page_of(exchange, "pools", list((await _pools(exchange)).values())))


async def get_pool(exchange: Exchange, name: str = "") -> Reply:
    """Answers with the pool of the given name, or else of the path's, or refuses with 404."""
    name = name or exchange.variables["name"]
    if (found := (await _pools(exchange)).get(name)) is None:
        raise Refusal(404, f"The Pool with name: `{name[:250]}` was not found")
    return Reply(found)


async def put_pool(exchange: Exchange) -> Reply:
    """Creates or resizes the pool that the body names, and answers with it and status 201."""
    given = await parameters.body(exchange, _POOL, required=("name", "slots"), fixed={"team_name": None})
    await _call(exchange, "PutPool", name=given["name"], slots=given["slots"])
    return Reply((await get_pool(exchange, given["name"])).body, 201)


async def patch_pool(exchange: Exchange) -> Reply:
    """Sets an existing pool's slots and answers with it, refusing a different name in the body."""
    given = await parameters.body(exchange, _POOL | {"pool": str}, required=("slots",), fixed={"team_name": None})
    name = (await get_pool(exchange)).body["name"]
    if given.get("pool", name) != name:
        raise Refusal(400, "The name in the body differs from the one in the path")
    await _call(exchange, "PutPool", name=name, slots=given["slots"])
    return await get_pool(exchange)


async def import_pools(exchange: Exchange) -> Reply:
    """Writes the pools of a bulk request, deleting those with -1 slots, and answers with its results."""
    limited = [name for name, pool in (await _pools(exchange)).items() if pool["slots"] >= 0]
    found, reply = await bulk.to_create(exchange, limited, _POOL, ("name", "slots"))
    for name, pool in found.items():
        if pool["slots"] != -1:
            await _call(exchange, "PutPool", name=name, slots=pool["slots"])
        elif name in limited:  # a pool that is not defined has no limit
            await _call(exchange, "DeletePool", name=name)
    return reply


async def delete_pool(exchange: Exchange) -> Reply:
    await _call(exchange, "DeletePool", name=(await get_pool(exchange)).body["name"])
    return Reply(status=204)


ROUTES: Final = (
    ForeignRoute("GET", "/api/v2/pools", _TRIGGERS + "ListPools", list_pools, PAGING),
    ForeignRoute("POST", "/api/v2/pools", _TRIGGERS + "PutPool", put_pool),
    ForeignRoute("GET", "/api/v2/pools/{name}", _TRIGGERS + "ListPools", get_pool),
    ForeignRoute("PATCH", "/api/v2/pools", _TRIGGERS + "PutPool", import_pools),
    ForeignRoute("PATCH", "/api/v2/pools/{name}", _TRIGGERS + "PutPool", patch_pool),
    ForeignRoute("DELETE", "/api/v2/pools/{name}", _TRIGGERS + "DeletePool", delete_pool),
    ForeignRoute("GET", "/api/v2/backfills", _TRIGGERS + "ListBackfills", list_backfills, (*PAGING, "dag_id")),
    ForeignRoute("POST", "/api/v2/backfills", _TRIGGERS + "CreateBackfill", create_backfill),
    ForeignRoute("GET", "/api/v2/backfills/{id}", _TRIGGERS + "ListBackfills", get_backfill),
    # The API has PUT, and airflowctl sends POST.
    ForeignRoute("PUT", "/api/v2/backfills/{id}/cancel", _TRIGGERS + "CancelBackfill", cancel_backfill),
    ForeignRoute("POST", "/api/v2/backfills/{id}/cancel", _TRIGGERS + "CancelBackfill", cancel_backfill),
    ForeignRoute("GET", "/api/v2/assets/{id}", _DATASETS, get_asset),
    ForeignRoute("GET", "/api/v2/assets", _DATASETS, list_assets, PAGING),
)
