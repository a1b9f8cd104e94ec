"""Reads a daemon's staging directory as root. The daemon can change it at any time, so no link below its state
directory is followed, only regular files are read, and each read has a limit."""

import contextlib
import errno
import os
import stat
from collections.abc import Iterator
from pathlib import Path
from typing import BinaryIO, Final

import msgspec

from cloudless.host.files import opened
from cloudless.host.trees import remove_tree

_MESSAGE_BYTES_MAX: Final = 4096
_DIRECTORY: Final = os.O_RDONLY | os.O_DIRECTORY | os.O_NOFOLLOW


class Inbox:
    def __init__(self, directory: Path) -> None:
        self._directory = directory

    def has(self, name: str) -> bool:
        """Returns whether the name exists, whatever kind of file it is, as the path unit sees it."""
        return os.path.lexists(self._directory / name)

    def read(self, name: str, *, bytes_max: int) -> bytes:
        """Returns the first `bytes_max` bytes of the file. Raises OSError."""
        with self._open(name) as file:
            return file.read(bytes_max)

    def message[T](self, name: str, kind: type[T]) -> T | None:
        """Returns the file decoded from JSON, or None if it is missing or invalid."""
        try:
            return msgspec.json.decode(self.read(name, bytes_max=_MESSAGE_BYTES_MAX), type=kind)
        except OSError, ValueError, RecursionError, msgspec.DecodeError:
            return None

    def copy(self, name: str, destination: Path, *, bytes_max: int) -> None:
        """Copies the start of the file. Raises OSError."""
        with self._open(name) as source, destination.open("xb") as copy:
            while block := source.read(min(2**20, bytes_max - copy.tell())):
                copy.write(block)

    def remove(self, name: str) -> None:
        """Removes a file, or the whole staging directory if it is not as a daemon makes it. Raises OSError."""
        try:
            with opened(self._directory, _DIRECTORY) as directory:
                os.unlink(name, dir_fd=directory)
        except FileNotFoundError:
            pass
        except OSError:
            self.clear()

    def clear(self) -> None:
        """Deletes the whole staging directory. Raises OSError."""
        try:
            self._directory.unlink(missing_ok=True)
        except IsADirectoryError:
            remove_tree(self._directory)  # which follows no links, even if they appear meanwhile

    @contextlib.contextmanager
    def _open(self, name: str) -> Iterator[BinaryIO]:
        """Opens a staged file for a block; raises OSError for a symlink, hard link or irregular file."""
        with opened(self._directory, _DIRECTORY) as directory:
            descriptor = os.open(name, os.O_RDONLY | os.O_NOFOLLOW | os.O_NONBLOCK, dir_fd=directory)
        try:
            found = os.fstat(descriptor)
            if not stat.S_ISREG(found.st_mode) or found.st_nlink > 1:
                raise OSError(errno.EINVAL, "not a regular file", name)
            with open(descriptor, "rb", closefd=False) as file:
                yield file
        finally:
            os.close(descriptor)
