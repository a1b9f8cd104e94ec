"""Restores a snapshot into an unused volume.

It compares the snapshot with the volume's files, and downloads only the difference. So the same code resumes an
interrupted restore, and brings an earlier restore up to a later snapshot. Owners are written as the snapshot has them:
a volume stores the ids that containers see, and each node maps them at mount time.
"""

import contextlib
import errno
import json
import os
import stat
import time
from collections import defaultdict
from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Final

from cloudless.agent.snapshots import notes
from cloudless.agent.snapshots.damage import DAMAGE_FILE
from cloudless.agent.snapshots.file_cache import CACHE_FILE, FileCache, file_clock_ns
from cloudless.agent.snapshots.tree import Tree, data_ranges, punch_hole, without, write_all
from cloudless.agent.volumes.disk import reserve
from cloudless.backups.repository import damage
from cloudless.backups.repository.manifest import Entry, Parents, Piece, damaged
from cloudless.backups.repository.progress import Progress
from cloudless.backups.repository.repository import OtherKey, Reference, Repository
from cloudless.core.storage.volume_tasks import PATH_LENGTH_MAX, PATHS_MAX
from cloudless.errors import Corrupt
from cloudless.host import linux
from cloudless.host.files import write_private

_SPARE: Final = b"restore.spare"  # a directory beside the data, for files that the snapshot has under another name
_TICK_S: Final = 0.02


def restore(
    repository: Repository, top: int, work: Path, *, snapshot: Reference, progress: Progress, partial: bool = False
) -> None:
    """Makes the volume's files equal to the snapshot. `top` and `work` as for `capture`. With `partial`, an unreadable
    chunk costs only its files (see `damage`), which `progress` names. Everything is synced when it returns. Blocks.
    Raises CloudlessError, OSError."""
    try:
        root = repository.root(snapshot)
    except OtherKey as error:
        error.reason = "WrongPassword"
        raise
    entries = repository.entries(root)
    notes.check(root.notes)
    progress.files = len(entries) - 1
    progress.size_bytes = sum(piece.size for entry in entries for piece in entry.pieces)
    cache = FileCache(work / CACHE_FILE, repository.chunk_id(b""))
    with contextlib.closing(Tree(top)) as tree, contextlib.closing(Tree(top)) as second, reserve.lent(top, work):
        restoring = _Restore(repository, tree, second, cache, entries)
        progress.begin("comparing", progress.size_bytes)
        restoring.remove_extras()
        missing: defaultdict[str, list[tuple[Entry, Piece]]] = defaultdict(list)
        for entry in entries:
            for piece in restoring.create(entry):
                missing[piece.id].append((entry, piece))
            progress.done_bytes += sum(piece.size for piece in entry.pieces)
        restoring.remove((), _SPARE)
        progress.begin("downloading", sum(piece.size for uses in missing.values() for _, piece in uses))
        sizes, unreadable = {chunk_id: uses[0][1].size for chunk_id, uses in missing.items()}, set()
        for chunk_id, data in (repository.salvage if partial else repository.fetch)(sizes, root.locations):
            for entry, piece in missing[chunk_id]:
                with opened(tree, entry) as file:
                    if isinstance(data, Corrupt):
                        punch_hole(file, piece.offset, piece.offset + piece.size)
                        unreadable.add(chunk_id)
                    elif len(data) != piece.size:
                        raise damaged("a chunk is listed with two sizes")
                    else:
                        write_all(file, data, piece.offset)
                progress.done_bytes += piece.size
        progress.begin("syncing")
        aside = _mark_damaged(tree, entries, unreadable, progress)
        write_private(work / DAMAGE_FILE, json.dumps([progress.damaged_files, progress.damaged_paths]).encode())
        for entry in reversed(entries):
            if entry.link is None:
                set_metadata(tree, entry)
        notes.write(tree, root.notes)
        linux.sync_filesystem(f"/proc/self/fd/{top}")
        time.sleep(_TICK_S)  # so that the files' ctimes are before the barrier
        barrier_ns, inodes = file_clock_ns(), []
        for entry in entries:
            if stat.S_ISREG(entry.mode) and entry.link is None and entry.path not in aside:
                cache.put(status := tree.status(entry.parents, entry.name), entry.pieces, barrier_ns=barrier_ns)
                inodes.append(status.st_ino)
        cache.save(inodes)


