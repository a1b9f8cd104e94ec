"""Tracks the files that a client supplies to nodes, by digest. They stay in place until a node asks."""

from __future__ import annotations

import contextlib
import os
import threading
import time
from collections.abc import Iterable, Iterator
from typing import Final, NamedTuple

from cloudless.batch.core import artifacts

_CLOCK_SLACK_NS: Final = 2 * 10**9  # some file systems keep times only to two seconds


class Extent(NamedTuple):
    path: str
    offset: int
    size: int


class Content(NamedTuple):
    """Describes an artifact as a sequence of bytes and parts of files, with its digest."""

    pieces: tuple[bytes | Extent, ...]
    digest: str

    @classmethod
    def of(cls, *pieces: bytes | Extent) -> Content:
        """Builds a Content from pieces, which it reads to compute the digest. Raises OSError."""
        digest = artifacts.Digest()
        for data in cls(pieces, "").parts():
            digest.update(data)
        return cls(pieces, str(digest))

    @property
    def size(self) -> int:
        return sum(map(_size, self.pieces))

    @property
    def paths(self) -> list[str]:
        return [piece.path for piece in self.pieces if isinstance(piece, Extent)]

    def parts(self) -> Iterator[bytes]:
        return map(self.part, range(-(-self.size // artifacts.PART_BYTES)))

    def part(self, number: int) -> bytes:
        """Reads the part with this number, of at most PART_BYTES. Raises OSError."""
        found, skipped, left = [], number * artifacts.PART_BYTES, artifacts.PART_BYTES
        for piece in self.pieces:
            if (length := min(_size(piece) - skipped, left)) > 0:
                found.append(_read(piece, skipped, length))
                left -= length
            skipped = max(0, skipped - _size(piece))
        return b"".join(found)


def _size(piece: bytes | Extent) -> int:
    return piece.size if isinstance(piece, Extent) else len(piece)


def _read(piece: bytes | Extent, offset: int, length: int) -> bytes:
    if not isinstance(piece, Extent):
        return piece[offset : offset + length]
    with open(piece.path, "rb") as file:
        file.seek(piece.offset + offset)
        return file.read(length)


class Catalogue:
    """Finds contents by digest. Create it before the digests are taken. Any thread may read from it."""

    def __init__(self) -> None:
        self._since_ns = time.time_ns() - _CLOCK_SLACK_NS
        self._contents: dict[str, list[Content]] = {}  # of equal files, any will do
        self._inodes: dict[Content, list[int]] = {}
        self._checked: dict[Content, tuple[object, bool]] = {}
        self._checking = threading.Lock()

    def add(self, content: Content) -> None:
        """Registers the content under its digest and notes its files' inodes, unless it is known."""
        if content not in self._inodes:
            self._inodes[content] = []
            with contextlib.suppress(OSError):
                self._inodes[content] = [os.stat(path).st_ino for path in content.paths]
            self._contents.setdefault(content.digest, []).append(content)

    def find(self, digest: str) -> Content | None:
        """Returns the content with this digest, or None if it is unknown or its file has changed."""
        return next(filter(self._is_intact, reversed(self._contents.get(digest, []))), None)

    def part(self, digest: str, number: int) -> bytes | None:
        """Returns one part of the content with this digest, or None if it is unknown or unreadable."""
        with contextlib.suppress(OSError):
            return content.part(number) if (content := self.find(digest)) else None
        return None

    def changed(self, digests: Iterable[str]) -> str:
        """Returns the path of a file that no longer has one of these digests, or nothing."""
        for digest in digests:
            if digest in self._contents and self.find(digest) is None:
                return self._contents[digest][0].paths[0]
        return ""

    def _is_intact(self, content: Content) -> bool:
        """Returns whether the content still has its digest. It reads only files that were touched or replaced."""
        try:
            stamps = [(max(stat.st_ctime_ns, stat.st_mtime_ns), stat.st_ino) for stat in map(os.stat, content.paths)]
            is_same = [inode for _, inode in stamps] == self._inodes[content]
            if is_same and all(changed_ns < self._since_ns for changed_ns, _ in stamps):
                return True
            with self._checking:
                if self._checked.get(content, (None,))[0] != stamps:
                    self._checked[content] = stamps, Content.of(*content.pieces).digest == content.digest
                return self._checked[content][1]
        except OSError:
            return False
