"""Memoizes values derived from immutable objects, keyed by object identity.

Comparing two objects with many fields costs more than most of the derivations, and a recurring value recurs as the same
object (`api.v1.convert` interns equal specs).
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Final, TypeVar

T = TypeVar("T")
A = TypeVar("A")

# The cache is small, because it may hold the last reference to large objects.
KEPT: Final = 64


def remembered(function: Callable[[T], A]) -> Callable[[T], A]:
    """Caches the latest results of the pure `function` by the identity of its argument. The cache holds a reference to
    each argument, so that its `id` cannot be reused."""
    answers: dict[int, tuple[T, A]] = {}

    def answer(value: T) -> A:
        """Returns the cached result for this object, computing it on a miss."""
        try:
            return answers[id(value)][1]
        except KeyError:
            pass
        found = function(value)
        if len(answers) >= KEPT:
            answers.clear()
        answers[id(value)] = (value, found)
        return found

    return answer
