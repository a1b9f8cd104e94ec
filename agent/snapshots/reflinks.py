"""Finds the blocks of a large file that changed since a moment before the pause, on XFS.

A frozen file system cannot clone a file, so the clone is made just before. From then on every write goes to a new
block. Where the file and its clone still have the same block, the clone has the file's data, and the pause needs to
cover only the other blocks. Clones have no name, so they vanish with the process.
"""

from __future__ import annotations

import contextlib
import errno
import fcntl
import os
import threading
from collections.abc import Iterable
from typing import Final

from cloudless.agent.snapshots.tree import CHANGED, Found, Range, Tree, allocated
from cloudless.agent.volumes.held_clones import SPACE_TO_CLONE, SPACE_TO_FINISH, has_space
from cloudless.errors import FailedPrecondition
from cloudless.host import linux

FILE_BYTES_MIN: Final = 4 * 2**20
CLONES_MAX: Final = 4096
_FICLONE: Final = 0x4004_9409
_WATCH_INTERVAL_S: Final = 0.05


class Clones:
    """File clones on the file system of the descriptor `top`. Rewritten blocks take space twice while a clone exists,
    so the clones are dropped before the volume fills up: when `has_space` fails for `space_factor`. Call `close`."""

    def __init__(self, top: int, *, space_factor: int = SPACE_TO_FINISH) -> None:
        self.lacked_space = False  # for a clone
        self._top, self._space_factor = top, space_factor
        self._clones: dict[int, int] = {}  # descriptors, by the inode of the original
        self._lock = threading.Lock()
        self._given_up = False
        self._closed = threading.Event()
        self._watcher = threading.Thread(target=self._watch, daemon=True)
        self._watcher.start()

    def close(self) -> None:
        self._closed.set()
        self._watcher.join()
        for inode in list(self._clones):
            self.release(inode)

    def add_largest(self, tree: Tree, files: Iterable[Found]) -> None:
        """Clones as many of these files as are worth it. They may be in use."""
        for parents, name, status in sorted(files, key=lambda found: -allocated(found[2])):
            if allocated(status) < FILE_BYTES_MIN:
                return
            try:
                with tree.opened(parents, name) as file:
                    if not self.add(file):
                        return
            except OSError as error:
                if error.errno not in CHANGED:
                    raise

    def add(self, original: int) -> bool:
        """Clones the file, and returns whether more files can be cloned."""
        self.lacked_space = not has_space(self._top, factor=SPACE_TO_CLONE)
        if len(self._clones) >= CLONES_MAX or self.lacked_space:
            return False
        clone = -1
        try:
            clone = os.open(".", os.O_TMPFILE | os.O_RDWR, 0o600, dir_fd=self._top)
            fcntl.ioctl(clone, _FICLONE, original)
        except OSError as error:
            if clone >= 0:
                os.close(clone)
            return error.errno not in (errno.EOPNOTSUPP, errno.ENOSPC, errno.EMFILE)
        self.put(os.fstat(original).st_ino, clone)
        return True

    def put(self, inode: int, clone: int) -> None:
        """Takes over the descriptor."""
        self.release(inode)
        with self._lock:
            self._clones[inode] = clone

    def descriptors(self) -> dict[int, int]:
        """By inode, oldest first; none if they were given up."""
        return {} if self._given_up else dict(self._clones)

    def get(self, inode: int) -> int | None:
        return self._clones.get(inode)

    def release(self, inode: int) -> None:
        with self._lock:
            if (clone := self._clones.pop(inode, None)) is not None:
                os.close(clone)

    def check(self) -> None:
        """Raises FailedPrecondition if the data read from the clones so far may be incomplete."""
        if self._given_up:
            raise FailedPrecondition(
                "the volume has too little free space for the blocks that are rewritten during the snapshot",
                reason="VolumeFull",
                remedy="enlarge it with `cloudlessctl volume resize`",
            )

    def _watch(self) -> None:
        while not self._closed.wait(_WATCH_INTERVAL_S):
            if self._clones and not has_space(self._top, factor=self._space_factor):
                with self._lock:
                    self._given_up = True
                    for clone in self._clones.values():
                        os.ftruncate(clone, 0)


def are_supported(top: int) -> bool:
    """Whether the file system of this descriptor clones files, and has the space."""
    with contextlib.suppress(OSError), contextlib.ExitStack() as stack:
        files = []
        for _ in range(2):
            files.append(os.open(".", os.O_TMPFILE | os.O_RDWR, 0o600, dir_fd=top))
            stack.callback(os.close, files[-1])
        fcntl.ioctl(files[0], _FICLONE, files[1])
        return has_space(top, factor=SPACE_TO_CLONE)
    return False


def shared_ranges(original: int, clone: int) -> list[Range]:
    """The ranges in which both files share their blocks. Neither may be written meanwhile."""
    ours, theirs = _extents(original), _extents(clone)
    size, shared, i, j = os.fstat(clone).st_size, [], 0, 0
    while i < len(ours) and j < len(theirs):
        start, end = max(ours[i][0], theirs[j][0]), min(ours[i][1], theirs[j][1], size)
        if start < end and ours[i][2] == theirs[j][2]:
            shared.append((start, end))
        if ours[i][1] <= theirs[j][1]:
            i += 1
        else:
            j += 1
    return shared


def _extents(descriptor: int) -> list[tuple[int, int, int]]:
    """The start, end and disk displacement of each ordinary written extent."""
    return [
        (logical, logical + length, physical - logical)
        for logical, physical, length, flags in linux.extents(descriptor)
        if not flags & ~(linux.EXTENT_LAST | linux.EXTENT_SHARED)
    ]
