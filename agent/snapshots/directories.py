"""Takes a snapshot of a directory or share, file by file, as a process of its own.

Its file system is not Cloudless's to freeze. So the snapshot is of no single moment, but each file in it is: a file
that changes while it is read is read again. One that keeps changing, or cannot be read, keeps its earlier version or is
left out, and the result says so.
"""

import contextlib
import errno
import json
import os
import stat
import time
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path
from typing import Any, Final

import msgspec

from cloudless.agent.snapshots import process, worker
from cloudless.agent.snapshots.integrity.inspection import FLIPS_MAX, may_have_flipped
from cloudless.agent.snapshots.tree import CHANGED, Tree, data_ranges
from cloudless.backups.repository.about import About
from cloudless.backups.repository.manifest import Entry, Parents, Piece
from cloudless.backups.repository.progress import Progress
from cloudless.backups.repository.repository import Reference, Repository, SnapshotWriter
from cloudless.backups.repository.retries import RetryingObjects
from cloudless.errors import Corrupt, FailedPrecondition
from cloudless.host.files import opened, write_private
from cloudless.s3.endpoint import S3Location
from cloudless.s3.versions import open_directory

CACHE_FILE: Final = "directory-cache.json"
READS_MAX: Final = 3
_FORMAT: Final = 1
_BLOCK_BYTES: Final = 4 * 2**20
# A write within the same tick, or through a page that is still dirty, changes no time. Newer files are read again.
_SETTLED_NS: Final = 60 * 10**9
_NAMED_MAX: Final = 3


@dataclass(frozen=True, slots=True)
class _Version:
    size: int
    mtime_ns: int
    ctime_ns: int  # 0: the times cannot prove that it is unchanged
    pieces: list[Piece]


class _Tree(Tree):
    def __init__(self, top: int) -> None:
        super().__init__(top)
        self.denied: list[str] = []

    def names(self, path: Parents) -> list[bytes]:
        """Lists a directory, or records it as denied and returns no names."""
        try:
            return super().names(path)
        except PermissionError:
            self.denied.append(_shown(path))
            return []

    def status(self, parents: Parents, name: bytes) -> os.stat_result:
        """Returns the entry's status; a PermissionError is noted in `denied` and raised again."""
        try:
            return super().status(parents, name)
        except PermissionError:
            self.denied.append(_shown((*parents, name)))
            raise


def capture(
    repository: Repository,
    top: int,
    work: Path,
    *,
    snapshot_id: int,
    parent: Reference | None,
    now_ns: int,
    progress: Progress,
    about: About | None = None,
) -> Reference:
    """Takes a snapshot of the directory into the repository, and returns its reference. `top`: a descriptor of the
    directory above `data`. `work`: a directory of this volume on the node's own disk. Blocks. Raises CloudlessError,
    OSError."""
    with contextlib.closing(SnapshotWriter(repository, snapshot_id)) as writer, contextlib.closing(_Tree(top)) as tree:
        if parent is not None:
            with contextlib.suppress(Corrupt):  # falls back to a full snapshot, without a parent
                writer.build_on(parent, compact=True)
        header = [_FORMAT, repository.chunk_id(b"")]
        taking = _Capture(tree, repository, writer, _load(work / CACHE_FILE, header), now_ns, progress)
        entries = taking.entries()
        if not entries or (taking.before and not taking.after):  # as when the server's own disk is not mounted
            raise FailedPrecondition(
                "it has no readable files any more, and an empty snapshot would displace the earlier ones",
                reason="VolumeEmpty",
                remedy="check that its disk is mounted; if it is meant to be empty, add any file",
            )
        progress.files = len(entries) - 1
        progress.size_bytes = sum(piece.size for entry in entries for piece in entry.pieces)
        amounts = {"files": progress.files, "size_bytes": progress.size_bytes}
        snapshot = writer.finish(entries, {}, about and msgspec.structs.replace(about, **amounts))
        rows = {
            path: [version.size, version.mtime_ns, version.ctime_ns, version.pieces]
            for path, version in taking.after.items()
        }
        with contextlib.suppress(OSError):  # that only costs time
            write_private(work / CACHE_FILE, json.dumps([header, rows], separators=(",", ":")).encode())
        gaps = (("kept changing", taking.busy), ("could not be read", tree.denied), ("look damaged", taking.flipped))
        progress.message = "; ".join(_gap(what, paths) for what, paths in gaps if paths)
        return snapshot


