"""The routes of variables and connections, which are the keys of a config map and of a secret."""

from __future__ import annotations

from typing import Any, Final

from cloudless.airflow_runtime import CONNECTIONS, VARIABLES
from cloudless.api.v1 import configmap_pb2, secret_pb2
from cloudless.coordinator.rpc.gateway.foreign import Exchange, ForeignRoute, Reply
from cloudless.coordinator.workflows.compat.airflow import parameters
from cloudless.coordinator.workflows.compat.airflow.dags import call
from cloudless.coordinator.workflows.compat.airflow.parameters import PAGING, page_of
from cloudless.coordinator.workflows.compat.airflow.refusals import Refusal
from cloudless.errors import NotFound
from cloudless.workflow.engine.values import json_values

_GET: Final = "ConfigMapService/GetConfigMap"
_PUT: Final = "ConfigMapService/PutConfigMap"
_LIST_KEYS: Final = "SecretService/GetSecret"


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
    types = {"key": str, "value": object, "description": str}
    given = await parameters.body(exchange, types, required=("key", "value"), fixed={"team_name": None})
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
    found.spec.data[key] = value if isinstance(value, str) else json_values.checked(value, "value")
    await _store(exchange, found)
    return Reply(_variable(found, key), 201 if is_new else 200)


async def delete_variable(exchange: Exchange) -> Reply:
    found = await _stored(exchange)
    del found.spec.data[exchange.variables["key"]]
    await _store(exchange, found)
    return Reply(status=204)


async def list_connections(exchange: Exchange) -> Reply:
    """Only their ids: the rest is a secret's value."""
    try:
        entries = (await call(exchange, _LIST_KEYS, secret_pb2.GetSecretRequest(name=CONNECTIONS))).secret.entries
    except NotFound:
        entries = []
    hidden = dict.fromkeys(("description", "host", "login", "schema", "port", "password", "extra", "team_name"))
    listed = [{"connection_id": each.key, "conn_type": "secret", **hidden} for each in entries]
    return Reply(page_of(exchange, "connections", listed))


ROUTES: Final = (
    ForeignRoute("GET", "/api/v2/variables", _GET, list_variables, PAGING),
    ForeignRoute("POST", "/api/v2/variables", _PUT, put_variable),
    ForeignRoute("GET", "/api/v2/variables/{key}", _GET, get_variable),
    ForeignRoute("PATCH", "/api/v2/variables/{key}", _PUT, put_variable),
    ForeignRoute("DELETE", "/api/v2/variables/{key}", _PUT, delete_variable),
    ForeignRoute("GET", "/api/v2/connections", _LIST_KEYS, list_connections, PAGING),
)
