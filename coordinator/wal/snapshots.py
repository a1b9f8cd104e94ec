"""Stores snapshot files, each with the state at one index and a checksum. The newest two are kept.

A snapshot is created atomically: written under a temporary name, synced and renamed, then the directory is synced. If
the newest snapshot is corrupt, recovery uses the older snapshot and the log after it. The log is therefore compacted
only up to the older snapshot (`Snapshots.compactable_index`).

    offset  size  field (little-endian)
         0     8  magic
         8     4  format
        12     4  CRC-32 of everything after it
        16     8  index
        24     8  term
        32     8  length of the body
        40        format 1: the body, opaque here
        40     4  format 2: length of the configuration
        44        format 2: the engine's member configuration, then the body

Format 1 is written if there is no configuration. A member that is far behind receives the whole file in chunks
(`Snapshots.read_part`, `incoming.IncomingSnapshotFile`).
"""

import struct
import threading
import zlib
from collections import Counter
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

import structlog

from cloudless.coordinator.wal.files import NO_SPACE, AppendFile, Filesystem
from cloudless.errors import Corrupt, DiskFull

log = structlog.get_logger(__name__)

MAGIC = b"CLSNAP\r\n"
FORMAT = 2
KEEP = 2
SUFFIX = ".snap"
TEMPORARY = ".tmp"
INCOMING = ".incoming"
CONFIGURATION_BYTES_MAX = 2**20
_HEAD = struct.Struct("<8sII")
_BODY_HEAD = struct.Struct("<QQQ")
_LENGTH = struct.Struct("<I")
_FIXED_BYTES = _HEAD.size + _BODY_HEAD.size
_FIRST_READ_BYTES = _FIXED_BYTES + _LENGTH.size + CONFIGURATION_BYTES_MAX
_PIECE_BYTES = 2 * 2**20


@dataclass(frozen=True, slots=True)
class StoredSnapshot:
    """Holds a snapshot. `configuration` belongs to the engine, and is opaque here."""

    index: int
    term: int
    body: bytes
    configuration: bytes = b""


def encode_head(snapshot: StoredSnapshot) -> bytes:
    """Encodes the part of the file that precedes the body."""
    rest = _BODY_HEAD.pack(snapshot.index, snapshot.term, len(snapshot.body))
    version = 1
    if snapshot.configuration:
        version = FORMAT
        rest += _LENGTH.pack(len(snapshot.configuration)) + snapshot.configuration
    return _HEAD.pack(MAGIC, version, zlib.crc32(snapshot.body, zlib.crc32(rest))) + rest


def encode(snapshot: StoredSnapshot) -> bytes:
    return encode_head(snapshot) + snapshot.body


def decode_head(data: bytes) -> tuple[StoredSnapshot, int, int, int]:
    """Returns the snapshot without its body, the body's offset and length, and the checksum. `data` is the beginning of
    a file, with the configuration. Raises ValueError."""
    if len(data) < _FIXED_BYTES:
        raise ValueError(f"it has only {len(data)} bytes")
    magic, version, checksum = _HEAD.unpack_from(data)
    if magic != MAGIC:
        raise ValueError("it is not a snapshot")
    if not 1 <= version <= FORMAT:
        raise ValueError(f"it has format {version}, this version reads up to format {FORMAT}")
    index, term, length = _BODY_HEAD.unpack_from(data, _HEAD.size)
    start, configuration = _FIXED_BYTES, b""
    if version > 1:
        if len(data) < start + _LENGTH.size:
            raise ValueError(f"it has only {len(data)} bytes")
        (size,) = _LENGTH.unpack_from(data, start)
        start += _LENGTH.size
        configuration = data[start : start + size]
        if len(configuration) < size or size > CONFIGURATION_BYTES_MAX:
            raise ValueError(f"its configuration has {len(configuration)} bytes of {size}")
        start += size
    return StoredSnapshot(index, term, b"", configuration), start, length, checksum


