"""Reads a copy's files from the disk, and compares them with its checksums.

A scrub runs in slices and continues where the last one ended, also after a restart. Every function blocks and raises
CloudlessError and OSError.
"""

import contextlib
import json
import os
import stat
from collections.abc import Callable, Iterable
from dataclasses import dataclass
from typing import Final, NamedTuple

from cloudless.agent.snapshots.file_cache import file_clock_ns, is_before
from cloudless.agent.snapshots.integrity import inspection, lost_files
from cloudless.agent.snapshots.integrity.blocks import GROUP_BYTES, UNKNOWN
from cloudless.agent.snapshots.integrity.checksums import BadBlock, Checksums, FileDamage, Recorded, Recording
from cloudless.agent.snapshots.integrity.inspection import Disk, has_same_stamp, is_unmodified
from cloudless.agent.snapshots.listing import Listing
from cloudless.agent.snapshots.tree import Tree, allocated, unless_changed
from cloudless.backups.repository.manifest import Parents
from cloudless.backups.repository.progress import Progress
from cloudless.core.storage.volume_damage import COPY_DAMAGED
from cloudless.errors import FailedPrecondition

SETTLED_NS: Final = 5 * 10**9  # a write that set a file's times this long ago has ended


class Received(NamedTuple):
    """Holds the token of a copy's last round, and the number of entries that it left. Only rounds write such a copy."""

    token: str
    files: int


@dataclass(slots=True)
class _Position:
    id: int = 0
    path: str = ""  # as Latin-1
    part: int = 0
    done_bytes: int = 0
    total_bytes: int = 0
    files: int = 0
    finished: bool = False


