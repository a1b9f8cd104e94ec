"""Chooses the chunk size for snapshot transfers.

Heartbeats and votes queue behind the chunk in flight, and a member may be needed for quorum while it catches up. A
chunk must therefore transfer within the timeouts, which makes it small on a slow link. On a high-latency link the
timeouts are longer, and larger chunks make up for the wait for each acknowledgement.
"""

from __future__ import annotations

from typing import Final

BYTES_MIN: Final = 8 * 2**10
BYTES_MAX: Final = 2**20  # each costs a round trip and a sync, however quick the line is
LINE_S: Final = 0.1  # that a piece may keep a line busy, if its way there and back is not longer
_FADES: Final = 0.98  # per piece, what is known of the line: it may have become slower


class Pieces:
    """Of one snapshot on its way to one member. Times are monotonic seconds."""

    def __init__(self) -> None:
        self._size = BYTES_MIN
        self._offset = -1
        self._asked_s = 0.0
        self._way_s = 0.0  # what the quickest piece took
        self._bytes_per_s = 0.0  # of the best ones: others waited for a disk or a busy machine, whatever their size

    def next_size(self, offset: int, now_s: float) -> int:
        """Of the piece that begins there. The one before was asked for when this was called last, and has arrived."""
        if offset > self._offset >= 0:
            took_s = max(now_s - self._asked_s, 0.0001)
            self._way_s = min(self._way_s or took_s, took_s)
            self._bytes_per_s = max(self._bytes_per_s * _FADES, self._size / took_s)
            fits = int(self._bytes_per_s * (self._way_s + max(self._way_s, LINE_S)))
            self._size = max(BYTES_MIN, min(fits, 2 * self._size, BYTES_MAX))
        elif self._offset >= 0:  # it was lost, or is later than the leader waits
            self._size = max(BYTES_MIN, self._size // 2)
            self._bytes_per_s /= 2
        self._offset, self._asked_s = offset, now_s
        return self._size
