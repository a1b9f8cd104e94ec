"""Compares a measurement with its earlier values."""

from __future__ import annotations

from collections.abc import Sequence
from statistics import median

VALUES = 30  # the newest ones count, so that the usual range follows a slow change
VALUES_MIN = 3
DEVIATIONS = 5


def usual_range(earlier: Sequence[float]) -> tuple[float, float] | None:
    """None while there are too few values. Medians keep one unusual file from widening the range for the next."""
    if len(earlier) < VALUES_MIN:
        return None
    middle = median(earlier)
    # For normal data, the factor gives the standard deviation. Values that never varied may still vary a little.
    deviation = max(1.4826 * median(abs(each - middle) for each in earlier), 0.1 * abs(middle))
    return middle - DEVIATIONS * deviation, middle + DEVIATIONS * deviation
