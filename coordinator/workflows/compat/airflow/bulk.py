"""Parses the bulk requests of `airflowctl KIND import`."""

from collections.abc import Collection
from typing import Any, Final

from cloudless.coordinator.rpc.gateway.foreign import Exchange, Reply
from cloudless.coordinator.workflows.compat.airflow import parameters
from cloudless.coordinator.workflows.compat.airflow.refusals import invalid, unsupported

ENTITIES_MAX: Final = 1000


async def to_create(
    exchange: Exchange, existing: Collection[str], types: dict[str, type], required: tuple[str, ...]
) -> tuple[dict[str, Any], Reply]:
    """Returns the entities to store, by their first required field, and the reply for when they are stored."""
    match (await parameters.body(exchange, {"actions": list}, required=("actions",)))["actions"]:
        case [{"action": "create", "entities": list(entities)} as action] if len(entities) <= ENTITIES_MAX:
            on_existence = action.get("action_on_existence") or "fail"
        case _:
            raise unsupported("body", "actions", f"give one action `create` with at most {ENTITIES_MAX} entities")
    if on_existence not in ("fail", "skip", "overwrite"):
        raise invalid("body", "action_on_existence", "enum", "Input should be 'fail', 'skip' or 'overwrite'")
    if not all(isinstance(entity, dict) for entity in entities):
        raise invalid("body", "entities", "dict_type", "Input should be a valid dict")
    checked = (parameters.fields_of(entity, types, required=required, fixed={"team_name": None}) for entity in entities)
    found, errors = {entity[required[0]]: entity for entity in checked}, []
    if on_existence == "skip":
        found = {name: entity for name, entity in found.items() if name not in existing}
    elif on_existence == "fail" and (taken := sorted(found.keys() & existing)):
        found, errors = {}, [{"error": f"These already exist: {', '.join(taken)}", "status_code": 409}]
    return found, Reply({"create": {"success": list(found), "errors": errors}})
