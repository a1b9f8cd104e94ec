"""Reaches the files of a volume through directory descriptors, one name at a time, and never through a symbolic link.

A container may change the tree meanwhile. Every function blocks and raises OSError.
"""

import contextlib
import errno
import os
import stat
from collections.abc import Iterator
from typing import Final

from cloudless.archive import metadata
from cloudless.backups.repository import manifest
from cloudless.backups.repository.manifest import Parents
from cloudless.errors import FailedPrecondition
from cloudless.host import linux

_SAFELY: Final = os.O_NOFOLLOW | os.O_NONBLOCK | os.O_NOATIME | os.O_NOCTTY
# The file was deleted, replaced by another kind of file, or has a lease.
CHANGED: Final = (errno.ENOENT, errno.ENOTDIR, errno.ELOOP, errno.ENXIO, errno.ESTALE, errno.EAGAIN, errno.EACCES)

_PUNCH_HOLE: Final = 0x3  # FALLOC_FL_PUNCH_HOLE | FALLOC_FL_KEEP_SIZE

Range = tuple[int, int]  # start, end
Found = tuple[Parents, bytes, os.stat_result]


class Tree:
    """Accesses the tree below the descriptor `top`, and keeps the last path's directories open. Not thread-safe;
    `close` it."""

    def __init__(self, top: int) -> None:
        self.top = top
        self._path: Parents = ()
        self._opened: list[int] = []

    def close(self) -> None:
        self.directory(())

    def directory(self, path: Parents) -> int:
        """Returns the directory's descriptor, which is valid until the next call."""
        if path != self._path:
            while self._path != path[: len(self._path)]:
                self._path = self._path[:-1]
                os.close(self._opened.pop())
            for name in path[len(self._path) :]:
                above = self._opened[-1] if self._opened else self.top
                self._opened.append(os.open(name, os.O_DIRECTORY | _SAFELY, dir_fd=above))
                self._path = (*self._path, name)
        return self._opened[-1] if self._opened else self.top

    def names(self, path: Parents) -> list[bytes]:
        return sorted(map(os.fsencode, os.listdir(self.directory(path))))

    def status(self, parents: Parents, name: bytes) -> os.stat_result:
        return os.stat(name, dir_fd=self.directory(parents), follow_symlinks=False)

    def open(self, parents: Parents, name: bytes, flags: int = os.O_RDONLY) -> int:
        """Opens a regular file."""
        descriptor = os.open(name, flags | _SAFELY, 0o600, dir_fd=self.directory(parents))
        if not stat.S_ISREG(os.fstat(descriptor).st_mode):
            os.close(descriptor)
            raise OSError(errno.ESTALE, "not a regular file")
        return descriptor

    @contextlib.contextmanager
    def opened(self, parents: Parents, name: bytes, flags: int = os.O_RDONLY) -> Iterator[int]:
        descriptor = self.open(parents, name, flags)
        try:
            yield descriptor
        finally:
            os.close(descriptor)

    def link_path(self, parents: Parents, name: bytes) -> bytes:
        """Returns a path for calls without `dir_fd`; pass `follow_symlinks=False`. It is valid until the next call."""
        return b"/proc/self/fd/%d/%s" % (self.directory(parents), name)

    def xattrs(self, parents: Parents, name: bytes) -> dict[bytes, bytes]:
        """Returns the entry's extended attributes that snapshots keep, without following a symlink."""
        path = self.link_path(parents, name)
        names = filter(manifest.is_kept, map(os.fsencode, os.listxattr(path, follow_symlinks=False)))
        return {key: os.getxattr(path, key, follow_symlinks=False) for key in names}

    def walk(self, *, live: bool, start: Parents = ()) -> Iterator[Found]:
        """Yields every entry in the order of a manifest, from the path `start` on. `live`: skips entries that change
        during the walk. Raises FailedPrecondition at the limits of a manifest."""
        self.close()  # a directory that is still open may have been renamed
        pending: list[tuple[Parents, bytes]] = [((), manifest.ROOT)]
        count = 0
        while pending:
            parents, name = pending.pop()
            count += 1
            if count > manifest.ENTRIES_MAX or len(parents) > manifest.DEPTH_MAX:
                raise too_large()
            try:
                status = self.status(parents, name)
                if stat.S_ISDIR(status.st_mode):
                    path = (*parents, name)
                    first = start[len(path)] if len(start) > len(path) and start[: len(path)] == path else b""
                    pending += [(path, child) for child in reversed(self.names(path)) if child >= first]
            except OSError as error:
                if not live or error.errno not in CHANGED:
                    raise
            else:
                yield parents, name, status


def too_large() -> FailedPrecondition:
    """Returns the error that the volume has too many files or directory levels."""
    return FailedPrecondition(
        f"the volume has more than {manifest.ENTRIES_MAX:,} files or {manifest.DEPTH_MAX} directory levels",
        reason="VolumeTooLarge",
        remedy="split it into several volumes",
    )


@contextlib.contextmanager
def unless_changed() -> Iterator[None]:
    """Ends the block without an error if a user of the volume has removed or replaced the file."""
    try:
        yield
    except OSError as error:
        if error.errno not in CHANGED:
            raise


def allocated(status: os.stat_result) -> int:
    """Returns the bytes allocated to the file on disk, but at most its size."""
    return min(status.st_size, status.st_blocks * 512)


def punch_hole(descriptor: int, start: int, end: int) -> None:
    linux.allocate(descriptor, start, end, mode=_PUNCH_HOLE)


def data_ranges(descriptor: int, size: int) -> list[Range]:
    """Returns the ranges of the first `size` bytes that are not holes."""
    return [(start, start + length) for start, length in metadata.data_ranges(descriptor, size)]


def without(ranges: list[Range], removed: list[Range]) -> list[Range]:
    """Returns `ranges` without the `removed` ones. Both must be sorted and free of overlaps."""
    left, index = [], 0
    for first, end in ranges:
        start = first
        while index < len(removed) and removed[index][0] < end:
            if removed[index][0] > start:
                left.append((start, removed[index][0]))
            start = max(start, removed[index][1])
            if removed[index][1] > end:
                break
            index += 1
        if start < end:
            left.append((start, end))
    return left


def write_all(descriptor: int, data: bytes | memoryview, offset: int) -> None:
    view = memoryview(data)
    while view:
        written = os.pwrite(descriptor, view, offset)
        view, offset = view[written:], offset + written
