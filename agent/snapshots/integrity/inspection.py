"""Tells damage from an application's write.

A write changes a file's mtime and ctime, so a block that differs while both are as recorded is damaged. Two cases are
less clear, and count as damage only until the application next writes the file:

- After a power cut, a write may have reached the disk without its times.
- `chown`, a rename and `touch -r` after a write all change only the ctime. Then only single flipped bits count.

Every function blocks and raises OSError.
"""

import contextlib
import errno
import fcntl
import mmap
import os
from collections.abc import Iterable, Iterator, Sequence
from typing import Final

from xxhash import xxh3_64_digest

from cloudless.agent.snapshots import damage
from cloudless.agent.snapshots.integrity.blocks import (
    BLOCK_BYTES,
    DIGEST_BYTES,
    GROUP_BYTES,
    HOLE,
    by_group,
    digests,
    merged,
)
from cloudless.agent.snapshots.integrity.checksums import BadBlock, Checksums, FileDamage, Recorded, Recording
from cloudless.agent.snapshots.listing import Listing
from cloudless.agent.snapshots.tree import Range, Tree, data_ranges, unless_changed
from cloudless.backups.repository.manifest import Parents
from cloudless.errors import FailedPrecondition

UNREADABLE: Final = (errno.EIO, errno.EBADMSG, errno.ENODATA, errno.EILSEQ, errno.EUCLEAN)
FLIPS_MAX: Final = 4  # blocks of one file; finding the bit takes up to 20 ms for each
_ABSENT_MAX: Final = 1000
_RETRIES_MAX: Final = 16  # unreadable blocks of one group; a disk can take seconds for each


