"""Mends the damaged files of a volume, on request.

Only the damaged blocks are written, and only with bytes that have the recorded digest. So a repair cannot undo a write,
whatever the age or the state of its source. Every function blocks and raises CloudlessError and OSError.
"""

import contextlib
import errno
import fcntl
import os
import signal
from collections.abc import Callable, Iterable, Iterator
from typing import Final

from cloudless.agent.snapshots import damage
from cloudless.agent.snapshots.integrity import inspection
from cloudless.agent.snapshots.integrity.blocks import BLOCK_BYTES, by_group
from cloudless.agent.snapshots.integrity.checksums import Checksums, FileDamage
from cloudless.agent.snapshots.listing import Listing
from cloudless.agent.snapshots.tree import Range, Tree, unless_changed, write_all
from cloudless.backups.repository.manifest import Entry, Parents
from cloudless.backups.repository.repository import Reference, Repository
from cloudless.errors import FailedPrecondition
from cloudless.host import linux

_CAPABILITIES: Final = "security.capability"  # every write removes it
_UNSHARE_RANGE: Final = 0x41  # FALLOC_FL_UNSHARE_RANGE | FALLOC_FL_KEEP_SIZE

Source = Callable[[int, FileDamage, Range], Iterable[bytes]]
"""The versions that another copy has of a range of the damaged file with this inode. A range is within one group."""


def repair(checksums: Checksums, tree: Tree, source: Source) -> None:
    """Rewrites the damaged blocks of which `source` has a good version. Raises FailedPrecondition (FileInUse), after it
    has repaired the other files."""
    in_use = []
    for inode, finding, file in _damaged_files(checksums, tree):
        good: dict[int, bytes] = {}
        digests = {block.offset: block.good for block in finding.blocks}
        for start, end in by_group(inspection.ranges_of(finding.blocks)):
            for data in source(inode, finding, (start, end)):
                blocks = ((at, data[at - start : at - start + BLOCK_BYTES]) for at in range(start, end, BLOCK_BYTES))
                good |= {
                    at: block
                    for at, block in blocks
                    if block and inspection.is_good(block, digests[at], checksums.seed)
                }
        if good and _has_writer(file):
            in_use.append(damage.shown(finding.path))
        elif good:
            _write(checksums, finding, file, good)
    if in_use:
        raise FailedPrecondition(
            f"{in_use[0]} is open for writing, so it was not repaired",
            reason="FileInUse",
            remedy="stop the workloads that use the volume, and repeat the repair",
        )


def accept(checksums: Checksums, tree: Tree) -> None:
    """Takes the damaged files as they are, with zeros for unreadable blocks. Snapshots and the standby then follow."""
    for inode, finding, file in _damaged_files(checksums, tree):
        size = os.fstat(file).st_size
        zeros = {
            block.offset: bytes(min(BLOCK_BYTES, size - block.offset)) for block in finding.blocks if not block.bad
        }
        checksums.forget(inode)
        _write(checksums, finding, file, zeros, unshare=True)
        checksums.set_finding(inode, None)
    checksums.set_note("missing", 0)
    checksums.set_note("lost", "")
    checksums.publish()


def from_snapshot(repository: Repository, snapshot: Reference) -> Source:
    """Returns a function that reads candidate data for a damaged range from a snapshot."""
    root = repository.root(snapshot)
    entries = repository.entries(root)
    by_path: dict[Parents, Entry] = {
        entry.path: entry if entry.link is None else entries[entry.link] for entry in entries
    }
    by_stamp = {
        (entry.size, entry.mtime_ns): entry for entry in entries if entry.pieces
    }  # finds a file that was renamed

    def read(inode: int, finding: FileDamage, wanted: Range) -> Iterator[bytes]:
        """Yields the snapshot's versions of a damaged file's range, found by size and mtime and by path."""
        start, end = wanted
        for entry in filter(None, (by_stamp.get((finding.size, finding.mtime_ns)), by_path.get(finding.path))):
            data = bytearray(max(0, min(end, entry.size) - start))
            pieces = [piece for piece in entry.pieces if piece.offset < end and piece.offset + piece.size > start]
            for piece, chunk in zip(pieces, repository.contents(iter(pieces), root.locations), strict=True):
                first, last = max(start, piece.offset), min(end, piece.offset + piece.size)
                if chunk is not None:
                    data[first - start : last - start] = chunk[first - piece.offset : last - piece.offset]
            yield bytes(data)

    return read


def _damaged_files(checksums: Checksums, tree: Tree) -> Iterator[tuple[int, FileDamage, int]]:
    """Yields each damaged inode with its present finding, and a descriptor for reading."""
    with contextlib.closing(Listing(tree, watch=False)) as listing:
        listing.refresh()
        inspection.forget_absent(checksums, listing)
    for inode, earlier in list(checksums.findings.items()):
        with unless_changed(), tree.opened(earlier.path[:-1], earlier.path[-1]) as file:
            status = os.fstat(file)
            if status.st_ino == inode and (finding := inspection.review(checksums, file, earlier.path, status)):
                yield inode, finding, file


def _has_writer(file: int) -> bool:
    """Returns whether any process has the file open for writing, in which case the kernel refuses a read lease."""
    try:
        fcntl.fcntl(file, fcntl.F_SETSIG, signal.SIGURG)  # for a broken lease; by default, that signal is ignored
        fcntl.fcntl(file, fcntl.F_SETLEASE, fcntl.F_RDLCK)
    except OSError as error:
        return error.errno == errno.EAGAIN
    fcntl.fcntl(file, fcntl.F_SETLEASE, fcntl.F_UNLCK)
    return False


def _write(
    checksums: Checksums, finding: FileDamage, file: int, blocks: dict[int, bytes], *, unshare: bool = False
) -> None:
    """Writes these blocks into a damaged file, where they are still damaged. The file keeps its mtime. Its ctime
    changes, so the other copies compare it again. `unshare`: also moves the other damaged blocks, because a round skips
    those that a file still shares with its held clone."""
    before = os.fstat(file)
    # Reading the source took time, in which the application may have rewritten a block.
    present = inspection.review(checksums, file, finding.path, before)
    offsets = {block.offset for block in present.blocks} if present else set()
    with open(f"/proc/self/fd/{file}", "r+b", buffering=0) as opened:
        writable = opened.fileno()
        capabilities = os.getxattr(writable, _CAPABILITIES) if _CAPABILITIES in os.listxattr(writable) else None
        for offset in sorted(offsets & blocks.keys()):
            write_all(writable, blocks[offset][: max(0, before.st_size - offset)], offset)
        for offset in sorted(offsets - blocks.keys()) if unshare else ():
            with contextlib.suppress(OSError):  # a file system without clones
                linux.allocate(writable, offset, offset + BLOCK_BYTES, mode=_UNSHARE_RANGE)
        if capabilities is not None:
            os.setxattr(writable, _CAPABILITIES, capabilities)
        os.utime(writable, ns=(before.st_atime_ns, before.st_mtime_ns))
        os.fsync(writable)
    after, known = os.fstat(file), checksums.recorded(before.st_ino)
    inspection.review(checksums, file, finding.path, after)
    if known is not None and inspection.is_unmodified(after, known) and known.ctime_ns == before.st_ctime_ns:
        checksums.put(after, known.version)  # or further damage would look like an edit
