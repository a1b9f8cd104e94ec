"""Reads and writes the local side of `bucket cp`.

A download is written under a temporary name and renamed when it is complete. Keys are untrusted: below the target
directory, no key and no symbolic link leads out of it.
"""

from __future__ import annotations

import contextlib
import errno
import os
import secrets
import stat
from collections.abc import Callable, Iterator
from typing import BinaryIO, Final, NamedTuple

_DIRECTORY: Final = os.O_PATH | os.O_DIRECTORY if hasattr(os, "O_PATH") else os.O_RDONLY | os.O_DIRECTORY


class Target(NamedTuple):
    file: BinaryIO
    commit: Callable[[], None]  # unless it is called, the file is discarded


@contextlib.contextmanager
def to_path(path: str) -> Iterator[Target]:
    """For a path that the user gave, so links are followed. Raises OSError."""
    if os.path.exists(path) and not os.path.isfile(path):  # renaming would replace a device or a pipe
        with open(path, "wb") as file:
            yield Target(file, file.flush)
        return
    directory, name = os.path.split(os.path.realpath(path))
    with _opened(directory) as parent, _replacing(parent, name) as target:
        yield target


@contextlib.contextmanager
def below(root: str, key: str) -> Iterator[Target]:
    """The file for a key, relative to a directory. Creates the directories between. Raises OSError."""
    *directories, name = _parts(key)
    with _descended(root, directories) as parent, _replacing(parent, name) as target:
        yield target


def make_directory(root: str, key: str) -> None:
    with _descended(root, _parts(key)):
        pass


def _parts(key: str) -> list[str]:
    parts = key.split("/")
    if "\0" in key or any(part in ("", ".", "..") for part in parts):
        raise OSError(errno.EINVAL, "its key is not a relative path; copy it separately, to a file name of your choice")
    return parts


@contextlib.contextmanager
def _opened(path: str) -> Iterator[int]:
    descriptor = os.open(path, _DIRECTORY)
    try:
        yield descriptor
    finally:
        os.close(descriptor)


@contextlib.contextmanager
def _descended(root: str, directories: list[str]) -> Iterator[int]:
    os.makedirs(root, exist_ok=True)
    parent = os.open(root, _DIRECTORY)
    try:
        for name in directories:
            with contextlib.suppress(FileExistsError):
                os.mkdir(name, dir_fd=parent)
            try:
                child = os.open(name, _DIRECTORY | os.O_NOFOLLOW, dir_fd=parent)
            except NotADirectoryError:
                raise OSError(errno.ENOTDIR, f"{name!r} is a file or a symbolic link, not a directory") from None
            os.close(parent)
            parent = child
        yield parent
    finally:
        os.close(parent)


@contextlib.contextmanager
def _replacing(parent: int, name: str) -> Iterator[Target]:
    temporary = f".cloudless-{secrets.token_hex(8)}.part"
    try:
        with open(os.open(temporary, os.O_WRONLY | os.O_CREAT | os.O_EXCL, 0o666, dir_fd=parent), "wb") as file:
            with contextlib.suppress(FileNotFoundError):
                if stat.S_ISREG(mode := os.stat(name, dir_fd=parent, follow_symlinks=False).st_mode):
                    os.fchmod(file.fileno(), mode & 0o777)  # a private file stays private

            def commit() -> None:
                file.close()
                os.replace(temporary, name, src_dir_fd=parent, dst_dir_fd=parent)

            yield Target(file, commit)
    finally:
        with contextlib.suppress(FileNotFoundError):
            os.unlink(temporary, dir_fd=parent)


def walk(root: str, on_error: Callable[[OSError], None]) -> Iterator[tuple[str, str]]:
    """The path and the relative path of everything below a directory except directories. Follows no link."""
    for directory, directories, files in os.walk(root, onerror=on_error):
        directories.sort()
        links = [name for name in directories if os.path.islink(os.path.join(directory, name))]
        for name in sorted(files + links):
            path = os.path.join(directory, name)
            yield path, os.path.relpath(path, root)
