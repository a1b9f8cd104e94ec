"""Memoizes values derived from immutable objects, keyed by object identity.

Comparing two objects with many fields costs more than most of the derivations, and a recurring value recurs as the same
object (`api.v1.convert` interns equal specs).
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Final, TypeVar

T = TypeVar("T")
A = TypeVar("A")

# Few: what is kept may be large, and may be nowhere else any more.
KEPT: Final = 64


def remembered(function: Callable[[T], A]) -> Callable[[T], A]:
    """`function` with its last answers. With them it keeps what was asked about, whose identity is its own for as long.
    `function` is pure, so that nobody can tell an answer that was kept from one that is found anew."""
    answers: dict[int, tuple[T, A]] = {}

    def answer(value: T) -> A:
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
