"""Reads the fields of a Camunda form (form-js) as a JSON Schema, so that a BPMN user task can ask for them."""

from __future__ import annotations

import json
from collections.abc import Mapping
from typing import Any, Final

from cloudless.resources.workflow.bpmn.files import form_of
from cloudless.resources.workflow.model import WorkflowSpec

_TYPES: Final = {
    **dict.fromkeys(("textfield", "textarea", "datetime"), "string"),
    **dict.fromkeys(("checklist", "taglist", "dynamiclist"), "array"),
    "number": "number",
    "checkbox": "boolean",
}
_DEPTH_MAX: Final = 16


def schema_text(spec: WorkflowSpec, headers: Mapping[str, str]) -> str:
    """JSON, with the fields in the form's order. Empty if the task has no readable form."""
    text = form_of(spec, headers)
    try:
        return json.dumps(schema_of(json.loads(text)), allow_nan=False) if text else ""
    except (ValueError, RecursionError):  # nothing has checked an embedded form
        return ""


def schema_of(form: Any) -> dict[str, Any]:
    schema: dict[str, Any] = {}
    _add_components(schema, form, [], 0)
    return schema


def _add_components(schema: dict[str, Any], owner: Any, path: list[str], depth: int) -> None:
    if depth > _DEPTH_MAX:
        return
    for each in _objects(owner, "components"):
        key = each.get("key") or each.get("path")
        own = [*path, *key.split(".")] if key and isinstance(key, str) else path
        if each.get("type") == "group":
            _add_components(schema, each, own, depth + 1)
        elif own is not path and len(own) <= _DEPTH_MAX and _is_input(each):
            _add_field(schema, own, each)


def _is_input(component: dict[str, Any]) -> bool:
    locked = component.get("disabled") is True or component.get("readonly") is True
    return not locked and component.get("type") not in ("button", "expression")


def _add_field(schema: dict[str, Any], path: list[str], component: dict[str, Any]) -> None:
    rules = component.get("validate")
    required = isinstance(rules, dict) and rules.get("required") and not component.get("conditional")
    for name in path:
        if required and name not in schema.setdefault("required", []):
            schema["required"].append(name)
        schema = schema.setdefault("properties", {}).setdefault(name, {})
    kind = str(component.get("type"))
    choices = [each.get("value") for each in _objects(component, "values")] if kind in ("radio", "select") else []
    found = {"type": _TYPES.get(kind), "enum": choices, "title": component.get("label")}
    found["description"] = component.get("description")
    schema.update({name: value for name, value in found.items() if value})


def _objects(owner: Any, name: str) -> list[dict[str, Any]]:
    items = owner.get(name) if isinstance(owner, dict) else None
    return [each for each in items if isinstance(each, dict)] if isinstance(items, list) else []
