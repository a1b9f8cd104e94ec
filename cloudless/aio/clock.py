"""Defines the injectable clock. I/O code asks a `Clock`; pure code takes `now_ms`."""

from __future__ import annotations

import time
from typing import Protocol


class Clock(Protocol):
    def now_ms(self) -> int:
        """Returns the wall clock in ms since the epoch. It may jump, and is never used for leases or timeouts."""
        ...

    def monotonic_ms(self) -> int:
        """Returns monotonic milliseconds from an arbitrary origin."""
        ...


class SystemClock:
    def now_ms(self) -> int:
        return time.time_ns() // 1_000_000

    def monotonic_ms(self) -> int:
        return time.monotonic_ns() // 1_000_000
