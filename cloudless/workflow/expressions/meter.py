"""Counts the work of one evaluation, and stops it at a limit."""

from __future__ import annotations

import math
from collections.abc import Callable
from typing import Any, Final

from cloudless.core import allowance
from cloudless.workflow.expressions.context import ExpressionError

COST_MAX: Final = 300_000  # in the unit of `Context.charge`
CHARS_PER_COST: Final = 64  # so the text that one evaluation makes is bounded too
RESULT_CHARS_MAX: Final = 2**20
DEPTH_MAX: Final = 100
_REPORT_EVERY: Final = 32


class LimitExceeded(ExpressionError):
    """No operator of a language absorbs this error."""


class Meter:
    __slots__ = ("_reported", "_result_chars", "cost", "limit", "patterns")

    def __init__(self, limit: int = COST_MAX) -> None:
        self.cost, self.limit = 0, limit
        self.patterns: dict[str, Any] = {}  # compiled and paid for
        self._result_chars = self._reported = 0

    def spend(self, cost: int) -> None:
        """Counts work before it is done. Raises LimitExceeded beyond the limit."""
        self.cost += cost
        if self.cost > self.limit:
            self.cost = self.limit + 1
            raise LimitExceeded(f"it needs more than {self.limit:,} operations; do this work in a job or a worker")
        if self.cost - self._reported > _REPORT_EVERY:
            allowance.spend(self.cost - self._reported)
            self._reported = self.cost

    def text(self, chars: int) -> None:
        """Charges for processing this many characters."""
        self.spend(1 + chars // CHARS_PER_COST)

    def descend(self, depth: int) -> int:
        """Returns `depth` plus one. Raises LimitExceeded beyond DEPTH_MAX."""
        if depth >= DEPTH_MAX:
            raise LimitExceeded(f"a value is nested more than {DEPTH_MAX} levels deep")
        return depth + 1

    def json(self, value: Any, convert: Callable[[Any], Any], depth: int = 0) -> Any:
        """Returns the value as JSON data; `convert` is for a language's own types. A part that the value holds many
        times counts each time, as it will when it is encoded."""
        kind = type(value)
        if kind is str:
            self._result_chars += len(value)
            if self._result_chars > RESULT_CHARS_MAX:
                raise LimitExceeded("the result has more than 1 MiB of text; put large data into a bucket")
            return value
        if kind is list:
            self.spend(1 + len(value))
            depth = self.descend(depth)
            return [self.json(item, convert, depth) for item in value]
        if kind is dict:
            self.spend(1 + len(value))
            depth = self.descend(depth)
            if not all(type(key) is str for key in value):
                raise ExpressionError("the keys of a JSON object must be strings")
            return {self.json(key, convert): self.json(item, convert, depth) for key, item in value.items()}
        if kind is float and not math.isfinite(value):
            raise ExpressionError("the result is infinite or not a number, which JSON cannot hold")
        if kind is int and value.bit_length() > 64:
            self.spend(value.bit_length() // 16)
        if value is None or kind in (bool, int, float):
            return value
        return self.json(convert(value), convert, depth)
