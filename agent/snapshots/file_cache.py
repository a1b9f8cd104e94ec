"""Remembers the chunks of each file, so that an unchanged file is not read again.

A file is unchanged if its inode, size, mtime and ctime are. That requires every later write to set a new ctime. Three
kinds do not: writes in progress, writes through an already dirty mapped page, and writes in the same clock tick.
Freezing the file system ends the first two kinds. So a file is remembered only if its ctime is older than a `barrier`:
a time at which the file system was frozen or had no user.

After a power cut, data may be newer than its ctime. A reboot therefore invalidates the cache.
"""

import contextlib
import os
import time
from collections.abc import Iterable, Sequence
from pathlib import Path
from typing import Any, Final

import msgspec

from cloudless.backups.repository.manifest import Piece
from cloudless.host.files import write_private

CACHE_FILE: Final = "snapshot-cache.json"
_FORMAT: Final = 1
_CLOCK_REALTIME_COARSE: Final = 5
_SECOND_NS: Final = 10**9
_STAMP, _PIECES = msgspec.json.Decoder(list[int]), msgspec.json.Decoder(list[Piece])


class _Row(msgspec.Struct, array_like=True, gc=False):
    inode: int
    stamp: msgspec.Raw
    pieces: msgspec.Raw


def file_clock_ns() -> int:
    """Returns the current file system time: no later change of a file gets an earlier ctime."""
    return time.clock_gettime_ns(_CLOCK_REALTIME_COARSE)


def boot_id() -> str:
    return Path("/proc/sys/kernel/random/boot_id").read_text().strip()


def is_before(status: os.stat_result, barrier_ns: int) -> bool:
    """Returns whether a file's ctime is certainly earlier than the barrier."""
    whole_seconds = status.st_ctime_ns % _SECOND_NS == 0  # as in ext4 with small inodes
    return status.st_ctime_ns + (_SECOND_NS if whole_seconds else 0) < barrier_ns


class FileCache:
    """Remembers the chunks of each file by its inode, size and times. `key_id` identifies the key with which chunk ids
    are computed. A cache that cannot be read or saved only costs time."""

    def __init__(self, path: Path, key_id: str) -> None:
        """Loads the cache if its format and key match; after a reboot, its stamps lose their ctimes."""
        self._path = path
        self._header = [_FORMAT, key_id, boot_id()]
        self._files: dict[int, tuple[list[int], Sequence[Piece]]] = {}  # by inode
        self._stored: dict[int, _Row] = {}  # of the others; a row is decoded when it is needed
        with contextlib.suppress(OSError, msgspec.DecodeError):
            header, rows = msgspec.json.decode(path.read_bytes(), type=tuple[list[Any], list[_Row]])
            if header[:2] == self._header[:2]:
                self._stored = {row.inode: row for row in rows}
                for inode in list(self._stored) if header != self._header else ():
                    if (known := self._known(inode)) is not None:
                        del known[0][2:]  # without its ctime, a stamp serves only `earlier`

    def __contains__(self, inode: int) -> bool:
        return inode in self._stored or inode in self._files

    def _known(self, inode: int) -> tuple[list[int], Sequence[Piece]] | None:
        """Returns the inode's stamp and pieces, decoding its stored row on first use, or None."""
        if (row := self._stored.pop(inode, None)) is not None:
            with contextlib.suppress(msgspec.DecodeError):
                self._files[inode] = _STAMP.decode(row.stamp), _PIECES.decode(row.pieces)
        return self._files.get(inode)

    def get(self, status: os.stat_result) -> Sequence[Piece] | None:
        """Returns a file's cached pieces if its size and times are unchanged, or None."""
        known = self._known(status.st_ino)
        return known[1] if known is not None and known[0] == _stamp(status) else None

    def earlier(self, status: os.stat_result) -> Sequence[Piece] | None:
        """Returns the chunks of a version that had this size and mtime, or None."""
        known = self._known(status.st_ino)
        return known[1] if known is not None and known[0][:2] == _stamp(status)[:2] else None

    def put(self, status: os.stat_result, pieces: Sequence[Piece], *, barrier_ns: int) -> None:
        """Remembers a file's chunks if its ctime is before the barrier. `status` must predate the read of the file. The
        barrier must predate `status`, or be of the same freeze."""
        if is_before(status, barrier_ns):
            self._stored.pop(status.st_ino, None)
            self._files[status.st_ino] = _stamp(status), pieces

    def save(self, present: Iterable[int]) -> None:
        """Writes the entries of the present inodes to the cache's file, and ignores OS errors."""
        inodes = set(present)
        rows: list[object] = [row for inode, row in self._stored.items() if inode in inodes]
        rows += [(inode, *known) for inode, known in self._files.items() if inode in inodes]
        with contextlib.suppress(OSError):
            write_private(self._path, msgspec.json.encode([self._header, rows]))


def _stamp(status: os.stat_result) -> list[int]:
    return [status.st_size, status.st_mtime_ns, status.st_ctime_ns]
