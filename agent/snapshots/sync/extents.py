"""Finds the extents of a large file that changed since the last round, on XFS, without reading the others.

A round keeps the clone that it read. Every later write goes to a new block, so where the next round's clone still has
the same block, nothing has changed. That fragments the file. One that changes in many places, or is fragmented already,
is therefore read whole instead, which then costs little more than its changes.
"""

from __future__ import annotations

import itertools
import os
import socket
from collections.abc import Container, Sequence
from typing import Final

from cloudless.agent.snapshots import reflinks
from cloudless.agent.snapshots.blocks import BLOCK_BYTES, merged
from cloudless.agent.snapshots.listing import Listing
from cloudless.agent.snapshots.staging import Segment
from cloudless.agent.snapshots.tree import Range, allocated, without
from cloudless.agent.volumes import held_clones
from cloudless.host import linux

FILE_BYTES_MIN: Final = 32 * 2**20  # reading less takes no longer than a process needs to start
CHANGED_SHARE_MAX: Final = 1 / 16
EXTENTS_MAX: Final = 16384  # cloning a file blocks its writers, for some 10 microseconds an extent


class EarlierClones:
    """`agent`: has the clones of the last round, and gets those of this one. Call `close`."""

    def __init__(self, top: int, agent: socket.socket) -> None:
        held = held_clones.receive(agent)
        self._agent, self._token = agent, held.token
        self._clones = reflinks.Clones(top, space_factor=held_clones.SPACE_TO_HOLD)
        for inode, clone in held.clones.items():
            self._clones.put(inode, clone)

    def close(self) -> None:
        self._clones.close()

    def require(self, token: str) -> None:
        """They are of use only if the copy is still that of their round."""
        for inode in self._clones.descriptors() if token != self._token else ():
            self._clones.release(inode)

    def wants(self, status: os.stat_result, copied: Container[int]) -> bool:
        """Whether a changed file should be read from a clone. `copied`: the inodes that the copy has a version of."""
        return status.st_ino in copied and allocated(status) >= FILE_BYTES_MIN

    def unchanged(self, inode: int, clone: int | None, segments: Sequence[Segment]) -> list[Range]:
        """The whole blocks of `segments` that are as in the last round."""
        if clone is None or (earlier := self._clones.get(inode)) is None:
            return []
        whole = min(os.fstat(each).st_size for each in (clone, earlier)) // BLOCK_BYTES * BLOCK_BYTES
        cloned = merged([each[:2] for each in segments if each.source == clone])
        other = [*without(cloned, merged(reflinks.shared_ranges(clone, earlier))), (whole, 2**63)]
        same = without(cloned, merged(sorted(other)))
        return [(start, end // BLOCK_BYTES * BLOCK_BYTES) for start, end in same if end - start >= BLOCK_BYTES]

    def replace(self, status: os.stat_result, clone: int | None, sent_bytes: int) -> None:
        """Call when a file has been sent from this clone, if any."""
        self._clones.release(status.st_ino)
        size = allocated(status)
        if clone is None or size < FILE_BYTES_MIN or sent_bytes > CHANGED_SHARE_MAX * size:
            return
        if next(itertools.islice(linux.extents(clone), EXTENTS_MAX, None), None) is None:
            self._clones.put(status.st_ino, os.dup(clone))

    def commit(self, token: str, listing: Listing) -> None:
        """Without it, the next round has none."""
        present = [each for each in self._clones.descriptors().items() if listing.paths_of(each[0])]
        held_clones.send(self._agent, held_clones.Held(token, dict(present[-held_clones.FILES_MAX :])))
