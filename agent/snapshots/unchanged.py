"""Finds the entries that have not changed since the parent snapshot. Each keeps its line of the parent's file list.
If nothing has changed, the snapshot shares that list, and needs no pause.

As in `file_cache`, equal times prove that only if they predate a freeze of this boot.
"""

import contextlib
import os
from collections.abc import Sequence
from pathlib import Path
from typing import Final

import msgspec
from msgspec.structs import replace
from xxhash import xxh3_128_digest

from cloudless.agent.snapshots import notes
from cloudless.agent.snapshots.file_cache import FileCache, boot_id
from cloudless.agent.snapshots.listing import Listing
from cloudless.backups.repository.about import About
from cloudless.backups.repository.manifest import Parents
from cloudless.backups.repository.repository import Line, Reference, Repository, SnapshotWriter
from cloudless.errors import Corrupt
from cloudless.host.files import write_private

UNPROVEN: Final = b""  # the key of an entry that may change without a trace in its times
_FILE: Final = "snapshot-tree"

Kept = tuple[os.stat_result, bytes, bytes, Line]  # with its key, its line, and that line's chunks


class _Record(msgspec.Struct):
    root: str = ""
    boot: str = ""
    seed: int = 0
    keys: list[bytes] = []  # of each line of the list
    is_repeatable: bool = False
    files: int = 0
    size_bytes: int = 0


class Unchanged:
    """Compares a listing with the parent snapshot's. `work`: a directory of this volume on the node's own disk. Create
    it when `listing` has been refreshed."""

    def __init__(self, listing: Listing, work: Path, parent: Reference | None) -> None:
        """Loads the saved record if it is of the parent snapshot and this boot, and keys the listing."""
        self._listing, self._path, self._parent = listing, work / _FILE, parent
        self._record = _Record(seed=int.from_bytes(os.urandom(8)))
        with contextlib.suppress(OSError, msgspec.DecodeError):
            found = msgspec.msgpack.decode(self._path.read_bytes(), type=_Record)
            if parent is not None and (found.root, found.boot) == (parent.root, boot_id()):
                self._record = found
        self._statuses = list(listing.statuses.values()) if self._record.keys else []
        self._keys = [self.key(*item) for item in listing.statuses.items()] if self._record.keys else []
        self._kept: dict[int, Kept] = {}  # by inode

    def key(self, path: Parents, status: os.stat_result) -> bytes:
        """Returns a hash of an entry's path, inode, size and times."""
        stamp = status.st_ino, status.st_size, status.st_atime_ns, status.st_mtime_ns, status.st_ctime_ns
        return xxh3_128_digest(b"%d %d %d %d %d " % stamp + b"/".join(path), self._record.seed)

    def repeat(
        self, repository: Repository, writer: SnapshotWriter, about: About | None
    ) -> tuple[Reference, int, int] | None:
        """Writes a snapshot that shares the parent's file list, and returns it with its files and their bytes. Returns
        None if anything has changed, or if the parent is damaged."""
        record = self._record
        if self._parent is None or not record.is_repeatable or self._keys != record.keys:
            return None
        with contextlib.suppress(Corrupt):
            if (root := repository.root(self._parent)).notes == notes.read(self._listing.tree):
                described = about and replace(about, files=record.files, size_bytes=record.size_bytes)
                snapshot = writer.repeat(root, described)
                self._save(replace(record, root=snapshot.root))
                return snapshot, record.files, record.size_bytes
        return None

    def match(self, lines: Sequence[tuple[bytes, Line]], writer: SnapshotWriter, cache: FileCache) -> None:
        """Notes the parent's lines of unchanged entries, except those that name a chunk which must be uploaded
        again."""
        earlier = dict(zip(self._record.keys, lines, strict=True)) if len(lines) == len(self._record.keys) else {}
        locations = writer.locations
        for status, key in zip(self._statuses, self._keys, strict=True):
            if (found := earlier.get(key)) is None or found[1].link is not None:
                continue
            for chunk in found[1].chunks:
                if chunk.id not in locations or status.st_ino not in cache:
                    break
            else:
                self._kept[status.st_ino] = status, key, *found

    def has(self, status: os.stat_result) -> bool:
        """Returns whether it is known without further work that the parent has this file."""
        return (kept := self._kept.get(status.st_ino)) is not None and kept[0] is status

    def find(self, path: Parents, status: os.stat_result) -> Kept | None:
        """Returns the kept entry for the inode if its path and status are still the same, or else None."""
        kept = self._kept.get(status.st_ino)
        return kept if kept is not None and (kept[0] is status or kept[1] == self.key(path, status)) else None

    def remember(self, snapshot: Reference, keys: list[bytes], amounts: tuple[int, int], *, repeatable: bool) -> None:
        """Saves the new snapshot's keys for the next comparison. `amounts`: its files and their bytes."""
        self._save(_Record(snapshot.root, boot_id(), self._record.seed, keys, repeatable, *amounts))

    def _save(self, record: _Record) -> None:
        """Writes the record and deletes its older JSON form, ignoring OS errors."""
        with contextlib.suppress(OSError):
            write_private(self._path, msgspec.msgpack.encode(record))
            self._path.with_suffix(".json").unlink(missing_ok=True)  # of earlier releases
