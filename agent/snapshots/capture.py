"""Takes a crash-consistent snapshot of a volume that is in use.

1. While the workload runs, upload the files that are not changing, in rounds, until little is left.
2. Freeze the file system, and set aside the data that is not uploaded yet (`moment`).
3. Thaw, and upload the rest.

The snapshot is the volume as it was during step 2. The copy ahead of a move is only the parent of a later snapshot, and
need not be consistent: it is one round of step 1 that includes the busy files.

A damaged file is stored as the parent has it, if that is its good version.
"""

import contextlib
import os
import stat
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path

from msgspec.structs import replace

from cloudless.agent.snapshots import moment, staging
from cloudless.agent.snapshots.file_cache import CACHE_FILE, FileCache, is_before
from cloudless.agent.snapshots.freezer import Freezer
from cloudless.agent.snapshots.integrity import blocks, checksums, inspection
from cloudless.agent.snapshots.integrity.checksums import Recording
from cloudless.agent.snapshots.integrity.inspection import Inspector
from cloudless.agent.snapshots.listing import Listing
from cloudless.agent.snapshots.staging import ROUNDS_MAX, SMALL_BYTES, Segment
from cloudless.agent.snapshots.tree import Tree, allocated, unless_changed
from cloudless.agent.snapshots.unchanged import UNPROVEN, Unchanged
from cloudless.backups.repository import manifest
from cloudless.backups.repository.about import INCOMPLETE, About
from cloudless.backups.repository.manifest import Entry, Parents, Piece
from cloudless.backups.repository.progress import Progress
from cloudless.backups.repository.repository import ListedChunk, Reference, Repository, SnapshotWriter
from cloudless.errors import Corrupt, FailedPrecondition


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
    """Takes a snapshot of the volume into the repository, and returns its reference. `top`: a descriptor of the
    volume's file system. `work`: a directory of this volume on the node's own disk. `stopped`: the volume is unused,
    and a replica awaits the snapshot. Blocks. Raises CloudlessError, OSError."""
    with contextlib.ExitStack() as stack:
        writer = stack.enter_context(contextlib.closing(SnapshotWriter(repository, snapshot_id)))
        tree = stack.enter_context(contextlib.closing(Tree(top)))
        listing = stack.enter_context(contextlib.closing(Listing(tree, watch=not stopped and not ahead)))
        progress.begin("listing")
        listing.refresh()
        unchanged = Unchanged(listing, work, parent)
        if repeated := unchanged.repeat(repository, writer, about):
            progress.begin("uploading")
            snapshot, progress.files, progress.size_bytes = repeated
            progress.unchanged = True
            return snapshot
        freezer = stack.enter_context(contextlib.closing(Freezer(top, pause_ms_max=0 if stopped else pause_ms_max)))
        inspector = Inspector(stack.enter_context(checksums.opened(work)), tree)
        cache = FileCache(work / CACHE_FILE, repository.chunk_id(b""))
        taking = _Capture(listing, inspector, freezer, writer, cache, unchanged, work, progress, about)
        try:
            taking.build_on(parent, compact=not stopped)
            if ahead:
                return taking.copy_live()
            taking.upload_idle_files(stopped=stopped)
            return taking.finish()
        finally:
            progress.pause_ms = freezer.longest_pause_ms


