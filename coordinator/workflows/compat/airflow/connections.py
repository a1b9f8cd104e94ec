"""Serves the routes of connections, which are the keys of a secret. They can be written, and only their ids can be
read."""

import json
from collections.abc import Mapping
from typing import Any, Final

from cloudless.airflow_runtime import CONNECTIONS
from cloudless.api.v1 import secret_pb2
from cloudless.coordinator.rpc.gateway.foreign import Exchange, ForeignRoute, Reply
from cloudless.coordinator.workflows.compat.airflow import bulk, parameters
from cloudless.coordinator.workflows.compat.airflow.dags import call
from cloudless.coordinator.workflows.compat.airflow.parameters import PAGING, page_of
from cloudless.coordinator.workflows.compat.airflow.refusals import Refusal
from cloudless.errors import NotFound

_GET: Final = "SecretService/GetSecret"
_UPDATE: Final = "SecretService/UpdateSecret"
_ID: Final = "connection_id"
_REQUIRED: Final = (_ID, "conn_type")
_TEXTS: Final = (*_REQUIRED, "description", "host", "login", "schema", "password", "extra")
_TYPES: Final[dict[str, type]] = {**dict.fromkeys(_TEXTS, str), "port": int}


async def _ids(exchange: Exchange) -> list[str]:
    """Returns the ids of all connections. Raises Refusal if the path's connection is not among them."""
    try:
        entries = (await call(exchange, _GET, secret_pb2.GetSecretRequest(name=CONNECTIONS))).secret.entries
    except NotFound:
        entries = []
    found = [entry.key for entry in entries]
    if (name := exchange.variables.get("id")) and name not in found:
        raise Refusal(404, f"The Connection with connection_id: `{name[:250]}` was not found")
    return found


async def _store(exchange: Exchange, connections: Mapping[str, Mapping[str, Any]]) -> None:
    """Writes the connections as JSON keys of the connections secret, creating it if necessary."""
    data = {
        name: json.dumps({key: fields[key] for key in fields if key != _ID}).encode()
        for name, fields in connections.items()
    }
    try:
        await call(exchange, _UPDATE, secret_pb2.UpdateSecretRequest(name=CONNECTIONS, set_data=data))
    except NotFound:
        metadata = {"namespace": exchange.namespace, "name": CONNECTIONS}
        await exchange.call("SecretService/CreateSecret", secret_pb2.CreateSecretRequest(metadata=metadata, data=data))


def _shown(name: str) -> dict[str, Any]:
    """Returns a connection's body with only its id; the type is `secret` and all else is null."""
    return dict.fromkeys((*_TYPES, "team_name")) | {_ID: name, "conn_type": "secret"}


async def list_connections(exchange: Exchange) -> Reply:
    return Reply(page_of(exchange, "connections", list(map(_shown, await _ids(exchange)))))


async def get_connection(exchange: Exchange) -> Reply:
    """Answers with the connection's id and none of its values, after looking up the stored ids."""
    await _ids(exchange)
    return Reply(_shown(exchange.variables["id"]))


async def put_connection(exchange: Exchange) -> Reply:
    """Creates a connection, or replaces the one in the path as a whole."""
    body = await exchange.json()
    given = parameters.fields_of(body, _TYPES, required=_REQUIRED, fixed={"team_name": None})
    name, is_new = given[_ID], "id" not in exchange.variables
    if name in await _ids(exchange) and is_new:
        raise Refusal(409, f"The Connection with connection_id: `{name}` already exists")
    if exchange.variables.get("id", name) != name:
        raise Refusal(400, "The connection_id in the body differs from the one in the path")
    if given["conn_type"] == "secret":  # a client that writes back what it has read would erase the connection
        raise Refusal(400, "A connection cannot be read, and is replaced as a whole: give all its fields")
    if not is_new and (omitted := ", ".join(key for key in _TYPES if key not in (*body, "description"))):
        raise Refusal(400, f"A connection is replaced as a whole: also give {omitted}, with null for none")
    await _store(exchange, {name: given})
    return Reply(_shown(name), 201 if is_new else 200)


async def import_connections(exchange: Exchange) -> Reply:
    """Stores the connections that a bulk request creates in the secret, and answers with its results."""
    found, reply = await bulk.to_create(exchange, await _ids(exchange), _TYPES, _REQUIRED)
    if found:
        await _store(exchange, found)
    return reply


async def delete_connection(exchange: Exchange) -> Reply:
    await _ids(exchange)
    request = secret_pb2.UpdateSecretRequest(name=CONNECTIONS, remove_keys=[exchange.variables["id"]])
    await call(exchange, _UPDATE, request)
    return Reply(status=204)


ROUTES: Final = (
    ForeignRoute("GET", "/api/v2/connections", _GET, list_connections, PAGING),
    ForeignRoute("POST", "/api/v2/connections", _UPDATE, put_connection),
    ForeignRoute("PATCH", "/api/v2/connections", _UPDATE, import_connections),
    ForeignRoute("GET", "/api/v2/connections/{id}", _GET, get_connection),
    ForeignRoute("PATCH", "/api/v2/connections/{id}", _UPDATE, put_connection),
    ForeignRoute("DELETE", "/api/v2/connections/{id}", _UPDATE, delete_connection),
)
