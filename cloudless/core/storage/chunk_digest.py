"""Computes the digest by which a holder and the coordinators compare their lists of chunks."""

from __future__ import annotations

import hashlib
from collections.abc import Iterable
from typing import Final

NAME_BYTES: Final = 32
PREFIXES: Final = 256  # a prefix is the first byte of a name
DIGESTS_MAX: Final = 16  # per request
COMPARED_MAX: Final = 2000  # names per request


def digest(sorted_names: Iterable[bytes]) -> bytes:
    """Returns the 16-byte BLAKE2b digest of the names, concatenated in the given order."""
    state = hashlib.blake2b(digest_size=16)
    for name in sorted_names:
        state.update(name)
    return state.digest()


def prefix_range(prefix: int) -> tuple[bytes, bytes]:
    """Returns the first and the last possible chunk name with this first byte."""
    return bytes([prefix]).ljust(NAME_BYTES, b"\x00"), bytes([prefix]).ljust(NAME_BYTES, b"\xff")
