"""Restores a snapshot, or a part of it, into a scratch directory, and compares the result with the snapshot's record.

The directory is among the volume's own files on the node's disk. It takes at most half of what that disk can spare.
"""

import contextlib
import dataclasses
import errno
import os
import random
import stat
from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from pathlib import Path
from typing import Final

from cloudless.agent.snapshots import damage
from cloudless.agent.snapshots.restore import restore
from cloudless.agent.snapshots.scratch_space import DIRECTORY, remove
from cloudless.agent.snapshots.tree import Tree
from cloudless.backups.repository.manifest import ROOT, Entry, Location, Piece
from cloudless.backups.repository.progress import Progress
from cloudless.backups.repository.repository import PACK_BYTES, Reference, Repository, Root
from cloudless.errors import FailedPrecondition

_MARGIN_BYTES: Final = 3 * 2**30  # above the level at which default copies give way; a fifth of a smaller disk
_BLOCK_BYTES: Final = 4096  # that a file or a chunk may take beside its data


def spare_bytes(work: Path) -> int:
    """Returns the disk's free bytes less a margin, limited by its free inodes; it may be negative."""
    disk = os.statvfs(work)
    room_bytes = disk.f_bavail * disk.f_frsize - min(_MARGIN_BYTES, disk.f_blocks * disk.f_frsize // 5)
    return min(room_bytes, disk.f_favail * _BLOCK_BYTES) if disk.f_files else room_bytes


def _select(
    entries: Sequence[Entry], chunk_ids: Collection[str], bytes_max: int, rng: random.Random
) -> Sequence[Entry]:
    """Returns `entries` itself if they use only these chunks and fit. Otherwise it returns as many of the chunks as
    fit, from a random one on, as sparse files in their directories."""
    due = [(entry, piece) for entry in entries for piece in entry.pieces if piece.id in chunk_ids]
    cost_bytes = sum(piece.size for _, piece in due) + (len(due) + len(entries)) * _BLOCK_BYTES
    if cost_bytes <= bytes_max and len(due) == sum(len(entry.pieces) for entry in entries):
        return entries
    first = rng.randrange(len(due) or 1)
    chosen: dict[tuple[bytes, ...], list[Piece]] = {}
    for entry, piece in (*due[first:], *due[:first]):
        if (bytes_max := bytes_max - piece.size - (len(entry.path) + 1) * _BLOCK_BYTES) < 0:
            break
        chosen.setdefault(entry.path, []).append(piece)
    needed = {path[:depth] for path in chosen for depth in range(1, len(path) + 1)}
    return [
        dataclasses.replace(entry, pieces=sorted(chosen.get(entry.path, ())))
        for entry in entries
        if entry.path in needed
    ]


class _Selection(Repository):
    """Shows a restore only the selected entries, and calls `pause` after each pack's worth of downloads."""

    def __init__(self, whole: Repository, entries: Sequence[Entry], pause: Callable[[], None]) -> None:
        """Copies the repository's attributes, and stores the selected entries and the pause callback."""
        vars(self).update(vars(whole))
        self._entries, self._pause = entries, pause

    def entries(self, root: Root) -> list[Entry]:
        """Returns the selected entries instead of the snapshot's whole list."""
        self.chunk_sizes(root)  # a restore finds the chunks through `root`
        return list(self._entries)

    def fetch(self, sizes: Mapping[str, int], locations: Mapping[str, Location]) -> Iterator[tuple[str, bytes]]:
        """Yields the downloaded chunks, and pauses after each pack's worth of data."""
        size_bytes = 0
        for chunk_id, data in super().fetch(sizes, locations):
            yield chunk_id, data
            if (size_bytes := size_bytes + len(data)) >= PACK_BYTES:
                size_bytes = 0
                self._pause()


def test(
    repository: Repository,
    work: Path,
    snapshot: Reference,
    listed: Sequence[Entry],
    chunk_ids: Collection[str],
    *,
    rng: random.Random,
    on_piece: Callable[[Piece, bytes], object],
    rest: Callable[[], None],
) -> int:
    """Restores these chunks of the snapshot's entries, as far as they fit, and returns their share of its data in
    percent, or 0 if none fits. `on_piece` gets the bytes that were read back. Blocks. Raises Corrupt if the snapshot is
    damaged, and FailedPrecondition (RestoreDiffers, ScratchUnavailable)."""

    def pause() -> None:
        """Rests, and raises OSError if the disk has run out of spare space."""
        rest()
        if spare_bytes(work) < 0:  # others have taken the space meanwhile
            raise OSError(errno.ENOSPC, os.strerror(errno.ENOSPC))

    remove(work)
    if not (entries := _select(listed, chunk_ids, spare_bytes(work) // 2, rng)):
        return 0
    try:
        with contextlib.ExitStack() as stack:
            stack.callback(remove, work)
            (work / DIRECTORY).mkdir(0o700)
            (work / DIRECTORY / ROOT.decode()).mkdir()
            stack.callback(os.close, top := os.open(work / DIRECTORY, os.O_RDONLY | os.O_DIRECTORY))
            selection = _Selection(repository, entries, pause)
            restore(selection, top, work / DIRECTORY, snapshot=snapshot, progress=Progress())
            tree = stack.enter_context(contextlib.closing(Tree(top)))
            found = {(*parents, name): status for parents, name, status in tree.walk(live=False)}
            for entry in entries:
                original = entry if entry.link is None else entries[entry.link]
                if not _matches(repository, tree, original, found.pop(entry.path, None), on_piece):
                    raise _differs(entry.path)
            if found:
                raise _differs(min(found))
    except OSError as error:
        message = f"cannot restore into scratch space in {work}: {error.strerror or error}"
        raise FailedPrecondition(message, reason="ScratchUnavailable") from None
    part, whole = (sum(piece.size for entry in listing for piece in entry.pieces) for listing in (entries, listed))
    return 100 if entries is listed else min(max(1, 100 * part // whole), 99)


def _matches(
    repository: Repository,
    tree: Tree,
    entry: Entry,
    status: os.stat_result | None,
    on_piece: Callable[[Piece, bytes], object],
) -> bool:
    """Returns whether a restored entry has its recorded mode, owner and content. Times are left out, because the
    scratch disk may store them less exactly than a volume."""
    if status is None or (status.st_mode, status.st_uid, status.st_gid) != (entry.mode, entry.uid, entry.gid):
        return False
    if stat.S_ISLNK(entry.mode):
        return os.readlink(tree.link_path(entry.parents, entry.name)) == entry.target
    if not stat.S_ISREG(entry.mode):
        return True
    with tree.opened(entry.parents, entry.name) as file:
        os.posix_fadvise(file, 0, 0, os.POSIX_FADV_DONTNEED)  # so that the bytes come from the disk
        for piece in entry.pieces:
            if repository.chunk_id(data := os.pread(file, piece.size, piece.offset)) != piece.id:
                return False
            on_piece(piece, data)
    return status.st_size == entry.size


def _differs(path: tuple[bytes, ...]) -> FailedPrecondition:
    """Returns the error that the restored path differs from the snapshot's record."""
    message = f"the restored {damage.shown(path)} differs from the snapshot's record"
    return FailedPrecondition(message, reason="RestoreDiffers", remedy="check the node's disk and memory")
