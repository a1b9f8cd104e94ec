"""Finds the extents of a large file that changed since the last round, on XFS, without reading the others.

A round keeps the clone that it read, with only the blocks that the copy now has. Every later write goes to a new block.
The next round clones those into it, and reads only them.

Such a copy on write costs far more than reading the block, and fragments the file. So no clone is kept while a heavy
load of writes lasts (see `write_load`), or once more extents would endanger the pause, which lists them all.
"""

import os
import socket
from collections.abc import Container, Sequence
from typing import Final

from cloudless.agent.snapshots import reflinks
from cloudless.agent.snapshots.integrity.blocks import BLOCK_BYTES, merged
from cloudless.agent.snapshots.listing import Listing
from cloudless.agent.snapshots.staging import Segment
from cloudless.agent.snapshots.tree import Range, allocated, punch_hole, without
from cloudless.agent.volumes import held_clones

FILE_BYTES_MIN: Final = 32 * 2**20  # reading less takes no longer than a process needs to start
_CALM_SHARE_MAX: Final = 1 / 16  # a heavy load has ended when no large file has changed by more in one round
PAUSE_MS_PER_EXTENT: Final = 0.01  # about three times what listing one takes


class EarlierClones:
    """Holds the clones of the last round, which `agent` lends, and returns those of this one to it. Call `close`."""

    def __init__(self, top: int, agent: socket.socket) -> None:
        """Receives the clones that the agent holds from the last round over its socket, and adopts them."""
        held = held_clones.receive(agent)
        self._agent, self._token = agent, held.token
        self.was_busy, self._is_busy = held.is_busy, False
        self._clones = reflinks.Clones(top, space_factor=held_clones.SPACE_TO_HOLD)
        for inode, clone in held.clones.items():
            self._clones.put(inode, clone)

    def close(self) -> None:
        self._clones.close()

    def require(self, token: str) -> None:
        """Releases all clones unless the copy is still that of their round, which `token` names."""
        for inode in self._clones.descriptors() if token != self._token else ():
            self._clones.release(inode)

    def wants(self, status: os.stat_result, copied: Container[int]) -> bool:
        """Returns whether a changed file should be read from a clone. `copied`: the inodes that the copy has a version
        of."""
        return status.st_ino in copied and allocated(status) >= FILE_BYTES_MIN

    def take(self, inode: int) -> int | None:
        return self._clones.take(inode)

    def release(self, inode: int) -> None:
        self._clones.release(inode)

    def keep(self, status: os.stat_result, clone: int | None, segments: Sequence[Segment], changed_bytes: int) -> None:
        """Keeps the clone of a large file for the next round. Call it when the file has been sent from these
        segments."""
        if clone is None or allocated(status) < FILE_BYTES_MIN:
            return
        if self.was_busy and changed_bytes > _CALM_SHARE_MAX * allocated(status):
            self._is_busy = True
            return
        # The application could clone a replaced block back into the file, where it must not pass for the copy's.
        try:
            for start, end in without([(0, os.fstat(clone).st_size)], _cloned(clone, segments)):
                punch_hole(clone, start, end)
            os.posix_fadvise(clone, 0, 0, os.POSIX_FADV_DONTNEED)  # the application needs the page cache more
            self._clones.put(status.st_ino, os.dup(clone))
        except OSError:
            return  # the next round reads the whole file

    def commit(self, token: str, listing: Listing) -> None:
        """Hands the kept clones to the agent for the next round, which otherwise has none."""
        present = [pair for pair in self._clones.descriptors().items() if listing.paths_of(pair[0])]
        held_clones.send(self._agent, held_clones.Held(token, dict(present[-held_clones.FILES_MAX :]), self._is_busy))


def may_fragment(clones: reflinks.Clones, pause_ms_max: int) -> bool:
    """Returns whether the longest permitted pause has room for more extents of these files."""
    return clones.extent_count() * PAUSE_MS_PER_EXTENT <= pause_ms_max


def unchanged(clones: reflinks.Clones, inode: int, segments: Sequence[Segment]) -> list[Range]:
    """Returns the whole blocks of `segments` that are as in the last round."""
    if (clone := clones.get(inode)) is None or not (kept := clones.kept[inode]):
        return []
    os.posix_fadvise(clone, 0, 0, os.POSIX_FADV_RANDOM)  # or the kernel would read the others ahead
    return without(kept, without([(0, 2**63)], _cloned(clone, segments)))


def _cloned(clone: int, segments: Sequence[Segment]) -> list[Range]:
    """Returns the ranges of whole blocks that are read from the clone."""
    ranges = merged([segment[:2] for segment in segments if segment.source == clone])
    return [(start, end // BLOCK_BYTES * BLOCK_BYTES) for start, end in ranges if end - start >= BLOCK_BYTES]
