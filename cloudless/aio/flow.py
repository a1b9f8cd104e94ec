"""Controls the flow of byte streams: the receiver acknowledges data, and the sender waits when the window is full.

gRPC's own flow control lets tens of megabytes accumulate in a proxy. With this window, a coordinator buffers at most
`WINDOW_BYTES` per stream, regardless of the speed of either side.
"""

from __future__ import annotations

import threading
from collections import deque
from typing import Final

WINDOW_BYTES: Final = 4 * 2**20
ACKNOWLEDGE_EVERY_BYTES: Final = 512 * 2**10
QUEUE_S: Final = 0.5
WINDOW_BYTES_MIN: Final = 32 * 2**10


class Pace:
    """Computes how many bytes a receiver may have asked for: as many as its link delivers in `QUEUE_S`. It is pure."""

    def __init__(self) -> None:
        self.window_bytes = WINDOW_BYTES_MIN
        self._arrivals: deque[tuple[float, int]] = deque()
        self._recent_bytes = 0

    def arrived(self, count: int, *, now_s: float) -> None:
        """Records received bytes, and sets the window to the recently received amount, within bounds."""
        self._arrivals.append((now_s, count))
        self._recent_bytes += count
        while self._arrivals[0][0] < now_s - QUEUE_S:
            self._recent_bytes -= self._arrivals.popleft()[1]
        self.window_bytes = min(max(self._recent_bytes, WINDOW_BYTES_MIN), WINDOW_BYTES)


class Receipts:
    """Counts the bytes that a receiver must acknowledge."""

    def __init__(self) -> None:
        self._total = 0
        self._told = 0

    def add(self, count: int) -> int:
        """Counts received bytes. Returns the total to acknowledge now, or 0 if no acknowledgement is due."""
        self._total += count
        if self._total - self._told < ACKNOWLEDGE_EVERY_BYTES:
            return 0
        self._told = self._total
        return self._total


class Window:
    """Limits the sender's unacknowledged bytes, and is thread-safe. `close` wakes all waiters."""

    def __init__(self) -> None:
        self._changed = threading.Condition()
        self._sent = 0
        self._acknowledged = 0
        self._closed = False

    def take(self, count: int) -> bool:
        """Waits for space in the window and counts `count` bytes as sent. Returns False if the window was closed."""
        with self._changed:
            self._changed.wait_for(lambda: self._closed or self._sent - self._acknowledged < WINDOW_BYTES)
            self._sent += count
            return not self._closed

    def acknowledge(self, total: int) -> int:
        """Records the acknowledged total, and returns the number of newly acknowledged bytes."""
        with self._changed:
            new = max(total - self._acknowledged, 0)
            self._acknowledged += new
            self._changed.notify_all()
            return new

    def close(self) -> None:
        """Marks the window as closed, and wakes all waiting senders."""
        with self._changed:
            self._closed = True
            self._changed.notify_all()
