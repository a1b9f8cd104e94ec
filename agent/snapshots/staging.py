"""Copies the changed data of a frozen volume to an unnamed file on the node's own disk."""

import errno
import os
import tempfile
from collections.abc import Callable, Iterator, Sequence
from pathlib import Path
from typing import Final, NamedTuple

from cloudless.agent.snapshots import tree
from cloudless.errors import FailedPrecondition
from cloudless.host import linux

ROUNDS_MAX: Final = 4  # of copying files while they are in use, before the pause
SMALL_BYTES: Final = 8 * 2**20  # staging this much is no slower than another round's freeze
MEMORY_BYTES_MAX: Final = 64 * 2**20
_FILE_COST_BYTES: Final = 32 * 2**10  # opening a file takes as long as copying this many bytes
_BLOCK_BYTES: Final = 4 * 2**20


class Segment(NamedTuple):
    """Says that the bytes of a file from `start` to `end` are at `source_offset` of the descriptor `source`."""

    start: int
    end: int
    source: int
    source_offset: int


class Stage:
    """Stages data in a file that leaves a twentieth of the disk free, at most 1 GiB. If the disk is full it is in
    memory, so that the volume still gets copies when it needs them most. Blocks. Call `close`."""

    def __init__(self, directory: Path) -> None:
        """Opens an unnamed file in the directory, or one in memory if the disk has too little space."""
        self.size_bytes, disk = 0, os.statvfs(directory)
        self._bytes_max = disk.f_bavail * disk.f_frsize - min(2**30, disk.f_blocks * disk.f_frsize // 20)
        if self._bytes_max >= MEMORY_BYTES_MAX:
            self._file = tempfile.TemporaryFile(dir=directory, buffering=0)  # noqa: SIM115
        else:
            self._file, self._bytes_max = open(linux.memory_file("stage"), "r+b", buffering=0), MEMORY_BYTES_MAX  # noqa: SIM115

    def close(self) -> None:
        self._file.close()

    def add(
        self,
        file: int,
        size: int,
        *,
        clone: int | None,
        shared: list[tree.Range],
        skipped: list[tree.Range],
        check: Callable[[], None],
    ) -> list[Segment]:
        """Copies the data of `file` outside the ranges that it shares with `clone`.
        Raises FailedPrecondition (NodeDiskFull), OSError."""
        data = tree.without(tree.data_ranges(file, size), skipped)
        changed = tree.without(data, shared)
        segments = [] if clone is None else [Segment(*span, clone, span[0]) for span in tree.without(data, changed)]
        for start, end in changed:
            if self.size_bytes + end - start > self._bytes_max:
                raise FailedPrecondition(
                    "the node's disk has no space to stage the changed files",
                    reason="NodeDiskFull",
                    remedy="free space in the agent's data directory",
                )
            segments.append(Segment(start, end, self._file.fileno(), self.size_bytes))
            at = start
            while at < end:
                check()
                if not (copied := os.sendfile(self._file.fileno(), file, at, min(end - at, _BLOCK_BYTES))):
                    raise OSError(errno.ESTALE, "a file shrank")
                at += copied
                self.size_bytes += copied
        return sorted(segments)


def cost_bytes(status: os.stat_result) -> int:
    """Returns the file's allocated bytes plus a fixed cost per file."""
    return tree.allocated(status) + _FILE_COST_BYTES


def runs(segments: Sequence[Segment]) -> Iterator[Sequence[Segment]]:
    """Groups the segments into contiguous runs."""
    first = 0
    for index in range(1, len(segments) + 1):
        if index == len(segments) or segments[index].start != segments[index - 1].end:
            yield segments[first:index]
            first = index


def read(segments: Sequence[Segment]) -> Iterator[bytes]:
    """Yields the bytes of the segments. Raises OSError, with ESTALE if a source has shrunk."""
    for start, end, source, offset in segments:
        done = 0
        while done < end - start:
            if not (block := os.pread(source, min(end - start - done, _BLOCK_BYTES), offset + done)):
                raise OSError(errno.ESTALE, "a file shrank")
            done += len(block)
            yield block
