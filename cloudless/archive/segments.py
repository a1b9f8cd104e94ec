"""Cuts a tar stream into archives of bounded size, so that an import can continue after any of them.

A segment begins with the directories above its first entry, which get their times again when it ends. A larger file
goes into several segments, each time as a sparse file. The same files always give the same segments.
"""

from __future__ import annotations

import hashlib
from collections import deque
from collections.abc import Callable, Iterable, Iterator
from dataclasses import dataclass, field, replace
from typing import Final

from cloudless.archive.sparse import Range, Sparse
from cloudless.archive.tarstream import END, BadArchive, Decoder, Entry, Kind, header, padding, parts

BYTES: Final = 64 * 2**20  # a segment has at most about twice as much


@dataclass(frozen=True, slots=True)
class Segment:
    data: bytearray = field(repr=False)
    number: int  # from 1
    position: str  # its number, and a digest of it and all before it
    continues: bool  # its first file is the rest of the previous segment's last
    files: int  # entries other than directories, up to its end
    size_bytes: int  # of content, up to its end


def number_of(position: str) -> int:
    """Returns the segment number in a position; 0 for the empty one, which precedes the first segment."""
    number = position.partition(":")[0]
    return int(number) if number.isdecimal() else 0


def cut(pieces: Iterable[bytes], *, strip: int = 0, left_out: Callable[[str], None]) -> Iterator[Segment]:
    """Yields the segments of a tar stream. Drops the first `strip` parts of each name. `left_out` gets the names of
    devices, and of the files that have too few parts. The last segment comes only once `pieces` has ended without an
    error. Raises BadArchive."""
    decoder, cutter = Decoder(sparse=True), _Cutter()
    entry, is_empty = None, True
    for piece in pieces:
        for item in decoder.feed(piece):
            if isinstance(item, Entry):
                if (entry := _normalised(item, strip)) is not None:
                    is_empty = False
                    yield from cutter.begin(entry)
                elif item.kind is not Kind.DIRECTORY:
                    left_out(item.path)
            elif entry is not None and isinstance(item, bytes):
                yield from cutter.write(entry, item)
    if not decoder.ended:
        raise BadArchive("the archive ends too early, or is not a tar archive")
    if is_empty:
        raise BadArchive("the archive has no files" + (" at that depth" if strip else ""))
    yield cutter.flush()


def _normalised(entry: Entry, strip: int) -> Entry | None:
    """Returns the entry without `strip` leading parts and with a stable access time, or None to leave it out."""
    names = parts(entry.path)
    if len(names) < strip + (entry.kind is not Kind.DIRECTORY) or (entry.kind is Kind.OTHER and not entry.special):
        return None
    # Reading a file changes its access time. To the unpacker, having one means that the entry's metadata is complete.
    has_atime = entry.atime_ns is not None or entry.kind is Kind.DIRECTORY
    mtime_ns = entry.mtime_s * 10**9 if entry.mtime_ns is None else entry.mtime_ns
    target = "/".join(parts(entry.target)[strip:]) if entry.kind is Kind.HARDLINK else entry.target
    return replace(entry, path="/".join(names[strip:]) or ".", target=target, atime_ns=mtime_ns if has_atime else None)


class _Cutter:
    def __init__(self) -> None:
        self._data, self._continues = bytearray(), False
        self._above: list[Entry] = []  # the directories that contain the current entry
        self._digest = hashlib.sha256()
        self._number = self._files = self._size_bytes = 0
        self._ranges: deque[Range] = deque()  # of the current file, in no segment yet
        self._part_bytes = self._left_bytes = 0  # of the current file in this segment: all, and still to come

    def begin(self, entry: Entry) -> Iterator[Segment]:
        """Starts an entry, first yielding the current segment if it is full."""
        if len(self._data) >= BYTES:
            yield self.flush()
        while self._above and self._above[-1].path != "." and not entry.path.startswith(self._above[-1].path + "/"):
            self._above.pop()
        if entry.kind is Kind.DIRECTORY:
            self._above = [*self._above, entry] if entry.path != "." else [entry]
        else:
            self._files += 1
        if entry.size > BYTES:
            ranges = entry.sparse.ranges if entry.sparse is not None else ((0, entry.size),)
            self._ranges = deque(span for span in ranges if span[1])
            entry = self._next_part(entry)
        self._start(entry)

    def write(self, entry: Entry, data: bytes) -> Iterator[Segment]:
        """Appends content of the current file, and yields each segment that it fills."""
        view = memoryview(data)
        while view:
            if not self._left_bytes:
                yield self.flush()
                self._continues = True
                self._start(self._next_part(entry))
            count = min(len(view), self._left_bytes)
            self._data += view[:count]
            view, self._left_bytes, self._size_bytes = view[count:], self._left_bytes - count, self._size_bytes + count
            if not self._left_bytes:
                self._data += padding(self._part_bytes)

    def flush(self) -> Segment:
        """Ends and returns the current segment, and begins the next with the enclosing directories."""
        self._data += END
        self._digest.update(self._data)
        self._number += 1
        position = f"{self._number}:{self._digest.hexdigest()}"
        segment = Segment(self._data, self._number, position, self._continues, self._files, self._size_bytes)
        self._data, self._continues = bytearray(b"".join(map(header, self._above))), False
        return segment

    def _start(self, entry: Entry) -> None:
        """Appends the entry's tar header, and sets the number of content bytes to expect."""
        self._data += header(entry)
        self._part_bytes = self._left_bytes = entry.size

    def _next_part(self, entry: Entry) -> Entry:
        """Returns a sparse entry for the next BYTES of a large file."""
        ranges, room = [], BYTES
        while self._ranges and room:
            offset, length = self._ranges.popleft()
            if length > room:
                self._ranges.appendleft((offset + room, length - room))
            ranges.append((offset, min(length, room)))
            room -= ranges[-1][1]
        size = entry.size if entry.sparse is None else entry.sparse.size
        return replace(entry, size=BYTES - room, sparse=Sparse(size, tuple(ranges)))
