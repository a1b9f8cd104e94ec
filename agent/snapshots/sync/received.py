"""Keeps the checksums of a copy that rounds fill. They are those of the bytes that arrived, not of what its disk
returns, so reading the copy back verifies it without the source.

They hold for the round whose token they name. For any other, the target asks to be described, and records them anew.
Every function blocks and raises OSError.
"""

import contextlib
import secrets
import stat
from collections.abc import Iterable, Iterator
from typing import Final

from cloudless.agent.snapshots.integrity import lost_files
from cloudless.agent.snapshots.integrity.blocks import BLOCK_BYTES, DIGEST_BYTES, GROUP_BYTES
from cloudless.agent.snapshots.integrity.checksums import GROUP_DIGESTS_BYTES, Checksums
from cloudless.agent.snapshots.sync.plan import Plan
from cloudless.agent.snapshots.sync.records import digests_of
from cloudless.agent.snapshots.sync.wire import Kind, Record
from cloudless.agent.snapshots.tree import Tree
from cloudless.backups.repository.manifest import Entry

_CACHED_MAX: Final = 8192  # groups


def clear(checksums: Checksums) -> None:
    """Invalidates and deletes the copy's checksums, and forgets its verification and lost files."""
    checksums.vouch("")
    for statement in ("DELETE FROM files", "DELETE FROM digests", "DELETE FROM unread"):
        checksums.write(statement)
    checksums.set_note("verified", 0)
    lost_files.forget(checksums)


def mended(checksums: Checksums) -> None:
    """Clears the copy's known damage. Call it when a round has brought the whole copy up to date."""
    for inode in list(checksums.findings):
        checksums.set_finding(inode, None)
    if checksums.note("missing"):
        checksums.set_note("missing", 0)
        checksums.set_note("lost", "")
        checksums.publish()


class Update:
    """Updates a copy's checksums while one plan is applied. Like that, it can be repeated."""

    def __init__(self, checksums: Checksums, tree: Tree, plan: Plan) -> None:
        """Records the plan's paths, and prepares the digests of its files. Call it once those files exist."""
        self._checksums, self._tree = checksums, tree
        self._files: dict[int, tuple[Entry, int, int]] = {}  # by the source's inode: with the copy's, and its version
        self._groups: dict[tuple[int, int], bytearray] = {}  # by the source's inode, and the group's number
        lost_files.record(checksums, plan.removed, plan.entries)
        for entry in plan.entries:
            if stat.S_ISREG(entry.mode) and entry.link is None:
                file, inode = plan.files[entry.path], tree.status(entry.parents, entry.name).st_ino
                known = checksums.recorded(inode) if entry.path not in plan.created or file in plan.moved else None
                self._files[file] = entry, inode, known.version if known else secrets.randbits(62)
                if known is not None and known.size != entry.size:
                    self._truncate(file, known.version, entry.size)

    def follow(self, records: Iterable[Record]) -> Iterator[Record]:
        """Yields the records unchanged, and notes the digests of their blocks."""
        for record in records:
            if record.file in self._files and record.offset < (size := self._files[record.file][0].size):
                data = record.data if record.kind == Kind.HOLE else record.data[: size - record.offset]
                found = digests_of(record._replace(data=data), self._checksums.seed)
                part, block = divmod(record.offset // BLOCK_BYTES, GROUP_BYTES // BLOCK_BYTES)
                group, start = self._group(record.file, part), block * DIGEST_BYTES
                group += bytes(max(0, start - len(group)))
                group[start : start + len(found)] = found[: GROUP_DIGESTS_BYTES - start]
            yield record

    def finish(self) -> None:
        """Stores the digests with the files' final times. May be called again."""
        self._store()
        for entry, _, version in self._files.values():
            with contextlib.suppress(FileNotFoundError):
                self._checksums.put(self._tree.status(entry.parents, entry.name), version)
        self._checksums.flush()

    def _truncate(self, file: int, version: int, size: int) -> None:
        """Drops the file's digests beyond the new size, without touching the file itself."""
        part, count = divmod(-(-size // BLOCK_BYTES), GROUP_BYTES // BLOCK_BYTES)
        self._checksums.write("DELETE FROM digests WHERE version = ? AND part > ?", version, part)
        del self._group(file, part)[count * DIGEST_BYTES :]

    def _group(self, file: int, part: int) -> bytearray:
        """Returns the cached, mutable digests of a part of the file, storing the cache first if it is full."""
        if (file, part) not in self._groups:
            if len(self._groups) >= _CACHED_MAX:
                self._store()
            self._groups[file, part] = bytearray(self._checksums.group(self._files[file][2], part) or b"")
        return self._groups[file, part]

    def _store(self) -> None:
        """Writes the cached digest groups to the database, and marks them as not yet read back."""
        for (file, part), group in self._groups.items():
            _, inode, version = self._files[file]
            self._checksums.put_group(version, part, bytes(group))
            self._checksums.write("REPLACE INTO unread VALUES (?, ?)", inode, part)
        self._groups.clear()
        self._checksums.flush()
