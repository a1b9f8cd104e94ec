"""Works below a directory that a replica can change. The agent may be root, so no link is followed.

The functions block, and raise OSError.
"""

import contextlib
import os
import stat
from collections.abc import Iterable, Iterator
from typing import Final

from cloudless.archive.packing import DEPTH_MAX, Packer
from cloudless.errors import InvalidArgument
from cloudless.host.trees import remove_tree

RESULT_BYTES_MAX: Final = 64 * 2**30
RESULT_FILES_MAX: Final = 100_000
_DIRECTORY: Final = os.O_RDONLY | os.O_DIRECTORY | os.O_NOFOLLOW
_READ: Final = os.O_RDONLY | os.O_NOFOLLOW | os.O_NONBLOCK | os.O_NOCTTY


@contextlib.contextmanager
def entered(parent: int, *names: str, make: bool = False) -> Iterator[int]:
    """Opens the directory at `names` without following links. With `make`, it creates them, open to any user."""
    here = os.dup(parent)
    try:
        for name in names:
            with contextlib.suppress(FileExistsError):
                if make:
                    os.mkdir(name, dir_fd=here)
            outer, here = here, os.open(name, _DIRECTORY, dir_fd=here)
            os.close(outer)
            if make:
                os.fchmod(here, 0o777)
        yield here
    finally:
        os.close(here)


@contextlib.contextmanager
def opened_file(parent: int, name: str) -> Iterator[int]:
    """Opens a file for reading, and raises FileNotFoundError unless it is regular. Opening a device can have an
    effect."""
    if not stat.S_ISREG(os.stat(name, dir_fd=parent, follow_symlinks=False).st_mode):
        raise FileNotFoundError(name)
    file = os.open(name, _READ, dir_fd=parent)
    try:
        if not stat.S_ISREG(os.fstat(file).st_mode):
            raise FileNotFoundError(name)
        yield file
    finally:
        os.close(file)


@contextlib.contextmanager
def regular(parent: int, name: str) -> Iterator[int]:
    """Opens a regular file that has one link. A hard link could be to a file that the replica cannot read."""
    with opened_file(parent, name) as file:
        if os.fstat(file).st_nlink > 1:
            raise FileNotFoundError(name)
        yield file


def walk(top: int, *, beyond: int = 0) -> Iterator[tuple[str, os.stat_result]]:
    """Yields the path from `top`, with a leading slash, and the lstat of all below it, each directory before its
    contents. Raises InvalidArgument for too deep a tree, or one with too many entries `beyond` a number."""

    def fail(error: OSError) -> None:
        raise error

    left = beyond + RESULT_FILES_MAX
    for at, directories, files, directory in os.fwalk(dir_fd=top, onerror=fail):
        if (left := left - len(directories) - len(files)) < 0 or at.count("/") > DEPTH_MAX:
            what = f"it wrote more than {RESULT_FILES_MAX:,} files or {DEPTH_MAX} levels of directories"
            raise InvalidArgument(f"{what}; write temporary files to $TMPDIR", reason="InvalidFiles")
        for name in (*directories, *files):
            yield f"{at}/{name}"[1:], os.stat(name, dir_fd=directory, follow_symlinks=False)


def remove(parent: int, name: str) -> None:
    """Deletes the directory tree of that name below the parent, and ignores errors."""
    remove_tree(name, dir_fd=parent, ignore_errors=True)


@contextlib.contextmanager
def filling(root: int, *path: str, writable: bool) -> Iterator[int]:
    """Yields a new directory, which gets its name once it is complete. `writable`: any user may change its files."""
    with entered(root, *path[:-1]) as parent:
        remove(parent, partial := f".{path[-1]}")
        with entered(parent, partial, make=True) as made:
            yield made
            for _, _, files, inner in os.fwalk(dir_fd=made):
                os.fchmod(inner, 0o777)  # for Python's cache of compiled modules
                for name in files if writable else ():
                    with contextlib.suppress(FileNotFoundError), regular(inner, name) as file:
                        os.fchmod(file, 0o666)
        os.rename(partial, path[-1], src_dir_fd=parent, dst_dir_fd=parent)


def limited(packer: Packer, pieces: Iterable[bytes]) -> Iterator[bytes]:
    """Passes the pieces on, and raises InvalidArgument once the archive has too many bytes or files."""
    for piece in pieces:
        if packer.report.bytes > RESULT_BYTES_MAX or packer.report.files > RESULT_FILES_MAX:
            what = f"it wrote more than {RESULT_BYTES_MAX // 2**30} GiB or {RESULT_FILES_MAX:,} files"
            raise InvalidArgument(f"{what}; write temporary files to $TMPDIR", reason="InvalidFiles")
        yield piece
