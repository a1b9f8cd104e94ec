"""Implements the append-only log: segments, group append with one fdatasync, recovery, truncation and compaction.

Entries are numbered from 1 without gaps. `append` is durable when it returns. A truncated suffix
(Raft entries that conflict with the leader's) is not overwritten; a TRUNCATE record voids it, which preserves any term
and vote written since. Compaction drops whole segments from the front; every segment repeats the hard state.

The active segment has a sparse tail of up to `ROOM_BYTES`, so that an fdatasync writes only the records and not a new
file size. A closed segment ends at its last record; after a kill, the tail remains (see `segment`).

Failures:
- Disk full: the write is undone and `DiskFull` is raised. The log stays usable, and writes succeed once there is space.
- Any other write or sync error: the file's state is unknown and a second fsync could falsely succeed, so every later
  call raises `Unavailable` (DiskFailed). The process should exit; a restart recovers the data that reached the disk.

Only one thread may write at a time. `entries`, `term_at` and `compact` may run concurrently in other threads.
"""

import contextlib
import threading
import time
from bisect import bisect_right
from collections.abc import Callable, Sequence
from itertools import accumulate
from pathlib import Path

import structlog

from cloudless.coordinator.wal import record
from cloudless.coordinator.wal.files import NO_SPACE, AppendFile, Filesystem, OsAppendFile
from cloudless.coordinator.wal.index import Index
from cloudless.coordinator.wal.reading import LogContent, read_log
from cloudless.coordinator.wal.record import BadRecord, HardState, Kind, LogEntry, SegmentHead
from cloudless.coordinator.wal.segment import TEMPORARY, Segment, corrupt, file_name
from cloudless.errors import DiskFull, Unavailable
from cloudless.observe.gauges import LoopGauge
from cloudless.observe.histograms import LoopHistogram

log = structlog.get_logger(__name__)

ROOM_BYTES = 256 * 2**10  # the reserved tail; the file size then changes only once per hundreds of entries

FSYNC_SECONDS = LoopHistogram(
    "cloudless_raft_fsync_duration_seconds",
    "Time of one fdatasync of the log.",
    buckets=(0.00005, 0.0001, 0.0002, 0.0005, 0.001, 0.002, 0.005, 0.01, 0.02, 0.05, 0.1, 0.25, 0.5, 1, 5),
)
LAST_LOG_INDEX = LoopGauge("cloudless_raft_last_log_index", "Index of the last entry in the log.")

_DISK_FULL_REMEDY = "free space on the coordinator's disk; writes resume as soon as space is available"
_DISK_FAILED_REMEDY = (
    "check the disk (dmesg), then restart the coordinator, which recovers the data that reached the disk"
)


