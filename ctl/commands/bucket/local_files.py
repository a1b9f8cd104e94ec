"""Reads and writes the local side of `bucket cp`.

A download is written under a temporary name and renamed when it is complete. Keys are untrusted: below the target
directory, no key and no symbolic link leads out of it.
"""

import contextlib
import errno
import os
import re
import secrets
import stat
from collections.abc import Callable, Iterator
from typing import BinaryIO, Final, NamedTuple

from cloudless.host import portable

_DIRECTORY: Final = getattr(os, "O_PATH", os.O_RDONLY) | portable.O_DIRECTORY
# On Windows these select another directory, a drive, a stream or a device, or are dropped from the name.
_NOT_ON_WINDOWS: Final = re.compile(
    r'.*[\\:*?"<>|\x00-\x1f].*|.*[. ]|(con|prn|aux|nul|conin\$|conout\$|(com|lpt)[0-9¹²³]) *(\..*)?', re.I | re.S
)

type Directory = int | str  # a descriptor; on Windows a path


class Target(NamedTuple):
    file: BinaryIO
    commit: Callable[[], None]  # unless it is called, the file is discarded


@contextlib.contextmanager
def to_path(path: str) -> Iterator[Target]:
    """Opens the download target at a path that the user gave, so links are followed. Raises OSError."""
    if os.path.exists(path) and not os.path.isfile(path):  # renaming would replace a device or a pipe
        with open(path, "wb") as file:
            yield Target(file, file.flush)
        return
    directory, name = os.path.split(os.path.realpath(path))
    with _open_directory(directory) as parent, _replacing(parent, name) as target:
        yield target


@contextlib.contextmanager
def below(root: str, key: str) -> Iterator[Target]:
    """Opens the download target for a key below `root`, and creates the directories between. Raises OSError."""
    *directories, name = _safe_path_parts(key)
    with _descended(root, directories) as parent, _replacing(parent, name) as target:
        yield target


def make_directory(root: str, key: str) -> None:
    """Creates the directory for the key below the root with its parents, refusing an unsafe key."""
    with _descended(root, _safe_path_parts(key)):
        pass


def _safe_path_parts(key: str) -> list[str]:
    """Splits the key into path components, and raises OSError if it is no safe relative path."""
    parts = key.split("/")
    if "\0" in key or any(part in ("", ".", "..") for part in parts):
        raise OSError(errno.EINVAL, "its key is not a relative path; copy it separately, to a file name of your choice")
    if not portable.POSIX and any(map(_NOT_ON_WINDOWS.fullmatch, parts)):
        raise OSError(errno.EINVAL, "Windows does not allow its name; copy it separately, to another file name")
    return parts


@contextlib.contextmanager
def _open_directory(path: str) -> Iterator[Directory]:
    """Provides a descriptor of the directory for a block, or just its path on systems without POSIX."""
    if not portable.POSIX:
        yield path
        return
    descriptor = os.open(path, _DIRECTORY)
    try:
        yield descriptor
    finally:
        os.close(descriptor)


@contextlib.contextmanager
def _descended(root: str, directories: list[str]) -> Iterator[Directory]:
    """Creates and opens the nested directories below `root`, following no symbolic link."""
    os.makedirs(root, exist_ok=True)
    if not portable.POSIX:
        for name in directories:
            with contextlib.suppress(FileExistsError):
                os.mkdir(root := os.path.join(root, name))
            if portable.is_link(status := os.lstat(root)) or not stat.S_ISDIR(status.st_mode):
                raise _not_a_directory(name)
        yield root
        return
    parent = os.open(root, _DIRECTORY)
    try:
        for name in directories:
            with contextlib.suppress(FileExistsError):
                os.mkdir(name, dir_fd=parent)
            try:
                child = os.open(name, _DIRECTORY | os.O_NOFOLLOW, dir_fd=parent)
            except NotADirectoryError:
                raise _not_a_directory(name) from None
            os.close(parent)
            parent = child
        yield parent
    finally:
        os.close(parent)


def _not_a_directory(name: str) -> OSError:
    return OSError(errno.ENOTDIR, f"{name!r} is a file or a symbolic link, not a directory")


@contextlib.contextmanager
def _replacing(directory: Directory, name: str) -> Iterator[Target]:
    """Opens a temporary file that replaces `name` when it is committed, and is deleted otherwise."""
    parent, prefix = (directory, "") if isinstance(directory, int) else (None, directory)
    name, temporary = os.path.join(prefix, name), os.path.join(prefix, f".cloudless-{secrets.token_hex(8)}.part")
    try:
        with open(os.open(temporary, os.O_WRONLY | os.O_CREAT | os.O_EXCL, 0o666, dir_fd=parent), "wb") as file:
            with contextlib.suppress(FileNotFoundError):
                if stat.S_ISREG(mode := os.stat(name, dir_fd=parent, follow_symlinks=False).st_mode):
                    portable.set_mode(file.fileno(), mode & 0o777)  # a private file stays private

            def commit() -> None:
                """Closes the temporary file and renames it to its final name."""
                file.close()
                os.replace(temporary, name, src_dir_fd=parent, dst_dir_fd=parent)

            yield Target(file, commit)
    finally:
        with contextlib.suppress(FileNotFoundError):
            os.unlink(temporary, dir_fd=parent)


def walk(root: str, on_error: Callable[[OSError], None]) -> Iterator[tuple[str, str]]:
    """Yields the path and relative path of everything below a directory except directories. Follows no link."""
    for directory, directories, files in os.walk(root, onerror=on_error):
        directories.sort()
        links = [name for name in directories if os.path.islink(os.path.join(directory, name))]
        for name in sorted(files + links):
            path = os.path.join(directory, name)
            yield path, os.path.relpath(path, root).replace(os.sep, "/")
