"""Marks a volume's file system with the node's generation, so that the mark is as old as its files.

The mark is an attribute of the directory above `data`, which containers, snapshots and standbys do not see. A plain
volume has it in its marker file instead: without root, no such attribute can be set.
"""

import errno
import os
from pathlib import Path
from typing import Final

from cloudless.agent.volumes import plain
from cloudless.host.files import write_private

_ATTRIBUTE: Final = "trusted.cloudless.generation"


def read(mount: Path) -> int:
    """Returns the generation that the file system is marked with, or 0 if it has no mark."""
    try:
        if plain.is_plain(mount):
            return int.from_bytes((mount.parent / plain.MARKER).read_bytes())
        return int.from_bytes(os.getxattr(mount, _ATTRIBUTE))
    except OSError:
        return 0


def write(mount: Path, generation: int) -> None:
    """Marks the file system with the generation, durably. Blocks while that is frozen. Raises OSError."""
    if plain.is_plain(mount):
        write_private(mount.parent / plain.MARKER, generation.to_bytes(8))
        return
    descriptor = os.open(mount, os.O_RDONLY | os.O_DIRECTORY | os.O_CLOEXEC)
    try:
        if os.fstat(descriptor).st_dev == mount.parent.stat().st_dev:
            raise OSError(errno.ENOENT, "the volume is not mounted")
        os.setxattr(descriptor, _ATTRIBUTE, generation.to_bytes(8))
        os.fsync(descriptor)
    finally:
        os.close(descriptor)
