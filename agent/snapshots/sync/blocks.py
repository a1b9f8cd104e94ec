"""Compares a file with its copy by the digests of their blocks.

A block is that of the file systems, so that a copy has the same holes and fits wherever the original did. A digest is
compared only with the earlier one of the same block, so 64 bits miss one change in 2^64. The seed is random, which
keeps a volume's users from choosing contents that collide.
"""

from __future__ import annotations

import itertools
from collections.abc import Iterable, Iterator, Sequence
from typing import Final

from xxhash import xxh3_64_digest

from cloudless.agent.snapshots import staging
from cloudless.agent.snapshots.staging import Segment
from cloudless.agent.snapshots.sync.wire import Kind, Record
from cloudless.agent.snapshots.tree import Range, data_ranges

BLOCK_BYTES: Final = 4096
DIGEST_BYTES: Final = 8
GROUP_BYTES: Final = 256 * BLOCK_BYTES  # read, compared and stored together
HOLE: Final = bytes(DIGEST_BYTES)  # also beyond the end of a file
UNKNOWN: Final = b"\xff" * DIGEST_BYTES


def whole_file(descriptor: int, size: int) -> list[Segment]:
    return [Segment(start, end, descriptor, start) for start, end in data_ranges(descriptor, size)]


def pieces(segments: Sequence[Segment]) -> Iterator[tuple[int, bytes]]:
    """The offset and the bytes of the data, in pieces that end with their group at the latest. Raises OSError."""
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
    view = memoryview(data)
    return b"".join([xxh3_64_digest(view[at : at + BLOCK_BYTES], seed) for at in range(0, len(view), BLOCK_BYTES)])


def span(start: int, end: int) -> Range:
    """The numbers of the blocks that these bytes touch."""
    return start // BLOCK_BYTES, -(-end // BLOCK_BYTES)


def differences(file: int, offset: int, data: bytes | None, *, old: bytes, new: bytes) -> Iterator[Record]:
    """The records that turn blocks with the digests `old` into `data`, or into a hole. Both begin at `offset`."""
    pairs = zip(memoryview(old).cast("Q"), memoryview(new).cast("Q"), strict=True)
    for first, end in _runs([index for index, (a, b) in enumerate(pairs) if a != b]):
        start, stop = first * BLOCK_BYTES, end * BLOCK_BYTES
        if data is None:
            yield Record(Kind.HOLE, file, offset + start, (stop - start).to_bytes(4))
        else:
            yield Record(Kind.DATA, file, offset + start, memoryview(data)[start:stop])


def length(record: Record) -> int:
    """The bytes that a DATA or HOLE covers."""
    return min(GROUP_BYTES, int.from_bytes(record.data[:4])) if record.kind == Kind.HOLE else len(record.data)


def digests_of(record: Record, seed: int) -> bytes:
    return HOLE * (length(record) // BLOCK_BYTES) if record.kind == Kind.HOLE else digests(record.data, seed)


def _runs(numbers: Iterable[int]) -> Iterator[Range]:
    for _, run in itertools.groupby(enumerate(numbers), lambda pair: pair[1] - pair[0]):
        found = list(run)
        yield found[0][1], found[-1][1] + 1
