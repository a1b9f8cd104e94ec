"""Checks values against JSON Schema 2020-12."""

from __future__ import annotations

from cloudless.core.workflow import json_values
from cloudless.core.workflow.context import ExpressionError


def violation(schema: str, value: str) -> str | None:
    """Why the value does not match the schema, or None. Both are canonical JSON."""
    from jsonschema import Draft202012Validator
    from referencing import Registry

    validator = Draft202012Validator(json_values.decode(schema), registry=Registry())
    error = next(validator.iter_errors(json_values.decode(value)), None)
    return None if error is None else f"{error.json_path} violates {error.validator}"


def check(schema: object) -> str:
    """The canonical text of a schema. Raises ExpressionError."""
    from jsonschema import Draft202012Validator, SchemaError

    try:
        Draft202012Validator.check_schema(schema)
    except SchemaError as error:
        raise ExpressionError(f"{error.json_path} is not valid in JSON Schema 2020-12") from None
    return json_values.encode(schema)
