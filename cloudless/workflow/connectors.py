"""Implements what Camunda's connectors share: references to secrets, and expressions on a request or response."""

from __future__ import annotations

import re
from collections.abc import Mapping
from typing import Any, Final

from cloudless.workflow.expressions.context import Detached, ExpressionError
from cloudless.workflow.expressions.feel import interpreter
from cloudless.workflow.expressions.meter import Meter

REST_TASK: Final = "rest"  # a task type of the built-in worker
SECRET: Final = "connectors"  # noqa: S105  the secret whose keys `{{secrets.KEY}}` names
_REFERENCE: Final = re.compile(r"\{\{\s*secrets\.([\w.-]{1,200})\s*\}\}|^secrets\.([\w.-]{1,200})$", re.ASCII)


def secret_keys(text: str) -> set[str]:
    return {found[1] or found[2] for found in _REFERENCE.finditer(text)}


def with_secrets(value: Any, secrets: Mapping[str, str]) -> Any:
    """Fills the strings of a JSON value. A reference to another key stays text."""
    if isinstance(value, dict):
        return {name: with_secrets(item, secrets) for name, item in value.items()}
    if isinstance(value, list):
        return [with_secrets(item, secrets) for item in value]
    if isinstance(value, str):
        return _REFERENCE.sub(lambda found: secrets.get(found[1] or found[2], found[0]), value)
    return value


def evaluate(text: str, variables: Mapping[str, Any], now_ms: int) -> Any:
    """Evaluates an expression with these variables, or returns None if the text is empty. Raises ExpressionError."""
    return interpreter.evaluate(text, Detached(now_ms, variables), Meter()) if text else None


def result_variables(result: Mapping[str, object], *, variable: str, expression: str, now_ms: int) -> dict[str, object]:
    """Returns the variables that a connector passes to its process for a result. Raises ExpressionError."""
    mapped = evaluate(expression, {**result, "response": result}, now_ms)
    if mapped is not None and not isinstance(mapped, dict):
        raise ExpressionError("the result expression must give a context, such as {total: 1}")
    return ({variable: result} if variable else {}) | (mapped or {})
