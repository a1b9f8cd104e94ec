"""Formats durations and counts for messages."""

from __future__ import annotations

import itertools
from collections.abc import Sequence
from typing import Final

_UNITS: Final = (("d", 86_400_000), ("h", 3_600_000), ("m", 60_000), ("s", 1000))


def span(ms: int) -> str:
    """Formats a duration, rounded down to at most two units. The second is omitted once the first reaches 10."""
    if ms < 1000:
        return "0s"
    for (unit, size), (finer, finer_size) in itertools.pairwise(_UNITS):
        count, rest = divmod(ms, size)
        if count:
            second = rest // finer_size
            return f"{count}{unit}{second}{finer}" if second and count < 10 else f"{count}{unit}"
    return f"{ms // 1000}s"


def counted(count: int, noun: str, plural: str = "") -> str:
    """Returns the count with thousands separators, followed by the singular or plural noun."""
    return f"{count:,} {noun if count == 1 else plural or noun + 's'}"


def listed(names: Sequence[str], most: int = 10) -> str:
    """Joins the first `most` names, and counts the rest: `a, b and 3 more`."""
    return ", ".join(names[:most]) + (f" and {len(names) - most} more" if len(names) > most else "")