def decode(data: bytes) -> StoredSnapshot:
    """Decodes a snapshot file. Raises a descriptive ValueError for anything not from `encode`, and never another
    error."""
    _, start, _, _ = decode_head(data)
    return _with_body(data[:start], data[start:])


def _with_body(head: bytes, body: bytes) -> StoredSnapshot:
    """Returns the snapshot of this head and body, and raises ValueError on a bad length or checksum."""
    found, _, length, checksum = decode_head(head)
    if length != len(body):
        raise ValueError(f"it has {len(body)} bytes of {length}")
    if zlib.crc32(body, zlib.crc32(head[_HEAD.size :])) != checksum:
        raise ValueError("it fails its checksum")
    return StoredSnapshot(found.index, found.term, body, found.configuration)


def read_file(filesystem: Filesystem, path: Path, *, index: int) -> tuple[StoredSnapshot, int]:
    """Reads and checks one file; returns its size in bytes, too. The body is never copied: it may be large. Raises
    Corrupt, naming the file."""
    try:
        head = filesystem.read(path, length=_FIRST_READ_BYTES)
        _, start, _, _ = decode_head(head)
        body = head[start:] if len(head) < _FIRST_READ_BYTES else filesystem.read(path, offset=start)
        found = _with_body(head[:start], body)
        if found.index != index:
            raise ValueError(f"it has index {found.index}")
    except ValueError as error:
        raise Corrupt(f"the snapshot {path} is damaged: {error}") from None
    return found, start + len(body)


def file_name(index: int) -> str:
    return f"{index:020d}{SUFFIX}"


