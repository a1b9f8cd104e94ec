"""Runs the leader's loop that regroups recent segments by workload, and keeps the archive below its quota.

It writes before it deletes, so an interruption leaves duplicates, which readers drop. The bucket's expiry rule enforces
the retention.
"""

import heapq
from collections import Counter, defaultdict, deque
from collections.abc import Iterator, Sequence
from typing import Final

import structlog

from cloudless.aio import work_pool
from cloudless.coordinator.core.state import State
from cloudless.coordinator.storage.core import log_archive
from cloudless.coordinator.storage.core.object_store import usage_of
from cloudless.coordinator.storage.logs import segments
from cloudless.coordinator.storage.logs.archive import OBJECTS_MAX, SHARE, Archive
from cloudless.coordinator.storage.logs.segments import Line, Segment
from cloudless.coordinator.store.leader_loop import LeaderLoop
from cloudless.coordinator.store.store import Store
from cloudless.errors import CloudlessError

log = structlog.get_logger(__name__)

PERIOD_S: Final = 30.0
COMPACT_EVERY_S: Final = 600.0
FULL: Final = 0.8  # of the quota; the rest is for new lines, and for compaction, which writes before it deletes
_TRIMMED: Final = 0.9  # of the limits after trimming, so that not every step lists the bucket
_RECENT_BYTES_MAX: Final = 2**20
_ROUND_BYTES: Final = 8 * 2**20  # of lines in memory
_SMALL_BYTES: Final = 64 * 1024  # a smaller segment is rewritten with its successor, to keep the objects few
_SPAN_MS_MAX: Final = 24 * 3_600_000
_OBJECT_COST_BYTES: Final = 4096


class Compaction(LeaderLoop):
    def __init__(self, store: Store[State], archive: Archive) -> None:
        super().__init__(store, "log-compaction", period_s=PERIOD_S, first_s=PERIOD_S)
        self._store, self._archive = store, archive
        self._compacted_s = store.seconds()
        self._left: set[str] = set()  # the recent segments that the last compaction could not move

    async def lead(self, term: int) -> None:
        """Trims the archive, and compacts the recent segments if they are large enough or it is time."""
        if log_archive.archive_bucket(self._store.snapshot.state) is None:
            return
        await self.trim()
        recent = await self._archive.listed([segments.RECENT])
        new_bytes = sum(segment.size_bytes for segment in recent if segment.key not in self._left)
        if new_bytes >= _RECENT_BYTES_MAX or self._store.seconds() - self._compacted_s >= COMPACT_EVERY_S:
            self._compacted_s, self._left = self._store.seconds(), {segment.key for segment in recent}
            await self.compact(recent)

    def on_error(self, error: CloudlessError) -> None:
        log.info("logs.compaction_postponed", reason=error.reason, cause=error.message)

    def on_bug(self, error: Exception) -> None:
        log.error("logs.compaction_bug", exc_info=error)

    async def trim(self) -> None:
        """Deletes old segments if the archive is near its quota or has too many objects."""
        bucket = self._archive.bucket()
        usage, limit = usage_of(self._store.snapshot.state, bucket), FULL * bucket.spec.quota_bytes
        excess_bytes = usage.size_bytes - int(_TRIMMED * limit) if 0 < limit < usage.size_bytes else 0
        excess_objects = usage.objects - int(_TRIMMED * OBJECTS_MAX) if usage.objects > OBJECTS_MAX else 0
        if excess_bytes or excess_objects:
            listed = [segment for segment in await self._archive.listed() if segment.format <= segments.FORMAT]
            keys = await work_pool.run(SHARE, lambda: surplus(listed, size_bytes=excess_bytes, objects=excess_objects))
            await self._archive.delete(keys)
            log.info("logs.trimmed", objects=len(keys))

    async def compact(self, recent: Sequence[Segment]) -> None:
        """Moves the lines of recent segments into per-workload segments, and deletes the originals."""
        waiting = deque(recent)
        while waiting:
            by_directory: dict[str, list[Line]] = defaultdict(list)
            moved, held_bytes = [], 0
            while waiting and held_bytes < _ROUND_BYTES:
                segment = waiting.popleft()
                if (lines := await self._readable(segment)) is not None:
                    for line in lines:
                        by_directory[segments.directory_of(line.namespace, line.workload)].append(line)
                    moved.append(segment.key)
                    held_bytes += segments.weight(lines)
            for directory, lines in by_directory.items():
                await self._extend(directory, lines)
            await self._archive.delete(moved)
            await self.trim()

    async def _extend(self, directory: str, lines: list[Line]) -> None:
        """Writes lines to a workload's directory, merging them with its last segment if that is small and recent."""
        # A rewrite restarts the expiry of a segment, so its span bounds how long a line outlives the retention.
        span_ms = min(_SPAN_MS_MAX, log_archive.retention_ms(self._archive.bucket()) // 4 or _SPAN_MS_MAX)
        since_ms = max(0, max(line.time_ms for line in lines) - span_ms)
        last = next(reversed(await self._archive.listed([directory], since_ms=since_ms)), None)
        if last is None or last.size_bytes >= _SMALL_BYTES or last.first_ms < since_ms:
            await self._archive.write(directory, lines)
            return
        earlier = await self._readable(last)
        keys = await self._archive.write(directory, [*(earlier or ()), *lines])
        if earlier is not None and last.key not in keys:
            await self._archive.delete([last.key])

    async def _readable(self, segment: Segment) -> list[Line] | None:
        """Returns the segment's lines, or None if it cannot be read."""
        try:
            return await self._archive.read(segment)
        except CloudlessError as error:
            log.debug("logs.segment_unreadable", key=segment.key, cause=error.message)
            return None


def surplus(listed: Sequence[Segment], *, size_bytes: int, objects: int) -> list[str]:
    """Returns the keys to delete to free that much. Each is the oldest of the largest namespace, or of its workload
    that has more than half of it, so that a flood displaces only its own lines. Pure."""
    namespaces: dict[str, list[Segment]] = defaultdict(list)
    for segment in sorted(listed, key=lambda segment: segment.last_ms):
        namespaces[segment.directory.partition("/")[0]].append(segment)
    orders = (_deletion_order(group) for group in namespaces.values())
    keys: list[str] = []
    for _, segment in heapq.merge(*orders, key=lambda pair: -pair[0]):
        if size_bytes <= 0 and len(keys) >= objects:
            break
        keys.append(segment.key)
        size_bytes -= segment.size_bytes
    return keys


def _deletion_order(oldest_first: list[Segment]) -> Iterator[tuple[int, Segment]]:
    """Yields a namespace's segments in deletion order, each with the namespace's size before its deletion."""
    sizes: Counter[str] = Counter()
    for stored in oldest_first:
        sizes[stored.directory] += stored.size_bytes + _OBJECT_COST_BYTES
    ((largest, own_bytes),), total = sizes.most_common(1), sizes.total()
    own = deque(stored for stored in oldest_first if stored.directory == largest)
    others = deque(stored for stored in oldest_first if stored.directory != largest)
    while own or others:
        from_own = 2 * own_bytes > total or (bool(own) and own[0].last_ms <= others[0].last_ms)
        segment = (own if from_own else others).popleft()
        yield total, segment
        total -= (cost := segment.size_bytes + _OBJECT_COST_BYTES)
        own_bytes -= cost if from_own else 0
