"""Detects a blob source that is too slow, so that another source can be tried. Pure."""

from typing import Final

WINDOW_S: Final = 60.0
WINDOW_BYTES: Final = 2**20


class ThroughputMonitor:
    """Measures a sender's throughput. Less than 1 MiB in a minute is too slow. Times are monotonic."""

    def __init__(self, now_s: float) -> None:
        self._since_s = now_s
        self._bytes = 0

    def keeps(self, count: int, now_s: float) -> bool:
        """Records `count` received bytes, and returns whether the sender is fast enough."""
        self._bytes += count
        if now_s - self._since_s < WINDOW_S:
            return True
        enough = self._bytes >= WINDOW_BYTES
        self._since_s, self._bytes = now_s, 0
        return enough

    def excuse(self, seconds: float) -> None:
        """Excludes time in which the receiver was busy."""
        self._since_s += seconds
