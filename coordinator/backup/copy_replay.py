"""Applies the log of a recovery copy to its base backup, during a restore (`restore`)."""

from collections.abc import Iterable, Iterator
from contextlib import closing
from dataclasses import dataclass, field, replace
from pathlib import Path

from cloudless.api.v1.recovery_copy_pb2 import RecoverySegment
from cloudless.backups.control_plane import recovered
from cloudless.backups.control_plane.file_format import BackupInfo
from cloudless.coordinator.cluster.join import IDENTITY_FILES, IDENTITY_OPTIONAL
from cloudless.coordinator.core.state import State
from cloudless.coordinator.fsm import snapshot as states
from cloudless.coordinator.tables import offline
from cloudless.coordinator.wal.record import LogEntry
from cloudless.errors import Corrupt
from cloudless.host.files import sync_directory, write_private


@dataclass(eq=False)
class Position:
    """Tracks the last entry read, and the latest identity files, which are empty while those of the base apply."""

    index: int
    term: int
    identity: dict[str, bytes] = field(default_factory=dict)

    def entries(self, segments: Iterable[RecoverySegment]) -> Iterator[LogEntry]:
        """Yields the entries that follow this position, which advances with them. Raises Corrupt."""
        for segment in segments:
            self.identity = dict(segment.identity) or self.identity
            for entry in segment.entries:
                if entry.index > self.index + 1:
                    raise _damaged(f"entry {self.index + 1} is missing")
                if entry.index > self.index:
                    self.index, self.term = entry.index, entry.term
                    yield LogEntry(index=entry.index, term=entry.term, data=entry.data)


def replay(draft: Path, state: State, info: BackupInfo, recovery: recovered.Recovered) -> tuple[State, BackupInfo]:
    """Brings the tables and identity files in `draft` to the end of the copy, whose segments are beside it. Blocks.
    Raises Corrupt, DiskFull, OSError, FailedPrecondition (CoordinatorTooOld)."""
    end = Position(info.index, info.term)
    with closing(offline.table_file(draft / "log")) as tables:
        tables.open()
        state = offline.continued(
            state, end.entries(recovered.segments(draft.parent / recovered.SEGMENTS_FILE)), tables
        )
    if end.index != recovery.index:
        raise _damaged(f"it ends at entry {end.index} instead of {recovery.index}")
    if end.identity:
        if lacking := set(IDENTITY_FILES) - IDENTITY_OPTIONAL - set(end.identity):
            raise _damaged(f"it lacks {', '.join(sorted(lacking))}")
        for name in IDENTITY_FILES:
            if name in end.identity:
                write_private(draft / name, end.identity[name])
            elif (draft / name).exists():
                (draft / name).unlink()
                sync_directory((draft / name).parent)
    state_hash = states.state_hash(state)
    return state, replace(info, index=end.index, term=end.term, state_hash=state_hash, created_at_ms=recovery.at_ms)


def _damaged(cause: str) -> Corrupt:
    return Corrupt(f"the recovered log cannot be used: {cause}", reason="BackupDamaged", remedy="repeat the recovery")
