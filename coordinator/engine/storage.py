"""The disk storage that the single and Raft engines share: the log and snapshots in one directory."""

from __future__ import annotations

from collections.abc import Callable, Sequence

import structlog

from cloudless.coordinator.engine.interface import EngineParts, StateHost
from cloudless.coordinator.wal.incoming import Incoming
from cloudless.coordinator.wal.log import Log
from cloudless.coordinator.wal.reading import LogContent, read_log
from cloudless.coordinator.wal.record import LogEntry
from cloudless.coordinator.wal.recovery import check_continuity, load_newest, replay
from cloudless.coordinator.wal.snapshots import Snapshots, StoredSnapshot

log = structlog.get_logger(__name__)


class Storage:
    """The log and the snapshots of one member, and the state that they lead to. Made by `Storage.open`."""

    def __init__(self, wal: Log, snapshots: Snapshots, start: StoredSnapshot | None) -> None:
        self.wal = wal
        self.snapshots = snapshots
        self.start = start  # the snapshot that the host was given, without its body; None: there was none

    @classmethod
    def open(
        cls,
        parts: EngineParts,
        host: StateHost,
        *,
        notice: Callable[[LogEntry], None] | None = None,
        check: Callable[[StoredSnapshot | None, Sequence[LogEntry]], None] | None = None,
        installs: bool = False,
    ) -> Storage:
        """Opens both, and loads the newest good snapshot into the host; replays nothing.

        `notice`: called in order for each entry left in the log that is an engine's own. `check` gets that snapshot and
        those entries before anything is changed; what it raises is raised. `installs`: snapshots may come from other
        members. A crash after such a file got its name, and before the log was made to follow it, leaves a log that
        does not contain its last entry; that log is then emptied. Raises Corrupt (nothing was changed), DiskFull;
        everything is closed then.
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
            wal.compact(0)  # what a crash left of files that count no more
        except BaseException:
            wal.close()
            raise
        if notice is not None:
            for entry in content.internal:
                notice(entry)
        return cls(wal, snapshots, start)

    def replay(self, host: StateHost, *, to_index: int) -> None:
        """Applies the entries that the host does not have yet, up to and with `to_index`. Raises Corrupt."""
        replay(self.wal, host.apply, after=host.applied_index, to_index=to_index)

    def save_snapshot(self, snapshot: StoredSnapshot) -> tuple[int, int]:
        """Writes a snapshot of this member's own state, and removes the segments of the log that nobody needs any
        more. Blocks; may run beside the log's writer. Returns its size in bytes and the number of segments removed.
        Raises DiskFull, OSError: what was there is unchanged."""
        size = self.snapshots.save(snapshot)
        return size, self.wal.compact(self.snapshots.compactable_index())

    def is_rid_of(self, index: int) -> bool:
        """Whether no file holds an entry up to this one, or an earlier state. Blocks."""
        return self.wal.is_rid_of(index) and min(self.snapshots.indexes(), default=0) >= index

    def incoming(self, index: int, total_bytes: int) -> Incoming:
        """To receive a snapshot from another member. Raises DiskFull, OSError."""
        return Incoming(self.snapshots, index, total_bytes)

    def follow(self, index: int, term: int) -> bool:
        """Makes the log follow a snapshot that arrived and is durable; see `Log.follow`. For the log's writer. Returns
        whether what the log contained behind it was kept."""
        kept = self.wal.follow(index, term)
        self.wal.compact(self.snapshots.compactable_index())
        return kept

    def close(self) -> None:
        """Closes the log; safe to repeat. Raises Unavailable (DiskFailed) when the last sync failed."""
        self.wal.close()


def _is_behind(content: LogContent, start: StoredSnapshot, *, installs: bool) -> bool:
    """Whether the log says nothing of what follows this snapshot.

    Another entry in the place of its last one was never committed, nor was any behind it. It may be of a later term
    (figure 3.7 of the dissertation): then the snapshot's was committed in a term later still, that of a leader who had
    not got the other, and this member has heard of a term after all those in its log before it took the snapshot. Where
    it has not, snapshot and log are not of the same history."""
    index = content.index
    if start.index > index.last_index:
        return True
    if not installs or start.index < index.base_index:
        return False
    term = index.term_at(start.index)
    return term < start.term or (term > start.term and content.hard_state.term > index.last_term)
