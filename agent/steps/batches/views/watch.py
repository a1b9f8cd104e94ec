"""Finds which files of a tree were opened, and which paths have changed. The methods raise OSError.

inotify tells both at no cost for the files that were left alone. Where it has missed something, as during a restart of
the agent, every entry is looked at, and the time of a file's last access shows whether it was read.
"""

import ctypes
import os
import posixpath
import struct
from pathlib import Path
from typing import Final

from cloudless.host import inotify, linux

UNREAD_NS: Final = 10**9  # the time of access that a file gets
_ACCESSED, _OPENED, _IS_DIRECTORY = 0x1, 0x20, 0x4000_0000
_NO_FOLLOW, _TIMES = 0x100, 0x820
_STATX: Final = struct.Struct("=I60xqI4xqI")  # its mask, and the times of access and birth


class Watch:
    """`is_complete` says whether `opened` and `changed` have all since `reset`."""

    def __init__(self) -> None:
        self._inotify = inotify.Inotify.open()
        self._directories: dict[int, str] = {}
        self.is_working, self.is_complete = self._inotify is not None, False
        self.opened: set[str] = set()
        self.changed: set[str] = set()
        self.listed: set[str] = set()

    @property
    def file(self) -> int | None:
        return self._inotify.file if self._inotify else None

    def close(self) -> None:
        if self._inotify is not None:
            self._inotify.close()

    def add(self, directory: int, path: str) -> None:
        if self._inotify is not None:
            mask = _ACCESSED | _OPENED | inotify.MODIFIED | inotify.ENTRIES_CHANGED
            watch = self._inotify.add(Path(f"/proc/self/fd/{directory}"), mask)
            self._directories[watch] = path
            self.is_working &= watch >= 0

    def read(self) -> None:
        for watch, mask, name in self._inotify.events() if self._inotify else ():
            if mask & inotify.OVERFLOW:
                self.is_complete = False
            elif mask & _ACCESSED:
                if mask & _IS_DIRECTORY and watch in self._directories:  # with a name, it may be a new one
                    self.listed.add(posixpath.normpath(posixpath.join(self._directories[watch], name)))
            elif watch in self._directories and name:
                path = posixpath.join(self._directories[watch], name)
                if not mask & _OPENED:
                    self.changed.add(path)
                elif not mask & _IS_DIRECTORY:
                    self.opened.add(path)

    def reset(self) -> None:
        self.read()
        self.opened, self.changed, self.listed, self.is_complete = set(), set(), set(), self.is_working


def shows_reads(directory: Path) -> bool:
    """Returns whether the file system keeps times of access."""
    with open(directory / "probe", "w+b", 0) as file:
        file.write(b"x")
        os.utime(file.fileno(), ns=(UNREAD_NS, 2 * UNREAD_NS))
        os.pread(file.fileno(), 1, 0)
        return os.fstat(file.fileno()).st_atime_ns != UNREAD_NS


def was_listed(parent: int, name: str) -> bool:
    """Returns whether a directory was read since it was made, which no server sees of an item's own, and a watch only
    of the topmost. Before Linux 6.13, the time of access misses a listing within the same tick of the clock."""
    found = ctypes.create_string_buffer(256)
    if not hasattr(linux.libc, "statx") or linux.libc.statx(parent, os.fsencode(name), _NO_FOLLOW, _TIMES, found):
        return False
    mask, *times = _STATX.unpack_from(found)
    return mask & _TIMES == _TIMES and times[:2] > times[2:]
