"""Stores the block digests of one copy's files, and the blocks that no longer have them, in `UID/checksums.db`.

Whoever reads a whole file of a volume records it, with the size and times that it had. The target of a round records
what it receives. The database is only a witness: if it is lost, or the disk has no room for it, files are recorded
again. It takes 0.2 % of the data.
"""

import contextlib
import json
import os
import secrets
import sqlite3
import zlib
from collections.abc import Iterable, Iterator, Sequence
from pathlib import Path
from typing import Any, Final, NamedTuple

from cloudless.agent.snapshots import damage
from cloudless.agent.snapshots.file_cache import boot_id
from cloudless.agent.snapshots.integrity.blocks import BLOCK_BYTES, DIGEST_BYTES, GROUP_BYTES, HOLE, digests
from cloudless.backups.repository.manifest import Parents

FILE: Final = "checksums.db"
FORMAT: Final = 1
GROUP_DIGESTS_BYTES: Final = GROUP_BYTES // BLOCK_BYTES * DIGEST_BYTES
_BUFFERED_MAX: Final = 4096  # statements; the database is locked only while they are written
_WAIT_S: Final = 60
_SCHEMA: Final = """
BEGIN IMMEDIATE;
CREATE TABLE IF NOT EXISTS notes (name TEXT PRIMARY KEY, value) WITHOUT ROWID;
CREATE TABLE IF NOT EXISTS files (inode INTEGER PRIMARY KEY, version, size, mtime, ctime, boot);
CREATE TABLE IF NOT EXISTS digests (version INTEGER, part INTEGER, digests BLOB, crc, UNIQUE (version, part));
CREATE TABLE IF NOT EXISTS unread (inode INTEGER, part INTEGER, PRIMARY KEY (inode, part)) WITHOUT ROWID;
CREATE TABLE IF NOT EXISTS damaged (inode INTEGER PRIMARY KEY, path BLOB, size, mtime, certain);
CREATE TABLE IF NOT EXISTS blocks (inode INTEGER, offset INTEGER, good BLOB, bad BLOB, UNIQUE (inode, offset));
INSERT OR IGNORE INTO notes VALUES ('seed', abs(random() / 2));
PRAGMA user_version = 1;
COMMIT;
"""


class Recorded(NamedTuple):
    version: int  # names its digests
    size: int
    mtime_ns: int
    ctime_ns: int
    boot: str


class BadBlock(NamedTuple):
    offset: int
    good: bytes  # the digest that it should have
    bad: bytes  # the one that it has; empty: it is unreadable


class FileDamage(NamedTuple):
    """Describes a damaged file, with the size and mtime at which it was found."""

    path: Parents
    size: int
    mtime_ns: int
    certain: bool  # False: it may also be a write that left no trace in the times
    blocks: Sequence[BadBlock]


