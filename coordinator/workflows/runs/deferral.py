"""Lets a decision continue after a computation that was too long for the event loop.

The decision is abandoned with `Deferred`, the computation runs in a thread, and the decision is made again from its
start. This time it finds in its `Memo` the results that it had got so far, and the new one.
"""

import asyncio
from collections.abc import Callable
from dataclasses import dataclass, field
from typing import Any

from cloudless.errors import CloudlessError
from cloudless.workflow.expressions.context import ExpressionError


class Deferred(BaseException):
    """Abandons a decision for a long computation. `work` takes the current time, and `key` stands for its other inputs.
    `run_id` is the run that it advances, or 0."""

    def __init__(self, key: tuple[object, ...], work: Callable[[int], object], run_id: int) -> None:
        self.key, self.work, self.run_id = key, work, run_id


class Held(BaseException):
    """Interrupts a decision because a deferred computation uses the run, and changing it now would waste that."""

    def __init__(self, run_id: int) -> None:
        self.run_id = run_id


@dataclass(frozen=True, slots=True)
class Result:
    key: tuple[Any, ...]
    value: Any = None
    error: Exception | None = None

    def get(self) -> object:
        """Returns the computed value, or raises the error that the computation ended with."""
        if self.error is not None:
            raise self.error
        return self.value


def result_of(deferred: Deferred, now_ms: int) -> Result:
    """Runs the deferred work, and returns its value or error as a `Result`."""
    try:
        return Result(deferred.key, deferred.work(now_ms))
    except (CloudlessError, ExpressionError) as error:
        return Result(deferred.key, error=error.with_traceback(None))


@dataclass(slots=True, eq=False)
class Memo:
    results: list[Result] = field(default_factory=list)
    run_ids: list[int] = field(default_factory=list)  # drawn for this decision, because a start's result has its id
    ended: asyncio.Event = field(default_factory=asyncio.Event)

    def find(self, key: tuple[object, ...]) -> Result | None:
        return next((result for result in self.results if result.key == key), None)
