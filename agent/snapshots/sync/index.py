"""Keeps the source's record of what a copy holds: its paths, and the digests of each file's blocks, in SQLite.

It counts only while its token equals the copy's. Otherwise the target describes the copy again, so losing the index
costs only time. It takes 0.2 % of the volume's data.
"""

import contextlib
import os
import sqlite3
from collections.abc import Iterable, Iterator, Mapping
from pathlib import Path
from typing import Final

from cloudless.agent.snapshots.file_cache import boot_id
from cloudless.agent.snapshots.integrity.blocks import BLOCK_BYTES, DIGEST_BYTES, GROUP_BYTES, HOLE, UNKNOWN
from cloudless.agent.snapshots.sync.plan import Known, Listing, joined, split

_FORMAT: Final = 1
_BLOCKS: Final = GROUP_BYTES // BLOCK_BYTES
_SPARE_BYTES: Final = 64 * 2**20
_COPIES_MAX: Final = 2  # a standby, and the copy of a move
_SCHEMA: Final = """
PRAGMA locking_mode = EXCLUSIVE;
CREATE TABLE IF NOT EXISTS header (format, token, seed, boot);
CREATE TABLE IF NOT EXISTS paths (path BLOB PRIMARY KEY, kind, inode, target, stamp) WITHOUT ROWID;
CREATE TABLE IF NOT EXISTS digests (file INTEGER, part INTEGER, digests BLOB, UNIQUE (file, part));
"""


@contextlib.contextmanager
def opened(volume: Path, to_uid: str, *, used_bytes: int) -> Iterator[Index]:
    """Opens the index of one copy, and deletes surplus ones of others. `volume`: its directory on the node's disk. On a
    full disk the index is in memory, so that the node can still be drained. Raises OSError."""
    path, disk = volume / f"sent-{to_uid}.db", os.statvfs(volume)
    others = sorted(set(volume.glob("sent-*.db")) - {path}, key=lambda file: -file.stat().st_mtime)
    for other in others[_COPIES_MAX - 1 :]:
        _delete(other)
    fits = disk.f_bavail * disk.f_frsize > _SPARE_BYTES + used_bytes // 128
    try:
        with contextlib.closing(sqlite3.connect(path if fits else ":memory:")) as database:
            yield Index(database)
    except sqlite3.Error as error:
        _delete(path)
        raise OSError(f"the index of its copy is unusable, and is built again: {error}") from None


def _delete(path: Path) -> None:
    """Deletes the SQLite file and its journal, if they exist."""
    for file in (path, path.with_name(f"{path.name}-journal")):
        file.unlink(missing_ok=True)


