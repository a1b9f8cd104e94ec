"""Deletes directory trees without entering a mount point.

`shutil.rmtree` empties whatever is mounted below its argument, and `rm --one-file-system` does not notice a bind mount
of the same file system. Here a directory is entered only after `rmdir` has said that it is not empty: for a mount
point of any kind, the kernel says that it is busy.
"""

from __future__ import annotations

import contextlib
import errno
import os
import stat
from collections.abc import Iterator
from dataclasses import dataclass
from typing import Final

_DIRECTORY: Final = os.O_RDONLY | os.O_DIRECTORY | os.O_NOFOLLOW | os.O_CLOEXEC
_StrPath = str | os.PathLike[str]


@dataclass(slots=True)
class _Level:
    name: str
    status: os.stat_result
    entries: Iterator[str]


def remove_tree(path: _StrPath, *, ignore_errors: bool = False, dir_fd: int | None = None) -> None:
    """Deletes a directory of any depth, and follows no link. A mount point stays, with all that is on it, also if it is
    `path` itself. Raises the first OSError, after it has deleted all that it can."""
    try:
        if not _remove_if_empty(os.fspath(path), dir_fd):
            empty_tree(path, dir_fd=dir_fd)
            os.rmdir(path, dir_fd=dir_fd)
    except OSError:
        if not ignore_errors:
            raise


def empty_tree(path: _StrPath, *, dir_fd: int | None = None) -> None:
    """Deletes a directory's contents like `remove_tree`. The directory is the caller's own, and may be a mount
    point."""
    failure: OSError | None = None
    here, top = _enter(os.fspath(path), dir_fd)
    levels = [top]
    try:
        while levels:
            name = next(levels[-1].entries, None)
            if name is None:
                name = levels.pop().name
                if not levels:
                    break
                here = _leave(here, levels[-1], path)
                emptied = True
            else:
                emptied = False
            try:
                if emptied:
                    os.rmdir(name, dir_fd=here)
                elif not _remove_entry(name, here):
                    inside, level = _enter(name, here)
                    os.close(here)  # so that depth needs no descriptors
                    here = inside
                    levels.append(level)
            except FileNotFoundError:
                pass
            except OSError as error:
                where = os.path.join(*(level.name for level in levels), name)
                failure = failure or OSError(error.errno, error.strerror, where)
    finally:
        os.close(here)
    if failure is not None:
        raise failure


def _remove_entry(name: str, parent: int) -> bool:
    """Deletes a file or an empty directory. Returns False for a directory that has entries."""
    if stat.S_ISDIR(os.lstat(name, dir_fd=parent).st_mode):
        return _remove_if_empty(name, parent)
    os.unlink(name, dir_fd=parent)
    return True


def _remove_if_empty(name: str, parent: int | None) -> bool:
    """Removes an empty directory and returns True, or False if it has entries; a mount point raises."""
    try:
        os.rmdir(name, dir_fd=parent)
    except OSError as error:
        if error.errno == errno.EBUSY:
            raise OSError(errno.EBUSY, "A file system is mounted there, and its files are kept", name) from None
        if error.errno not in (errno.ENOTEMPTY, errno.EEXIST):
            raise
        return False
    return True


def _enter(name: str, parent: int | None) -> tuple[int, _Level]:
    """Opens and lists a directory, after restoring the owner's access to it if necessary."""
    if os.geteuid() and os.lstat(name, dir_fd=parent).st_mode & stat.S_IRWXU != stat.S_IRWXU:
        with contextlib.suppress(OSError, NotImplementedError, ValueError):  # a replica of this user has closed it
            os.chmod(name, stat.S_IRWXU, dir_fd=parent, follow_symlinks=False)
    opened = os.open(name, _DIRECTORY, dir_fd=parent)
    try:
        return opened, _Level(name, os.fstat(opened), iter(os.listdir(opened)))
    except OSError:
        os.close(opened)
        raise


def _leave(here: int, above: _Level, path: _StrPath) -> int:
    """Closes `here`, and returns a descriptor of its parent. Raises OSError if the directory was moved."""
    parent = os.open("..", _DIRECTORY, dir_fd=here)
    if not os.path.samestat(os.fstat(parent), above.status):
        os.close(parent)
        raise OSError(errno.ESTALE, "A directory was moved during the deletion", os.fspath(path))
    os.close(here)
    return parent
