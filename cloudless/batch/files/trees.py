"""Walks, hashes and samples this machine's files."""

from __future__ import annotations

import hashlib
import os
import zlib
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Final

_SAMPLE_BYTES: Final = 16 * 2**10


def shrinks(data: bytes | bytearray) -> bool:
    """Returns whether the data is worth compressing, judged by a sample from the middle, past any header."""
    middle = len(data) // 2
    return len(data) <= 2 * _SAMPLE_BYTES or (
        len(zlib.compress(data[middle : middle + _SAMPLE_BYTES], 1)) < _SAMPLE_BYTES * 0.8
    )


def digest_of(path: str | Path) -> str:
    """Returns the first 32 hex digits of the SHA-256 of the file's contents."""
    with open(path, "rb") as file:
        return hashlib.file_digest(file, "sha256").hexdigest()[:32]


def files_below(top: str, is_wanted: Callable[[str], bool]) -> Iterator[str]:
    """Yields the regular files below a directory that are not hidden, and follows no link."""
    for at, directories, names in os.walk(top):
        directories[:] = sorted(name for name in directories if name[0] != "." and is_wanted(os.path.join(at, name)))
        found = (os.path.join(at, name) for name in sorted(names) if name[0] != ".")
        yield from (path for path in found if os.path.isfile(path) and not os.path.islink(path) and is_wanted(path))