class Checksums:
    """Reads and writes the checksum database of one copy. `volume`: the copy's directory on the node's own disk.
    Several processes may use it at once. Methods block, and raise nothing: `failed` tells that something was not
    stored. Changes take effect with `flush` or `close`."""

    def __init__(self, volume: Path) -> None:
        """Opens the database, or an empty one in memory if that fails, and loads its seed and findings."""
        self.failed, self.boot = False, boot_id()
        self._volume = volume
        self._buffered: list[tuple[str, Sequence[Any]]] = []
        self._is_corrupt, self._is_published = False, True
        try:
            self._database = _connect(volume / FILE)
        except sqlite3.Error as error:
            self._fail(error)
            self._database = _connect(":memory:")  # empty
        self.seed: int = self.note("seed") or 0
        self.findings = self._findings()  # by inode

    def close(self) -> None:
        """Flushes writes, publishes unpublished findings, and closes the database, deleting it if corrupt."""
        self.flush()
        if not self._is_published:
            self.publish()
        self._database.close()
        if self._is_corrupt:
            discard(self._volume)

    def flush(self) -> None:
        """Writes the buffered statements. After a failure nothing more is stored, because it could name digests that
        were not."""
        buffered, self._buffered = self._buffered, []
        try:
            with self._database:
                for statement in () if self.failed else buffered:
                    self._database.execute(*statement)
        except sqlite3.Error as error:
            self._fail(error)

    def note(self, name: str) -> Any:
        """Returns the value of a named note in the database, or None."""
        rows = self.read("SELECT value FROM notes WHERE name = ?", name)
        return rows[0][0] if rows else None

    def set_note(self, name: str, value: object) -> None:
        self.write("REPLACE INTO notes VALUES (?, ?)", name, value)

    def holds_for(self, token: str) -> bool:
        """Returns whether the checksums are those of a copy that has had the round with this token."""
        return bool(token) and self.note("round") == token

    def vouch(self, token: str) -> None:
        """Records the round that the checksums belong to. An empty token means that the copy is damaged, or they
        are."""
        self.set_note("round", token)
        self.flush()

    def recorded(self, inode: int) -> Recorded | None:
        """Returns the stored version, size and times of the inode's file, or None."""
        rows = self.read("SELECT version, size, mtime, ctime, boot FROM files WHERE inode = ?", _key(inode))
        return next(
            (Recorded(version, size, int(mtime), ctime, boot) for version, size, mtime, ctime, boot in rows), None
        )

    def parts(self, version: int) -> list[int]:
        """Returns the numbers of the groups outside which the file has only holes."""
        return [part for (part,) in self.read("SELECT part FROM digests WHERE version = ? ORDER BY part", version)]

    def group(self, version: int, part: int) -> bytes | None:
        """Returns the digests of one group of a file, or None if the database has none, or is damaged there itself."""
        rows = self.read("SELECT digests, crc FROM digests WHERE version = ? AND part = ?", version, part)
        return rows[0][0] if rows and type(rows[0][0]) is bytes and zlib.crc32(rows[0][0]) == rows[0][1] else None

    def put_group(self, version: int, part: int, found: bytes) -> None:
        self.write("REPLACE INTO digests VALUES (?, ?, ?, ?)", version, part, found, zlib.crc32(found))

    def put(self, status: os.stat_result, version: int) -> None:
        """Records that the file must have this version's digests for as long as it has this size and these times."""
        earlier = "DELETE FROM digests WHERE version IN (SELECT version FROM files WHERE inode = ? AND version != ?)"
        self.write(earlier, _key(status.st_ino), version)
        stamp = status.st_size, str(status.st_mtime_ns), status.st_ctime_ns, self.boot  # an mtime can exceed 64 bits
        self.write("REPLACE INTO files VALUES (?, ?, ?, ?, ?, ?)", _key(status.st_ino), version, *stamp)

    def forget(self, inode: int) -> None:
        """Deletes the inode's file record and its digests, but not its damage findings."""
        self.write("DELETE FROM digests WHERE version IN (SELECT version FROM files WHERE inode = ?)", _key(inode))
        self.write("DELETE FROM files WHERE inode = ?", _key(inode))

    def count(self) -> int:
        return sum(count for (count,) in self.read("SELECT count(*) FROM files"))

    def inodes(self) -> list[int]:
        return [inode % 2**64 for (inode,) in self.read("SELECT inode FROM files")]

    def lost(self) -> list[list[Any]]:
        """Returns the missing entries that `lost_files` has named."""
        return list(json.loads(self.note("lost") or "[]")) if self.note("missing") else []

    def set_finding(self, inode: int, finding: FileDamage | None) -> None:
        """Stores a file's damage, or clears it for None. It takes effect at once, and is reported after `publish` or
        `close`."""
        if self.findings.get(inode) == finding:
            return
        self.write("DELETE FROM damaged WHERE inode = ?", _key(inode))
        self.write("DELETE FROM blocks WHERE inode = ?", _key(inode))
        if finding is None:
            del self.findings[inode]
        else:
            self.findings[inode] = finding
            path, size, mtime_ns, certain, blocks = finding
            self.write(
                "INSERT INTO damaged VALUES (?, ?, ?, ?, ?)", _key(inode), b"/".join(path), size, str(mtime_ns), certain
            )
            self._buffered += [("INSERT INTO blocks VALUES (?, ?, ?, ?)", (_key(inode), *block)) for block in blocks]
        self._is_published = False
        self.flush()

    def publish(self) -> None:
        """Writes the report that the agent passes on."""
        with damage.locked(self._volume):
            self.flush()
            self._is_published = True
            if not self.failed:
                self.findings = self._findings()
            elif not self.findings:
                return  # they may only be unreadable
            files = [
                (finding.path, len(finding.blocks) * BLOCK_BYTES, not finding.certain)
                for finding in self.findings.values()
            ]
            lost = [tuple(entry[0].encode("latin-1").split(b"/")) for entry in self.lost()]
            damage.write(self._volume, damage.report(files, missing=self.note("missing") or 0, lost=lost))

    def read(self, query: str, *values: object) -> list[Any]:
        """Runs a SQL query and returns its rows, or marks the database as failed and returns none."""
        try:
            return self._database.execute(query, values).fetchall()
        except sqlite3.Error as error:
            self._fail(error)
            return []

    def write(self, statement: str, *values: object) -> None:
        """Buffers a SQL statement, and flushes the buffer when it is full."""
        self._buffered.append((statement, values))
        if len(self._buffered) >= _BUFFERED_MAX:
            self.flush()

    def _findings(self) -> dict[int, FileDamage]:
        """Reads the recorded damage of all files with their bad blocks, by inode."""
        found = {}
        for inode, path, size, mtime, certain in self.read("SELECT * FROM damaged"):
            rows = self.read("SELECT offset, good, bad FROM blocks WHERE inode = ? ORDER BY offset", inode)
            blocks = [BadBlock(*row) for row in rows]
            found[inode % 2**64] = FileDamage(tuple(path.split(b"/")), size, int(mtime), bool(certain), blocks)
        return found

    def _fail(self, error: sqlite3.Error) -> None:
        """Marks the database as failed, and as corrupt unless the error is operational."""
        self.failed = True
        self._is_corrupt |= not isinstance(error, sqlite3.OperationalError)


