"""Applies the defaults of a run's input."""

from __future__ import annotations

from cloudless.workflow.engine.values import json_values


def defaults_of(schema: object) -> dict[str, object]:
    """Returns the `default` of each top-level property of a JSON Schema."""
    properties = schema.get("properties", {}) if isinstance(schema, dict) else {}
    return {
        name: field["default"] for name, field in properties.items() if isinstance(field, dict) and "default" in field
    }


def with_defaults(given: str, *, defaults: str) -> str:
    """Adds the missing fields to null or an object. `defaults` is JSON or empty. Raises InvalidArgument (too large)."""
    if not defaults or not (given == json_values.NULL or given.startswith("{")):
        return given
    return json_values.checked(json_values.decode(defaults) | (json_values.decode(given) or {}), "the input")
