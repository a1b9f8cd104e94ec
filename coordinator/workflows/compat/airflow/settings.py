"""Serves the routes of variables, which are the keys of a config map. A key of the secret with the same name has
precedence in tasks, so it is changed there. It cannot be read."""

from collections.abc import Callable, Mapping
from contextlib import suppress
from typing import Any, Final

from cloudless.airflow_runtime import VARIABLES
from cloudless.airflow_runtime.names import variable_key, variable_name
from cloudless.api.v1 import configmap_pb2, secret_pb2
from cloudless.coordinator.rpc.gateway.foreign import Exchange, ForeignRoute, Reply
from cloudless.coordinator.workflows.compat.airflow import bulk, parameters
from cloudless.coordinator.workflows.compat.airflow.dags import call
from cloudless.coordinator.workflows.compat.airflow.parameters import PAGING, page_of
from cloudless.coordinator.workflows.compat.airflow.refusals import Refusal
from cloudless.errors import Conflict, NotFound
from cloudless.workflow.engine.values import json_values

_GET: Final = "ConfigMapService/GetConfigMap"
_PUT: Final = "ConfigMapService/PutConfigMap"
_TYPES: Final = {"key": str, "value": object, "description": str}
_NAME: Final = "key_path"
_TRIES: Final = 32


async def _stored(exchange: Exchange) -> Any:
    """Returns the config map of variables, or an empty one."""
    try:
        return (await call(exchange, _GET, configmap_pb2.GetConfigMapRequest(name=VARIABLES))).configmap
    except NotFound:
        return configmap_pb2.ConfigMap(metadata={"namespace": exchange.namespace, "name": VARIABLES})


async def _secret_keys(exchange: Exchange) -> set[str]:
    """Returns the keys of the variables secret, or an empty set if it does not exist."""
    try:
        found = await call(exchange, "SecretService/GetSecret", secret_pb2.GetSecretRequest(name=VARIABLES))
    except NotFound:
        return set()
    return {entry.key for entry in found.secret.entries}


async def _change(exchange: Exchange, decide: Callable[[set[str]], Mapping[str, str | None]]) -> set[str]:
    """Changes variables in the config map and the secret, and returns the secret's keys. `decide` gets the existing
    names and returns new values by name, with None to delete. It is called again if another writer came first."""
    for _ in range(_TRIES):
        found, hidden = await _stored(exchange), await _secret_keys(exchange)
        decided = decide(set(map(variable_name, (*found.spec.data, *hidden))))
        changes = {variable_key(name): value for name, value in decided.items()}
        with suppress(Conflict):
            await _store(
                exchange, found, {key: value for key, value in changes.items() if key not in hidden or value is None}
            )
            break
    else:
        raise Refusal(409, "The variables are being changed by others; repeat the request")
    if keys := sorted(hidden & changes.keys()):
        kept = {key: value.encode() for key in keys if (value := changes[key]) is not None}
        request = secret_pb2.UpdateSecretRequest(name=VARIABLES, set_data=kept, remove_keys={*keys} - {*kept})
        await call(exchange, "SecretService/UpdateSecret", request)
    return hidden


async def _store(exchange: Exchange, old: Any, changes: Mapping[str, str | None]) -> None:
    """Writes the changes to the variables config map; a value of `None` removes its key."""
    data = {key: value for key, value in {**old.spec.data, **changes}.items() if value is not None}
    if data != dict(old.spec.data):
        request = configmap_pb2.PutConfigMapRequest(
            metadata=old.metadata, spec=old.spec, expected_revision=old.revision
        )
        request.spec.data.clear()
        request.spec.data.update(data)
        await exchange.call(_PUT, request)


def _missing(name: str) -> Refusal:
    return Refusal(404, f"The Variable with key: `{name[:250]}` was not found")


def _variable(name: str, value: str, *, hidden: bool = False) -> dict[str, Any]:
    shown = "***" if hidden else value
    return {"key": name, "value": shown, "is_encrypted": hidden, "description": None, "team_name": None}


async def list_variables(exchange: Exchange) -> Reply:
    """Answers with a page of the config map's variables by name, without those of the secret."""
    found = sorted((variable_name(key), value) for key, value in (await _stored(exchange)).spec.data.items())
    return Reply(page_of(exchange, "variables", [_variable(*pair) for pair in found]))


async def get_variable(exchange: Exchange) -> Reply:
    """Answers with the variable from the config map, or refuses it as missing."""
    name = exchange.variables[_NAME]
    if (value := (await _stored(exchange)).spec.data.get(variable_key(name))) is None:
        raise _missing(name)
    return Reply(_variable(name, value))


async def put_variable(exchange: Exchange) -> Reply:
    """Creates a variable, or updates the one in the path; refuses a duplicate or a missing one."""
    given = await parameters.body(exchange, _TYPES, required=("key", "value"), fixed={"team_name": None})
    name, value, is_new = given["key"], _text(given.get("value")), _NAME not in exchange.variables
    if exchange.variables.get(_NAME, name) != name:
        raise Refusal(400, "The key in the body differs from the one in the path")

    def decide(existing: set[str]) -> dict[str, str]:
        """Returns the variable to write, or refuses to create an existing or update a missing one."""
        if is_new and name in existing:
            raise Refusal(409, f"The Variable with key: `{name}` already exists")
        if not is_new and name not in existing:
            raise _missing(name)
        return {name: value}

    hidden = variable_key(name) in await _change(exchange, decide)
    return Reply(_variable(name, value, hidden=hidden), 201 if is_new else 200)


async def delete_variable(exchange: Exchange) -> Reply:
    name = exchange.variables[_NAME]

    def decide(existing: set[str]) -> dict[str, None]:
        """Returns the change that removes the variable, or raises a 404 refusal if it is missing."""
        if name not in existing:
            raise _missing(name)
        return {name: None}

    await _change(exchange, decide)
    return Reply(status=204)


async def import_variables(exchange: Exchange) -> Reply:
    """Writes the variables of a bulk request, and answers with its results."""
    keys = (*(await _stored(exchange)).spec.data, *await _secret_keys(exchange))
    new, reply = await bulk.to_create(exchange, set(map(variable_name, keys)), _TYPES, ("key", "value"))
    await _change(exchange, lambda _: {name: _text(entity.get("value")) for name, entity in new.items()})
    return reply


def _text(value: Any) -> str:
    return value if isinstance(value, str) else json_values.checked(value, "value")


ROUTES: Final = (
    ForeignRoute("GET", "/api/v2/variables", _GET, list_variables, PAGING),
    ForeignRoute("POST", "/api/v2/variables", _PUT, put_variable),
    ForeignRoute("GET", "/api/v2/variables/{key_path}", _GET, get_variable),
    ForeignRoute("PATCH", "/api/v2/variables/{key_path}", _PUT, put_variable),
    ForeignRoute("DELETE", "/api/v2/variables/{key_path}", _PUT, delete_variable),
    ForeignRoute("PATCH", "/api/v2/variables", _PUT, import_variables),
)
