"""Stores the files that a node has received for a batch or for one item, from which it fills views.

A bundle is a directory with the content of each file under a number, and with an index. The functions block.
"""

import contextlib
import dataclasses
import json
import os
import posixpath
import zlib
from collections.abc import Iterable
from typing import BinaryIO, Final, Literal

from cloudless.agent.steps.shared_files import regular
from cloudless.archive import tarstream
from cloudless.batch.core import artifacts, batch_files
from cloudless.batch.core.artifacts import Span
from cloudless.errors import InvalidArgument

INDEX: Final = "index"
_BYTES_MAX: Final = 64 * 2**30
_ENTRIES_MAX: Final = 200_000
_INDEX_BYTES_MAX: Final = 128 * 2**20


@dataclasses.dataclass(frozen=True, slots=True)
class Given:
    """Describes an entry of a view as the item gets it. `content` is the name of a file's content in its bundle."""

    path: str
    kind: Literal["directory", "file", "stand-in", "link"] = "directory"
    mode: int = 0o777
    mtime_ns: int = 0
    size: int = 0
    digest: str = ""
    content: str = ""
    target: str = ""  # of a link


def digest_of(file: int) -> str:
    """Returns the artifact digest of the whole open file, without moving its offset."""
    digest, offset = artifacts.Digest(), 0
    while data := os.pread(file, artifacts.PART_BYTES, offset):
        digest.update(data)
        offset += len(data)
    return str(digest)


def with_parents(entries: Iterable[Given]) -> list[Given]:
    """Returns the entries with the directories that they imply, each directory before its contents."""
    found = {entry.path: entry for entry in entries}
    for path in list(found):
        while (path := posixpath.dirname(path)) and path not in found:
            found[path] = Given(path)
    return [found[path] for path in sorted(found) if path]


def write_index(directory: int, entries: Iterable[Given]) -> None:
    """Replaces the directory's index file with a JSON list of the entries."""
    with contextlib.suppress(FileNotFoundError):
        os.unlink(INDEX, dir_fd=directory)
    with open(os.open(INDEX, os.O_WRONLY | os.O_CREAT | os.O_EXCL, 0o600, dir_fd=directory), "w") as file:
        file.write(json.dumps([dataclasses.astuple(entry) for entry in entries]))


def read_index(directory: int) -> list[Given]:
    """Returns a bundle's entries. Raises OSError, and ValueError for an index that the replica has damaged."""
    with regular(directory, INDEX) as file:
        rows = json.loads(os.read(file, min(os.fstat(file).st_size, _INDEX_BYTES_MAX)))
    try:
        entries = [Given(*row) for row in rows]
        if all("/".join(tarstream.parts(entry.path)) == entry.path and "/" not in entry.content for entry in entries):
            return entries
    except TypeError, AttributeError, tarstream.BadArchive:
        pass
    raise ValueError("the index of the batch's files is damaged")


class Receiver:
    """Fills an open, empty directory from a tar archive in gzip. Its methods raise OSError and ValueError.

    The caller has still to write the contents in `supplied`, which the archive only names, to the files from `create`.
    """

    def __init__(self, directory: int) -> None:
        self._directory, self._decoder = directory, tarstream.Decoder()
        self._inflater = zlib.decompressobj(31)
        self._entries: list[Given] = []
        self._file: BinaryIO | None = None
        self._digest, self._size_bytes = artifacts.Digest(), 0
        self.supplied: dict[str, Span] = {}

    def feed(self, data: bytes) -> None:
        """Decompresses a piece of a gzipped tar stream and stores its files, or raises ValueError."""
        try:
            while data:
                self._take(self._inflater.decompress(data, artifacts.PART_BYTES))
                data = self._inflater.unconsumed_tail
                if self._inflater.eof:  # gzip allows several members
                    data, self._inflater = self._inflater.unused_data, zlib.decompressobj(31)
        except (zlib.error, tarstream.BadArchive) as error:
            raise ValueError(str(error)) from None

    def finish(self) -> list[Given]:
        """Writes the bundle's index, and returns its entries. Raises ValueError if the archive is incomplete."""
        if not self._decoder.ended:
            raise ValueError("the archive ended too early")
        write_index(self._directory, entries := with_parents(self._entries))
        return entries

    def create(self, content: str) -> BinaryIO:
        return open(os.open(content, os.O_WRONLY | os.O_CREAT | os.O_EXCL, 0o600, dir_fd=self._directory), "wb")

    def close(self) -> None:
        """Closes the file that is being received, if any, and ignores errors."""
        if self._file is not None:
            with contextlib.suppress(OSError):
                self._file.close()

    def _take(self, data: bytes) -> None:
        """Decodes a piece of the tar stream, writes its files, and records their digests."""
        for part in self._decoder.feed(data):
            if isinstance(part, tarstream.Entry):
                self._begin(part)
            elif self._file is not None and isinstance(part, bytes):
                self._file.write(part)
                self._digest.update(part)
            elif self._file is not None:
                self._file.close()
                self._file = None
                self._entries[-1] = dataclasses.replace(self._entries[-1], digest=str(self._digest))

    def _begin(self, entry: tarstream.Entry) -> None:
        """Records an archive entry, and opens the file for its content if the archive has that."""
        span = _span_in(entry)
        self._size_bytes += span.size if span else entry.size
        if self._size_bytes > _BYTES_MAX or len(self._entries) >= _ENTRIES_MAX:
            raise ValueError(f"they have more than {_BYTES_MAX // 2**30} GiB or {_ENTRIES_MAX:,} entries")
        path, mode = "/".join(tarstream.parts(entry.path)), entry.mode & 0o777
        mtime_ns = entry.mtime_s * 10**9 if entry.mtime_ns is None else entry.mtime_ns
        if entry.kind is tarstream.Kind.DIRECTORY:
            self._entries.append(Given(path, "directory", mode | 0o700, mtime_ns))
        elif entry.kind is tarstream.Kind.SYMLINK:
            self._entries.append(Given(path, "link", target=entry.target))
        elif entry.kind is not tarstream.Kind.FILE:
            raise ValueError(f"{path[:200]} is not a file, directory or link")
        elif size := dict(entry.xattrs).get(batch_files.STAND_IN):
            self._entries.append(Given(path, "stand-in", mode | 0o400, mtime_ns, int(size)))
        elif span is not None:
            self.supplied[content := str(len(self._entries))] = span
            self._entries.append(Given(path, "file", mode | 0o400, mtime_ns, span.size, span.digest, content))
        else:
            content = str(len(self._entries))
            self._entries.append(Given(path, "file", mode | 0o400, mtime_ns, entry.size, content=content))
            self._file, self._digest = self.create(content), artifacts.Digest()


def _span_in(entry: tarstream.Entry) -> Span | None:
    """Returns the artifact span in a tar entry's content attribute, or None if it has none."""
    if (text := dict(entry.xattrs).get(batch_files.CONTENT)) is None:
        return None
    try:
        return Span.parse(text.decode())
    except InvalidArgument as error:
        raise ValueError(error.message) from None
