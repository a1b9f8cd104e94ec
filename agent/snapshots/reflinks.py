"""Finds the blocks of a large file that changed since a moment before the pause, on XFS.

A frozen file system cannot clone a file, so the clone is made just before. From then on every write goes to a new
block. Where the file and its clone still have the same block, the clone has the file's data, and the pause needs to
cover only the other blocks. Clones have no name, so they vanish with the process.

Cloning blocks the file's writers for some 20 microseconds an extent. So a file is cloned in parts, and an earlier clone
of it is brought up to date instead, if there is one.
"""

import contextlib
import errno
import fcntl
import itertools
import os
import struct
import threading
from array import array
from collections.abc import Callable, Iterable, Iterator
from typing import Final

from cloudless.agent.snapshots.tree import CHANGED, Found, Range, Tree, allocated, data_ranges, without
from cloudless.agent.volumes.held_clones import SPACE_TO_CLONE, SPACE_TO_FINISH, has_space
from cloudless.errors import FailedPrecondition
from cloudless.host import linux

FILE_BYTES_MIN: Final = 4 * 2**20
CLONES_MAX: Final = 4096
_FICLONE: Final = 0x4004_9409
_FICLONERANGE, _CLONE_RANGE = 0x4020_940D, struct.Struct("=qQQQ")
_BLOCK_BYTES: Final = 4096
_PART_BYTES: Final = 8 * 2**20
_WATCH_INTERVAL_S: Final = 0.05


class Clones:
    """Holds file clones on the file system of the descriptor `top`. Rewritten blocks take space twice while a clone
    exists, so the clones are dropped before the volume fills up: when `has_space` fails for `space_factor`. `earlier`
    gives up an earlier clone of an inode, if it has one. Call `close`."""

    def __init__(
        self, top: int, *, space_factor: int = SPACE_TO_FINISH, earlier: Callable[[int], int | None] | None = None
    ) -> None:
        """Starts with no clones, and starts the thread that watches them."""
        self.lacked_space = False  # for a clone
        self._top, self._space_factor = top, space_factor
        self._clones: dict[int, int] = {}  # descriptors, by the inode of the original
        self._earlier = earlier
        self._extents: dict[int, array[int]] = {}  # of each clone, read ahead of the pause
        self.kept: dict[int, list[Range]] = {}  # by inode: where its clone is still the earlier one
        self._lock = threading.Lock()
        self._given_up = False
        self._closed = threading.Event()
        self._watcher = threading.Thread(target=self._watch, daemon=True)
        self._watcher.start()

    def close(self) -> None:
        """Stops the watcher thread, and releases all clones."""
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
        inode = os.fstat(original).st_ino
        try:
            if self._earlier is None or (clone := self._earlier(inode)) is None:
                clone = os.open(".", os.O_TMPFILE | os.O_RDWR, 0o600, dir_fd=self._top)
            self.put(inode, clone)
            self.kept[inode] = _update(clone, original)
            self._extents[inode] = _packed_extents(clone)
        except OSError as error:
            self.release(inode)
            return error.errno not in (errno.EOPNOTSUPP, errno.ENOSPC, errno.EMFILE)
        return True

    def shared(self, inode: int, original: int) -> list[Range]:
        """Returns the ranges of a frozen file that its clone has too."""
        return _shared_ranges(original, self._extents[inode]) if inode in self._extents else []

    def extent_count(self) -> int:
        """Returns the number of extents in the files that `add` has cloned."""
        return sum(map(len, self._extents.values())) // 3

    def put(self, inode: int, clone: int) -> None:
        """Stores the descriptor as the inode's clone, and takes over closing it."""
        self.release(inode)
        with self._lock:
            self._clones[inode] = clone

    def descriptors(self) -> dict[int, int]:
        """Returns the clones' descriptors by inode, oldest first; none if they were given up."""
        return {} if self._given_up else dict(self._clones)

    def get(self, inode: int) -> int | None:
        return self._clones.get(inode)

    def take(self, inode: int) -> int | None:
        """Removes the inode's clone, and returns its descriptor, which the caller must close."""
        with self._lock:
            self._extents.pop(inode, None)
            self.kept.pop(inode, None)
            return self._clones.pop(inode, None)

    def release(self, inode: int) -> None:
        """Removes an inode's clone, and closes it."""
        if (clone := self.take(inode)) is not None:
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
        """Empties all clones once the volume runs short of space."""
        while not self._closed.wait(_WATCH_INTERVAL_S):
            if self._clones and not has_space(self._top, factor=self._space_factor):
                with self._lock:
                    self._given_up = True
                    for clone in self._clones.values():
                        os.ftruncate(clone, 0)


def are_supported(top: int) -> bool:
    """Returns whether the file system of this descriptor clones files, and has the space."""
    with contextlib.suppress(OSError), contextlib.ExitStack() as stack:
        files = []
        for _ in range(2):
            files.append(os.open(".", os.O_TMPFILE | os.O_RDWR, 0o600, dir_fd=top))
            stack.callback(os.close, files[-1])
        fcntl.ioctl(files[0], _FICLONE, files[1])
        return has_space(top, factor=SPACE_TO_CLONE)
    return False


def _update(clone: int, original: int) -> list[Range]:
    """Clones the whole blocks that the two do not share, and returns the ranges that it left alone. The file may be in
    use: what is written meanwhile is not shared in the pause."""
    size = os.fstat(original).st_size // _BLOCK_BYTES * _BLOCK_BYTES
    os.ftruncate(clone, size)
    kept = _shared_ranges(original, before) if (before := _packed_extents(clone)) else []
    for first, end in without(data_ranges(original, size), kept):
        for start in range(first, end, _PART_BYTES):
            try:
                fcntl.ioctl(
                    clone, _FICLONERANGE, _CLONE_RANGE.pack(original, start, min(_PART_BYTES, end - start), start)
                )
            except OSError as error:
                if error.errno != errno.EINVAL:  # the file has shrunk
                    raise
    return kept


def _shared_ranges(original: int, packed: array[int]) -> list[Range]:
    """Returns the ranges in which the file has the same blocks as a clone with these extents."""
    shared: list[Range] = []
    numbers = iter(packed)
    theirs = zip(numbers, numbers, numbers, strict=True)
    low = high = their_displacement = 0
    for start, end, displacement in _extents(original):
        while low < end:
            if high > start and displacement == their_displacement:
                first = max(low, start)
                if shared and shared[-1][1] == first:
                    first = shared.pop()[0]
                shared.append((first, min(high, end)))
            if high > end:
                break
            low, high, their_displacement = next(theirs, (2**63, 2**63, 0))
    return shared


def _packed_extents(descriptor: int) -> array[int]:
    return array("q", itertools.chain.from_iterable(_extents(descriptor)))


def _extents(descriptor: int) -> Iterator[tuple[int, int, int]]:
    """Yields the start, end and disk displacement of each ordinary written extent."""
    unusual = ~(linux.EXTENT_LAST | linux.EXTENT_SHARED)
    for logical, physical, length, flags in linux.extents(descriptor):
        if not flags & unusual:
            yield logical, logical + length, physical - logical
