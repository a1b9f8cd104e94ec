"""Takes a crash-consistent snapshot of a volume that is in use.

1. While the workload runs, upload the files that are not changing, in rounds, until little is left.
2. Freeze the file system, list every file, and set aside the data that is not uploaded yet.
3. Thaw, and upload the rest.

The snapshot is the volume as it was during step 2. The copy ahead of a move is only the parent of a later snapshot, and
need not be consistent: it is one round of step 1 that includes the busy files.
"""

from __future__ import annotations

import contextlib
import os
import stat
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Final

from msgspec.structs import replace

from cloudless.agent.snapshots import notes, reflinks, staging
from cloudless.agent.snapshots.file_cache import FileCache, file_clock_ns, is_before
from cloudless.agent.snapshots.freezer import Freezer, turn
from cloudless.agent.snapshots.staging import ROUNDS_MAX, SMALL_BYTES, Segment
from cloudless.agent.snapshots.tree import CHANGED, Found, Tree, allocated, data_ranges
from cloudless.backups.repository.about import INCOMPLETE, About
from cloudless.backups.repository.manifest import Entry, Parents, Piece
from cloudless.backups.repository.progress import Progress
from cloudless.backups.repository.repository import Reference, Repository, SnapshotWriter
from cloudless.errors import Corrupt, FailedPrecondition

CACHE_FILE: Final = "snapshot-cache.json"


@dataclass(frozen=True, slots=True)
class _Staged:
    entry: Entry
    status: os.stat_result
    segments: Sequence[Segment]


def capture(
    repository: Repository,
    top: int,
    work: Path,
    *,
    snapshot_id: int,
    parent: Reference | None,
    pause_ms_max: int,
    stopped: bool,
    ahead: bool,
    progress: Progress,
    about: About | None = None,
) -> Reference:
    """`top`: a descriptor of the volume's file system. `work`: a directory of this volume on the node's own disk.
    `stopped`: the volume is unused, and a replica awaits the snapshot. Blocks. Raises CloudlessError, OSError."""
    with contextlib.ExitStack() as stack:
        freezer = stack.enter_context(contextlib.closing(Freezer(top, pause_ms_max=0 if stopped else pause_ms_max)))
        writer = stack.enter_context(contextlib.closing(SnapshotWriter(repository, snapshot_id)))
        tree = stack.enter_context(contextlib.closing(Tree(top)))
        if parent is not None:
            with contextlib.suppress(Corrupt):  # falls back to a full snapshot, without a parent
                writer.build_on(parent, compact=not stopped)
        cache = FileCache(work / CACHE_FILE, repository.chunk_id(b""))
        taking = _Capture(tree, freezer, writer, cache, progress, lambda: turn(top, work), about)
        try:
            if ahead:
                return taking.copy_live()
            busy = taking.upload_idle_files(stopped=stopped)
            clones = stack.enter_context(contextlib.closing(reflinks.Clones(top)))
            stage = stack.enter_context(contextlib.closing(staging.Stage(work)))
            return taking.finish(busy, clones, stage)
        finally:
            progress.pause_ms = freezer.longest_pause_ms


