"""Sums up the health of all chunks, page by page, and keeps the names of those that most need work. Pure."""

from collections import Counter, defaultdict
from collections.abc import Callable, Container, Hashable, Iterable
from dataclasses import dataclass, replace
from typing import Final

from cloudless.coordinator.storage.repair import planning
from cloudless.coordinator.storage.repair.fleet import Fleet, Redundancy
from cloudless.coordinator.storage.repair.planning import Copy, Plan
from cloudless.coordinator.storage.repair.queries import Chunk
from cloudless.coordinator.storage.repair.records import BucketHealth, ChunkCount, HolderHealth, StorageHealth
from cloudless.resources.bucket.model import Bucket

QUEUE_MAX: Final = 20_000
_GROUPS_MAX: Final = 5000


@dataclass(slots=True)
class _ChunkGroup:
    """Holds chunks of the same buckets on the same nodes. There are few such groups, so each is planned once."""

    buckets: tuple[int, ...]
    policy: Redundancy
    copies: list[Copy]  # the valid ones of its first chunk
    plan: Plan
    survives: int
    priority: tuple[int, int]
    chunks: int = 0


class Survey:
    def __init__(self, fleet: Fleet, now_ms: int) -> None:
        self._fleet, self._now_ms = fleet, now_ms
        self._disks = {node_id: member.disk_index for node_id, member in fleet.members.items()}
        self._groups: dict[Hashable, _ChunkGroup] = {}
        self._pending: list[tuple[tuple[int, int], bytes]] = []
        self._buckets: dict[int, Counter[str]] = defaultdict(Counter)
        self._survives: dict[int, tuple[int, int]] = {}
        self._holders: dict[str, Counter[str]] = defaultdict(Counter)
        self._work: Counter[str] = Counter()
        self._waiting: Counter[str] = Counter()
        self.chunks = 0

    def add(self, chunks: Iterable[Chunk], live: Callable[[bytes, bytes], Container[tuple[bytes, int]]]) -> list[Copy]:
        """Adds a page of chunks to the survey, and returns the copies of those to which nothing refers. `live` is
        `queries.live_references`: a chunk that no node has is no loss to a bucket in which only deleted data uses
        it."""
        unreferenced: list[Copy] = []
        lost: list[Chunk] = []
        for chunk in chunks:
            self.chunks += 1
            if not chunk.buckets:
                unreferenced += chunk.copies
            elif (group := self._group_of(chunk)) is not None:
                if group.survives < 0 and planning.survives(group.copies) < 0:
                    lost.append(chunk)
                else:
                    self._join(group, chunk)
        used = live(min(missing.name for missing in lost), max(missing.name for missing in lost)) if lost else ()
        for chunk in lost:
            buckets = [uid for uid in chunk.buckets if (chunk.name, uid) in used]
            if buckets and (group := self._group_of(replace(chunk, buckets=buckets))) is not None:
                self._join(group, chunk)
        if len(self._pending) > 2 * QUEUE_MAX:
            self._pending = sorted(self._pending)[:QUEUE_MAX]
        if len(self._groups) > _GROUPS_MAX:
            self._count()
        return unreferenced

    def _join(self, group: _ChunkGroup, chunk: Chunk) -> None:
        """Counts the chunk in its group, and queues it if the group's plan has work."""
        group.chunks += 1
        if group.plan.work:
            self._pending.append((group.priority, chunk.name))

    def queue(self) -> list[bytes]:
        """Returns the chunks to work on, those with the fewest copies first."""
        return [name for _, name in sorted(self._pending)[:QUEUE_MAX]]

    def health(self, buckets: Iterable[Bucket], basis: bytes) -> StorageHealth:
        self._count()
        return StorageHealth(
            basis=basis,
            buckets=tuple(
                self._of_bucket(bucket) for bucket in sorted(buckets, key=lambda bucket: bucket.metadata.name)
            ),
            holders=tuple(
                HolderHealth(node_id, leaving=member.leaving, **self._holders[node_id])
                for node_id, member in self._fleet.members.items()
            ),
            work=tuple(ChunkCount(name, self._work[name]) for name in planning.WORK if self._work[name]),
            waiting=tuple(ChunkCount(*pair) for pair in sorted(self._waiting.items())),
        )

    def _of_bucket(self, bucket: Bucket) -> BucketHealth:
        metadata, survives = bucket.metadata, self._survives.get(bucket.uid, (0, 0))
        counts = self._buckets[bucket.uid]
        return BucketHealth(
            metadata.namespace,
            metadata.name,
            bucket.uid,
            survives=survives[0],
            survives_with_absent=survives[1],
            **counts,
        )

    def _group_of(self, chunk: Chunk) -> _ChunkGroup | None:
        """Returns the shared group of chunks with this layout and their plan, or None without a policy."""
        disks, fleet = self._disks, self._fleet
        places = [
            (copy.position, copy.node_id, copy.written > disks.get(copy.node_id, copy.written)) for copy in chunk.copies
        ]
        key = (chunk.size >= planning.RECODE_BYTES_MIN, *chunk.buckets, *places)
        group = self._groups.get(key)
        if group is None and (policy := fleet.policy(chunk.buckets)) is not None:
            plan = planning.plan(chunk.name, chunk.size, chunk.copies, policy, fleet, now_ms=self._now_ms)
            copies = [copy for copy in chunk.copies if planning.valid(copy, fleet)]
            survives = planning.survives([copy for copy in copies if fleet.members[copy.node_id].online])
            priority = (planning.WORK.index(plan.work) if plan.work else 0, survives)
            group = self._groups[key] = _ChunkGroup(tuple(chunk.buckets), policy, copies, plan, survives, priority)
        return group

    def _count(self) -> None:
        """Adds the groups' chunks to the totals by bucket, holder and kind of work, and then clears the groups."""
        for group in (known for known in self._groups.values() if known.chunks):
            count, plan, with_absent = group.chunks, group.plan, planning.survives(group.copies)
            facts = {
                "chunks": True,
                "degraded": group.survives < planning.promised(group.policy),
                "unavailable": group.survives < 0 <= with_absent,
                "lost": with_absent < 0,
                "recoded": planning.recoded(group.copies),
                "pending": bool(plan.work),
            }
            for uid in group.buckets:
                self._buckets[uid].update({name: count for name, holds in facts.items() if holds})
                least = self._survives.get(uid, (group.survives, with_absent))
                self._survives[uid] = min(least[0], group.survives), min(least[1], with_absent)
            for node_id in sorted({copy.node_id for copy in group.copies}):
                # An absent node may be dead, so only online ones count.
                others = [
                    copy
                    for copy in group.copies
                    if copy.node_id != node_id and self._fleet.members[copy.node_id].online
                ]
                # Local snapshots are left out, because `at_stake.snapshots_refusal` guards them by name.
                is_sole = planning.survives(others) < 0 <= with_absent and not group.policy.keepers
                moving = self._fleet.members[node_id].leaving and bool(plan.work)
                self._holders[node_id].update(chunks=count, sole=count if is_sole else 0, moving=count if moving else 0)
            if plan.work:
                self._work[plan.work] += count
            elif plan.waiting:
                self._waiting[plan.waiting] += count
        self._groups.clear()
