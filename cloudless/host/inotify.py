"""Wraps Linux's three inotify system calls with ctypes, because the standard library has no binding."""

from __future__ import annotations

import contextlib
import ctypes
import os
import struct
from collections.abc import Iterator
from pathlib import Path
from typing import Final

MODIFIED: Final = 0x2
ENTRIES_CHANGED: Final = 0x4 | 0x8 | 0x40 | 0x80 | 0x100 | 0x200  # touched, written, renamed, created or deleted
OVERFLOW: Final = 0x4000
_IGNORED: Final = 0x8000


class Inotify:
    def __init__(self, libc: ctypes.CDLL, file: int) -> None:
        self._libc = libc
        self.file = file

    @classmethod
    def open(cls) -> Inotify | None:
        """Returns None if the system has no inotify, or the user has used up its instances."""
        try:
            libc = ctypes.CDLL(None, use_errno=True)
            file = libc.inotify_init1(os.O_NONBLOCK | os.O_CLOEXEC)
        except (OSError, AttributeError):
            return None
        return cls(libc, file) if file >= 0 else None

    def add(self, path: Path, mask: int = MODIFIED) -> int:
        """Watches a path, and returns the watch, which is negative if the path cannot be watched. Idempotent."""
        return int(self._libc.inotify_add_watch(self.file, os.fsencode(path), mask))

    def remove(self, watch: int) -> None:
        self._libc.inotify_rm_watch(self.file, watch)

    def events(self) -> Iterator[tuple[int, int, str]]:
        """Yields the watch, the mask and the name of each event that is queued."""
        with contextlib.suppress(BlockingIOError):
            while data := os.read(self.file, 65536):
                at = 0
                while at + 16 <= len(data):
                    watch, mask, _, length = struct.unpack_from("=iIII", data, at)
                    at += 16 + length
                    yield watch, mask, os.fsdecode(data[at - length : at].rstrip(b"\0"))

    def drain(self) -> tuple[bool, set[int], set[int]]:
        """Returns whether events were lost, which watches fired, and which ended."""
        watches: set[int] = set()
        ended: set[int] = set()
        overflow = False
        for watch, mask, _ in self.events():
            overflow = overflow or bool(mask & OVERFLOW)
            (ended if mask & _IGNORED else watches).add(watch)
        return overflow, watches, ended

    def close(self) -> None:
        os.close(self.file)