class Index:
    """Records the paths and block digests of one copy. Changes take effect for later rounds with `commit`."""

    def __init__(self, database: sqlite3.Connection) -> None:
        """Creates the schema and loads the header and paths; after a reboot, it clears their stamps."""
        self._database = database
        self._edited: dict[tuple[int, int], bytes] = {}
        database.executescript(_SCHEMA)
        header = database.execute("SELECT token, seed, boot FROM header WHERE format = ?", [_FORMAT]).fetchone()
        self.token: str = header[0] if header else ""
        self.seed: int = header[1] if header else 0
        if header and header[2] != boot_id():  # after a power cut, data may be newer than its ctime
            database.execute("UPDATE paths SET stamp = ''")
        self.listing = {split(row[0]): Known(*row[1:]) for row in database.execute("SELECT * FROM paths")}

    def clear(self, seed: int) -> None:
        """Deletes all paths and digests, and resets the token and the seed, without committing."""
        self.token, self.seed, self.listing = "", seed, {}
        self._database.execute("DELETE FROM paths")
        self._database.execute("DELETE FROM digests")

    def commit(self, token: str, listing: Listing) -> None:
        """Stores the new listing and token, deletes the digests of removed files, and commits."""
        old, run = self.listing, self._database.executemany
        run("DELETE FROM paths WHERE path = ?", [[joined(path)] for path in old.keys() - listing.keys()])
        changed = [(joined(path), *known) for path, known in listing.items() if old.get(path) != known]
        run("REPLACE INTO paths VALUES (?, ?, ?, ?, ?)", changed)
        if self._database.total_changes:
            files = {known.inode for known in listing.values() if known.is_file}
            stored = self._database.execute("SELECT DISTINCT file FROM digests").fetchall()
            run("DELETE FROM digests WHERE file = ?", [row for row in stored if row[0] not in files])
        self._database.execute("DELETE FROM header")
        self._database.execute("INSERT INTO header VALUES (?, ?, ?, ?)", [_FORMAT, token, self.seed, boot_id()])
        self._database.commit()
        self.token, self.listing = token, dict(listing)

    @contextlib.contextmanager
    def editing(self, file: int, part: int) -> Iterator[None]:
        """Keeps a group in memory for several calls of `exchange`."""
        before = self._edited[file, part] = self._group(file, part)
        try:
            yield
        finally:
            if (after := self._edited.pop((file, part))) != before:
                self._put(file, part, after)

    def exchange(self, file: int, offset: int, new: bytes) -> bytes:
        """Stores the digests of the blocks from `offset` on, which are in one group. Returns the earlier ones."""
        part, block = divmod(offset // BLOCK_BYTES, _BLOCKS)
        start, end = block * DIGEST_BYTES, block * DIGEST_BYTES + len(new)
        stored = self._group(file, part).ljust(end, b"\0")
        if (old := stored[start:end]) != new:
            self._put(file, part, stored[:start] + new + stored[end:])
        return old

    def digest(self, file: int, offset: int) -> bytes:
        """Returns the recorded digest of the block at the byte offset, or that of a hole if it has none."""
        part, block = divmod(offset // BLOCK_BYTES, _BLOCKS)
        return self._group(file, part)[block * DIGEST_BYTES : (block + 1) * DIGEST_BYTES] or HOLE

    def digests(self, file: int) -> Iterable[tuple[int, bytes]]:
        """Returns the digests of each group of the file, with its number."""
        return self._database.execute("SELECT part, digests FROM digests WHERE file = ? ORDER BY part", [file])

    def groups(self, file: int) -> Iterable[tuple[int, int]]:
        """Returns the ranges outside which the file has only holes."""
        rows = self._database.execute("SELECT part FROM digests WHERE file = ? ORDER BY part", [file])
        return [(part * GROUP_BYTES, (part + 1) * GROUP_BYTES) for (part,) in rows]

    def truncate(self, sizes: Mapping[int, int], *, unread: Iterable[int] = ()) -> None:
        """Cuts each file's digests to its size, as the target cuts the files of a plan. The last block of the `unread`
        files, which were not compared at this size, becomes unknown."""
        for file, size in sizes.items():
            part, blocks = divmod(-(-size // BLOCK_BYTES), _BLOCKS)
            self._database.execute("DELETE FROM digests WHERE file = ? AND part > ?", [file, part])
            if len(stored := self._group(file, part)) > blocks * DIGEST_BYTES:
                self._put(file, part, stored[: blocks * DIGEST_BYTES])
        for file in unread:
            if sizes[file] % BLOCK_BYTES:
                self.exchange(file, sizes[file], UNKNOWN)

    def _group(self, file: int, part: int) -> bytes:
        """Returns the digests of one part of the file, preferring pending edits, or b"" if it has none."""
        if (file, part) in self._edited:
            return self._edited[file, part]
        row = self._database.execute("SELECT digests FROM digests WHERE file = ? AND part = ?", [file, part]).fetchone()
        return bytes(row[0]) if row else b""

    def _put(self, file: int, part: int, digests: bytes) -> None:
        """Stores a part's digests in its pending edit or the database, which keeps no all-hole part."""
        if (file, part) in self._edited:
            self._edited[file, part] = digests
        elif digests == HOLE * (len(digests) // DIGEST_BYTES):
            self._database.execute("DELETE FROM digests WHERE file = ? AND part = ?", [file, part])
        else:
            upsert = "INSERT INTO digests VALUES (?, ?, ?) ON CONFLICT (file, part) DO UPDATE SET digests = ?"
            self._database.execute(upsert, [file, part, digests, digests])
