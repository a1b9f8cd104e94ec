"""Scales the repetitions of randomised tests: a fifth by default, and all of them with SOAK=1 (`make soak`).

A test states its full count. `test/conftest.py` scales the `max_examples` of every Hypothesis test, and a test that
loops over seeds calls `repetitions` itself.
"""

from __future__ import annotations

import os
from typing import Final

_DIVISOR: Final = 5


def repetitions(full: int, *, at_least: int = 1) -> int:
    """How many of `full` seeds, rounds or examples to run now."""
    if os.environ.get("SOAK"):
        return full
    return min(full, max(at_least, full // _DIVISOR))
