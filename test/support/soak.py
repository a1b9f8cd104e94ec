"""Scales the repetitions of randomised tests: a fifth by default, and all of them with SOAK=1 (`make soak`).

A test states its full count. `test/conftest.py` scales the `max_examples` of every Hypothesis test, and a test that
loops over seeds calls `repetitions` itself.
"""

from __future__ import annotations

import os
import random
from collections.abc import Iterable, Sequence
from typing import Any, Final

import pytest

_DIVISOR: Final = 5
_GATE_SEED: Final = 1  # with it, the single round of a partition and of a full disk hits the leader


def repetitions(full: int, *, at_least: int = 1) -> int:
    """How many of `full` seeds, rounds or examples to run now."""
    if os.environ.get("SOAK"):
        return full
    return min(full, max(at_least, full // _DIVISOR))


def variations(values: Iterable[Any], *, gate: int = 1) -> list[Any]:
    """Values for `parametrize`. The gate runs the first `gate` of them, and the soak all."""
    return [pytest.param(value, marks=pytest.mark.soak if at >= gate else ()) for at, value in enumerate(values)]


def table(rows: Iterable[Any], columns: Sequence[Any]) -> list[Any]:
    """Each pair, for `parametrize`. The gate runs every third diagonal, and the soak all. With at least three rows and
    columns, the gate therefore covers each row and each column."""
    return [
        pytest.param(row, column, marks=pytest.mark.soak if (down + across) % 3 else ())
        for down, row in enumerate(rows)
        for across, column in enumerate(columns)
    ]


def chaos_seed() -> int:
    """CHAOS_SEED if it is set. Otherwise a random seed for the long runs, and always the same one for the gate."""
    if "CHAOS_SEED" in os.environ:
        return int(os.environ["CHAOS_SEED"])
    is_long = os.environ.get("SOAK") or os.environ.get("CHAOS_ROUNDS")
    return random.SystemRandom().randrange(2**32) if is_long else _GATE_SEED
