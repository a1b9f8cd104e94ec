"""Finds out whether a container has written files that are worth keeping. Blocks."""

import os
from collections.abc import Callable, Collection
from pathlib import Path
from typing import Final

from cloudless.agent.runtime_api import ReplicaVolume
from cloudless.core.containers.temporary_paths import is_temporary

_ENTRIES_MAX: Final = 50_000  # the most entries examined in one directory tree


def is_unwritten(volume: ReplicaVolume) -> bool:
    """Returns whether the volume holds only unchanged files of the image; False if in doubt. The check relies on ctime,
    which a container cannot set."""
    try:
        seeded_ns = volume.marker.stat().st_ctime_ns if volume.marker.exists() else 0
    except OSError:
        return False
    return not _has_file(volume.directory, newer_than_ns=seeded_ns, skips=lambda _: False)


def has_own_files(layer: Path, *, mount_points: Collection[str]) -> bool:
    """Returns whether a writable layer has a file outside the temporary directories; True if in doubt. The runtime
    itself creates the mount points there."""
    return _has_file(layer, newer_than_ns=0, skips=lambda path: path in mount_points or is_temporary(path))


def _has_file(root: Path, *, newer_than_ns: int, skips: Callable[[str], bool]) -> bool:
    directories, seen = [""], 0
    try:
        while directories:
            directory = directories.pop()
            with os.scandir(f"{root}{directory}") as entries:
                for entry in entries:
                    seen, path = seen + 1, f"{directory}/{entry.name}"
                    if seen > _ENTRIES_MAX:
                        return True
                    if skips(path):
                        continue
                    if entry.is_dir(follow_symlinks=False):
                        directories.append(path)
                    elif entry.stat(follow_symlinks=False).st_ctime_ns > newer_than_ns:
                        return True
    except OSError:
        return True
    return False