@dataclass(eq=False, repr=False)
class _Capture:
    tree: _Tree
    repository: Repository
    writer: SnapshotWriter
    before: dict[str, _Version]  # by path, because a share may number its files anew at each mount
    now_ns: int
    progress: Progress

    def __post_init__(self) -> None:
        self.after: dict[str, _Version] = {}
        self.busy: list[str] = []
        self.flipped: list[str] = []

    def entries(self) -> list[Entry]:
        """Walks the directory, uploads its files' contents, and returns the snapshot's entries."""
        self.progress.begin("copying")
        entries: list[Entry] = []
        linked: dict[tuple[int, ...], int] = {}  # the index of each file's first entry
        for parents, name, status in self.tree.walk(live=True):
            mode, identity = status.st_mode, (status.st_dev, status.st_ino, status.st_size, status.st_mtime_ns)
            self.progress.done_bytes += 1  # shows that the task has not stalled
            if stat.S_ISBLK(mode) or stat.S_ISCHR(mode):
                continue
            entry = Entry(parents, name, mode, status.st_uid, status.st_gid, status.st_mtime_ns, status.st_atime_ns)
            try:
                if stat.S_ISREG(mode) and status.st_nlink > 1 and identity in linked:
                    entry.link = linked[identity]
                elif not self._fill(entry, status):
                    continue
            except OSError as error:
                if error.errno not in CHANGED:
                    raise
                if not stat.S_ISDIR(mode):  # the entries below a directory need it
                    continue
            if status.st_nlink > 1:
                linked.setdefault(identity, len(entries))
            entries.append(entry)
        return entries

    def _fill(self, entry: Entry, status: os.stat_result) -> bool:
        """Adds the entry's attributes and uploads its content. Returns whether the entry belongs in the snapshot."""
        try:
            entry.xattrs = self.tree.xattrs(entry.parents, entry.name)
        except OSError as error:
            if error.errno not in (errno.ENOTSUP, errno.ENODATA, errno.EACCES, errno.EPERM):
                raise
        if stat.S_ISLNK(entry.mode):
            entry.target = os.readlink(entry.name, dir_fd=self.tree.directory(entry.parents))
        elif stat.S_ISREG(entry.mode):
            if (version := self._version(entry, status)) is None:
                return False
            self.after[_shown((*entry.parents, entry.name))] = version
            entry.size, entry.mtime_ns, entry.pieces = version.size, version.mtime_ns, version.pieces
        return True

    def _version(self, entry: Entry, status: os.stat_result) -> _Version | None:
        """Returns the file's version: the known one if it is unchanged, busy or unreadable, or else a new upload."""
        path = _shown((*entry.parents, entry.name))
        known = self.before.get(path)
        if known is not None and not all(piece.id in self.writer.locations for piece in known.pieces):
            known = None
        if known is not None and (known.size, known.mtime_ns, known.ctime_ns) == _stamp(status):
            return known
        try:
            for _ in range(READS_MAX):
                if (version := self._read(entry)) is not None:
                    return self._unless_flipped(path, version, known)
        except PermissionError, BlockingIOError:
            self.tree.denied.append(path)
        except OSError as error:
            if error.errno not in (errno.EBUSY, errno.ETXTBSY):  # an SMB client has it open, and shares it with none
                raise
            self.busy.append(path)
        else:
            self.busy.append(path)
        return known

    def _unless_flipped(self, path: str, version: _Version, known: _Version | None) -> _Version:
        """Keeps the earlier version of a file that differs from it in single bits, with the same size and mtime."""
        if (
            known is None
            or (known.size, known.mtime_ns) != (version.size, version.mtime_ns)
            or not may_have_flipped(known.size, known.mtime_ns)
        ):
            return version
        old, new = (
            sorted(set(ours.pieces) - set(theirs.pieces)) for ours, theirs in ((known, version), (version, known))
        )
        if not old or not new or len(old) + len(new) > 4 * FLIPS_MAX:
            return version
        self.writer.flush()
        sides = [list(self.repository.contents(iter(pieces), self.writer.locations)) for pieces in (old, new)]
        before, after = (b"".join(filter(None, side)) for side in sides)
        if None in sides[0] or len(before) != len(after) or old[0].offset != new[0].offset:
            return version
        if (int.from_bytes(before) ^ int.from_bytes(after)).bit_count() > FLIPS_MAX:
            return version
        self.flipped.append(path)
        return known

    def _read(self, entry: Entry) -> _Version | None:
        """Uploads the file, and returns its version, or None if it changed meanwhile."""
        with self.tree.opened(entry.parents, entry.name) as file:
            size, mtime_ns, ctime_ns = stamp = _stamp(os.fstat(file))
            ranges = data_ranges(file, size)
            pieces = [
                piece for start, end in ranges for piece in self.writer.add(self._blocks(file, start, end), start)
            ]
        with self.tree.opened(entry.parents, entry.name) as file:  # only opening it makes NFS ask its server
            if _stamp(os.fstat(file)) != stamp:
                return None
        return _Version(size, mtime_ns, ctime_ns if ctime_ns + _SETTLED_NS < self.now_ns else 0, pieces)

    def _blocks(self, file: int, start: int, end: int) -> Iterator[bytes]:
        """Yields the file's bytes from start to end or EOF in blocks, and counts them as progress."""
        while start < end and (block := os.pread(file, min(_BLOCK_BYTES, end - start), start)):
            start += len(block)
            self.progress.done_bytes += len(block)
            yield block


