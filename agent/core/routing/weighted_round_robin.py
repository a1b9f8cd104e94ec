"""Builds a smooth weighted round-robin order: an entry with a third of the weight gets about every third turn."""

import math
from collections.abc import Mapping
from typing import Final

TURNS_MAX: Final = 500  # an approximate limit; above it, shares are rounded by at most one turn, and never to zero


def turns[T](shares: Mapping[T, int]) -> tuple[T, ...]:
    """Repeats each key in proportion to its share, and omits keys with share 0. Equal shares get one turn each, in the
    order of the mapping."""
    unit = math.gcd(*shares.values())
    counts = {key: share // unit for key, share in shares.items() if share}
    whole, most = sum(counts.values()), max(TURNS_MAX, len(counts))
    if whole > most:
        counts = {key: max(1, count * most // whole) for key, count in counts.items()}
    # The midpoint of each turn in the interval from 0 to 1.
    places = [((turn + 0.5) / count, at) for at, count in enumerate(counts.values()) for turn in range(count)]
    keys = tuple(counts)
    return tuple(keys[at] for _, at in sorted(places))
