"""Stores chunks as files. Its calls block, and are safe to use from several threads.

A file gets its name only after its content is synced, so a crash leaves no partial chunk. Code that acts on a stamp
holds the lock of the chunk's subdirectory. Syncs happen outside the lock, so that the file system can commit concurrent
writes together.
"""

import contextlib
import errno
import itertools
import json
import os
import threading
from collections.abc import Callable, Iterator, Sequence
from dataclasses import KW_ONLY, dataclass
from pathlib import Path
from typing import Final

from blake3 import blake3

from cloudless.agent.storage.holder import chunk_file, layout
from cloudless.agent.storage.holder.chunk_file import CHUNK_BYTES_MAX, FILE_BYTES_MAX, HEADER_BYTES, occupied
from cloudless.agent.storage.holder.trash import Trash
from cloudless.agent.storage.interfaces import StoredChunk
from cloudless.errors import Corrupt, DiskFull, InvalidArgument, NotFound
from cloudless.host.files import sync_directory, write_private

_NAME_BYTES: Final = 32
_FULL: Final = (errno.ENOSPC, errno.EDQUOT)


@dataclass(eq=False, repr=False)
class ChunkDirectory:
    """Stores this node's chunks under `root`. `capacity_bytes` may be changed at any time. `reserve_bytes` stay free on
    the file system. `on_damage` is called, in the reader's thread, when a copy was set aside. Methods raise OSError if
    the disk fails."""

    root: Path
    _: KW_ONLY
    trust_domain: str
    capacity_bytes: int
    reserve_bytes: int
    on_damage: Callable[[bytes], None] = lambda name: None

    def __post_init__(self) -> None:
        """Prepares the directory's layout and its trash, and loads the saved sizes."""
        self.disk_id = layout.prepare(self.root, self.trust_domain)
        self.trash = Trash(self.root / "trash")
        self._locks = [threading.Lock() for _ in range(256)]
        self._saved = self._load_sizes()
        self.sizes = list(self._saved)  # each entry is guarded by its subdirectory's lock
        self._space = threading.Lock()
        self._incoming_bytes = 0  # guarded by `_space`
        self._numbers = itertools.count()

    @property
    def used_bytes(self) -> int:
        return sum(self.sizes)

    def is_full(self) -> bool:
        """Returns whether a chunk of the largest size would be refused even with an empty trash."""
        return min(self.capacity_bytes - self.used_bytes, self._free_bytes() + self.trash.size_bytes) < FILE_BYTES_MAX

    def put(self, name: bytes, chunk: bytes, stamp: int) -> None:
        """Stores a chunk durably, with a stamp of at least `stamp`. Raises InvalidArgument, DiskFull."""
        if len(chunk) > CHUNK_BYTES_MAX or blake3(chunk).digest() != name:
            raise InvalidArgument("the chunk does not match its name", reason="ChunkMismatch")
        try:
            if not self._stamp(name, stamp, equal_to=chunk):
                with self._reserve(occupied(HEADER_BYTES + len(chunk))):
                    self._write(name, chunk, stamp)
            sync_directory(self._subdirectory(name[0]))
        except OSError as error:
            if error.errno in _FULL:
                raise _disk_full(f"the disk is full ({error.strerror})") from None
            raise

    def confirm(self, names: Sequence[bytes], stamp: int) -> list[bytes]:
        """Raises the stamps of these chunks, restoring any from the trash, and returns the names that are present."""
        present = [name for name in names if self._stamp(name, stamp) or self._restore(name, stamp)]
        # A process that was killed may have left the name unsynced.
        for first in sorted({name[0] for name in present}):
            sync_directory(self._subdirectory(first))
        return present

    def get(self, name: bytes) -> bytes:
        """Returns a verified chunk, also from the trash. A damaged copy is set aside. Raises NotFound, Corrupt."""
        with _opened(self._path(name), os.O_RDONLY) as descriptor:
            chunk = self._from_trash(name) if descriptor is None else _verified(descriptor, name)
            if chunk is not None:
                return chunk
            if descriptor is None:
                raise NotFound(f"it has no chunk {name.hex()[:16]}", reason="ChunkNotFound")
            self._set_aside(name, descriptor)
        raise Corrupt(f"its copy of chunk {name.hex()[:16]} is damaged", reason="ChunkDamaged")

    def discard(self, names: Sequence[bytes], below: int, now_ms: int) -> list[bytes]:
        """Moves the chunks that are stamped below `below` to the trash, and returns the names that are absent now."""
        absent = []
        for name in names:
            path = self._path(name)
            with self._locks[name[0]], _opened(path, os.O_RDONLY) as descriptor:
                if descriptor is not None:
                    if chunk_file.read_stamp(descriptor) >= below:
                        continue
                    size = occupied(os.fstat(descriptor).st_size)
                    _move_or_delete(path, lambda: self.trash.add(path, size, now_ms))  # noqa: B023 (called at once)
                    self._count(name, -size)
            absent.append(name)
        return absent

    def names(self, prefix: bytes) -> list[bytes]:
        return [name for name in _names_in(self._subdirectory(prefix[0])) if name.startswith(prefix)]

    def stored(self, prefix: bytes) -> list[StoredChunk]:
        """Returns the name, stamp and size of each stored chunk with this prefix."""
        found = []
        for name in self.names(prefix):
            with self._locks[name[0]], _opened(self._path(name), os.O_RDONLY) as descriptor:
                if descriptor is not None:
                    size = max(0, os.fstat(descriptor).st_size - HEADER_BYTES)
                    found.append(StoredChunk(name, chunk_file.read_stamp(descriptor), size))
        return found

    def damaged(self) -> list[bytes]:
        return _names_in(self.root / "damaged")

    def discard_damaged(self, names: Sequence[bytes]) -> None:
        for name in names:
            (self.root / "damaged" / name.hex()).unlink(missing_ok=True)

    def recount(self, first: int) -> None:
        """Replaces the estimate of one subdirectory's size with a count of its files."""
        with self._locks[first], os.scandir(self._subdirectory(first)) as entries:
            self.sizes[first] = sum(occupied(entry.stat().st_size) for entry in entries)

    def save_sizes(self) -> None:
        """Writes the subdirectories' sizes to `usage.json`, if they changed since the last save."""
        if (sizes := list(self.sizes)) != self._saved:
            write_private(self.root / "usage.json", json.dumps(sizes).encode())
            self._saved = sizes

    def _load_sizes(self) -> list[int]:
        """Returns the 256 saved sizes of the subdirectories, or zeros if their file is missing or invalid."""
        with contextlib.suppress(OSError, ValueError, TypeError):
            sizes = [max(0, int(size)) for size in json.loads((self.root / "usage.json").read_bytes())]
            if len(sizes) == 256:
                return sizes
        return [0] * 256

    def _subdirectory(self, first: int) -> Path:
        return self.root / f"{first:02x}"

    def _path(self, name: bytes) -> str:
        return f"{self.root}/{name[0]:02x}/{name.hex()}"

    def _count(self, name: bytes, change: int) -> None:
        """Adds `change` to the bytes counted for the chunk's subdirectory."""
        self.sizes[name[0]] = max(0, self.sizes[name[0]] + change)

    def _stamp(self, name: bytes, stamp: int, *, equal_to: bytes | None = None) -> bool:
        """Durably raises the stamp of a chunk that is present, and returns whether it is."""
        with contextlib.ExitStack() as stack:
            with self._locks[name[0]]:
                descriptor = stack.enter_context(_opened(self._path(name), os.O_RDWR))
                if descriptor is None or (equal_to is not None and _readable(descriptor) != equal_to):
                    return False
                if chunk_file.read_stamp(descriptor) < stamp:
                    os.pwrite(descriptor, chunk_file.header(stamp), 0)
            os.fdatasync(descriptor)  # even if the stamp was high enough: its writer may not have synced it
        return True

    def _write(self, name: bytes, chunk: bytes, stamp: int) -> None:
        """Writes and syncs the chunk's file, and renames it into place, keeping any higher stamp."""
        path, incoming = self._path(name), f"{self.root}/incoming/{next(self._numbers)}"
        descriptor = os.open(incoming, os.O_WRONLY | os.O_CREAT | os.O_EXCL | os.O_CLOEXEC, 0o600)
        try:
            chunk_file.write(descriptor, stamp, chunk)
            os.fdatasync(descriptor)
            with self._locks[name[0]], _opened(path, os.O_RDONLY) as previous:
                change = occupied(HEADER_BYTES + len(chunk))
                if previous is not None:  # damaged, or written concurrently
                    change -= occupied(os.fstat(previous).st_size)
                    if (higher := _readable_stamp(previous)) > stamp:
                        os.pwrite(descriptor, chunk_file.header(higher), 0)
                        os.fdatasync(descriptor)
                os.rename(incoming, path)
                self._count(name, change)
        except BaseException:
            with contextlib.suppress(OSError):
                os.unlink(incoming)
            raise
        finally:
            os.close(descriptor)

    @contextlib.contextmanager
    def _reserve(self, size: int) -> Iterator[None]:
        """Reserves space for a write during the block, purging the trash if necessary. Raises DiskFull."""
        with self._space:
            needed = self._incoming_bytes + size
            lent = self.capacity_bytes - self.used_bytes
            if needed > lent:
                raise _disk_full(f"the {self.capacity_bytes >> 20} MiB that its owner lends are used up")
            missing = needed - min(lent - self.trash.size_bytes, self._free_bytes())
            if missing > 0:
                self.trash.purge(missing)
                if needed > self._free_bytes():
                    raise _disk_full(f"the disk is full, except for a reserve of {self.reserve_bytes >> 20} MiB")
            self._incoming_bytes += size
        try:
            yield
        finally:
            with self._space:
                self._incoming_bytes -= size

    def _free_bytes(self) -> int:
        """Returns the file system's free bytes minus the reserve."""
        return layout.free_bytes(self.root) - self.reserve_bytes

    def _from_trash(self, name: bytes) -> bytes | None:
        """Returns an intact copy of the chunk from the trash, or None."""
        for path in self.trash.paths(name):
            with _opened(path, os.O_RDONLY) as descriptor:
                if descriptor is not None and (chunk := _verified(descriptor, name)) is not None:
                    return chunk
        return None

    def _restore(self, name: bytes, stamp: int) -> bool:
        """Stores the chunk again from the trash, and returns whether that succeeded."""
        if (chunk := self._from_trash(name)) is None:
            return False
        try:
            self.put(name, chunk, stamp)
        except DiskFull:
            return False
        return True

    def _set_aside(self, name: bytes, descriptor: int) -> None:
        """Moves a damaged chunk's file to `damaged/` and reports it, unless it was replaced meanwhile."""
        path, stat = self._path(name), os.fstat(descriptor)
        with self._locks[name[0]], contextlib.suppress(FileNotFoundError):
            if os.path.samestat(stat, os.stat(path)):  # otherwise a good copy has replaced it
                _move_or_delete(path, lambda: os.rename(path, self.root / "damaged" / name.hex()))
                self._count(name, -occupied(stat.st_size))
                self.on_damage(name)


