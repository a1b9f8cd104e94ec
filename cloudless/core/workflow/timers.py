"""Computes when timers are due."""

from __future__ import annotations

from typing import Any

from cloudless.core import quantity
from cloudless.core.workflow.context import ExpressionError
from cloudless.core.workflow.graph import Timer


def due_ms(timer: Timer, value: Any, *, since_ms: int, fired: int) -> int | None:
    """When a timer that has fired `fired` times is due next, counted from `since_ms`; None: never again. Raises
    ExpressionError for a value that is no such timer."""
    if timer is not Timer.AFTER or not isinstance(value, str):
        raise ExpressionError("the value is not a duration")
    try:
        return None if fired else since_ms + quantity.parse_duration(value)
    except quantity.QuantityError:
        raise ExpressionError("the value is not a duration") from None


def check(timer: Timer, value: Any) -> None:
    """For compilers. Raises ExpressionError for a constant that is no such timer."""
    due_ms(timer, value, since_ms=0, fired=0)


def duration_ms(text: str) -> int:
    """Raises ExpressionError."""
    return due_ms(Timer.AFTER, text, since_ms=0, fired=0) or 0
