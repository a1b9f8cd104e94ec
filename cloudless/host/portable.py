"""Wraps the file operations that differ on Windows, where cloudlessctl also runs."""

from __future__ import annotations

import os
import stat
from typing import Final

POSIX: Final = hasattr(os, "O_DIRECTORY")  # directories can be opened, and files have owners and modes
O_DIRECTORY: Final[int] = getattr(os, "O_DIRECTORY", 0)
O_NOFOLLOW: Final[int] = getattr(os, "O_NOFOLLOW", 0)
O_NONBLOCK: Final[int] = getattr(os, "O_NONBLOCK", 0)
HOME: Final = "HOME" if POSIX else "USERPROFILE"  # the variable


def set_mode(descriptor: int, mode: int) -> None:
    """Sets a file's permission bits, except on Windows, where a file has the access rights of its directory."""
    if POSIX:
        os.fchmod(descriptor, mode)


def mode_of(status: os.stat_result) -> int:
    """Returns the permission bits for a copy in a container. A file from Windows may be a script, so as with Docker it
    is executable."""
    return stat.S_IMODE(status.st_mode) if POSIX else 0o755


def is_link(status: os.stat_result) -> bool:
    """Returns whether a result of `lstat` is that of a symbolic link or a Windows junction."""
    return stat.S_ISLNK(status.st_mode) or getattr(status, "st_reparse_tag", 0) == 0xA000_0003  # a mount point
