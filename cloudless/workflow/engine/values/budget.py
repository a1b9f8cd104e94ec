"""Bounds the work of checking all expressions and schemas of one definition."""

from __future__ import annotations

from collections.abc import Callable, Hashable
from typing import Any, Final, TypeVar

from cloudless.workflow.expressions.context import ExpressionError

_T = TypeVar("_T")
COST_MAX: Final = 3_000_000  # in the unit of `Context.charge`


class OverBudget(Exception):
    def __init__(self) -> None:
        super().__init__("checking the expressions and schemas needs too much work")


class Budget:
    """Counts the cost of checks. The count follows from the definition alone, whatever the caches hold."""

    def __init__(self) -> None:
        self._cost = 0
        self._checked: dict[Hashable, tuple[Any, str]] = {}  # the result, or the problem

    def spend(self, cost: int) -> None:
        """Adds the cost, and raises OverBudget once the total exceeds the limit."""
        self._cost += cost
        if self._cost > COST_MAX:
            raise OverBudget

    def check(self, key: Hashable, check: Callable[[], tuple[_T, int]], *, failure_cost: int) -> _T:
        """Calls `check`, which returns a result and its cost, once for each key. Raises its error, or OverBudget."""
        if key not in self._checked:
            try:
                found, cost = check()
                self._checked[key] = found, ""
            except ExpressionError as error:
                cost, self._checked[key] = failure_cost, (None, str(error))
            self.spend(cost)
        found, problem = self._checked[key]
        if problem:
            raise ExpressionError(problem)
        return found
