"""How both ends of an upload name a version of a file. Volumes store these digests, so they must not change."""

from __future__ import annotations

import hashlib


def upload_digest(content: bytes, mode: int) -> str:
    """Of the mode, only the execute bits count."""
    return hashlib.sha256(b"%o\0%s" % (mode & 0o111, content)).hexdigest()


def content_digests(content: bytes) -> frozenset[str]:
    """The digests of this content with every mode."""
    return frozenset(upload_digest(content, mode) for mode in range(0o112) if not mode & ~0o111)