def _stamp(status: os.stat_result) -> tuple[int, int, int]:
    return status.st_size, status.st_mtime_ns, status.st_ctime_ns


def _shown(path: Parents) -> str:
    return os.fsdecode(b"/".join(path[1:])) or "."


def _gap(what: str, paths: list[str]) -> str:
    """Returns the message that names the files which the snapshot lacks, and why."""
    named = ", ".join(ascii(path[-80:]) for path in paths[:_NAMED_MAX]) + (", ..." if paths[_NAMED_MAX:] else "")
    return f"{len(paths)} file(s) {what}, and are missing or of an earlier time: {named}"


def _load(path: Path, header: list[object]) -> dict[str, _Version]:
    """Returns the cached file versions, or an empty dict if they are unreadable or the header differs."""
    with contextlib.suppress(OSError, ValueError, TypeError, LookupError):
        found, rows = json.loads(path.read_bytes())
        if found == header:
            return {
                key: _Version(row[0], row[1], row[2], [Piece(*piece) for piece in row[3]]) for key, row in rows.items()
            }
    return {}


def run(job: dict[str, Any], progress: Progress) -> None:
    """Runs the capture or check that the job describes. Raises CloudlessError, OSError."""
    data, taking = Path(job["data"]), job["task"]["capture"]
    objects = RetryingObjects(open_directory(S3Location(**job["location"])), progress, reading=taking is None)
    repository = Repository(objects, bytes.fromhex(job["key"]))
    # Its mount point exists only while it is mounted, and an open directory keeps its file system.
    with opened(data.parent, os.O_DIRECTORY) as top, opened(data, os.O_DIRECTORY):
        if taking is None:
            worker.run_check(repository, top, Path(job["work"]), job["task"], progress)
            return
        progress.root = capture(
            repository,
            top,
            Path(job["work"]),
            snapshot_id=taking["snapshot_id"],
            parent=Reference(**taking["parent"]) if taking["parent"] else None,
            now_ns=time.time_ns(),
            progress=progress,
            about=msgspec.json.decode(job["about"], type=About) if job["about"] else None,
        ).root


if __name__ == "__main__":
    process.main(run)