class Log:
    """Reads and writes the log's segments. Created by `Log.open`."""

    def __init__(
        self,
        filesystem: Filesystem,
        directory: Path,
        *,
        segment_bytes: int,
        salt: Callable[[], int],
        seconds: Callable[[], float],
    ) -> None:
        self._filesystem = filesystem
        self._directory = directory
        self._segment_bytes = segment_bytes
        self._roll_bytes = segment_bytes  # at this size, the next append starts a new segment
        self._salt = salt
        self._seconds = seconds
        self._guard = threading.Lock()
        # Protected by `_guard`.
        self._index = Index()
        self._salts: dict[int, int] = {}  # per live segment, ascending
        # Obsolete segments whose files may still exist, oldest first. Owned by `compact` and `reset`, which must not
        # run concurrently.
        self._void: list[int] = []
        # Owned by the writer.
        self._hard_state = HardState()
        self._file: AppendFile | None = None
        self._sequence = 0
        self._size = 0  # the end of the records
        self._room = 0  # the end of the reserved tail
        self._synced = 0
        self._failure: Unavailable | None = None
        self._last_sync_s = 0.0

    @classmethod
    def open(
        cls,
        filesystem: Filesystem,
        directory: Path,
        *,
        segment_bytes: int,
        salt: Callable[[], int],
        seconds: Callable[[], float] = time.perf_counter,
        content: LogContent | None = None,
    ) -> Log:
        """Reads the log and makes it ready for writing; creates an empty log if there is none.

        `salt` gives a random 32-bit number per segment, `seconds` the time for the fsync metric. `content`: the result
        of `read_log`, if this process has already called it. A torn tail is truncated, with a warning. Raises Corrupt
        (see `reading`; nothing was changed), DiskFull.
        """
        if content is None:
            content = read_log(filesystem, directory)
        self = cls(filesystem, directory, segment_bytes=segment_bytes, salt=salt, seconds=seconds)
        self._index, self._salts, self._hard_state = content.index, content.salts, content.hard_state
        self._void = list(content.void)
        filesystem.make_dir(directory)
        for name in filesystem.list_names(directory):
            if name.endswith(TEMPORARY):
                self._remove(directory / name)
        if content.newest is None:
            self._start_segment(SegmentHead(1, 0, 0, salt()))
        else:
            self._resume(content.newest)
        LAST_LOG_INDEX.value = self.last_index
        return self

    def _resume(self, segment: Segment) -> None:
        """Makes the newest segment's surviving records durable, then makes it the active segment."""
        self._sequence = segment.head.sequence
        self._size = segment.end
        if segment.torn is not None:
            log.warning(
                "wal.tail_cut",
                file=str(segment.path),
                offset=segment.torn.offset,
                bytes=segment.torn.length,
                cause=segment.torn.why,
                last_index=self.last_index,
            )
        self._file = self._written_anew(segment)
        if self._file is None:
            self._file = self._filesystem.open_append(segment.path, at=segment.end)
            if segment.torn is not None:
                self._file.truncate(segment.end)
        self._room = self._reserve(self._file, self._size)
        self._synced = -1
        self.sync()

    def _written_anew(self, segment: Segment) -> AppendFile | None:
        """Rewrites the segment's valid bytes to a new file of the same name. If a sync failed in the previous process,
        the page cache may hold bytes that are not on disk. No later sync writes them (fsyncgate, LWN 752063), so they
        cannot be trusted. Returns None, leaving the file unchanged, if the disk is full."""
        temporary = segment.path.with_suffix(TEMPORARY)
        file: AppendFile | None = None
        try:
            file = self._filesystem.open_append(temporary)
            file.truncate(0)
            file.append(self._filesystem.read(segment.path, length=segment.end))
            file.sync()
            self._filesystem.rename(temporary, segment.path)
            self._filesystem.fsync_dir(self._directory)
        except OSError as error:
            if file is not None:
                file.close()
            if error.errno not in NO_SPACE:
                raise self._fail("rewrite the newest segment of", error) from error
            self._remove(temporary)
            return None
        return file

    @property
    def first_index(self) -> int:
        """Returns the index of the oldest entry that can be read; `last_index + 1` when there is none."""
        return self._index.base_index + 1

    @property
    def base_index(self) -> int:
        """Returns the index before the first entry, which a snapshot must cover; 0 if nothing was compacted."""
        return self._index.base_index

    @property
    def base_term(self) -> int:
        return self._index.base_term

    def term_runs(self) -> tuple[tuple[int, int], ...]:
        """Returns (first index, term) of each run of entries with the same term after `base_index`: one per
        election."""
        with self._guard:
            return self._index.term_runs

    @property
    def last_index(self) -> int:
        return self._index.last_index

    @property
    def last_term(self) -> int:
        return self._index.last_term

    @property
    def hard_state(self) -> HardState:
        return self._hard_state

    @property
    def last_sync_s(self) -> float:
        """Returns how long the last fdatasync took, in seconds."""
        return self._last_sync_s

    def term_at(self, index: int) -> int:
        """Returns the term of an entry, or of the base. Raises Compacted, or IndexError past the end."""
        with self._guard:
            return self._index.term_at(index)

    def entries(self, from_index: int, to_index: int) -> list[LogEntry]:
        """Reads the entries from `from_index` to before `to_index` from disk, and verifies their checksums. Returns
        fewer at the end of the log. Raises Compacted if the first entry is gone, or Corrupt."""
        with self._guard:
            where = self._index.places(from_index, to_index)
            salts = dict(self._salts)
        found: list[LogEntry] = []
        at = 0
        while at < len(where):
            sequence, start, end = where[at]
            stop = at
            while stop < len(where) and where[stop][0] == sequence:
                end = where[stop][2]
                stop += 1
            path = self._directory / file_name(sequence)
            try:
                data = self._filesystem.read(path, offset=start, length=end - start)
            except FileNotFoundError:
                raise self._index.compacted(from_index) from None
            for _, begin, _ in where[at:stop]:
                try:
                    item = record.decode(data, begin - start, salt=salts[sequence], origin=start)
                except BadRecord as bad:
                    raise corrupt(path, BadRecord(start + bad.offset, bad.why)) from None
                found.append(LogEntry(item.index, item.term, item.payload))
            at = stop
        return found

    def append(self, entries: Sequence[LogEntry], *, hard_state: HardState | None = None, sync: bool = True) -> None:
        """Writes a group of entries, and a hard state before them, with one write and one fdatasync.

        Without `sync` they are durable only after the next `sync()`. Raises DiskFull (none of the group is in the log),
        Unavailable (DiskFailed: the outcome is unknown and the log is unusable), or ValueError (the entries do not
        continue the log).
        """
        if self._failure is not None:
            raise self._failure
        if len(entries) == 1 and hard_state is None:  # the fast path for nearly every write, with few calls
            (entry,), index = entries, self._index
            term, number, payload = entry.term, entry.index, entry.data
            if number != index.last_index + 1 or term < index.last_term or len(payload) > record.PAYLOAD_BYTES_MAX:
                self._check_continues(entries, [term], [len(payload)])
            if self._size >= self._roll_bytes:
                self._roll()
            at, synced, salt = self._size, self._synced, self._salts[self._sequence]
            self._write(record.encode(Kind.ENTRY, term=term, index=number, payload=payload, synced=synced, salt=salt))
            with self._guard:
                index.extend(self._sequence, term, starts=(at,), ends=(self._size,))
        else:
            self._append_group(entries, hard_state)
        if sync:
            self.sync()
        LAST_LOG_INDEX.value = self._index.last_index

    def _append_group(self, entries: Sequence[LogEntry], hard_state: HardState | None) -> None:
        """Checks, writes and indexes the entries and hard state in one write, rolling a full segment first."""
        terms = [entry.term for entry in entries]
        sizes = [len(entry.data) for entry in entries]
        self._check_continues(entries, terms, sizes)
        if self._size >= self._roll_bytes:
            self._roll()
        salt, synced, at = self._salts[self._sequence], self._synced, self._size
        parts: list[bytes] = []
        if hard_state is not None:
            parts.append(self._state_record(hard_state, salt))
            at += len(parts[0])
        parts += record.encode_entries(entries, synced=synced, salt=salt)
        bounds = list(accumulate([record.HEADER_BYTES + size for size in sizes], initial=at))
        self._write(b"".join(parts))
        with self._guard:
            begin = 0
            while begin < len(terms):  # terms ascend
                end = bisect_right(terms, terms[begin], begin)
                starts, ends = bounds[begin:end], bounds[begin + 1 : end + 1]
                self._index.extend(self._sequence, terms[begin], starts=starts, ends=ends)
                begin = end
        if hard_state is not None:
            self._hard_state = hard_state

    def _check_continues(self, entries: Sequence[LogEntry], terms: list[int], sizes: list[int]) -> None:
        """Raises ValueError unless `entries`, with these `terms` and `sizes`, can be appended."""
        first, before = self.last_index + 1, self.last_term
        indexes = [entry.index for entry in entries]
        if indexes != list(range(first, first + len(entries))) or [before, *terms] != sorted([before, *terms]):
            listed = ", ".join(f"{entry.index}/{entry.term}" for entry in entries[:10])
            raise ValueError(f"entries {listed} cannot follow entry {first - 1}/{before}")
        if max(sizes, default=0) > record.PAYLOAD_BYTES_MAX:
            raise ValueError(f"an entry may have {record.PAYLOAD_BYTES_MAX} bytes, this one has {max(sizes)}")

    def truncate_from(self, index: int) -> None:
        """Drops the entries from `index` on; durable with the next sync (until then a crash brings them back).
        Raises as `append`, and ValueError for entries that are compacted or not there."""
        self._check_usable()
        if not self.first_index <= index <= self.last_index + 1:
            raise ValueError(f"cannot drop entry {index}: the log has {self.first_index} to {self.last_index}")
        term_before = self.term_at(index - 1)
        salt = self._salts[self._sequence]
        self._write(
            record.encode(Kind.TRUNCATE, term=term_before, index=index, payload=b"", synced=self._synced, salt=salt)
        )
        with self._guard:
            self._index.drop_from(index, term_before=term_before)
        LAST_LOG_INDEX.value = self.last_index

    def sync(self) -> None:
        """Calls fdatasync if anything was written since the last sync."""
        if self._failure is not None:
            raise self._failure
        if self._synced == self._size:
            return
        assert self._file is not None
        began = self._seconds()
        try:
            self._file.sync()
        except OSError as error:
            self.synced(error, 0.0)
        else:
            self.synced(None, self._seconds() - began)

    @property
    def descriptor(self) -> int:
        """Returns the active file's descriptor, for syncing it elsewhere. The caller must not write until it calls
        `synced`."""
        self._check_usable()
        assert isinstance(self._file, OsAppendFile)
        return self._file.descriptor

    def synced(self, error: OSError | None, took_s: float) -> None:
        """Records the result of an fdatasync of all writes so far. Raises Unavailable (DiskFailed) if it failed."""
        if error is not None:
            raise self._fail("sync", error) from error
        self._last_sync_s = took_s
        FSYNC_SECONDS.observe(took_s)
        self._synced = self._size

    def compact(self, to_index: int) -> int:
        """Removes the segments whose entries are all at or below `to_index`, oldest first, except the active segment. A
        durable snapshot must cover `to_index`. Returns the number of files removed. A file that cannot be removed
        causes a warning, and is left for the next call together with all later files. Idempotent."""
        removed = 0
        while True:
            removed += self._remove_void()
            if self._void:
                return removed
            with self._guard:
                oldest = next(iter(self._salts))
                last_in_it = self._index.last_index_in(oldest)
                if oldest == self._sequence or last_in_it > to_index:
                    return removed
                self._index.drop_up_to(last_in_it)
                del self._salts[oldest]
            self._void.append(oldest)

    def end_segment(self) -> None:
        """Makes the next append start a new segment, so that `compact` can remove the current one. Thread-safe."""
        self._roll_bytes = 0

    def is_purged(self, index: int) -> bool:
        """Returns whether no file holds an entry at or below `index`."""
        return self.base_index >= index and not self._void

    def reset(self, index: int, term: int) -> None:
        """Drops every entry: the log continues after (`index`, `term`), which a durable snapshot covers. The hard state
        stays. Raises as `append`."""
        self._check_usable()
        older = tuple(self._salts)
        self._start_segment(SegmentHead(self._sequence + 1, index, term, self._salt(), reset=True))
        with self._guard:
            self._salts = {self._sequence: self._salts[self._sequence]}
            self._index.begin(index, term)
        LAST_LOG_INDEX.value = self.last_index
        self._void += older
        self._remove_void()

    def follow(self, index: int, term: int) -> bool:
        """Makes the log continue after (`index`, `term`), which a durable snapshot covers. Keeps the log if it contains
        that entry (§5.1 of the dissertation), and otherwise empties it with `reset`. Returns whether it was kept.
        Raises as `append`."""
        if self.base_index <= index <= self.last_index and self.term_at(index) == term:
            return True
        self.reset(index, term)
        return False

    def close(self) -> None:
        """Syncs pending writes, removes the reserved tail and closes the file. Safe to call twice."""
        if self._file is None:
            return
        try:
            if self._failure is None:
                with contextlib.suppress(DiskFull):  # a leftover reserved tail is harmless
                    self._end_file()
                self.sync()
        finally:
            self._file.close()
            self._file = None
            self._failure = self._failure or Unavailable("the log is closed", reason="StoreClosed")

    def _remove(self, path: Path, *, durably: bool = False) -> bool:
        """Removes a file, and returns whether it is gone. A full copy-on-write file system may refuse, which is
        harmless."""
        try:
            with contextlib.suppress(FileNotFoundError):
                self._filesystem.unlink(path)
            if durably:
                self._filesystem.fsync_dir(path.parent)
        except OSError as error:
            log.warning("wal.file_not_removed", file=str(path), cause=str(error))
            return False
        return True

    def _remove_void(self) -> int:
        """Removes obsolete segment files, stopping at the first failure, and returns how many. Each removal is durable
        before the next starts, because a gap counts as corruption unless a snapshot covers it."""
        removed = 0
        while self._void and self._remove(self._directory / file_name(self._void[0]), durably=True):
            del self._void[0]
            removed += 1
        return removed

    def _state_record(self, state: HardState, salt: int) -> bytes:
        payload = state.vote.encode()
        return record.encode(Kind.STATE, term=state.term, index=0, payload=payload, synced=self._synced, salt=salt)

    def _reserve(self, file: AppendFile, end: int) -> int:
        """Reserves a sparse tail after `end`, the end of the records, and returns its limit. This is only an
        optimization: if the file system refuses, each write extends the file."""
        room = min(end + ROOM_BYTES, self._segment_bytes)  # capped, so that a full segment rarely needs truncation
        if room <= end:
            return end
        with contextlib.suppress(OSError):
            file.reserve(room)
        return room

    def _end_file(self) -> None:
        """Removes the reserved tail, durably with the next sync. Raises as `append`."""
        assert self._file is not None
        try:
            if self._file.size_bytes() > self._size:
                self._file.truncate(self._size)
                self._synced = -1
        except OSError as error:
            if error.errno in NO_SPACE:  # a full copy-on-write file system
                raise self._full(error) from error
            raise self._fail("truncate the unused tail of", error) from error
        self._room = self._size

    def _roll(self) -> None:
        """Ends the active segment durably, and starts the next."""
        self._end_file()  # sync before the next segment exists: from then on, trailing bytes count as corruption
        self.sync()
        self._start_segment(SegmentHead(self._sequence + 1, self.last_index, self.last_term, self._salt()))

    def _start_segment(self, head: SegmentHead) -> None:
        """Opens the next segment. It gets its name only once its head is on disk."""
        path = self._directory / file_name(head.sequence)
        temporary = path.with_suffix(TEMPORARY)
        start = record.encode_segment_head(head)
        if self._hard_state != HardState():
            payload = self._hard_state.vote.encode()
            start += record.encode(
                Kind.STATE, term=self._hard_state.term, index=0, payload=payload, synced=0, salt=head.salt
            )
        file: AppendFile | None = None
        try:
            file = self._filesystem.open_append(temporary)
            file.truncate(0)
            file.append(start)
            room = self._reserve(file, len(start))
            file.sync()
            self._filesystem.rename(temporary, path)
        except OSError as error:
            if file is not None:
                file.close()
            if error.errno not in NO_SPACE:
                raise self._fail("start a segment of", error) from error
            self._remove(temporary)
            raise self._full(error) from error
        try:
            self._filesystem.fsync_dir(self._directory)
        except OSError as error:  # the new segment exists, so the old segment must not be written any more
            file.close()
            raise self._fail("start a segment of", error) from error
        if self._file is not None:
            self._file.close()
        self._file, self._roll_bytes = file, self._segment_bytes
        with self._guard:
            self._salts[head.sequence] = head.salt
            self._sequence = head.sequence
        self._size = self._synced = len(start)
        self._room = room

    def _write(self, data: bytes) -> None:
        """Appends the bytes to the current segment, and durably undoes a partial write on a full disk."""
        assert self._file is not None
        end = self._size + len(data)
        if end > self._room:
            self._room = self._reserve(self._file, end)
        try:
            self._file.append(data)
        except OSError as error:
            if error.errno not in NO_SPACE:
                raise self._fail("write", error) from error
            try:
                # The refusal must hold after a crash too, so durably remove the partial write.
                self._file.truncate(self._size)
                self._file.sync()
            except OSError as second:
                raise self._fail("undo a write of", second) from second
            self._synced = self._room = self._size
            raise self._full(error) from error
        self._size = end

    def _full(self, error: OSError) -> DiskFull:
        free = self._filesystem.free_bytes(self._directory)
        return DiskFull(
            f"the log cannot be written: {error.strerror} ({free} bytes free at {self._directory}); "
            "nothing was accepted",
            remedy=_DISK_FULL_REMEDY,
        )

    def _fail(self, doing: str, error: OSError) -> Unavailable:
        """Marks the log as permanently failed, and returns the DiskFailed error."""
        self._failure = Unavailable(
            f"the disk failed: cannot {doing} the log at {self._directory}: {error.strerror or error}; "
            "the outcome of the last writes is unknown",
            reason="DiskFailed",
            remedy=_DISK_FAILED_REMEDY,
        )
        log.critical("wal.disk_failed", operation=doing, errno=error.errno, directory=str(self._directory))
        return self._failure

    def _check_usable(self) -> None:
        """Raises the log's earlier failure, if it has had one."""
        if self._failure is not None:
            raise self._failure
