"""Names the entries that a standby has lost, and brings them back from a snapshot.

The checksums know a file only by its inode, so a standby also lists the paths that it has received. A lost file is
replaced only by a version with the same path, size and mtime.
Every function blocks and raises CloudlessError and OSError.
"""

import contextlib
import json
import os
import stat
from collections.abc import Sequence
from dataclasses import replace
from typing import Final

from cloudless.agent.snapshots import restore
from cloudless.agent.snapshots.integrity.checksums import Checksums
from cloudless.agent.snapshots.tree import Tree, unless_changed, write_all
from cloudless.backups.repository.manifest import Entry, Parents
from cloudless.backups.repository.repository import Reference, Repository, Root
from cloudless.host import linux

_UNFINISHED: Final = b"moved.lost"  # beside the data, where a round removes it too
_TABLE: Final = "CREATE TABLE IF NOT EXISTS paths (path BLOB PRIMARY KEY, version) WITHOUT ROWID"


def record(checksums: Checksums, removed: Sequence[Parents], entries: Sequence[Entry]) -> None:
    """Updates the standby's list of paths by the plan of a round."""
    checksums.write(_TABLE)
    for path in map(b"/".join, removed):
        checksums.write("DELETE FROM paths WHERE path = ? OR (path > ? AND path < ?)", path, path + b"/", path + b"0")
    for entry in entries:
        checksums.write("REPLACE INTO paths VALUES (?, ?)", b"/".join(entry.path), _version(entry, entries))
    checksums.set_note("paths", 1)


def forget(checksums: Checksums) -> None:
    """Deletes all recorded paths from the checksum database."""
    checksums.write(_TABLE)
    checksums.write("DELETE FROM paths")


def find(checksums: Checksums, tree: Tree) -> None:
    """Records which received entries are missing or of another type or size. Call it for a standby that lacks
    something."""
    lost = []
    for path, version in checksums.read("SELECT * FROM paths ORDER BY path") if checksums.note("paths") else ():
        kind, size, _ = map(int, version.split())
        status = _status(tree, tuple(path.split(b"/")))
        if status is None or stat.S_IFMT(status.st_mode) != kind or (kind == stat.S_IFREG and status.st_size != size):
            lost.append([path.decode("latin-1"), version, status.st_mtime_ns if status else None])
    _store(checksums, lost, missing=max(len(lost), checksums.note("missing")))


def bring_back(checksums: Checksums, tree: Tree, repository: Repository, snapshot: Reference) -> None:
    """Restores the lost entries from the snapshot. One that the application has written since counts as replaced, and
    stays."""
    if not (lost := checksums.lost()):
        return
    entries, left = repository.entries(root := repository.root(snapshot)), []
    by_path = {entry.path: entry for entry in entries}
    for text, version, found_mtime_ns in lost:
        path = tuple(text.encode("latin-1").split(b"/"))
        if (status := _status(tree, path)) is not None and status.st_mtime_ns != found_mtime_ns:
            continue
        if (entry := by_path.get(path)) is not None and _version(entry, entries) == version:
            entry = replace(entry if entry.link is None else entries[entry.link], parents=path[:-1], name=path[-1])
            with unless_changed(), contextlib.suppress(FileExistsError, IsADirectoryError):
                if _create(tree, entry, repository, root, replacing=status is not None):
                    continue
        left.append([text, version, found_mtime_ns])
    linux.sync_filesystem(f"/proc/self/fd/{tree.top}")
    _store(checksums, left, missing=max(len(left), checksums.note("missing") - len(lost) + len(left)))


def _create(tree: Tree, entry: Entry, repository: Repository, root: Root, *, replacing: bool) -> bool:
    """Creates the entry from the snapshot, and returns False if that is damaged there. No partial file is ever
    visible."""
    if not stat.S_ISREG(entry.mode):
        restore.make(tree, tree, entry, ())
        restore.set_metadata(tree, entry)
        return True
    unfinished = replace(entry, parents=(), name=_UNFINISHED)
    _remove_unfinished(tree)  # after a crash, it may be a second name of a file
    try:
        with restore.opened(tree, unfinished, os.O_CREAT) as file:
            os.ftruncate(file, entry.size)
            for piece, data in zip(entry.pieces, repository.contents(iter(entry.pieces), root.locations), strict=True):
                if data is None:
                    return False
                write_all(file, data, piece.offset)
            restore.set_metadata(tree, unfinished)
            os.fsync(file)
        place = os.rename if replacing else os.link
        place(_UNFINISHED, entry.name, src_dir_fd=tree.top, dst_dir_fd=tree.directory(entry.parents))
        return True
    finally:
        _remove_unfinished(tree)


def _remove_unfinished(tree: Tree) -> None:
    """Deletes the temporary file of an interrupted recovery from the tree's top, if there is one."""
    with contextlib.suppress(FileNotFoundError):
        os.unlink(_UNFINISHED, dir_fd=tree.top)


def _version(entry: Entry, entries: Sequence[Entry]) -> str:
    """Returns a text with an entry's file type, size and modification time."""
    first = entry if entry.link is None else entries[entry.link]
    return f"{stat.S_IFMT(first.mode)} {first.size} {0 if stat.S_ISDIR(first.mode) else first.mtime_ns}"


def _status(tree: Tree, path: Parents) -> os.stat_result | None:
    """Returns the status of the path's entry, or None if it has vanished or changed meanwhile."""
    with unless_changed():
        return tree.status(path[:-1], path[-1])
    return None


def _store(checksums: Checksums, lost: Sequence[object], *, missing: int) -> None:
    """Stores the lost entries and the count of missing ones as notes, and publishes the report."""
    checksums.set_note("lost", json.dumps(lost))
    checksums.set_note("missing", missing)
    checksums.publish()
