"""Decides whether the next sync runs in a thread or on the event loop.

A thread adds about a third to the latency of a small group, but a slow disk must not block the event loop. Sync time
also reflects CPU load: a few syncs that were preempted for milliseconds do not indicate a slow disk, and a thread would
wait for a CPU just as long.
"""

from typing import Final

# The loop may occasionally block this long, as it may between two heartbeats. After a longer stall, syncs use a thread
# until the stall has decayed below this: about a hundred syncs for a stall of half a second.
STALL_S: Final = 0.05
_FADE: Final = 0.98
_REMEMBERED: Final = 16
_SLOW_MAX: Final = _REMEMBERED // 2


class SyncPolicy:
    """Syncs run on the event loop while most of them take at most `limit_s`. Until that is measured, they use a
    thread."""

    __slots__ = ("_limit_s", "_slow", "_slowest_s")

    def __init__(self, limit_s: float) -> None:
        self._limit_s = limit_s
        self._slow = 2**_REMEMBERED - 1  # one bit per recent sync, set if the sync was slow
        self._slowest_s = 0.0

    def took(self, sync_s: float) -> None:
        """Records the duration of a sync."""
        self._slow = (self._slow << 1 | (sync_s > self._limit_s)) & (2**_REMEMBERED - 1)
        self._slowest_s = max(self._slowest_s * _FADE, sync_s)

    @property
    def quick(self) -> bool:
        """Returns whether recent syncs were fast enough for the next to run on the event loop."""
        return self._slow.bit_count() <= _SLOW_MAX and self._slowest_s <= STALL_S