class Snapshots:
    """Manages the snapshots of one directory. May be used from several threads."""

    def __init__(self, filesystem: Filesystem, directory: Path) -> None:
        self._filesystem = filesystem
        self._directory = directory
        self._guard = threading.Lock()  # protects `_good` and `_held`; held only briefly
        self._good: dict[int, int] = {}  # index -> size, for files that this process has fully read or written
        self._held: Counter[int] = Counter()
        self._publishing = threading.Lock()  # held while files are renamed or removed

    @property
    def directory(self) -> Path:
        return self._directory

    @property
    def filesystem(self) -> Filesystem:
        return self._filesystem

    def indexes(self) -> tuple[int, ...]:
        """Returns the indexes of all snapshot files, newest first, including damaged files."""
        found = (
            int(name.removesuffix(SUFFIX))
            for name in self._filesystem.list_names(self._directory)
            if name.endswith(SUFFIX) and name.removesuffix(SUFFIX).isdigit()
        )
        return tuple(sorted(found, reverse=True))

    def read(self, index: int) -> StoredSnapshot:
        """Reads and verifies one snapshot. Raises Corrupt, naming the file."""
        found, size = read_file(self._filesystem, self._directory / file_name(index), index=index)
        with self._guard:
            self._good[index] = size
        return found

    def good(self) -> Iterator[StoredSnapshot]:
        """Yields the readable snapshots, newest first; damaged files are skipped with a warning."""
        for index in self.indexes():
            try:
                yield self.read(index)
            except Corrupt as error:
                log.warning("snapshot.damaged", file=str(self._directory / file_name(index)), cause=error.message)

    def reject(self, index: int) -> None:
        """Marks a snapshot as unusable although its checksum is valid."""
        with self._guard:
            self._good.pop(index, None)

    def newest(self) -> int:
        """Returns the index of the newest snapshot that this process has fully read or written; 0 if there is none."""
        with self._guard:
            return max(self._good, default=0)

    def compactable_index(self) -> int:
        """Returns the index up to which the log may be compacted: the lowest index among the held snapshots and the
        `KEEP` newest valid snapshots. It is 0 while fewer than `KEEP` are valid."""
        with self._guard:
            newest = sorted(self._good, reverse=True)[:KEEP]
            return min((newest[-1], *self._held)) if len(newest) == KEEP else 0

    def hold(self, index: int) -> None:
        """Keeps this snapshot and the log after it until `release`, while it is being sent. May be nested."""
        with self._guard:
            self._held[index] += 1

    def release(self, index: int) -> None:
        """Drops one hold on the snapshot with this index."""
        with self._guard:
            self._held[index] -= 1
            if self._held[index] <= 0:
                del self._held[index]

    def file_size(self, index: int) -> int:
        """Returns the file's size in bytes. Raises KeyError unless this process has fully read or written the file."""
        with self._guard:
            return self._good[index]

    def read_part(self, index: int, offset: int, length: int) -> bytes:
        """Reads a range of the raw file; fewer bytes at its end. Raises FileNotFoundError if it was removed."""
        return self._filesystem.read(self._directory / file_name(index), offset=offset, length=length)

    def save(self, snapshot: StoredSnapshot) -> int:
        """Writes a snapshot durably and keeps only the newest valid snapshots. Returns its size in bytes. One thread at
        a time. Raises DiskFull (existing files are unchanged), OSError."""
        self._filesystem.make_dir(self._directory)
        temporary = (self._directory / file_name(snapshot.index)).with_suffix(TEMPORARY)
        head = encode_head(snapshot)
        size = len(head) + len(snapshot.body)
        try:
            file = self._filesystem.open_append(temporary)
            try:
                file.truncate(0)
                _write(file, head, snapshot.body)
                file.sync()
            finally:
                file.close()
            self.publish(temporary, snapshot.index, size)
        except OSError as error:
            if error.errno not in NO_SPACE:
                raise
            self.remove(temporary.name)
            raise full(snapshot.index, size, error) from error
        return size

    def publish(self, temporary: Path, index: int, size_bytes: int) -> None:
        """Durably renames a complete, synced file, then keeps only the newest valid snapshots and any held snapshots. A
        file that cannot be removed is left for the next call."""
        with self._publishing:
            self._filesystem.rename(temporary, self._directory / file_name(index))
            self._filesystem.fsync_dir(self._directory)
            with self._guard:
                self._good[index] = size_bytes
                keep = {*sorted(self._good, reverse=True)[:KEEP], *self._held}
                self._good = {index: size for index, size in self._good.items() if index in keep}
            for index in self.indexes():
                if index not in keep:
                    self.remove(file_name(index))
            self._filesystem.fsync_dir(self._directory)

    def remove(self, name: str) -> None:
        """Removes a file from the directory, if it exists. A full copy-on-write file system may refuse the removal,
        which is harmless."""
        try:
            self._filesystem.unlink(self._directory / name)
        except FileNotFoundError:
            pass
        except OSError as error:
            log.warning("snapshot.file_not_removed", file=str(self._directory / name), cause=str(error))

    def remove_leftovers(self) -> None:
        """Removes partly written files. Call it at startup, before any write."""
        for name in self._filesystem.list_names(self._directory):
            if name.endswith((TEMPORARY, INCOMING)):
                self.remove(name)


def _write(file: AppendFile, head: bytes, body: bytes) -> None:
    """Writes a snapshot's head and body, and syncs a large body in chunks. One large sync delays the log's syncs three
    times as long (measured with 150 MB: up to 68 ms, against 20 ms in chunks)."""
    if len(body) <= _PIECE_BYTES:
        file.append(head + body)
        return
    file.append(head)
    for start in range(0, len(body), _PIECE_BYTES):
        file.append(body[start : start + _PIECE_BYTES])
        file.sync()


def full(index: int, size_bytes: int, error: OSError) -> DiskFull:
    return DiskFull(
        f"the snapshot of index {index} ({size_bytes} bytes) cannot be written: {error.strerror}",
        remedy="free space on the coordinator's disk; the log is kept until a snapshot succeeds",
    )
