"""Computes the digests by which both ends of an upload name file versions. Volumes store them: never change them."""

from __future__ import annotations

import hashlib
import os
from typing import Final

HASHED_BYTES_MAX: Final = 2 * 2**20  # more than any source of a file volume holds
MERGED_BYTES_MAX: Final = 512 * 2**10  # of a text file whose edits are merged by line
# In the place of digests. FORGOTTEN: it has left the source, and stays in the volume.
DIRECTORY, DELETED, FORGOTTEN = "directory", "", "forgotten"
TOP: Final = "."  # the path of the mirrored directory itself
MIRRORED: Final = "mirrored"  # its digest, from the moment that deletions are followed


def link_digest(target: str) -> str:
    """Returns `link:` followed by the hex SHA-256 of a symbolic link's target."""
    return "link:" + hashlib.sha256(os.fsencode(target)).hexdigest()


def large_digest(status: os.stat_result) -> str:
    """Returns the digest of a file above HASHED_BYTES_MAX. As rsync does, this trusts the size and the time."""
    return f"{status.st_size}@{status.st_mtime_ns}"


def upload_digest(content: bytes, mode: int) -> str:
    """Returns the digest of a file's content and its execute bits."""
    return hashlib.sha256(b"%o\0%s" % (mode & 0o111, content)).hexdigest()


def is_mergeable(content: bytes) -> bool:
    """Returns whether a file is text, by git's rule, and small enough to be merged by line."""
    return len(content) <= MERGED_BYTES_MAX and b"\0" not in content


def content_digests(content: bytes) -> frozenset[str]:
    """Returns the digests of this content with every mode."""
    return frozenset(upload_digest(content, mode) for mode in range(0o112) if not mode & ~0o111)
