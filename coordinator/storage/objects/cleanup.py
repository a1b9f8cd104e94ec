"""Removes, on the leader, what is no longer needed: old trash, old receipts, and the rows of deleted buckets.

Age is measured with the monotonic timer alone. Every coordinator notes how far the log was at which time, so a new
leader knows it too; a restart only delays the removal.
"""

from collections import deque
from typing import Final

import structlog

from cloudless.coordinator.core.state import State
from cloudless.coordinator.storage.core.object_store import ledger_of
from cloudless.coordinator.storage.objects import tables
from cloudless.coordinator.storage.objects.commands import EmptyObjectTrash, PurgeBucketRows, StoredTrash, TrashRelease
from cloudless.coordinator.storage.objects.committer import ACTOR, RETRY_WITHIN_S
from cloudless.coordinator.store.leader_loop import LeaderLoop
from cloudless.coordinator.store.store import Store
from cloudless.coordinator.tables.view import View
from cloudless.errors import CloudlessError
from cloudless.resources.bucket.model import Bucket
from cloudless.resources.bucket.usage import BucketUsage

log = structlog.get_logger(__name__)

TRASH_S: Final = 3600.0
RECEIPTS_S: Final = RETRY_WITHIN_S + 300
PERIOD_S: Final = 10.0
ROWS_PER_ENTRY: Final = 5000  # of each table; writes wait while they are deleted
_RELEASES_PER_ENTRY: Final = 500
_PAUSE_S: Final = 0.05  # between two entries


class Cleanup(LeaderLoop):
    def __init__(self, store: Store[State], *, trash_s: float = TRASH_S, period_s: float = PERIOD_S) -> None:
        super().__init__(store, "object-cleanup", period_s=period_s)
        self._store, self._trash_s, self._mark_every_s = store, trash_s, period_s / 2
        self._marks: deque[tuple[float, int]] = deque()  # the entries up to this index were applied at that time

    async def lead(self, term: int) -> float | None:
        return _PAUSE_S if await self.step() else None

    async def follow(self) -> None:
        """Records a mark for later cleanup, if the ledger's window of changed keys is not empty."""
        if ledger_of(self._store.snapshot.state).window:
            self._mark()

    def on_error(self, error: CloudlessError) -> None:
        log.info("objects.cleanup_postponed", reason=error.reason, cause=error.message)

    def on_bug(self, error: Exception) -> None:
        log.error("objects.cleanup_bug", exc_info=error)

    async def step(self) -> bool:
        """Proposes a bounded amount of work. Returns whether there was any."""
        store, state = self._store, self._store.snapshot.state
        if not ledger_of(state).window:
            return False
        self._mark()
        trash_through, receipts_through = self._index_before(self._trash_s), self._index_before(RECEIPTS_S)
        deleted = {usage.bucket_uid for usage in state.table(BucketUsage).values()}
        deleted -= {bucket.uid for bucket in state.table(Bucket).values()}

        def plan(view: View) -> list[EmptyObjectTrash | PurgeBucketRows]:
            """Returns the next commands: one that empties old trash and receipts, and one that purges a deleted
            bucket."""
            emptying = EmptyObjectTrash(view.index, _releases(view, trash_through), _receipts(view, receipts_through))
            purges = [_purge(view, min(deleted))] if deleted else []
            return [emptying, *purges] if emptying.releases or emptying.receipts_through else [*purges]

        commands = await store.tables.read(plan)
        for command in commands:
            await store.propose(command, actor=ACTOR)
        return bool(commands)

    def _mark(self) -> None:
        """Notes the applied log index at the current time, and drops marks that are no longer needed."""
        now_s, index, marks = self._store.seconds(), self._store.applied_index, self._marks
        if not marks or (index > marks[-1][1] and now_s - marks[-1][0] >= self._mark_every_s):
            marks.append((now_s, index))
        while len(marks) > 1 and now_s - marks[1][0] >= max(self._trash_s, RECEIPTS_S):
            marks.popleft()

    def _index_before(self, age_s: float) -> int:
        """Returns the newest log index that was applied at least `age_s` ago; 0 if none is known."""
        now_s = self._store.seconds()
        return next((index for at_s, index in reversed(self._marks) if now_s - at_s >= age_s), 0)


def _releases(view: View, through: int) -> tuple[TrashRelease, ...]:
    """Returns the trash rows up to entry `through` to release next, within `ROWS_PER_ENTRY` extents."""
    releases, room = [], ROWS_PER_ENTRY
    for row in view.page(tables.TRASH, stop=(through + 1,), limit=_RELEASES_PER_ENTRY).rows:
        trash = StoredTrash(*row)
        ((count, last_part, inline_bytes),) = view.query(
            "SELECT count(*), max(part), total(length(inline)) FROM (SELECT part, inline FROM object_extents "
            "WHERE bucket = ? AND data = ? AND part BETWEEN ? AND ? ORDER BY part LIMIT ?)",
            (trash.bucket, trash.data, trash.first_part, trash.last_part, room),
        )
        room -= count
        releases.append(TrashRelease(trash, trash.last_part if room else last_part, int(inline_bytes)))
        if not room:
            break
    return tuple(releases)


def _receipts(view: View, through: int) -> int:
    """Returns the last log entry whose receipts are deleted next; 0 if there is none."""
    ((entry,),) = view.query(
        "SELECT max(entry) FROM (SELECT entry FROM object_receipts WHERE entry <= ? ORDER BY entry LIMIT ?)",
        (through, ROWS_PER_ENTRY),
    )
    return entry or 0


def _purge(view: View, bucket_uid: int) -> PurgeBucketRows:
    """Builds the command that purges the next rows of a deleted bucket."""
    more = any(
        view.query(f"SELECT 1 FROM {table.name} WHERE bucket = ? LIMIT 1 OFFSET ?", (bucket_uid, ROWS_PER_ENTRY))  # noqa: S608
        for table in tables.OF_BUCKETS
    )
    return PurgeBucketRows(bucket_uid, ROWS_PER_ENTRY, last=not more)
