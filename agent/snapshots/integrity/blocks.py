"""Computes the digests of a file's blocks, which compare it with its copy and with its earlier self.

A block is that of the file systems, so that a copy has the same holes and fits wherever the original did. A digest is
compared only with the earlier one of the same block, so 64 bits miss one change in 2^64. The seed is random, which
keeps a volume's users from choosing contents that collide.
"""

from collections.abc import Iterable, Iterator, Sequence
from typing import Final

from xxhash import xxh3_64_digest

from cloudless.agent.snapshots import staging, tree
from cloudless.agent.snapshots.staging import Segment
from cloudless.agent.snapshots.tree import Range, data_ranges

BLOCK_BYTES: Final = 4096
DIGEST_BYTES: Final = 8
GROUP_BYTES: Final = 256 * BLOCK_BYTES  # read, compared and stored together
HOLE: Final = bytes(DIGEST_BYTES)  # also beyond the end of a file
UNKNOWN: Final = b"\xff" * DIGEST_BYTES


def whole_file(descriptor: int, size: int) -> list[Segment]:
    """Returns the segments of a file's data, without its holes."""
    return [Segment(start, end, descriptor, start) for start, end in data_ranges(descriptor, size)]


def without(segments: Sequence[Segment], removed: list[Range]) -> list[Segment]:
    """Returns the segments without the `removed` ranges, which must be sorted and free of overlaps."""
    if not removed:
        return list(segments)
    left, index = [], 0
    for start, end in tree.without([segment[:2] for segment in segments], removed):
        while segments[index].end < end:
            index += 1
        whole = segments[index]
        left.append(Segment(start, end, whole.source, whole.source_offset + start - whole.start))
    return left


def pieces(segments: Sequence[Segment]) -> Iterator[tuple[int, bytes]]:
    """Yields the offset and the bytes of the data, in pieces that end with their group at the latest. Raises
    OSError."""
    for run in staging.runs(segments):
        offset, parts = run[0].start, list[Segment]()
        for start, end, source, source_offset in run:
            at = start
            while at < end:
                stop = min(end, (at // GROUP_BYTES + 1) * GROUP_BYTES)
                parts.append(Segment(at, stop, source, source_offset + at - start))
                if (at := stop) % GROUP_BYTES == 0 or at == run[-1].end:
                    yield offset, b"".join(staging.read(parts))
                    offset, parts = at, []


def digests(data: bytes | memoryview, seed: int) -> bytes:
    """Returns the concatenated seeded 64-bit xxh3 digests of the data's blocks."""
    view = memoryview(data)
    return b"".join([xxh3_64_digest(view[at : at + BLOCK_BYTES], seed) for at in range(0, len(view), BLOCK_BYTES)])


def span(start: int, end: int) -> Range:
    """Returns the range of block numbers that these bytes touch."""
    return start // BLOCK_BYTES, -(-end // BLOCK_BYTES)


def merged(ranges: list[Range]) -> list[Range]:
    """Joins the ranges that touch or overlap. They must be sorted."""
    joined = ranges[:1]
    for start, end in ranges[1:]:
        if start <= joined[-1][1]:
            joined[-1] = joined[-1][0], max(end, joined[-1][1])
        else:
            joined.append((start, end))
    return joined


def by_group(ranges: Iterable[Range]) -> Iterator[Range]:
    """Splits the ranges at the boundaries of groups."""
    for first, end in ranges:
        start = first
        while start < end:
            stop = min(end, (start // GROUP_BYTES + 1) * GROUP_BYTES)
            yield start, stop
            start = stop
