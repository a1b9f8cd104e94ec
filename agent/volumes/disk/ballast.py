"""Keeps every block of a sparse XFS image either allocated on the node's disk or impossible to write.

The ballast is a file inside the file system that is allocated and never written. Only its blocks are holes in the
image, so a write finds real disk or fails with ENOSPC, whatever else fills the node's disk. The order of the steps
preserves that across a power cut. Every function blocks and raises OSError.
"""

import contextlib
import errno
import fcntl
import os
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path
from typing import Final

from cloudless.host import linux

_PUNCH_HOLE: Final = 0x02 | 0x01  # with KEEP_SIZE
_STEP_BYTES_MIN, _STEP_BYTES_MAX = 2**20, 2**30


@dataclass(frozen=True, slots=True)
class Ballast:
    image: int  # this and the next are descriptors
    file: int

    @property
    def size_bytes(self) -> int:
        return os.fstat(self.file).st_size

    def add(self, more_bytes: int) -> None:
        """Grows the ballast by up to this much, which gives that space back to the node's disk."""
        start, step = self.size_bytes, _STEP_BYTES_MAX
        while (step := min(step, start + more_bytes - self.size_bytes) // _STEP_BYTES_MIN * _STEP_BYTES_MIN) > 0:
            size = self.size_bytes
            try:
                linux.allocate(self.file, size, size + step)
            except OSError as error:
                if error.errno != errno.ENOSPC:
                    raise
                os.ftruncate(self.file, size)  # frees what the call had allocated
                step //= 2
        self._punch(start)

    def drop(self, less_bytes: int) -> None:
        """Makes this much of the ballast writable."""
        size = self.size_bytes - less_bytes
        try:
            for start, end in self._ranges(size):
                linux.allocate(self.image, start, end)
        except OSError:
            self._punch(size)
            raise
        os.ftruncate(self.file, size)

    def repair(self) -> None:
        """Makes the holes those of the ballast again, after a power cut, fstrim or a copy of the data directory."""
        self._punch(0)
        size, position = os.fstat(self.image).st_size, 0
        for start, end in (*sorted(self._ranges(0)), (size, size)):
            if position < start:
                linux.allocate(self.image, position, start)
            position = end

    def lacks_blocks(self) -> bool:
        """Returns whether fewer bytes of the image are allocated than its size minus the ballast."""
        image = os.fstat(self.image)
        return image.st_blocks * 512 < image.st_size - self.size_bytes

    def _punch(self, offset: int) -> None:
        """Punches holes in the image where the ballast is, from this offset on."""
        os.fsync(self.file)  # otherwise a power cut could give the blocks back to the file that had them before
        for start, end in self._ranges(offset):
            try:
                linux.allocate(self.image, start, end, mode=_PUNCH_HOLE)
            except OSError as error:  # the blocks stay allocated, which is safe
                if error.errno not in (errno.EOPNOTSUPP, errno.ENOSPC):
                    raise

    def _ranges(self, offset: int) -> list[tuple[int, int]]:
        """Returns the ranges of the image that the ballast occupies, from this offset to its end."""
        size = self.size_bytes
        return [
            (physical, physical + min(length, size - logical))
            for logical, physical, length, flags in linux.extents(self.file, offset)
            if flags & ~linux.EXTENT_LAST == linux.EXTENT_UNWRITTEN and length > 0 and logical < size
        ]


@contextlib.contextmanager
def opened(image: Path, path: Path) -> Iterator[Ballast]:
    """Opens and locks the ballast. Fails if the file system is not mounted, since `path` must exist."""
    with image.open("r+b", buffering=0) as outer, path.open("r+b", buffering=0) as inner:
        fcntl.flock(inner, fcntl.LOCK_EX)
        if os.fstat(inner.fileno()).st_dev == os.fstat(outer.fileno()).st_dev:
            raise OSError(errno.ENODEV, f"{path.parent} is not mounted")
        yield Ballast(outer.fileno(), inner.fileno())
