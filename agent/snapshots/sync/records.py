"""Builds and reads the records that carry the blocks of a round."""

import itertools
from collections.abc import Iterable, Iterator

from cloudless.agent.snapshots.integrity.blocks import BLOCK_BYTES, GROUP_BYTES, HOLE, digests
from cloudless.agent.snapshots.sync.wire import Kind, Record
from cloudless.agent.snapshots.tree import Range


def differences(file: int, offset: int, data: bytes | None, *, old: bytes, new: bytes) -> Iterator[Record]:
    """Yields the records that turn blocks with the digests `old` into `data`, or into a hole. Both begin at
    `offset`."""
    pairs = zip(memoryview(old).cast("Q"), memoryview(new).cast("Q"), strict=True)
    for first, end in _runs([index for index, (before, after) in enumerate(pairs) if before != after]):
        start, stop = first * BLOCK_BYTES, end * BLOCK_BYTES
        if data is None:
            yield Record(Kind.HOLE, file, offset + start, (stop - start).to_bytes(4))
        else:
            yield Record(Kind.DATA, file, offset + start, memoryview(data)[start:stop])


def length(record: Record) -> int:
    """Returns the number of bytes that a DATA or HOLE record covers."""
    return min(GROUP_BYTES, int.from_bytes(record.data[:4])) if record.kind == Kind.HOLE else len(record.data)


def digests_of(record: Record, seed: int) -> bytes:
    """Returns the block digests of the record's data, or as many hole digests as a hole spans."""
    return HOLE * (length(record) // BLOCK_BYTES) if record.kind == Kind.HOLE else digests(record.data, seed)


def _runs(numbers: Iterable[int]) -> Iterator[Range]:
    """Yields a half-open range for each run of consecutive numbers."""
    for _, run in itertools.groupby(enumerate(numbers), lambda pair: pair[1] - pair[0]):
        found = list(run)
        yield found[0][1], found[-1][1] + 1
