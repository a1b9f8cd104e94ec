"""Handles copies of the table file for transfers between members and for backups. They are never held in memory."""

import zlib
from dataclasses import dataclass
from pathlib import Path
from typing import Final

from cloudless.coordinator.tables import errors
from cloudless.coordinator.tables.file import TableFile
from cloudless.coordinator.wal.files import Filesystem

_PIECE_BYTES: Final = 2**20


@dataclass(frozen=True, slots=True)
class TableCopy:
    """Describes a temporary file with the tables as of the entry `index`."""

    filesystem: Filesystem
    path: Path
    index: int
    size_bytes: int
    crc32: int

    @classmethod
    def of(cls, filesystem: Filesystem, path: Path, *, index: int) -> TableCopy:
        """Describes a file as a copy, reading it once for its size and checksum. Blocks."""
        size, crc32 = 0, 0
        with errors.translated(path):
            while piece := filesystem.read(path, offset=size, length=_PIECE_BYTES):
                size, crc32 = size + len(piece), zlib.crc32(piece, crc32)
        return cls(filesystem, path, index, size, crc32)

    def read(self, offset: int, length: int) -> bytes:
        """Reads `length` bytes at `offset`, or fewer at the end of the file. Blocks. Raises OSError."""
        return self.filesystem.read(self.path, offset=offset, length=length)


class IncomingCopy:
    """Collects a copy under a `Tables.temporary` name. Every method blocks, and raises DiskFull or Unavailable; call
    `discard` after that."""

    def __init__(self, file: TableFile, path: Path, *, size_bytes: int, crc32: int) -> None:
        """Checks that the disk has space for the copy, and opens its file for appending."""
        self._file = file
        self._path = path
        self._expected = (size_bytes, crc32)
        self._size_bytes = self._crc32 = 0
        with errors.translated(path):
            file.filesystem.make_dir(path.parent)
            file.check_room(size_bytes)
            self._target = file.filesystem.open_append(path)

    def append(self, data: bytes) -> None:
        """Appends and syncs one piece: one large sync at the end would delay the log's syncs."""
        with errors.translated(self._path):
            self._target.append(data)
            self._target.sync()
        self._size_bytes += len(data)
        self._crc32 = zlib.crc32(data, self._crc32)

    def finish(self) -> Path:
        """Closes the file and returns its path, for `Tables.install`. Raises Corrupt if its size or checksum is
        wrong."""
        self._target.close()
        if (self._size_bytes, self._crc32) != self._expected:
            raise errors.damaged(self._path, "the received copy fails its checksum")
        return self._path

    def discard(self) -> None:
        """Closes and removes the file. Idempotent, and safe after `finish`."""
        self._target.close()
        self._file.remove(self._path)