def _mark_damaged(tree: Tree, entries: Sequence[Entry], unreadable: set[str], progress: Progress) -> set[Parents]:
    """Renames the damaged files, also in `entries`. Returns their new paths."""
    touched = damage.touched(entries, unreadable) if unreadable else []
    taken = {entry.path for entry in entries} if touched else set()
    progress.damaged_files = len(touched)
    progress.damaged_paths = tuple(damage.shown(entry)[-PATH_LENGTH_MAX:] for entry in touched[:PATHS_MAX])
    for entry in touched:
        directory, name = tree.directory(entry.parents), damage.name_aside(entry, taken)
        os.rename(entry.name, name, src_dir_fd=directory, dst_dir_fd=directory)
        entry.name = name
    return {entry.path for entry in touched}


@dataclass(eq=False, repr=False)
class _Restore:
    repository: Repository
    tree: Tree
    second: Tree  # for calls that need two directories
    cache: FileCache
    entries: Sequence[Entry]

    def __post_init__(self) -> None:
        self._wanted = {entry.path: entry for entry in self.entries}
        self._contents = {tuple(entry.pieces) for entry in self.entries if entry.pieces}
        self._spares: dict[tuple[Piece, ...], bytes] = {}
        self._taken: set[int] = set()  # inodes already assigned to an entry

    def remove_extras(self) -> None:
        """Deletes the entries that the snapshot lacks, or sets them aside if it has their content under another name.
        Call it before any write, because the volume may lack space for both the old and the new files."""
        self.remove((), _SPARE)
        extras = []
        for parents, name, status in self.tree.walk(live=False):
            entry = self._wanted.get((*parents, name))
            if entry is None or stat.S_IFMT(entry.mode) != stat.S_IFMT(status.st_mode):
                extras.append((parents, name, status))
        for parents, name, status in reversed(extras):
            content = tuple(self.cache.get(status) or ())
            directory = self.tree.directory(parents)
            if stat.S_ISDIR(status.st_mode):
                os.rmdir(name, dir_fd=directory)
            elif status.st_nlink > 1 or content not in self._contents or not self._set_aside(directory, name, content):
                os.unlink(name, dir_fd=directory)

    def _set_aside(self, directory: int, name: bytes, content: tuple[Piece, ...]) -> bool:
        """Keeps a file for another name, unless the volume is too full for that."""
        if content in self._spares:
            return False
        spare = b"%d" % len(self._spares)
        try:
            if not self._spares:
                with contextlib.suppress(FileExistsError):
                    os.mkdir(_SPARE, 0o700, dir_fd=self.tree.top)
            os.rename(name, spare, src_dir_fd=directory, dst_dir_fd=self.second.directory((_SPARE,)))
        except OSError as error:
            if error.errno != errno.ENOSPC:
                raise
            return False
        self._spares[content] = spare
        return True

    def remove(self, parents: Parents, name: bytes) -> None:
        """Removes a directory that contains only files, if it exists."""
        with contextlib.suppress(FileNotFoundError):
            for child in self.tree.names((*parents, name)):
                os.unlink(child, dir_fd=self.tree.directory((*parents, name)))
            os.rmdir(name, dir_fd=self.tree.directory(parents))

    def create(self, entry: Entry) -> Sequence[Piece]:
        """Creates the entry unless a fitting one exists, and returns the pieces that are still to be written."""
        directory, name = self.tree.directory(entry.parents), entry.name
        try:
            status = self.tree.status(entry.parents, name)
        except FileNotFoundError:
            status = None
        if status is not None and not self._can_stay(entry, status):
            os.unlink(name, dir_fd=directory)
            status = None
        missing: Sequence[Piece] = ()
        if status is None:
            missing = self._make(entry, directory)
            status = self.tree.status(entry.parents, name)
        elif stat.S_ISREG(entry.mode) and entry.link is None:
            missing = self._compare(entry, status)
        self._taken.add(status.st_ino)
        return missing

    def _can_stay(self, entry: Entry, status: os.stat_result) -> bool:
        """Returns whether an existing entry can be reused: its link target or hard link is still right."""
        if entry.link is not None:
            first = self.entries[entry.link]
            return status.st_ino == self.second.status(first.parents, first.name).st_ino
        if stat.S_ISLNK(entry.mode) and os.readlink(self.tree.link_path(entry.parents, entry.name)) != entry.target:
            return False
        return status.st_ino not in self._taken  # two names that were hard links may be separate files by now

    def _make(self, entry: Entry, directory: int) -> Sequence[Piece]:
        """Creates an entry or reuses a spare file for it, and returns the pieces still to be written."""
        is_file = stat.S_ISREG(entry.mode) and entry.link is None
        if is_file and (spare := self._spares.pop(tuple(entry.pieces), None)) is not None:
            os.rename(spare, entry.name, src_dir_fd=self.second.directory((_SPARE,)), dst_dir_fd=directory)
            is_file = False
        make(self.tree, self.second, entry, self.entries)
        return entry.pieces if is_file else ()

    def _compare(self, entry: Entry, status: os.stat_result) -> Sequence[Piece]:
        """Cuts an existing file to the entry's size and holes, and returns the pieces that differ."""
        known = self.cache.get(status)
        if known == entry.pieces and status.st_size == entry.size:
            return ()
        with opened(self.tree, entry) as file:
            os.ftruncate(file, entry.size)
            covered = [(piece.offset, piece.offset + piece.size) for piece in entry.pieces]
            for start, end in without(data_ranges(file, entry.size), covered):
                punch_hole(file, start, end)
            present = set(known or ())
            return [
                piece
                for piece in entry.pieces
                if piece not in present
                if self.repository.chunk_id(os.pread(file, piece.size, piece.offset)) != piece.id
            ]