class Disk:
    """Reads a file. `direct`: past the page cache, which may still have a good version; then call `close`."""

    def __init__(self, file: int, *, direct: bool = True) -> None:
        """Switches the descriptor to direct I/O with an aligned buffer, if asked and supported."""
        self._file, self._flags = file, fcntl.fcntl(file, fcntl.F_GETFL)
        self._buffer: mmap.mmap | None = None
        with contextlib.suppress(OSError):  # not every file system can
            if direct:
                fcntl.fcntl(file, fcntl.F_SETFL, self._flags | os.O_DIRECT)
                self._buffer = mmap.mmap(-1, GROUP_BYTES)  # aligned

    @property
    def is_direct(self) -> bool:
        return self._buffer is not None

    def close(self) -> None:
        fcntl.fcntl(self._file, fcntl.F_SETFL, self._flags)

    def read(self, offset: int, length: int) -> bytes | None:
        """Reads at most a group. Returns None if the disk cannot read it."""
        try:
            if self._buffer is None:
                return os.pread(self._file, length, offset)
            view = memoryview(self._buffer)[: -(-length // BLOCK_BYTES) * BLOCK_BYTES]
            return bytes(view[: min(length, os.preadv(self._file, [view], offset))])
        except OSError as error:
            if error.errno not in UNREADABLE:
                raise
            os.fstat(self._file)  # fails if the whole file system has, which is no damage of this file
            return None

    def blocks(self, offset: int, length: int) -> Iterator[bytes | None]:
        """Yields each block of the range, or None for an unreadable one."""
        whole, failures = self.read(offset, length), 0
        for at in range(0, length, BLOCK_BYTES):
            if whole is not None:
                yield whole[at : at + BLOCK_BYTES]
                continue
            block = self.read(offset + at, min(BLOCK_BYTES, length - at)) if failures < _RETRIES_MAX else None
            failures += block is None
            yield block


def read_from_disk(file: int, size: int) -> Iterator[tuple[int, bytes | None]]:
    """Yields the file's data with its offsets, in pieces that end with their group at the latest; None for an
    unreadable block."""
    ranges = data_ranges(file, size)
    with contextlib.closing(Disk(file)) as disk:
        if ranges and not disk.is_direct:
            os.fdatasync(file)  # as direct reads do, so that a later write through a mapping sets the times
        for start, end in by_group(merged([(start // BLOCK_BYTES * BLOCK_BYTES, end) for start, end in ranges])):
            if (data := disk.read(start, end - start)) is not None:
                yield start, data
            else:
                yield from zip(range(start, end, BLOCK_BYTES), disk.blocks(start, end - start), strict=True)


def is_unmodified(status: os.stat_result, known: Recorded | FileDamage) -> bool:
    """Returns whether the file's size and mtime equal the recorded ones."""
    return stamp(status) == (known.size, known.mtime_ns)


def may_have_flipped(size: int, mtime_ns: int) -> bool:
    """Returns whether single bits that differ under the same mtime are more likely damage than an edit. A small file
    seldom rots, but its version number goes from 2 to 3. Reproducible builds date every version in 1970 or 1980."""
    return size > BLOCK_BYTES and mtime_ns > 11 * 365 * 86_400 * 10**9


def stamp(status: os.stat_result) -> tuple[int, int]:
    """Returns the file's size and its mtime in nanoseconds."""
    return status.st_size, status.st_mtime_ns


def has_same_stamp(one: os.stat_result, other: os.stat_result) -> bool:
    """Returns whether both statuses have the same inode, mtime and ctime; sizes are not compared."""
    return all(getattr(one, name) == getattr(other, name) for name in ("st_ino", "st_mtime_ns", "st_ctime_ns"))


def is_good(block: bytes, digest: bytes, seed: int) -> bool:
    """Returns whether the block has this digest. Zeros match a hole, as an allocated range may be read as either."""
    return xxh3_64_digest(block, seed) == digest or (digest == HOLE and not block.strip(b"\0"))


def differing(checksums: Checksums, disk: Disk, known: Recorded, part: int) -> list[BadBlock]:
    """Returns the blocks of one group that are not as recorded."""
    expected, start = checksums.group(known.version, part), part * GROUP_BYTES
    if expected is None or start >= known.size:
        return []
    length = min(known.size - start, len(expected) // DIGEST_BYTES * BLOCK_BYTES)
    if (data := disk.read(start, length)) is not None and digests(data, checksums.seed) == expected:
        return []
    found = []
    for index, block in enumerate(disk.blocks(start, length)):
        good = expected[index * DIGEST_BYTES : (index + 1) * DIGEST_BYTES]
        if block is None or not is_good(block, good, checksums.seed):
            bad = b"" if block is None else xxh3_64_digest(block, checksums.seed)
            found.append(BadBlock(start + index * BLOCK_BYTES, good, bad))
    return found


def judge(
    checksums: Checksums,
    file: int,
    path: Parents,
    status: os.stat_result,
    known: Recorded,
    suspects: Iterable[BadBlock],
) -> bool:
    """Reads the suspect blocks again, and adds those that are damaged to the file's finding. Returns False if they are
    the application's work. `status` must predate the first read."""
    with contextlib.closing(Disk(file)) as disk:
        found = _still_bad(checksums, disk, known.size, suspects, any_change=True)
        if not has_same_stamp(os.fstat(file), status):  # a write sets the times before it changes any byte
            return False
        touched = status.st_ctime_ns != known.ctime_ns
        readable = [block for block in found if block.bad]
        if touched and readable and not may_have_flipped(status.st_size, status.st_mtime_ns):
            return False
        if touched and not (
            len(readable) <= FLIPS_MAX and all(_is_flipped(disk, block, checksums.seed) for block in readable)
        ):
            return False
    if found:
        earlier = checksums.findings.get(status.st_ino)
        blocks = {block.offset: block for block in (*(earlier.blocks if earlier else ()), *found)}
        certain = not readable or (not touched and known.boot == checksums.boot) or bool(earlier and earlier.certain)
        checksums.set_finding(
            status.st_ino, FileDamage(path, known.size, known.mtime_ns, certain, sorted(blocks.values()))
        )
    return True


def blame(checksums: Checksums, file: int, path: Parents, status: os.stat_result, offset: int, good: bytes) -> bool:
    """Records the damage of an unmodified file that lacks `good` at `offset`, which its snapshot has. Returns True,
    unless the file's own checksums show that it is intact."""
    first = offset // BLOCK_BYTES * BLOCK_BYTES
    if (known := checksums.recorded(status.st_ino)) is not None and is_unmodified(status, known):
        _compare(checksums, file, path, status, known)
    elif status.st_ino not in checksums.findings:
        blocks = []
        with contextlib.closing(Disk(file, direct=False)) as disk:
            for at in range(first, offset + len(good), BLOCK_BYTES):
                live = disk.read(at, BLOCK_BYTES)
                expected = bytearray(live or bytes(min(BLOCK_BYTES, status.st_size - at)))
                part = good[max(0, at - offset) : at + BLOCK_BYTES - offset]
                expected[max(0, offset - at) : max(0, offset - at) + len(part)] = part
                if live != bytes(expected):
                    bad = b"" if live is None else xxh3_64_digest(live, checksums.seed)
                    blocks.append(BadBlock(at, xxh3_64_digest(expected, checksums.seed), bad))
        if blocks and has_same_stamp(os.fstat(file), status):
            checksums.set_finding(status.st_ino, FileDamage(path, *stamp(status), True, blocks))
        return True
    return status.st_ino in checksums.findings or not has_same_stamp(os.fstat(file), status)


def review(checksums: Checksums, file: int, path: Parents, status: os.stat_result) -> FileDamage | None:
    """Brings the file's finding up to date: the application may have rewritten the blocks, or renamed the file."""
    if (finding := checksums.findings.get(status.st_ino)) is None:
        return None
    blocks: Sequence[BadBlock] = ()
    if is_unmodified(status, finding) or finding.certain:
        with contextlib.closing(Disk(file)) as disk:
            # Appending to a damaged last block does not replace it.
            blocks = _still_bad(checksums, disk, min(status.st_size, finding.size), finding.blocks, any_change=False)
    checksums.set_finding(status.st_ino, finding._replace(path=path, blocks=blocks) if blocks else None)
    return checksums.findings.get(status.st_ino)


def forget_absent(checksums: Checksums, listing: Listing, *, thorough: bool = False) -> None:
    """Follows renames and deletions of damaged files. Unless `thorough`, the digests of deleted files go only once they
    are many."""
    for inode, finding in list(checksums.findings.items()):
        paths = listing.paths_of(inode)
        if finding.path not in paths:
            checksums.set_finding(inode, finding._replace(path=min(paths)) if paths else None)
    if thorough or checksums.count() > 2 * len(listing.statuses) + _ABSENT_MAX:
        for inode in checksums.inodes():
            if not listing.paths_of(inode):
                checksums.forget(inode)
        checksums.write("DELETE FROM unread WHERE inode NOT IN (SELECT inode FROM files)")
    if thorough:  # those of a worker that was killed
        checksums.write("DELETE FROM digests WHERE version NOT IN (SELECT version FROM files)")


class Inspector:
    """Examines the files of a volume before they are copied."""

    def __init__(self, checksums: Checksums, tree: Tree) -> None:
        self.checksums, self._tree = checksums, tree
        self._intact: dict[int, bool] = {}  # by inode: whether the recorded digests are those of the file
        self._seen: dict[int, os.stat_result] = {}
        self._is_empty = not checksums.count() and not checksums.findings

    def examine(self, path: Parents, status: os.stat_result) -> FileDamage | None:
        """Returns the file's damage, or None. It reads the file only if that is known as damaged or looks unmodified,
        which is rare for one that is about to be copied."""
        checksums, inode = self.checksums, status.st_ino
        if not self._is_empty and (inode not in self._seen or not has_same_stamp(self._seen[inode], status)):
            self._seen[inode], self._intact[inode] = status, False
            known = checksums.recorded(inode)
            known = known if known is not None and is_unmodified(status, known) else None
            if known is not None or inode in checksums.findings:
                with unless_changed(), self._tree.opened(path[:-1], path[-1]) as file:
                    if os.fstat(file).st_ino == inode:
                        review(checksums, file, path, os.fstat(file))
                        self._intact[inode] = known is not None and _compare(checksums, file, path, status, known)
        return checksums.findings.get(inode)

    @contextlib.contextmanager
    def recording(self, status: os.stat_result, *, whole: bool) -> Iterator[Recording | None]:
        """Yields a Recording for the file's digests, or None if they should not be recorded. Call `examine` first.
        `whole`: all data will be read, and any write since a freeze has changed the ctime. The digests of a damaged
        file stay those of its good version."""
        if not whole or self._intact.get(status.st_ino) or status.st_ino in self.checksums.findings:
            yield None
            return
        recording, complete = Recording(self.checksums, status), False
        try:
            yield recording
            complete = True
        finally:
            recording.end(keep=complete)


def refusal(checksums: Checksums, finding: FileDamage) -> FailedPrecondition:
    """Returns the error that refuses to copy a damaged file, because the copy could displace the good version."""
    space = "free space on the node's disk, and run `cloudlessctl volume scrub`"
    cause = (
        "is damaged, and the new copy would be too" if finding.certain else "may be damaged, or may have been edited"
    )
    return FailedPrecondition(
        f"{damage.shown(finding.path)} {cause}",
        reason="VolumeDamaged",
        remedy=space if checksums.failed else "first run `cloudlessctl volume repair`",
    )


def ranges_of(blocks: Iterable[BadBlock]) -> list[Range]:
    """Returns the merged byte ranges that the blocks cover."""
    return merged([(block.offset, block.offset + BLOCK_BYTES) for block in blocks])


def unreadable(finding: FileDamage | None) -> list[Range]:
    """Returns the byte ranges of the finding's blocks that could not be read; none without a finding."""
    return ranges_of(block for block in finding.blocks if not block.bad) if finding else []


def _compare(checksums: Checksums, file: int, path: Parents, status: os.stat_result, known: Recorded) -> bool:
    """Compares the file with its recorded digests, and records any damage. Reads through the page cache, as a copy
    does. Returns whether those digests remain the file's."""
    suspects = list[BadBlock]()
    with contextlib.closing(Disk(file, direct=False)) as disk:
        for part in checksums.parts(known.version):
            suspects += differing(checksums, disk, known, part)
            if len(suspects) > FLIPS_MAX and status.st_ctime_ns != known.ctime_ns and suspects[-1].bad:
                return False
    if suspects:
        os.posix_fadvise(file, 0, 0, os.POSIX_FADV_DONTNEED)  # the damage may be only in memory
        return judge(checksums, file, path, status, known, suspects)
    # A write that only filled holes is not seen above, so the file is recorded again unless nothing has changed.
    return (status.st_ctime_ns, checksums.boot) == (known.ctime_ns, known.boot)


def _still_bad(
    checksums: Checksums, disk: Disk, size: int, blocks: Iterable[BadBlock], *, any_change: bool
) -> Sequence[BadBlock]:
    """Rereads the blocks, and returns those that are still bad. Unless `any_change`, one with yet another digest counts
    as rewritten."""
    found = []
    for suspect in blocks:
        if suspect.offset >= size:
            continue
        block = disk.read(suspect.offset, min(BLOCK_BYTES, size - suspect.offset))
        bad = b"" if block is None else xxh3_64_digest(block, checksums.seed)
        if block is None or bad == suspect.bad or (any_change and not is_good(block, suspect.good, checksums.seed)):
            found.append(suspect._replace(bad=bad))
    return found


def _is_flipped(disk: Disk, block: BadBlock, seed: int) -> bool:
    """Returns whether changing one bit gives the block its recorded digest."""
    data = bytearray(disk.read(block.offset, BLOCK_BYTES) or b"")
    for index in range(len(data)):
        byte = data[index]
        for bit in (1, 2, 4, 8, 16, 32, 64, 128):
            data[index] = byte ^ bit
            if xxh3_64_digest(data, seed) == block.good:
                return True
        data[index] = byte
    return False
