"""Converts an `OSError` on a file or directory into an error that names the path, the cause and a remedy."""

from __future__ import annotations

import errno
import os
from typing import Final

from cloudless.errors import AlreadyExists, CloudlessError, DiskFull, FailedPrecondition, InvalidArgument, NotFound

# Each: class, reason, what is said of the path, remedy.
_KNOWN: Final[dict[int, tuple[type[CloudlessError], str, str, str]]] = {
    errno.EACCES: (
        FailedPrecondition,
        "FileNotPermitted",
        "this user may not use {}",
        "run this as a user who may, or give this one the right (chown, chmod); folders above it count, too",
    ),
    errno.ENOENT: (NotFound, "NoSuchFile", "{} does not exist", "check the path"),
    errno.EEXIST: (AlreadyExists, "FileExists", "{} is there already", "choose another path, or move it away"),
    errno.EISDIR: (InvalidArgument, "IsAFolder", "{} is a folder", "give the path of a file"),
    errno.ENOTDIR: (InvalidArgument, "NotAFolder", "{} has a file where a folder should be", "check the path"),
    errno.ENOSPC: (DiskFull, "DiskFull", "there is no space left to write {}", "free space, or write it elsewhere"),
    errno.EROFS: (
        FailedPrecondition,
        "ReadOnlyFileSystem",
        "{} is on a file system that is read-only",
        "write it elsewhere, or mount that file system for writing",
    ),
}  # fmt: skip
_SAME: Final = {errno.EPERM: errno.EACCES, errno.EDQUOT: errno.ENOSPC, errno.EFBIG: errno.ENOSPC}


def explained(error: OSError) -> CloudlessError | None:
    """None: this is not about a file. Errors of networks and of other programs are not."""
    number = error.errno or 0
    known = _KNOWN.get(_SAME.get(number, number))
    path = error.filename if error.filename is not None else error.filename2
    shown = os.fsdecode(path) if isinstance(path, str | bytes) else ""
    if known is not None:
        kind, reason, says, remedy = known
        return kind(says.format(shown or "a file or folder"), reason=reason, remedy=remedy)
    if shown:
        return FailedPrecondition(
            f"{shown} cannot be used: {error.strerror}", reason="FileUnusable", remedy="check the path and its disk"
        )
    return None
