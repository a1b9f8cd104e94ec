"""Interrupts a pure computation that is too long for the event loop, so that its caller can repeat it in a thread.

Code whose work depends on a user's input calls `spend` before that work. Outside `Allowance.call`, `spend` does
nothing, so a result never depends on the allowance. A unit is one operation of an expression: one to five microseconds.
"""

from __future__ import annotations

from collections.abc import Callable
from contextvars import ContextVar
from typing import Final, TypeVar

T = TypeVar("T")

UNITS: Final = 3000


class Exceeded(BaseException):
    """Signals that the allowance is spent. It is no Exception, so handlers below `Allowance.call` do not catch it."""


class Allowance:
    __slots__ = ("spent", "units")

    def __init__(self, units: int = UNITS) -> None:
        self.units, self.spent = units, 0

    def call(self, function: Callable[[], T]) -> T:
        """Calls `function` under this allowance. Raises Exceeded once all calls together would spend more than
        `units`."""
        token = _CURRENT.set(self)
        try:
            return function()
        finally:
            _CURRENT.reset(token)


_CURRENT: Final[ContextVar[Allowance | None]] = ContextVar("allowance", default=None)
_IN_BACKGROUND: Final = ContextVar("in_background", default=False)


def in_background(function: Callable[[], T]) -> T:
    """Calls `function` with `is_background` set. For the thread that repeats a computation."""
    token = _IN_BACKGROUND.set(True)
    try:
        return function()
    finally:
        _IN_BACKGROUND.reset(token)


def is_background() -> bool:
    """Returns whether this runs within `in_background`. There, prefer slow Python code to one long C call, which would
    block the event loop."""
    return _IN_BACKGROUND.get()


def spend(units: int) -> None:
    """Charges `units` to the current allowance, if there is one. Raises Exceeded if too few are left."""
    if (allowance := _CURRENT.get()) is not None:
        if allowance.spent + units > allowance.units:
            raise Exceeded
        allowance.spent += units
