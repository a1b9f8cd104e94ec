"""Builds a smooth weighted round-robin order: an entry with a third of the weight gets about every third turn."""

from __future__ import annotations

import math
from collections.abc import Mapping
from typing import Final, TypeVar

T = TypeVar("T")

TURNS_MAX: Final = 500  # about; beyond, shares are rounded, each by one turn at most, and none to nothing


def turns(shares: Mapping[T, int]) -> tuple[T, ...]:
    """Each key as often as its share says in proportion to the others; what has none is left out. Equal shares have one
    turn each, in the order of the mapping."""
    unit = math.gcd(*shares.values())
    counts = {key: share // unit for key, share in shares.items() if share}
    whole, most = sum(counts.values()), max(TURNS_MAX, len(counts))
    if whole > most:
        counts = {key: max(1, count * most // whole) for key, count in counts.items()}
    # The middle of each turn, on the way from 0 to 1.
    places = [((turn + 0.5) / count, at) for at, count in enumerate(counts.values()) for turn in range(count)]
    keys = tuple(counts)
    return tuple(keys[at] for _, at in sorted(places))
