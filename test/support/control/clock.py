"""Clocks that make ages and timestamps exact."""

from __future__ import annotations

from typing import Final

from cloudless.aio.clock import Clock, SystemClock

# Not a fixed date, because TLS checks certificates against the real time.
NOW_MS: Final = SystemClock().now_ms() // 1000 * 1000


class FrozenClock:
    """Moves only with `passed_ms`, so no lease or deadline of a coordinator expires on a busy machine."""

    def __init__(self) -> None:
        self.passed_ms = 0

    def now_ms(self) -> int:
        return NOW_MS + self.passed_ms

    def monotonic_ms(self) -> int:
        return 1_000_000 + self.passed_ms


class WallOf(SystemClock):
    """The wall time of another clock. Timeouts use real time."""

    def __init__(self, other: Clock) -> None:
        self._other = other

    def now_ms(self) -> int:
        return self._other.now_ms()