@dataclass(eq=False, repr=False)
class Scrub:
    checksums: Checksums
    tree: Tree
    progress: Progress
    copy: Received | None = None
    settled_ns: int = SETTLED_NS

    def run(self, scrub_id: int, *, is_over: Callable[[], bool] = lambda: False) -> bool:
        """Continues the scrub until `is_over`, and returns whether it is finished. It reads at least one group before
        it asks."""
        at = _Position(*json.loads(self.checksums.note("scrub") or "[]"))
        if self.copy and not self._has_checksums():
            return True  # its next round reads all of it
        if at.id != scrub_id:
            at = _Position(scrub_id, total_bytes=self._survey(strict=False))
        self.progress.begin("scrubbing", at.total_bytes)
        self.progress.done_bytes = at.done_bytes
        if not at.finished and self._continue(at, is_over):
            at.finished = True
            with contextlib.closing(Listing(self.tree, watch=False)) as listing:
                listing.refresh()
                inspection.forget_absent(self.checksums, listing, thorough=True)
            self._name_lost_files()
        at.done_bytes = self.progress.size_bytes = self.progress.done_bytes
        self.progress.files = at.files
        self.checksums.set_note("scrub", json.dumps([getattr(at, name) for name in _Position.__slots__]))
        self.checksums.publish()
        if self.checksums.failed and (self.checksums.findings or not at.finished):
            raise FailedPrecondition(
                "the node cannot store the checksums", reason="NodeDiskFull", remedy="free space in its data directory"
            )
        return at.finished

    def verify(self, move_id: int) -> None:
        """Reads back what a move has not read back yet. Raises FailedPrecondition (CopyDamaged)."""
        checksums = self.checksums
        if self._has_checksums() and checksums.note("verified") != move_id:
            self.run(-move_id)
        elif self._has_checksums():
            self.progress.begin("reading the copy back")
            self._survey(strict=True)
            unread: dict[int, list[int]] = {}
            for inode, part in checksums.read("SELECT inode, part FROM unread"):
                unread.setdefault(inode, []).append(part)
            for parents, name, status in self.tree.walk(live=False) if unread else ():
                if stat.S_ISREG(status.st_mode) and (parts := unread.pop(status.st_ino, None)):
                    self._check_copy((*parents, name), status, parts)
        if not self._has_checksums():
            checksums.set_note("scrub", "[]")
            raise FailedPrecondition(
                "the new copy does not read back as it was written",
                reason=COPY_DAMAGED,
                remedy="check the disk of its node",
            )
        checksums.set_note("verified", move_id)
        checksums.write("DELETE FROM unread")

    def promote(self) -> None:
        """Finds what a standby lacks before it goes into service. It reads only the files that someone has touched."""
        self.progress.begin("listing the standby's files")
        self._survey(strict=self._has_checksums())

    def _has_checksums(self) -> bool:
        return self.copy is not None and self.checksums.holds_for(self.copy.token)

    def _survey(self, *, strict: bool) -> int:
        """Walks the files, records what a copy lacks, and returns the bytes of all. `strict` also compares sizes and
        times."""
        count, total_bytes, foreign = -1, 0, 0
        for parents, name, status in self.tree.walk(live=True):
            count += 1
            if stat.S_ISREG(status.st_mode):
                total_bytes += allocated(status) // status.st_nlink
                known = self.checksums.recorded(status.st_ino) if strict else None
                if strict and (known is None or known.size != status.st_size):
                    foreign += 1
                elif known is not None and known.ctime_ns != status.st_ctime_ns:
                    self._check_copy((*parents, name), status, self.checksums.parts(known.version))
        if self.copy and (missing := max(foreign, abs(self.copy.files - count))):
            self._lacks(missing)
        self._name_lost_files()
        return total_bytes

    def _name_lost_files(self) -> None:
        """Finds the paths of a copy's missing entries, if any are recorded as missing."""
        if self.copy and self.checksums.note("missing"):
            lost_files.find(self.checksums, self.tree)

    def _lacks(self, files: int) -> None:
        """Records that the copy lacks this many files, and that its checksums no longer hold."""
        self.checksums.vouch("")
        self.checksums.set_note("missing", max(files, self.checksums.note("missing") or 0))
        self.checksums.publish()

    def _continue(self, at: _Position, is_over: Callable[[], bool]) -> bool:
        """Checks the files from the saved position on. Returns False if `is_over` ended that early."""
        start, linked = tuple(at.path.encode("latin-1").split(b"/")), set[int]()
        for parents, name, status in self.tree.walk(live=True, start=start):
            path = (*parents, name)
            if not stat.S_ISREG(status.st_mode) or status.st_ino in linked:
                continue
            if status.st_nlink > 1:
                linked.add(status.st_ino)
            known = self.checksums.recorded(status.st_ino)
            parts = self.checksums.parts(known.version) if known is not None else []
            left = [part for part in parts if path != start or part >= at.part]
            for first in range(0, max(1, len(left)), 16):
                if not self._check(path, status, left[first : first + 16], is_last=first + 16 >= len(left)):
                    break
                if first + 16 < len(left) and is_over():
                    at.path, at.part = b"/".join(path).decode("latin-1"), left[first + 16]
                    return False
            at.files += 1
            if is_over():
                at.path, at.part = (b"/".join(path) + b"\0").decode("latin-1"), 0  # sorts just after it
                return False
        return True

    def _check(self, path: Parents, status: os.stat_result, parts: list[int], *, is_last: bool) -> bool:
        """Compares these groups of a file with its checksums, or records new ones. Returns whether its other groups are
        still to be compared."""
        if self.copy:
            return self._check_copy(path, status, parts)
        checksums, known = self.checksums, self.checksums.recorded(status.st_ino)
        with unless_changed(), self.tree.opened(path[:-1], path[-1]) as file:
            if not has_same_stamp(os.fstat(file), status):
                return False
            if known is not None and is_unmodified(status, known):
                suspects = self._differing(file, known, parts)
                if not suspects or inspection.judge(checksums, file, path, status, known, suspects):
                    if is_last and not inspection.review(checksums, file, path, status) and self._is_settled(status):
                        self._renew(status, known)
                    return True
            if not inspection.review(checksums, file, path, status) and self._is_settled(status):
                self._record(file, path, status)
        return False

    def _check_copy(self, path: Parents, status: os.stat_result, parts: Iterable[int]) -> bool:
        """Compares these groups of a copy's file, and records any damage. Returns False if it is unknown or of another
        size."""
        known = self.checksums.recorded(status.st_ino)
        if known is None or known.size != status.st_size:
            self._lacks(1)
            return False
        with self.tree.opened(path[:-1], path[-1]) as file:
            if blocks := self._differing(file, known, parts):
                self.checksums.vouch("")
                earlier = self.checksums.findings.get(status.st_ino)
                merged = sorted({*blocks, *(earlier.blocks if earlier else ())})
                unique = list({block.offset: block for block in merged}.values())
                self.checksums.set_finding(
                    status.st_ino, FileDamage(path, known.size, status.st_mtime_ns, True, unique)
                )
        return True

    def _differing(self, file: int, known: Recorded, parts: Iterable[int]) -> list[BadBlock]:
        """Reads the file's given parts from the disk, and returns the blocks whose digests differ."""
        found = []
        with contextlib.closing(Disk(file)) as disk:
            for part in parts:
                found += inspection.differing(self.checksums, disk, known, part)
                self.progress.done_bytes += max(0, min(GROUP_BYTES, known.size - part * GROUP_BYTES))
        return found

    def _is_settled(self, status: os.stat_result) -> bool:
        """Returns whether a file has been unchanged for the settling time."""
        return is_before(status, file_clock_ns() - self.settled_ns)

    def _renew(self, status: os.stat_result, known: Recorded) -> None:
        """Updates a file's recorded ctime and boot id, and keeps its digests."""
        if (known.ctime_ns, known.boot) != (status.st_ctime_ns, self.checksums.boot):
            self.checksums.put(status, known.version)

    def _record(self, file: int, path: Parents, status: os.stat_result) -> None:
        """Reads a file from the disk and stores its checksums, or records its unreadable blocks as damage."""
        recording, unreadable = Recording(self.checksums, status), []
        for offset, data in inspection.read_from_disk(file, status.st_size):
            if data is None:
                unreadable.append(BadBlock(offset, UNKNOWN, b""))
            else:
                recording.add(offset, data)
                self.progress.done_bytes += len(data)
        unchanged = has_same_stamp(os.fstat(file), status)
        recording.end(keep=unchanged and not unreadable)
        if unreadable and unchanged:
            self.checksums.set_finding(status.st_ino, FileDamage(path, *inspection.stamp(status), True, unreadable))
