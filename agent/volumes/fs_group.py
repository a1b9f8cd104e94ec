"""Gives a volume's files to a group, as Kubernetes does for `fsGroup`.

A container may be changing the tree meanwhile, so each entry is opened without following links and changed through
its descriptor.
"""

import contextlib
import os
import stat
from pathlib import Path
from typing import Final

_FILE_BITS: Final = 0o660
_DIRECTORY_BITS: Final = 0o770 | stat.S_ISGID
_DEPTH_MAX: Final = 256  # one descriptor for each level; deeper files are left as they are


def is_applied(root: Path, gid: int) -> bool:
    """Returns whether the root directory has the group, as `fsGroupChangePolicy: OnRootMismatch` checks. Raises
    OSError."""
    status = root.stat()
    return status.st_gid == gid and status.st_mode & _DIRECTORY_BITS == _DIRECTORY_BITS


def apply(root: Path, gid: int) -> None:
    """Makes all files readable and writable for the group. New files inherit the group. The root changes
    last, so an interrupted call is repeated. Blocks. Raises OSError."""
    top = os.open(root, os.O_PATH | os.O_DIRECTORY | os.O_CLOEXEC)
    levels = [(top, iter(os.listdir(root)))]
    try:
        while levels:
            directory, names = levels[-1]
            if (name := next(names, None)) is None:
                _change(directory, gid)
                os.close(levels.pop()[0])
                continue
            with contextlib.suppress(FileNotFoundError), contextlib.ExitStack() as stack:
                entry = os.open(name, os.O_PATH | os.O_NOFOLLOW | os.O_CLOEXEC, dir_fd=directory)
                stack.callback(os.close, entry)
                if stat.S_ISDIR(os.fstat(entry).st_mode) and len(levels) < _DEPTH_MAX:
                    levels.append((entry, iter(os.listdir(f"/proc/self/fd/{entry}"))))
                    stack.pop_all()
                else:
                    _change(entry, gid)
    finally:
        for directory, _ in levels:
            os.close(directory)


def _change(descriptor: int, gid: int) -> None:
    """Sets a file's group and adds the group's permission bits, unless it is a symbolic link."""
    status, path = os.fstat(descriptor), f"/proc/self/fd/{descriptor}"
    if stat.S_ISLNK(status.st_mode):
        return
    os.chown(path, -1, gid)
    os.chmod(path, stat.S_IMODE(status.st_mode) | (_DIRECTORY_BITS if stat.S_ISDIR(status.st_mode) else _FILE_BITS))