@dataclass(eq=False, repr=False)
class _Capture:
    tree: Tree
    freezer: Freezer
    writer: SnapshotWriter
    cache: FileCache
    progress: Progress
    turn: Callable[[], contextlib.AbstractContextManager[None]]
    about: About | None

    def __post_init__(self) -> None:
        self._entries: list[Entry] = []
        self._inodes: dict[int, int] = {}  # the index of each inode's first entry

    def upload_idle_files(self, *, stopped: bool) -> list[Found]:
        """Uploads the files that are not changing, and returns the files known to need a later upload."""
        before_bytes, left = None, self._changed()
        for _ in range(ROUNDS_MAX):
            cost_bytes = sum(staging.cost_bytes(status) for _, _, status in left)
            if cost_bytes <= SMALL_BYTES or (before_bytes is not None and cost_bytes > 0.75 * before_bytes):
                break
            self.progress.begin("copying", sum(allocated(status) for _, _, status in left))
            barrier_ns = self._barrier()
            for parents, name, _status in left:
                with self._opened(parents, name) as file:
                    if file is not None and is_before(status := os.fstat(file), barrier_ns):
                        self._upload_live(file, status, barrier_ns)
            if stopped:
                return []
            before_bytes, left = cost_bytes, self._changed()
        return left

    def copy_live(self) -> Reference:
        self.progress.begin("copying", sum(allocated(status) for _, _, status in self._changed()))
        try:
            barrier_ns = self._barrier()
        except FailedPrecondition:
            barrier_ns = 0  # nothing is remembered, so the next snapshot reads these files again
        for parents, name, status in self.tree.walk(live=True):
            # The move's last step adds the remaining metadata, which is fast to send.
            entry = Entry(parents, name, status.st_mode, status.st_uid, status.st_gid, status.st_mtime_ns)
            if stat.S_ISDIR(status.st_mode):
                self._entries.append(entry)
            elif stat.S_ISREG(status.st_mode) and status.st_ino not in self._inodes:
                with self._opened(parents, name) as file:
                    if file is not None:
                        opened = os.fstat(file)
                        known = self._uploaded(opened)
                        entry.pieces = self._upload_live(file, opened, barrier_ns) if known is None else known
                        entry.size, entry.atime_ns = opened.st_size, opened.st_atime_ns
                        self._inodes[opened.st_ino] = len(self._entries)
                        self._entries.append(entry)
        return self._write({INCOMPLETE: b""})

    def finish(self, busy: Sequence[Found], clones: reflinks.Clones, stage: staging.Stage) -> Reference:
        self.progress.begin("pausing")
        self.freezer.sync()
        clones.add_largest(self.tree, busy)
        with self.turn(), self.freezer.frozen() as check:
            barrier_ns = file_clock_ns()
            staged = list(self._list(clones, stage, check))
            own_files = notes.read(self.tree)
        self.progress.pause_ms = self.freezer.longest_pause_ms
        self.progress.begin("uploading", sum(part.end - part.start for one in staged for part in one.segments))
        for one in staged:
            try:
                one.entry.pieces = self._upload(one.segments)
            finally:
                clones.check()
            clones.release(one.status.st_ino)
            self.cache.put(one.status, one.entry.pieces, barrier_ns=barrier_ns)
        return self._write(own_files)

    def _barrier(self) -> int:
        self.freezer.sync()
        with self.turn(), self.freezer.frozen():
            return file_clock_ns()

    def _upload_live(self, file: int, status: os.stat_result, barrier_ns: int) -> list[Piece]:
        pieces = self._upload([Segment(*each, file, each[0]) for each in data_ranges(file, status.st_size)])
        self.cache.put(status, pieces, barrier_ns=barrier_ns)
        return pieces

    def _write(self, own_files: Mapping[str, bytes]) -> Reference:
        self.progress.files = len(self._entries) - 1
        self.progress.size_bytes = sum(piece.size for entry in self._entries for piece in entry.pieces)
        amounts = {"files": self.progress.files, "size_bytes": self.progress.size_bytes}
        snapshot = self.writer.finish(self._entries, own_files, self.about and replace(self.about, **amounts))
        self.cache.save(self._inodes)
        return snapshot

    def _list(self, clones: reflinks.Clones, stage: staging.Stage, check: Callable[[], None]) -> Iterator[_Staged]:
        """Call while the file system is frozen."""
        for parents, name, status in self.tree.walk(live=False):
            index, mode = len(self._entries), status.st_mode
            if index % 64 == 0:
                check()
            if stat.S_ISBLK(mode) or (stat.S_ISCHR(mode) and status.st_rdev):
                continue
            entry = Entry(parents, name, mode, status.st_uid, status.st_gid, status.st_mtime_ns, status.st_atime_ns)
            self._entries.append(entry)
            if (first := self._inodes.setdefault(status.st_ino, index)) != index:
                entry.link = first
                continue
            entry.xattrs = self.tree.xattrs(parents, name)
            if stat.S_ISLNK(mode):
                entry.target = os.readlink(name, dir_fd=self.tree.directory(parents))
            elif stat.S_ISREG(mode):
                entry.size = status.st_size
                if (pieces := self._uploaded(status)) is not None:
                    entry.pieces = pieces
                    continue
                file = self.tree.open(parents, name)
                try:
                    segments = stage.add(file, status.st_size, clone=clones.get(status.st_ino), check=check)
                finally:
                    os.close(file)
                yield _Staged(entry, status, segments)

    def _changed(self) -> list[Found]:
        files = (found for found in self.tree.walk(live=True) if stat.S_ISREG(found[2].st_mode))
        return list({found[2].st_ino: found for found in files if self._uploaded(found[2]) is None}.values())

    def _uploaded(self, status: os.stat_result) -> Sequence[Piece] | None:
        pieces = self.cache.get(status) if status.st_size else ()
        return pieces if pieces is not None and all(piece.id in self.writer.locations for piece in pieces) else None

    def _upload(self, segments: Sequence[Segment]) -> list[Piece]:
        def counted(run: Sequence[Segment]) -> Iterator[bytes]:
            for block in staging.read(run):
                self.progress.done_bytes += len(block)
                yield block

        return [piece for run in staging.runs(segments) for piece in self.writer.add(counted(run), run[0].start)]

    @contextlib.contextmanager
    def _opened(self, parents: Parents, name: bytes) -> Iterator[int | None]:
        """Opens a file in use; None if it is gone. A concurrent change ends the block without an error."""
        file = None
        try:
            try:
                file = self.tree.open(parents, name)
            except OSError as error:
                if error.errno not in CHANGED:
                    raise
            yield file
        except OSError as error:
            if error.errno not in CHANGED:
                raise
        finally:
            if file is not None:
                os.close(file)
