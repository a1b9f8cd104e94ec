"""The routes of variables, which are the keys of a config map."""

from __future__ import annotations

from typing import Any, Final

from cloudless.airflow_runtime import VARIABLES
from cloudless.api.v1 import configmap_pb2
from cloudless.coordinator.rpc.gateway.foreign import Exchange, ForeignRoute, Reply
from cloudless.coordinator.workflows.compat.airflow import bulk, parameters
from cloudless.coordinator.workflows.compat.airflow.dags import call
from cloudless.coordinator.workflows.compat.airflow.parameters import PAGING, page_of
from cloudless.coordinator.workflows.compat.airflow.refusals import Refusal
from cloudless.errors import NotFound
from cloudless.workflow.engine.values import json_values

_GET: Final = "ConfigMapService/GetConfigMap"
_PUT: Final = "ConfigMapService/PutConfigMap"
_TYPES: Final = {"key": str, "value": object, "description": str}


async def _stored(exchange: Exchange) -> Any:
    """Raises Refusal if it lacks the path's variable."""
    try:
        found = (await call(exchange, _GET, configmap_pb2.GetConfigMapRequest(name=VARIABLES))).configmap
    except NotFound:
        found = configmap_pb2.ConfigMap(metadata={"namespace": exchange.namespace, "name": VARIABLES})
    if (key := exchange.variables.get("key")) and key not in found.spec.data:
        raise Refusal(404, f"The Variable with key: `{key[:250]}` was not found")
    return found


async def _store(exchange: Exchange, new: Any) -> None:
    request = configmap_pb2.PutConfigMapRequest(metadata=new.metadata, spec=new.spec, expected_revision=new.revision)
    await exchange.call(_PUT, request)


def _variable(found: Any, key: str) -> dict[str, Any]:
    return {"key": key, "value": found.spec.data[key], "is_encrypted": False, "description": None, "team_name": None}


async def list_variables(exchange: Exchange) -> Reply:
    found = await _stored(exchange)
    return Reply(page_of(exchange, "variables", [_variable(found, key) for key in sorted(found.spec.data)]))


async def get_variable(exchange: Exchange) -> Reply:
    return Reply(_variable(await _stored(exchange), exchange.variables["key"]))


async def put_variable(exchange: Exchange) -> Reply:
    given = await parameters.body(exchange, _TYPES, required=("key", "value"), fixed={"team_name": None})
    found, key, value, is_new = (
        await _stored(exchange),
        given["key"],
        given.get("value"),
        "key" not in exchange.variables,
    )
    if is_new and key in found.spec.data:
        raise Refusal(409, f"The Variable with key: `{key}` already exists")
    if exchange.variables.get("key", key) != key:
        raise Refusal(400, "The key in the body differs from the one in the path")
    found.spec.data[key] = _text(value)
    await _store(exchange, found)
    return Reply(_variable(found, key), 201 if is_new else 200)


async def delete_variable(exchange: Exchange) -> Reply:
    found = await _stored(exchange)
    del found.spec.data[exchange.variables["key"]]
    await _store(exchange, found)
    return Reply(status=204)


async def import_variables(exchange: Exchange) -> Reply:
    found = await _stored(exchange)
    new, reply = await bulk.to_create(exchange, found.spec.data, _TYPES, ("key", "value"))
    if new:
        found.spec.data.update({key: _text(each.get("value")) for key, each in new.items()})
        await _store(exchange, found)
    return reply


def _text(value: Any) -> str:
    return value if isinstance(value, str) else json_values.checked(value, "value")


ROUTES: Final = (
    ForeignRoute("GET", "/api/v2/variables", _GET, list_variables, PAGING),
    ForeignRoute("POST", "/api/v2/variables", _PUT, put_variable),
    ForeignRoute("GET", "/api/v2/variables/{key}", _GET, get_variable),
    ForeignRoute("PATCH", "/api/v2/variables/{key}", _PUT, put_variable),
    ForeignRoute("DELETE", "/api/v2/variables/{key}", _PUT, delete_variable),
    ForeignRoute("PATCH", "/api/v2/variables", _PUT, import_variables),
)
