"""Converts an `OSError` on a file or directory into an error that names the path, the cause and a remedy."""

from __future__ import annotations

import contextlib
import errno
import os
from collections.abc import Iterator
from typing import Final

from cloudless.errors import AlreadyExists, CloudlessError, DiskFull, FailedPrecondition, InvalidArgument, NotFound

# By errno: error class, reason, message template for the path, remedy.
_KNOWN: Final[dict[int, tuple[type[CloudlessError], str, str, str]]] = {
    errno.EACCES: (
        FailedPrecondition,
        "FileNotPermitted",
        "permission denied for {}",
        "run as a user with access, or grant access (chown, chmod); check the parent directories too",
    ),
    errno.ENOENT: (NotFound, "NoSuchFile", "{} does not exist", "check the path"),
    errno.EEXIST: (AlreadyExists, "FileExists", "{} already exists", "choose another path, or move it away"),
    errno.EISDIR: (InvalidArgument, "IsAFolder", "{} is a directory", "give the path of a file"),
    errno.ENOTDIR: (InvalidArgument, "NotAFolder", "{} has a parent that is not a directory", "check the path"),
    errno.ENOSPC: (DiskFull, "DiskFull", "there is no space left to write {}", "free space, or write it elsewhere"),
    errno.EROFS: (
        FailedPrecondition,
        "ReadOnlyFileSystem",
        "{} is on a read-only file system",
        "write it elsewhere, or remount the file system read-write",
    ),
}  # fmt: skip
_SAME: Final = {errno.EPERM: errno.EACCES, errno.EDQUOT: errno.ENOSPC, errno.EFBIG: errno.ENOSPC}


def explained(error: OSError) -> CloudlessError | None:
    """Returns the error with its path and a remedy, or None if it is not about a file, such as a network error."""
    number = error.errno or 0
    known = _KNOWN.get(_SAME.get(number, number))
    path = error.filename if error.filename is not None else error.filename2
    shown = os.fsdecode(path) if isinstance(path, str | bytes) else ""
    if known is not None:
        kind, reason, says, remedy = known
        return kind(says.format(shown or "a file or directory"), reason=reason, remedy=remedy)
    if shown:
        return FailedPrecondition(
            f"{shown} cannot be used: {error.strerror}", reason="FileUnusable", remedy="check the path and its disk"
        )
    return None


@contextlib.contextmanager
def writing(path: str | os.PathLike[str]) -> Iterator[None]:
    """Makes an `OSError` of the block name `path`. That of a write names no file, and that of a copy its source."""
    try:
        yield
    except OSError as error:
        error.filename, error.filename2 = os.fspath(path), None
        raise