@contextlib.contextmanager
def _opened(path: str, mode: int) -> Iterator[int | None]:
    """Yields a descriptor of the file, or None if it does not exist."""
    try:
        descriptor = os.open(path, mode | os.O_CLOEXEC | os.O_NOFOLLOW)
    except FileNotFoundError:
        descriptor = None
    try:
        yield descriptor
    finally:
        if descriptor is not None:
            os.close(descriptor)


def _readable(descriptor: int) -> bytes | None:
    """Reads the file's chunk; None for a bad sector, which affects only this copy."""
    try:
        return chunk_file.read_chunk(descriptor)
    except OSError as error:
        if error.errno != errno.EIO:
            raise
        return None


def _readable_stamp(descriptor: int) -> int:
    """Returns the stamp in the chunk file's header, or 0 if it cannot be read."""
    with contextlib.suppress(OSError):
        return chunk_file.read_stamp(descriptor)
    return 0


def _verified(descriptor: int, name: bytes) -> bytes | None:
    """Returns the file's chunk if it is readable and matches its name, else None."""
    chunk = _readable(descriptor)
    return chunk if chunk is not None and blake3(chunk).digest() == name else None


def _move_or_delete(path: str, move: Callable[[], None]) -> None:
    """Calls `move`, or deletes the file if a full disk has no space for the new directory entry."""
    try:
        move()
    except OSError as error:
        if error.errno not in _FULL:
            raise
        os.unlink(path)


def _names_in(directory: Path) -> list[bytes]:
    names = []
    for text in os.listdir(directory):
        with contextlib.suppress(ValueError):
            if len(name := bytes.fromhex(text)) == _NAME_BYTES:
                names.append(name)
    return sorted(names)


def _disk_full(cause: str) -> DiskFull:
    return DiskFull(cause, remedy="delete objects, or lend more with `cloudless-agent owner set --object-disk`")
