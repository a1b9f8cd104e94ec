"""Computes exponential backoff. It reads no clock and draws no random number, so pure code may use it too.

Callers do the waiting, and multiply a delay by their own jitter.
"""

from __future__ import annotations

from dataclasses import dataclass
from typing import Final, TypeVar

Duration = TypeVar("Duration", int, float)

_DOUBLINGS_MAX: Final = 64  # reaches any limit, and cannot overflow a float


def exponential_delay(retries: int, *, first: Duration, limit: Duration) -> Duration:
    """Returns `first`, doubled for each earlier retry and capped at `limit`. It is exact for integers, in any unit."""
    return min(first * (1 << min(max(retries, 0), _DOUBLINGS_MAX)), limit)


@dataclass(slots=True, kw_only=True)
class Backoff:
    first_s: float
    max_s: float
    failures: int = 0  # failures since the last `reset`

    @property
    def delay_s(self) -> float:
        """Returns the delay after the next failure. A polling loop waits this long between attempts."""
        return exponential_delay(self.failures, first=self.first_s, limit=self.max_s)

    @property
    def delay_ms(self) -> int:
        return int(self.delay_s * 1000)

    def fail(self) -> float:
        """Counts a failure, and returns the delay before the next attempt."""
        delay_s = self.delay_s
        self.failures += 1
        return delay_s

    def reset(self) -> None:
        self.failures = 0
