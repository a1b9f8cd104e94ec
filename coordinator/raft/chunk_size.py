"""Chooses the chunk size for snapshot transfers.

Heartbeats and votes queue behind the chunk in flight, and a member may be needed for quorum while it catches up. A
chunk must therefore transfer within the timeouts, which makes it small on a slow link. On a high-latency link the
timeouts are longer, and larger chunks make up for the wait for each acknowledgement.
"""

from typing import Final

BYTES_MIN: Final = 8 * 2**10
BYTES_MAX: Final = 2**20  # each chunk costs a round trip and a sync, however fast the link is
LINE_S: Final = 0.1  # how long a chunk may occupy the link, unless the round trip is longer
_FADES: Final = 0.98  # decay of the bandwidth estimate per chunk: the link may have slowed down


class ChunkSizer:
    """Sizes the chunks of one snapshot transfer to one member. Times are monotonic seconds."""

    def __init__(self) -> None:
        self._size = BYTES_MIN
        self._offset = -1
        self._asked_s = 0.0
        self._way_s = 0.0  # the shortest time that a chunk took
        # estimated from the fastest chunks, because slower ones waited for a disk or a busy machine
        self._bytes_per_s = 0.0

    def next_size(self, offset: int, now_s: float) -> int:
        """Returns the size of the chunk at `offset`. The previous chunk was requested at the previous call, and has
        arrived if the offset advanced."""
        if offset > self._offset >= 0:
            took_s = max(now_s - self._asked_s, 0.0001)
            self._way_s = min(self._way_s or took_s, took_s)
            self._bytes_per_s = max(self._bytes_per_s * _FADES, self._size / took_s)
            fits = int(self._bytes_per_s * (self._way_s + max(self._way_s, LINE_S)))
            self._size = max(BYTES_MIN, min(fits, 2 * self._size, BYTES_MAX))
        elif self._offset >= 0:  # the previous chunk was lost or timed out
            self._size = max(BYTES_MIN, self._size // 2)
            self._bytes_per_s /= 2
        self._offset, self._asked_s = offset, now_s
        return self._size
