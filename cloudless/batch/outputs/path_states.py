"""Describes what is at a path as one text: the digest of a file, `DIRECTORY`, `LINK` with the target, or `ABSENT`."""

from __future__ import annotations

import os
import stat
from collections.abc import Callable
from typing import Final
from urllib.parse import quote, unquote_to_bytes

from cloudless.batch.files import trees

ABSENT: Final = ""
DIRECTORY: Final = "directory"
LINK: Final = "link:"


def encoded(path: str) -> str:
    """Returns the path percent-encoded."""
    return quote(os.fsencode(path))


def decoded(text: str) -> str:
    return os.fsdecode(unquote_to_bytes(text))


def state_of(path: str, digest_of: Callable[[str], str] = trees.digest_of) -> str:
    try:
        mode = os.lstat(path).st_mode
    except (FileNotFoundError, NotADirectoryError):
        return ABSENT
    if stat.S_ISLNK(mode):
        return LINK + encoded(os.readlink(path))
    return DIRECTORY if stat.S_ISDIR(mode) else digest_of(path) if stat.S_ISREG(mode) else "special"


def has_state(path: str, seen: str, digest: Callable[[str], str]) -> bool:
    """Returns whether a path is as an item has seen it. The state of a file that it has not read is its stamp."""
    if ":" not in seen:
        return state_of(path, digest) == seen
    return os.path.lexists(path) and f"{(status := os.lstat(path)).st_size}:{status.st_mtime_ns}" == seen