@dataclass(eq=False, repr=False)
class _Capture:
    listing: Listing
    inspector: Inspector
    freezer: Freezer
    writer: SnapshotWriter
    cache: FileCache
    unchanged: Unchanged
    work: Path
    progress: Progress
    about: About | None

    def __post_init__(self) -> None:
        self._tree = self.listing.tree
        self._compacted: Reference | None = None

    def build_on(self, parent: Reference | None, *, compact: bool) -> None:
        """Makes the snapshot incremental to its parent, unless there is none or it is corrupt."""
        if parent is not None:
            with contextlib.suppress(Corrupt):  # falls back to a full snapshot, without a parent
                self.unchanged.match(self.writer.build_on(parent, compact=compact), self.writer, self.cache)
                self._compacted = parent if compact else None

    def upload_idle_files(self, *, stopped: bool) -> None:
        """Uploads the files that are not changing."""
        before_bytes = None
        changed = [path for path, status in self.listing.statuses.items() if not self.unchanged.has(status)]
        self.listing.read_xattrs(changed)
        for _ in range(ROUNDS_MAX):
            left = self.listing.files(self._lacks, among=changed if before_bytes is None else None)
            cost_bytes = sum(map(staging.cost_bytes, left.values()))
            if cost_bytes <= SMALL_BYTES or (before_bytes is not None and cost_bytes > 0.75 * before_bytes):
                return
            self.progress.begin("copying", sum(map(allocated, left.values())))
            barrier_ns, before_bytes = moment.barrier(self.freezer, self._tree.top, self.work), cost_bytes
            for path in left:
                with unless_changed(), self._tree.opened(path[:-1], path[-1]) as file:
                    if is_before(status := os.fstat(file), barrier_ns):
                        self._store(path, status, blocks.whole_file(file, status.st_size), barrier_ns)
            if stopped:
                return
            self.listing.read_xattrs(self.listing.refresh())

    def copy_live(self) -> Reference:
        """Uploads the files as they are, busy ones too, as the inconsistent copy ahead of a move."""
        self.progress.begin("copying", sum(map(allocated, self.listing.files(self._lacks).values())))
        try:
            barrier_ns = moment.barrier(self.freezer, self._tree.top, self.work)
        except FailedPrecondition:
            barrier_ns = 0  # nothing is remembered, so the next snapshot reads these files again
        entries, inodes = list[Entry](), set[int]()
        for path, status in self.listing.ordered():
            # The move's last step adds the remaining metadata, which is fast to send.
            entry = Entry(path[:-1], path[-1], status.st_mode, status.st_uid, status.st_gid, status.st_mtime_ns)
            if stat.S_ISDIR(status.st_mode):
                entries.append(entry)
            elif stat.S_ISREG(status.st_mode) and status.st_ino not in inodes:
                with unless_changed(), self._tree.opened(path[:-1], path[-1]) as file:
                    if (pieces := self._uploaded(opened := os.fstat(file))) is None:
                        pieces = self._store(path, opened, blocks.whole_file(file, opened.st_size), barrier_ns)
                    entry.pieces, entry.size, entry.atime_ns = pieces, opened.st_size, opened.st_atime_ns
                    inodes.add(opened.st_ino)
                    entries.append(entry)
        lines, pieces = (
            list(manifest.encode(entries, self.writer.locations)),
            [piece for entry in entries for piece in entry.pieces],
        )
        return self._write(lines, pieces, {INCOMPLETE: b""})

    def finish(self) -> Reference:
        """Pauses the volume to set the remaining data aside, uploads that, and writes the snapshot."""
        self.progress.begin("pausing")
        stored: dict[int, Sequence[Piece]] = {}  # by inode
        with moment.taken(self.listing, self.freezer, self.inspector, self.work, self._lacks) as taken:
            self.progress.pause_ms = self.freezer.longest_pause_ms
            self.progress.begin(
                "uploading", sum(part.end - part.start for file in taken.files for part in file.segments)
            )
            for path, status, segments in taken.files:
                try:
                    stored[status.st_ino] = self._store(path, status, segments, taken.barrier_ns)
                finally:
                    taken.clones.check()
                taken.clones.release(status.st_ino)
        inspection.forget_absent(self.inspector.checksums, self.listing)
        lines, pieces, keys = self._list(stored, taken.barrier_ns)
        snapshot = self._write(lines, pieces, taken.notes)
        repeatable = self.writer.is_compact and not self.inspector.checksums.findings
        self.unchanged.remember(snapshot, keys, (self.progress.files, self.progress.size_bytes), repeatable=repeatable)
        return snapshot

    def _list(
        self, stored: Mapping[int, Sequence[Piece]], barrier_ns: int
    ) -> tuple[list[bytes], list[Piece | ListedChunk], list[bytes]]:
        """Returns the lines of the snapshot's file list, their chunks, and the key of each."""
        lines, pieces, keys = list[bytes](), list[Piece | ListedChunk](), list[bytes]()
        firsts: dict[int, int] = {}  # the index of each inode's first entry
        for index, (path, status) in enumerate(self.listing.ordered()):
            first = firsts.setdefault(status.st_ino, index)
            if first == index and status.st_ino not in stored and (kept := self.unchanged.find(path, status)):
                lines.append(kept[2])
                pieces += kept[3].chunks
                keys.append(kept[1])
                continue
            entry = self._entry(path, status, stored, link=None if first == index else first)
            lines += manifest.encode([entry], self.writer.locations)
            pieces += entry.pieces
            keys.append(self.unchanged.key(path, status) if is_before(status, barrier_ns) else UNPROVEN)
        return lines, pieces, keys

    def _entry(
        self, path: Parents, status: os.stat_result, stored: Mapping[int, Sequence[Piece]], *, link: int | None
    ) -> Entry:
        """Returns the snapshot entry for a path, with its stored or cached pieces, or as a hard link."""
        times = status.st_mtime_ns, status.st_atime_ns
        entry = Entry(path[:-1], path[-1], status.st_mode, status.st_uid, status.st_gid, *times, link=link)
        if link is None:
            entry.xattrs, entry.target = self.listing.xattrs(path), self.listing.targets.get(path, b"")
            if stat.S_ISREG(status.st_mode) and status.st_size:
                pieces = stored.get(status.st_ino, self.cache.get(status))
                assert pieces is not None, "a file that is not uploaded is set aside in the pause"
                entry.size, entry.pieces = status.st_size, pieces
        return entry

    def _write(
        self, lines: Sequence[bytes], pieces: Sequence[Piece | ListedChunk], own_files: Mapping[str, bytes]
    ) -> Reference:
        """Writes the snapshot's file list and root, saves the file cache, and returns the reference."""
        self.progress.files, self.progress.size_bytes = len(lines) - 1, sum([piece.size for piece in pieces])
        amounts = {"files": self.progress.files, "size_bytes": self.progress.size_bytes}
        snapshot = self.writer.finish_list(lines, pieces, own_files, self.about and replace(self.about, **amounts))
        self.cache.save(status.st_ino for status in self.listing.statuses.values())
        return snapshot

    def _lacks(self, status: os.stat_result) -> bool:
        """Returns whether the file's present content still has to be uploaded."""
        return not self.unchanged.has(status) and self._uploaded(status) is None

    def _uploaded(self, status: os.stat_result) -> Sequence[Piece] | None:
        """Returns the pieces of a file that is unchanged and already in the repository, or None."""
        return self._present(self.cache.get(status) if status.st_size else ())

    def _present(self, pieces: Sequence[Piece] | None) -> Sequence[Piece] | None:
        """Returns the pieces if the repository has all of them, or else None."""
        return pieces if pieces is not None and all(piece.id in self.writer.locations for piece in pieces) else None

    def _store(
        self, path: Parents, status: os.stat_result, segments: list[Segment], barrier_ns: int
    ) -> Sequence[Piece]:
        """Uploads a file, or reuses the good version of a damaged one, and returns and caches its pieces."""
        finding, pieces = self.inspector.examine(path, status), None
        if finding is not None and inspection.is_unmodified(status, finding):
            with contextlib.suppress(Corrupt):
                if (parent := self._compacted) is not None:
                    self._compacted = None
                    self.writer.build_on(parent, compact=False)
            pieces = self._present(self.cache.earlier(status))
        if pieces is None and finding is not None and self.inspector.checksums.failed:  # it cannot be reported
            raise inspection.refusal(self.inspector.checksums, finding)
        if pieces is None:
            with self.inspector.recording(status, whole=is_before(status, barrier_ns)) as recording:
                pieces = self._upload(blocks.without(segments, inspection.unreadable(finding)), recording)
        self.cache.put(status, pieces, barrier_ns=barrier_ns)
        return pieces

    def _upload(self, segments: Sequence[Segment], recording: Recording | None) -> list[Piece]:
        """Writes the segments' data to the repository, counting progress, and returns their pieces."""

        def counted(run: Sequence[Segment]) -> Iterator[bytes]:
            """Yields the data of a run, while it counts the progress and records the checksums."""
            for offset, data in blocks.pieces(run):
                self.progress.done_bytes += len(data)
                if recording is not None:
                    recording.add(offset, data)
                yield data

        return [piece for run in staging.runs(segments) for piece in self.writer.add(counted(run), run[0].start)]
