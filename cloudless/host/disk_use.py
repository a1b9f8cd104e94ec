"""Measures the disk space of directories, for `cloudlessctl disk`."""

import contextlib
import os
import stat
from collections.abc import Iterable
from pathlib import Path
from typing import NamedTuple


class Place(NamedTuple):
    content: str
    path: Path
    is_cache: bool = False


def measured(places: Iterable[Place]) -> dict[Place, int]:
    """Returns the allocated bytes of each place. A file or directory counts for the first place that has it, so list a
    directory after those inside it. Other file systems below a place, and what is unreadable, count as nothing."""
    seen: set[tuple[int, int]] = set()
    return {place: _size_bytes(place.path, seen) for place in places}


def _size_bytes(top: Path, seen: set[tuple[int, int]]) -> int:
    size_bytes, device, pending = 0, None, [os.path.realpath(top)]
    while pending:
        with contextlib.suppress(OSError):
            status = os.lstat(path := pending.pop())
            device = status.st_dev if device is None else device
            is_directory, identity = stat.S_ISDIR(status.st_mode), (status.st_dev, status.st_ino)
            # On an overlay, a file has the device of its layer, so only a directory shows a mount point.
            if identity in seen or (is_directory and status.st_dev != device):
                continue
            if is_directory or status.st_nlink > 1:
                seen.add(identity)
            size_bytes += 512 * status.st_blocks if hasattr(status, "st_blocks") else status.st_size
            if is_directory:
                pending += (os.path.join(path, name) for name in os.listdir(path))
    return size_bytes
