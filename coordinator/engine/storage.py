"""Implements the disk storage that the single and Raft engines share: the log and snapshots in one directory."""

from collections.abc import Callable, Sequence
from dataclasses import dataclass

import structlog

from cloudless.coordinator.engine.interface import EngineDependencies, StateHost
from cloudless.coordinator.wal.incoming import IncomingSnapshotFile
from cloudless.coordinator.wal.log import Log
from cloudless.coordinator.wal.reading import LogContent, read_log
from cloudless.coordinator.wal.record import LogEntry
from cloudless.coordinator.wal.recovery import check_continuity, load_newest, replay
from cloudless.coordinator.wal.snapshots import Snapshots, StoredSnapshot

log = structlog.get_logger(__name__)


@dataclass(eq=False)
class Storage:
    """Holds one member's log and snapshots. Created by `Storage.open`."""

    wal: Log
    snapshots: Snapshots
    start: StoredSnapshot | None  # the snapshot loaded into the host, without its body; None if there was none

    @classmethod
    def open(
        cls,
        parts: EngineDependencies,
        host: StateHost,
        *,
        notice: Callable[[LogEntry], None] | None = None,
        check: Callable[[StoredSnapshot | None, Sequence[LogEntry]], None] | None = None,
        installs: bool = False,
    ) -> Storage:
        """Opens the log and the snapshots, and loads the newest valid snapshot into the host; replays nothing.

        `notice` is called for each of the engine's internal entries in the log, in order. `check` gets the snapshot and
        those entries before anything is changed, and its errors propagate. `installs`: snapshots may come from other
        members. A crash between storing such a snapshot and updating the log leaves a log without the snapshot's last
        entry; that log is emptied. Raises Corrupt (nothing was changed) or DiskFull, after closing everything.
        """
        snapshots = Snapshots(parts.filesystem, parts.directory / "snapshots")
        start = load_newest(snapshots, host.load)
        content = read_log(parts.filesystem, parts.directory / "wal", covered_index=start.index if start else 0)
        if check is not None:
            check(start, content.internal)
        behind = start is not None and _is_behind(content, start, installs=installs)
        if not behind:
            check_continuity(start, content.index, snapshots)
        snapshots.remove_leftovers()
        wal = Log.open(
            parts.filesystem,
            parts.directory / "wal",
            segment_bytes=parts.config.segment_bytes,
            salt=lambda: parts.random_bits(32),
            seconds=parts.seconds,
            content=content,
        )
        try:
            if start is not None and behind:
                log.warning("store.log_behind_snapshot", last_index=wal.last_index, snapshot_index=start.index)
                wal.reset(start.index, start.term)
                content.internal.clear()
            wal.compact(0)  # removes obsolete files that a crash left
        except BaseException:
            wal.close()
            raise
        if notice is not None:
            for entry in content.internal:
                notice(entry)
        return cls(wal, snapshots, start)

    def replay(self, host: StateHost, *, to_index: int) -> None:
        """Applies the entries that the host does not have yet, up to and including `to_index`. Raises Corrupt."""
        replay(self.wal, host.apply, after=host.applied_index, to_index=to_index)

    def save_snapshot(self, snapshot: StoredSnapshot) -> tuple[int, int]:
        """Writes a snapshot of this member's state, and removes the log segments that are no longer needed. Blocks; may
        run concurrently with the log's writer. Returns its size in bytes and the number of segments removed. Raises
        DiskFull or OSError, leaving the existing data unchanged."""
        size = self.snapshots.save(snapshot)
        return size, self.wal.compact(self.snapshots.compactable_index())

    def is_purged(self, index: int) -> bool:
        """Returns whether no file holds an entry at or below `index`, or an earlier state. Blocks."""
        return self.wal.is_purged(index) and min(self.snapshots.indexes(), default=0) >= index

    def incoming(self, index: int, total_bytes: int) -> IncomingSnapshotFile:
        """Starts receiving a snapshot from another member. Raises DiskFull, OSError."""
        return IncomingSnapshotFile(self.snapshots, index, total_bytes)

    def follow(self, index: int, term: int) -> bool:
        """Makes the log continue after a received, durable snapshot; see `Log.follow`. Only the log's writer may call
        it. Returns whether the later entries were kept."""
        kept = self.wal.follow(index, term)
        self.wal.compact(self.snapshots.compactable_index())
        return kept

    def close(self) -> None:
        """Closes the log; safe to repeat. Raises Unavailable (DiskFailed) when the last sync failed."""
        self.wal.close()


def _is_behind(content: LogContent, start: StoredSnapshot, *, installs: bool) -> bool:
    """Returns whether the log has no valid entries after this snapshot, and must be emptied.

    A conflicting entry at the snapshot's index was never committed, nor was any after it. It may have a later term
    (figure 3.7 of the dissertation). In that case the snapshot's entry was committed in a still later term, by a leader
    that lacked the conflicting entry. This member then saw a term above every term in its log before it accepted the
    snapshot. If it saw no such term, the snapshot and the log have different histories.
    """
    index = content.index
    if start.index > index.last_index:
        return True
    if not installs or start.index < index.base_index:
        return False
    term = index.term_at(start.index)
    return term < start.term or (term > start.term and content.hard_state.term > index.last_term)