class Recording:
    """Collects the digests of one whole file while it is read, in order. Without `keep`, they have no effect."""

    def __init__(self, checksums: Checksums, status: os.stat_result) -> None:
        self._checksums, self._status = checksums, status
        self._version, self._part, self._group = secrets.randbits(62), 0, b""
        self._is_aligned = True

    def add(self, offset: int, data: bytes | memoryview, found: bytes | None = None) -> None:
        """Adds the digests of data that ends with its group at the latest. `found`: those digests, if the caller has
        them."""
        end = offset + len(data)
        self._is_aligned &= offset % BLOCK_BYTES == 0 and (end % BLOCK_BYTES == 0 or end == self._status.st_size)
        part, block = divmod(offset // BLOCK_BYTES, GROUP_BYTES // BLOCK_BYTES)
        if part != self._part:
            self._store()
        found = digests(data, self._checksums.seed) if found is None else found
        self._part, self._group = part, self._group.ljust(block * DIGEST_BYTES, HOLE[:1]) + found

    def adopt(self, groups: Iterable[tuple[int, bytes]]) -> None:
        """Takes the digests of all groups by their numbers, in place of `add`."""
        for part, found in groups:
            self._store()
            count = max(0, -(-(self._status.st_size - part * GROUP_BYTES) // BLOCK_BYTES))
            self._part, self._group = part, found[: count * DIGEST_BYTES]

    def end(self, *, keep: bool) -> None:
        """Stores the recorded digests as the file's current version, or discards them."""
        if keep and self._is_aligned:
            self._store()
            self._checksums.put(self._status, self._version)
        elif self._part:
            self._checksums.write("DELETE FROM digests WHERE version = ?", self._version)

    def _store(self) -> None:
        """Writes the buffered group of digests to the checksums, if there is one, and clears it."""
        if self._group:
            self._checksums.put_group(self._version, self._part, self._group)
        self._group = b""


@contextlib.contextmanager
def opened(volume: Path) -> Iterator[Checksums]:
    with contextlib.closing(Checksums(volume)) as checksums:
        yield checksums


def discard(volume: Path) -> None:
    """Deletes the volume's checksum database and its journal, if they exist."""
    for name in (FILE, f"{FILE}-journal"):
        (volume / name).unlink(missing_ok=True)


def _connect(path: Path | str) -> sqlite3.Connection:
    """Opens the database, and creates its schema if it is new. Opening an existing one writes nothing, as for a full
    disk."""
    database = sqlite3.connect(path, timeout=_WAIT_S)
    try:
        if not (found := database.execute("PRAGMA user_version").fetchone()[0]):
            database.executescript(_SCHEMA)
        elif found != FORMAT:
            raise sqlite3.DatabaseError(f"it has format {found}")
    except sqlite3.Error:
        database.close()
        raise
    return database


def _key(inode: int) -> int:
    """Returns the inode number as the signed 64-bit integer that SQLite stores."""
    return inode - 2**64 if inode >= 2**63 else inode
