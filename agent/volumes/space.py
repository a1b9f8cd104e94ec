"""Computes how much of the node's disk its volumes may still take."""

import contextlib
import errno
import os
from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path
from typing import Final

from cloudless.agent.paths import nearest_existing
from cloudless.agent.volumes import pool
from cloudless.agent.volumes.disk import images
from cloudless.core.syntax.quantity import format_bytes

_MIB: Final = 2**20


@dataclass(frozen=True, slots=True)
class Space:
    """Limits the disk space of a node's volumes. Volumes take at most `lent_bytes()` together, and leave `floor_bytes`
    of the disk free (0: a tenth, at most 2 GiB, which is twice the default threshold of disk pressure). Methods raise
    OSError."""

    root: Path
    lent_bytes: Callable[[], int]
    floor_bytes: int

    def spare_bytes(self) -> int:
        """Returns the disk's free space above the floor; negative if it is below."""
        disk = os.statvfs(nearest_existing(self.root))
        floor_bytes = self.floor_bytes or min(2 * 2**30, disk.f_blocks * disk.f_frsize // 10)
        return disk.f_bavail * disk.f_frsize - floor_bytes

    def room_bytes(self, pool_bytes: int) -> int:
        """Returns by how much a pool of this size may grow."""
        return min(self.lent_bytes() - self._reserved_bytes() - pool_bytes, self.spare_bytes())

    def check(self, more_bytes: int, *, thin_bytes: int, pool_free_bytes: int) -> None:
        """Raises OSError if `more_bytes` exceed the lent or the spare space. The pool's headroom counts as free."""
        taken_bytes = self._reserved_bytes() + thin_bytes
        if taken_bytes + more_bytes > (lent_bytes := self.lent_bytes()):
            raise OSError(
                errno.EDQUOT,
                f"the node's owner lends {format_bytes(lent_bytes)} for volumes, and {format_bytes(taken_bytes)} is "
                "taken (cloudless-agent owner set --disk)",
            )
        if more_bytes > (spare_bytes := max(0, self.spare_bytes() + pool_free_bytes) // _MIB * _MIB):
            raise OSError(
                errno.ENOSPC,
                f"it needs {format_bytes(more_bytes)} more, and the node's disk can spare {format_bytes(spare_bytes)}",
            )

    def _reserved_bytes(self) -> int:
        """Returns the total size of the volumes' images, without the pool's."""
        found = (*self.root.glob(f"*/{images.IMAGE}"), *self.root.glob(f"*/{images.OWN}/{images.IMAGE}"))
        total = 0
        for image in found:
            with contextlib.suppress(FileNotFoundError):  # it is being renamed or deleted
                total += 0 if image.parent.name.startswith(pool.DIRECTORY) else image.lstat().st_size
        return total