def make(tree: Tree, second: Tree, entry: Entry, entries: Sequence[Entry]) -> None:
    """Creates an entry without data and metadata. `second`: the same tree, for calls that need two directories."""
    directory = tree.directory(entry.parents)
    if entry.link is not None:
        first = entries[entry.link]
        source = second.directory(first.parents)
        os.link(first.name, entry.name, src_dir_fd=source, dst_dir_fd=directory, follow_symlinks=False)
    elif stat.S_ISDIR(entry.mode):
        os.mkdir(entry.name, 0o700, dir_fd=directory)
    elif stat.S_ISLNK(entry.mode):
        os.symlink(entry.target, entry.name, dir_fd=directory)
    elif not stat.S_ISREG(entry.mode):
        os.mknod(entry.name, stat.S_IFMT(entry.mode) | 0o600, 0, dir_fd=directory)
    else:
        with opened(tree, entry, os.O_CREAT) as file:
            os.ftruncate(file, entry.size)


def opened(tree: Tree, entry: Entry, flags: int = 0) -> contextlib.AbstractContextManager[int]:
    """Returns a context manager with a read-write descriptor of the entry's file."""
    return tree.opened(entry.parents, entry.name, os.O_RDWR | flags)


def set_metadata(tree: Tree, entry: Entry) -> None:
    """Gives the file the entry's owner, extended attributes, mode and times, unless it has them."""
    status, xattrs = tree.status(entry.parents, entry.name), tree.xattrs(entry.parents, entry.name)
    found = (status.st_mode, status.st_uid, status.st_gid, status.st_mtime_ns, status.st_atime_ns, xattrs)
    if found == (entry.mode, entry.uid, entry.gid, entry.mtime_ns, entry.atime_ns, entry.xattrs):
        return
    path = tree.link_path(entry.parents, entry.name)
    for name in xattrs.keys() - entry.xattrs.keys():
        os.removexattr(path, name, follow_symlinks=False)
    os.chown(path, entry.uid, entry.gid, follow_symlinks=False)  # must come first: it clears setuid and capabilities
    for name, value in entry.xattrs.items():
        os.setxattr(path, name, value, follow_symlinks=False)
    if not stat.S_ISLNK(status.st_mode):
        os.chmod(path, stat.S_IMODE(entry.mode))
    os.utime(path, ns=(entry.atime_ns, entry.mtime_ns), follow_symlinks=False)
