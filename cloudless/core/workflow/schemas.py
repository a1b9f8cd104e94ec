"""Checks values against JSON Schema 2020-12."""

from __future__ import annotations

from cloudless.core.workflow import json_values


def violation(schema: str, value: str) -> str | None:
    """Why the value does not match the schema, or None. Both are canonical JSON."""
    from jsonschema import Draft202012Validator
    from referencing import Registry

    validator = Draft202012Validator(json_values.decode(schema), registry=Registry())
    error = next(validator.iter_errors(json_values.decode(value)), None)
    return None if error is None else f"{error.json_path} violates {error.validator}"
