"""The routes of backfills, assets and pools."""

from __future__ import annotations

import zlib
from typing import Any, Final

from cloudless.api.v1 import lineage_pb2, trigger_pb2
from cloudless.coordinator.rpc.gateway.foreign import Exchange, ForeignRoute, Reply
from cloudless.coordinator.workflows.compat.airflow import parameters, views
from cloudless.coordinator.workflows.compat.airflow.parameters import PAGING, page_of
from cloudless.coordinator.workflows.compat.airflow.refusals import Refusal, invalid
from cloudless.resources.workflow.bpmn.names import workflow_name
from cloudless.workflow.engine.values import json_values

_TRIGGERS: Final = "TriggerService/"
_DATASETS: Final = "LineageService/ListDatasets"


async def _call(exchange: Exchange, method: str, **fields: Any) -> Any:
    try:
        request = getattr(trigger_pb2, f"{method}Request")(namespace=exchange.namespace, **fields)
    except (ValueError, TypeError):
        raise invalid("body", "", "value_error", "A value is out of range") from None
    return await exchange.call(_TRIGGERS + method, request)


def _backfill(dag_id: str, found: Any) -> views.Body:
    return {
        **dict.fromkeys(("dag_id", "dag_display_name"), dag_id),
        **dict.fromkeys(("created_at", "updated_at"), views.time(found.created_ms)),
        **dict.fromkeys(("dag_run_conf", "completed_at")),
        "id": found.id,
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
    start, end = (given[name] + "Z" * (len(given[name]) == len("2026-01-01T00:00:00")) for name in required[1:])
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
    return Reply(page_of(exchange, "backfills", [_backfill(dag_id, each) for each in found]))


def _asset(dataset: Any) -> views.Body:
    times = dict.fromkeys(("created_at", "updated_at"), views.time(dataset.last_write.time_ms))
    tasks = {"producing_tasks": dataset.writers, "consuming_tasks": dataset.readers}
    return {
        "id": zlib.crc32(dataset.name.encode()),
        "name": dataset.name,
        "uri": dataset.name,
        "group": "asset",
        **times,
        **{key: [{"dag_id": x.workflow, "task_id": x.step, **times} for x in steps] for key, steps in tasks.items()},
        **{key: [] for key in ("scheduled_dags", "aliases", "watchers")},
    }


async def list_assets(exchange: Exchange) -> Reply:
    request, found = lineage_pb2.ListDatasetsRequest(namespace=exchange.namespace), []
    while True:
        page = await exchange.call(_DATASETS, request)
        found += page.datasets
        request.page_token = page.next_page_token
        if not request.page_token:
            body = page_of(exchange, "assets", found)
            return Reply(body | {"assets": list(map(_asset, body["assets"]))})


async def _pools(exchange: Exchange) -> dict[str, views.Body]:
    return {
        each.name: {
            "name": each.name,
            "slots": each.slots if each.HasField("slots") else -1,
            "open_slots": max(each.slots - each.used_slots, 0) if each.HasField("slots") else -1,
            "scheduled_slots": each.waiting_tasks,
            "include_deferred": True,
            **dict.fromkeys(("occupied_slots", "running_slots"), each.used_slots),
            **dict.fromkeys(("queued_slots", "deferred_slots"), 0),
            **dict.fromkeys(("description", "team_name")),
        }
        for each in (await _call(exchange, "ListPools")).pools
    }


async def list_pools(exchange: Exchange) -> Reply:
    return Reply(page_of(exchange, "pools", list((await _pools(exchange)).values())))


async def get_pool(exchange: Exchange, name: str = "") -> Reply:
    name = name or exchange.variables["name"]
    if (found := (await _pools(exchange)).get(name)) is None:
        raise Refusal(404, f"The Pool with name: `{name[:250]}` was not found")
    return Reply(found)


async def put_pool(exchange: Exchange) -> Reply:
    types = {"name": str, "slots": int, "description": str, "include_deferred": bool}
    given = await parameters.body(exchange, types, required=("name", "slots"), fixed={"team_name": None})
    await _call(exchange, "PutPool", name=given["name"], slots=given["slots"])
    return Reply((await get_pool(exchange, given["name"])).body, 201)


async def delete_pool(exchange: Exchange) -> Reply:
    await _call(exchange, "DeletePool", name=(await get_pool(exchange)).body["name"])
    return Reply(status=204)


ROUTES: Final = (
    ForeignRoute("GET", "/api/v2/pools", _TRIGGERS + "ListPools", list_pools, PAGING),
    ForeignRoute("POST", "/api/v2/pools", _TRIGGERS + "PutPool", put_pool),
    ForeignRoute("GET", "/api/v2/pools/{name}", _TRIGGERS + "ListPools", get_pool),
    ForeignRoute("DELETE", "/api/v2/pools/{name}", _TRIGGERS + "DeletePool", delete_pool),
    ForeignRoute("GET", "/api/v2/backfills", _TRIGGERS + "ListBackfills", list_backfills, (*PAGING, "dag_id")),
    ForeignRoute("POST", "/api/v2/backfills", _TRIGGERS + "CreateBackfill", create_backfill),
    ForeignRoute("GET", "/api/v2/assets", _DATASETS, list_assets, PAGING),
)
