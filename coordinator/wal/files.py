"""Defines the file operations that durable storage needs: a protocol and its real implementation.

The log and the snapshots do all I/O through `Filesystem`, so that `cloudless.testing.fakes.disk.SimDisk` can lose, tear
and fail writes in tests. Both pass one conformance suite (`test/conformance/test_wal_filesystem.py`).
"""

import errno
import fcntl
import os
from pathlib import Path
from typing import Protocol

from cloudless.errors import FailedPrecondition
from cloudless.host.files import sync_directory

# Out of space: the write was refused, but the device is healthy.
NO_SPACE = frozenset({errno.ENOSPC, errno.EDQUOT, errno.EFBIG})


class AppendFile(Protocol):
    """Writes at the end of one file, for one writer. Errors are OSError, with the system's errno."""

    def append(self, data: bytes) -> None:
        """Appends all of `data`. After an error, any prefix of `data` may be in the file."""
        ...

    def truncate(self, size_bytes: int) -> None:
        """Sets the file's size. The next `append` continues from there."""
        ...

    def reserve(self, size_bytes: int) -> None:
        """Extends the file to a total of `size_bytes` with a sparse tail. Appends fill the hole, so `sync` has no new
        size to write. The hole reads as zeros; `truncate` removes it."""
        ...

    def sync(self) -> None:
        """Calls fdatasync: once this returns, the contents and size survive a power failure. After an error it is
        unknown which earlier writes are on disk, even if a retry succeeds. The caller must therefore give up
        (fsyncgate, LWN 752063)."""
        ...

    def size_bytes(self) -> int:
        """Returns the file's size, including the reserved tail."""
        ...

    def close(self) -> None: ...


class DirectoryLock(Protocol):
    def release(self) -> None: ...


class Filesystem(Protocol):
    """Provides file operations. A name created, renamed or removed survives a power cut only after `fsync_dir` of its
    directory."""

    def make_dir(self, path: Path) -> None:
        """Creates the directory and its parents (mode 0700), durably; no error when it exists."""
        ...

    def open_append(self, path: Path, *, at: int | None = None) -> AppendFile:
        """Opens the file for writing at its end, or at the offset `at`. Only the reserved tail may follow `at`. Creates
        the file if necessary (mode 0600)."""
        ...

    def read(self, path: Path, *, offset: int = 0, length: int | None = None) -> bytes:
        """Reads up to `length` bytes; fewer at the end of the file. Raises FileNotFoundError if there is no such
        file."""
        ...

    def list_names(self, directory: Path) -> tuple[str, ...]:
        """Returns the sorted names of the files in the directory; empty if it does not exist."""
        ...

    def rename(self, source: Path, target: Path) -> None:
        """Replaces the target, atomically."""
        ...

    def unlink(self, path: Path) -> None: ...

    def fsync_dir(self, directory: Path) -> None: ...

    def free_bytes(self, directory: Path) -> int: ...

    def lock(self, path: Path) -> DirectoryLock:
        """Takes an exclusive lock on this file; the kernel releases it when the process exits. Raises
        FailedPrecondition (DataDirectoryInUse) at once if the lock is already held."""
        ...


def in_use(path: Path, holder: str) -> FailedPrecondition:
    return FailedPrecondition(
        f"the data directory {path.parent} is in use by another coordinator{holder}",
        reason="DataDirectoryInUse",
        remedy="stop that coordinator, or give this one its own data directory",
    )


class OsAppendFile:
    def __init__(self, path: Path, at: int | None) -> None:
        """Opens or creates the file, positioned at offset `at`, or at its end for None."""
        # No O_APPEND, which would write after the reserved tail. The file offset tracks the next write.
        self.descriptor = os.open(path, os.O_WRONLY | os.O_CREAT | os.O_CLOEXEC, 0o600)
        os.lseek(self.descriptor, at or 0, os.SEEK_END if at is None else os.SEEK_SET)

    def append(self, data: bytes) -> None:
        """Writes all of the data at the current position, without syncing."""
        written = os.write(self.descriptor, data)
        if written != len(data):  # a full disk or a signal; the next call distinguishes them
            view = memoryview(data)
            while written < len(data):
                written += os.write(self.descriptor, view[written:])

    def truncate(self, size_bytes: int) -> None:
        """Truncates the file, and moves the write position to its new end."""
        os.ftruncate(self.descriptor, size_bytes)
        os.lseek(self.descriptor, size_bytes, os.SEEK_SET)

    def reserve(self, size_bytes: int) -> None:
        os.ftruncate(self.descriptor, size_bytes)

    def sync(self) -> None:
        os.fdatasync(self.descriptor)

    def size_bytes(self) -> int:
        return os.fstat(self.descriptor).st_size

    def close(self) -> None:
        if self.descriptor >= 0:
            os.close(self.descriptor)
            self.descriptor = -1


class _OsLock:
    def __init__(self, fd: int) -> None:
        self._fd = fd

    def release(self) -> None:
        if self._fd >= 0:
            os.close(self._fd)
            self._fd = -1


class OsFilesystem:
    """Implements `Filesystem` with the operating system's files (Linux)."""

    def make_dir(self, path: Path) -> None:
        """Creates the directory and its missing parents with mode 0700, and syncs each parent."""
        missing = [directory for directory in (path, *path.parents) if not directory.exists()]
        for folder in reversed(missing):
            folder.mkdir(mode=0o700, exist_ok=True)
            self.fsync_dir(folder.parent)

    def open_append(self, path: Path, *, at: int | None = None) -> AppendFile:
        return OsAppendFile(path, at)

    def read(self, path: Path, *, offset: int = 0, length: int | None = None) -> bytes:
        with path.open("rb") as file:
            file.seek(offset)
            return file.read(-1 if length is None else length)

    def list_names(self, directory: Path) -> tuple[str, ...]:
        """Returns the sorted names of the directory's regular files, or none if it is missing."""
        try:
            with os.scandir(directory) as found:
                return tuple(sorted(item.name for item in found if item.is_file(follow_symlinks=False)))
        except FileNotFoundError:
            return ()

    def rename(self, source: Path, target: Path) -> None:
        os.replace(source, target)

    def unlink(self, path: Path) -> None:
        path.unlink()

    def fsync_dir(self, directory: Path) -> None:
        sync_directory(directory)

    def free_bytes(self, directory: Path) -> int:
        figures = os.statvfs(directory)
        return figures.f_bavail * figures.f_frsize

    def lock(self, path: Path) -> DirectoryLock:
        """Locks the file exclusively and writes this pid into it, or raises at once if it is held."""
        fd = os.open(path, os.O_RDWR | os.O_CREAT | os.O_CLOEXEC, 0o600)
        try:
            fcntl.flock(fd, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except BlockingIOError:
            pid = os.pread(fd, 32, 0).decode("ascii", "replace").strip()
            os.close(fd)
            raise in_use(path, f" (pid {pid})" if pid.isdigit() else "") from None
        except OSError:
            os.close(fd)
            raise
        try:
            os.ftruncate(fd, 0)
            os.pwrite(fd, f"{os.getpid()}\n".encode("ascii"), 0)  # the pid is used only in the error message above
        except OSError as error:
            if error.errno not in NO_SPACE:  # a full disk must not keep a coordinator from starting
                os.close(fd)
                raise
        return _OsLock(fd)
