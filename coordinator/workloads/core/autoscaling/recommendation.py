"""Computes the replica count at which one metric would meet its target."""

from collections.abc import Sequence
from dataclasses import dataclass
from fractions import Fraction
from math import ceil
from typing import Final

TOLERANCE: Final = Fraction(1, 10)  # a ratio of use to target that is this near to 1 changes nothing


@dataclass(frozen=True, slots=True)
class Reading:
    """Holds one replica's use and request of a resource."""

    used: int | None  # None: it runs, and was not measured
    request: int
    unready: bool = False  # not serving yet, so its usage does not reflect the load


@dataclass(frozen=True, slots=True)
class Recommendation:
    replicas: int
    current: int  # the measured average, in the unit of the target


def recommend(readings: Sequence[Reading], *, replicas: int, target: int, relative: bool) -> Recommendation | None:
    """Recommends a replica count, or returns None if no ready replica was measured. A `relative` target is a percentage
    of the requests, which are above 0.

    Replicas without a usable measurement damp the change: they count as idle when scaling up. When scaling down,
    unmeasured ones count as fully used.
    """
    counted = [
        (reading.used, reading.request) for reading in readings if reading.used is not None and not reading.unready
    ]
    if not counted:
        return None
    current = _average(counted, relative=relative)
    first = Fraction(current, target)
    missing = [reading.request for reading in readings if reading.used is None and not reading.unready]
    assumed = []
    if first > 1:
        assumed = [
            (0, request) for request in (*missing, *(reading.request for reading in readings if reading.unready))
        ]
    elif first < 1:
        assumed = [(request * max(100, target) // 100 if relative else target, request) for request in missing]
    ratio = Fraction(_average(counted + assumed, relative=relative), target)
    wanted = ceil(ratio * (len(counted) + len(assumed)))
    reversed_by_assumptions = bool(assumed) and (
        (ratio > 1) is not (first > 1) or (wanted > replicas) is not (first > 1)
    )
    return Recommendation(replicas if abs(ratio - 1) <= TOLERANCE or reversed_by_assumptions else wanted, current)


def _average(pairs: Sequence[tuple[int, int]], *, relative: bool) -> int:
    """Returns the mean use of (use, request) pairs or, if `relative`, their use as a percentage of their requests."""
    used = sum(use for use, _ in pairs)
    return 100 * used // sum(request for _, request in pairs) if relative else used // len(pairs)
