"""Handles the maps of sparse files in tar archives. See "Sparse Formats" in the manual of GNU tar."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass
from typing import Final

RANGES_MAX: Final = 500_000  # per file

Range = tuple[int, int]  # offset, length


@dataclass(frozen=True, slots=True)
class Sparse:
    """Describes a file of `size` bytes. The archive has only the `ranges`, one after the other; the rest is holes."""

    size: int
    ranges: tuple[Range, ...]

    @property
    def stored_bytes(self) -> int:
        return sum(length for _, length in self.ranges)

    def is_ordered(self) -> bool:
        """Returns whether the ranges ascend without overlap, and end within the file's size."""
        end = 0
        for offset, length in self.ranges:
            if offset < end:
                return False
            end = offset + length
        return end <= self.size

    def encoded(self) -> bytes:
        """Encodes the map in format 1.0. GNU tar takes the size from the last range, so an empty one marks the end."""
        ranges = (*self.ranges, (self.size, 0))
        return b"%d\n" % len(ranges) + b"".join(b"%d\n%d\n" % span for span in ranges)


def coalesced(ranges: Sequence[Range], count_max: int = RANGES_MAX - 1) -> tuple[Range, ...]:
    """Returns at most `count_max` ranges that cover these. The smallest holes become data."""
    hole_bytes = 4096
    while len(ranges) > count_max:
        merged: list[Range] = []
        for offset, length in ranges:
            is_near = bool(merged) and offset - sum(merged[-1]) <= hole_bytes
            start = merged.pop()[0] if is_near else offset
            merged.append((start, offset + length - start))
        ranges, hole_bytes = merged, 2 * hole_bytes
    return tuple(ranges)
