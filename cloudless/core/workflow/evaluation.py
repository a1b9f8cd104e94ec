"""Evaluates the values of a graph."""

from __future__ import annotations

from typing import Any

from cloudless.core.workflow import json_values
from cloudless.core.workflow.context import Context, ExpressionError
from cloudless.core.workflow.graph import Language, Value


def evaluate(value: Value, context: Context) -> Any:
    """A JSON value. Raises ExpressionError."""
    if value.language is Language.JSON:
        return json_values.decode(value.text)
    raise ExpressionError(f"{value.language} is not supported")


def holds(value: Value, context: Context) -> bool:
    """Evaluates a condition. Raises ExpressionError."""
    result = evaluate(value, context)
    if not isinstance(result, bool):
        raise ExpressionError("the condition is neither true nor false")
    return result
