"""Reads and restores what a snapshot keeps of a file besides its content. Linux only."""

from __future__ import annotations

import errno
import os
from typing import Final

from cloudless.archive.sparse import Range
from cloudless.archive.tarstream import Entry, Kind

# Other attributes, such as security labels, belong to a node's policy and not to the data.
XATTR_PREFIXES: Final = (b"user.", b"system.posix_acl_", b"security.capability", b"trusted.overlay.")


def path_in(folder: int, name: str) -> str:
    """Returns a /proc path to `name`, for calls that take no directory descriptor; pass `follow_symlinks=False`."""
    return f"/proc/self/fd/{folder}/{name}"


def xattrs(place: int | str) -> tuple[tuple[bytes, bytes], ...]:
    """Returns the extended attributes to keep, of an open file or of the file or link at a path."""
    follow = isinstance(place, int)
    try:
        names = sorted(map(os.fsencode, os.listxattr(place, follow_symlinks=follow)))
    except OSError as error:
        if error.errno != errno.ENOTSUP:
            raise
        return ()
    kept = (name for name in names if name.startswith(XATTR_PREFIXES))
    return tuple((name, os.getxattr(place, name, follow_symlinks=follow)) for name in kept)


def data_ranges(descriptor: int, size: int) -> list[Range]:
    """Returns the ranges of the first `size` bytes that are not holes."""
    ranges, end = [], 0
    try:
        while end < size and (start := os.lseek(descriptor, end, os.SEEK_DATA)) < size:
            end = min(size, os.lseek(descriptor, start, os.SEEK_HOLE))
            ranges.append((start, end - start))
    except OSError as error:
        if error.errno != errno.ENXIO:  # only a hole follows
            raise
    return ranges


def restore(descriptor: int, entry: Entry) -> None:
    """Restores owner, attributes, mode and times. `descriptor` may be opened with O_PATH: the calls then reach that
    exact inode, even if it is a symbolic link or its name has been given to another file."""
    path = f"/proc/self/fd/{descriptor}"
    os.chown(path, entry.uid, entry.gid)  # first, because it clears setuid and capabilities
    if entry.kind is not Kind.SYMLINK:
        _remove_inherited_acl(path, "access")
    if entry.kind is Kind.DIRECTORY:
        _remove_inherited_acl(path, "default")
    for name, value in entry.xattrs:
        if name.startswith(XATTR_PREFIXES):
            os.setxattr(path, name, value)
    if entry.kind is not Kind.SYMLINK:
        os.chmod(path, entry.mode)
    mtime_ns = entry.mtime_s * 10**9 if entry.mtime_ns is None else entry.mtime_ns
    os.utime(path, ns=(mtime_ns if entry.atime_ns is None else entry.atime_ns, mtime_ns))


def _remove_inherited_acl(path: str, kind: str) -> None:
    """Removes the path's access or default ACL, and ignores a missing or unsupported one."""
    try:
        os.removexattr(path, f"system.posix_acl_{kind}")
    except OSError as error:
        if error.errno not in (errno.ENODATA, errno.ENOTSUP):
            raise
