"""Decides whether the copies on write beside held clones cost an application more than a round saves by them. Pure.

Each first write to a block takes a new one, so the fall of the free space shows their rate. A copy on write takes about
twelve times the CPU time of reading that block in a round, and it fragments the file for good.
"""

from dataclasses import dataclass
from typing import Final

_SHARE_PER_S: Final = 1 / 8 / 60  # of the held files, with a round each minute
_BYTES_PER_S_MIN: Final = 4 * 2**20
_SECONDS: Final = 5  # a shorter burst, as of a checkpoint, is no load


@dataclass(eq=False)
class WriteLoad:
    held_bytes: int

    def __post_init__(self) -> None:
        self._sample: tuple[float, int] | None = None  # a time, and the free bytes then
        self._heavy_seconds = 0

    def is_heavy(self, free_bytes: int, *, now_s: float) -> bool:
        """Takes a sample, and returns whether writes have been heavy for 5 s. Call it at least once a second."""
        since_s, before = self._sample = self._sample or (now_s, free_bytes)
        if now_s - since_s >= 1:
            is_fast = (before - free_bytes) / (now_s - since_s) > max(_BYTES_PER_S_MIN, self.held_bytes * _SHARE_PER_S)
            self._sample, self._heavy_seconds = (now_s, free_bytes), self._heavy_seconds + 1 if is_fast else 0
        return self._heavy_seconds >= _SECONDS
