"""Makes the copies and shards of a batch on this node's disk, from other holders."""

import asyncio
import itertools
import random
from collections.abc import Callable
from typing import Final

import structlog
from prometheus_client import Counter

from cloudless.agent.storage.chunks import erasure
from cloudless.agent.storage.chunks.tasks import compute
from cloudless.agent.storage.interfaces import ChunkStore, Holders, StorageView, Terms
from cloudless.agent.storage.repair.pacing import Pacer
from cloudless.api.v1.repair_pb2 import ChunkCopy, PollRepairResponse, RepairTask
from cloudless.backups.repository.cipher import name_of
from cloudless.errors import CloudlessError, Corrupt, DeadlineExceeded, NotFound, Unavailable
from cloudless.observe.counters import from_zero

log = structlog.get_logger(__name__)

TASKS = Counter("cloudless_storage_repair_tasks_total", "Repair tasks of this holder, by result.", ["result"])
from_zero(TASKS, "verified", "copied", "recoded", "failed")
FETCHED = Counter("cloudless_storage_repair_bytes_total", "Bytes that this holder has fetched from others for repair.")

CONCURRENCY: Final = 4


class Batch:
    """Runs one batch of repair tasks. `suspect` is called for missing files that the metadata lists on this node."""

    def __init__(
        self,
        orders: PollRepairResponse,
        view: StorageView,
        holders: Holders,
        store: ChunkStore,
        terms: Terms,
        *,
        pacer: Pacer,
        rng: random.Random,
        suspect: Callable[[bytes], None],
    ) -> None:
        self._orders, self._view, self._holders, self._store, self._terms = orders, view, holders, store, terms
        self._pacer, self._rng, self._suspect = pacer, rng, suspect
        self._sources: dict[bytes, list[ChunkCopy]] = {}
        for source in orders.sources:
            self._sources.setdefault(source.chunk, []).append(source)
        self._unreachable: set[str] = set()  # skipped holders, which would cost a timeout for every task

    async def run(self) -> list[bytes]:
        """Runs the tasks. Returns for each the name of the file that is now synced, verified and stamped; empty if it
        failed."""
        names = [b""] * len(self._orders.tasks)
        waiting = enumerate(self._orders.tasks)
        causes: list[str] = []

        async def work() -> None:
            """Carries out waiting tasks until none is left or the owner's terms interrupt."""
            for number, task in waiting:
                if self._terms.resting:
                    return
                try:
                    names[number] = await self._ensure(task)
                except CloudlessError as error:
                    TASKS.labels("failed").inc()
                    causes.append(error.message)

        async with asyncio.TaskGroup() as group:
            for _ in range(CONCURRENCY):
                group.create_task(work())
        if causes:
            log.warning("repair.tasks_failed", failed=len(causes), tasks=len(names), cause=causes[0])
        return names

    async def _ensure(self, task: RepairTask) -> bytes:
        """Verifies the task's copy or shard, or else fetches and stores it. Returns the file's name."""
        copy, ticket = task.copy, self._orders.batch
        name = copy.chunk if copy.position < 0 else copy.name
        if name and (size := await verify(self._store, name, ticket)):
            TASKS.labels("verified").inc()
            await self._pacer.spend(size, self._orders.repair_bytes_per_s)
            return name
        if name:
            self._suspect(name)
        data = await self._fetch(task)
        if copy.position >= 0:
            name, data = await compute(len(data), _shard, data, copy.position)
        await self._store.put(name, data, ticket)
        TASKS.labels("copied" if copy.position < 0 else "recoded").inc()
        return name

    async def _fetch(self, task: RepairTask) -> bytes:
        """Returns the task's chunk from a whole copy or decoded from shards, or raises Unavailable."""
        chunk, own = task.copy.chunk, self._view.node_id
        sources = [source for source in self._sources.get(chunk, ()) if self._usable(source.node_id, task)]
        self._rng.shuffle(sources)
        sources.sort(key=lambda source: (source.position >= 0, source.node_id != own, self._metered(source.node_id)))
        shards: dict[int, bytes] = {}
        for source in sources:
            if source.position in shards or not (data := await self._get(source)):
                continue
            if source.position < 0:
                return data
            # A holder names its own shard, so a faulty one can offer a wrong shard under a matching name.
            for others in itertools.combinations(shards.values(), erasure.DATA_SHARDS - 1):
                try:
                    return await compute(task.copy.size, erasure.decode, chunk, [*others, data])
                except Corrupt:
                    continue
            shards[source.position] = data
        raise Unavailable(f"no holder returned chunk {chunk.hex()[:16]}", reason="ChunkUnavailable")

    async def _get(self, source: ChunkCopy) -> bytes:
        """Fetches a copy within the repair rate limit, and returns b"" if that fails."""
        if source.node_id in self._unreachable:
            return b""
        try:
            data = await self._holders.get(source.node_id, source.name)
        except CloudlessError as error:
            if isinstance(error, Unavailable | DeadlineExceeded):
                self._unreachable.add(source.node_id)
            return b""
        if source.node_id != self._view.node_id:
            FETCHED.inc(len(data))
        await self._pacer.spend(len(data), self._orders.repair_bytes_per_s)
        return data

    def _usable(self, node_id: str, task: RepairTask) -> bool:
        """Returns whether the node may be a source: local, or online and unmetered unless it is urgent."""
        holder, own = self._view.holders.get(node_id), self._view.node_id
        free = not self._metered(node_id) and not self._metered(own)
        return node_id == own or (holder is not None and holder.online and (task.urgent or free))

    def _metered(self, node_id: str) -> bool:
        holder = self._view.holders.get(node_id)
        return holder is not None and holder.metered


async def verify(store: ChunkStore, name: bytes, ticket: int) -> int:
    """Stamps a file, restoring it from the trash, and reads it. Returns its size; 0 if it is not intact."""
    try:
        return len(await store.get(name)) if await store.confirm([name], ticket) else 0
    except NotFound, Corrupt:
        return 0


def _shard(chunk: bytes, position: int) -> tuple[bytes, bytes]:
    """Erasure-codes the chunk, and returns the name and data of the shard at this position."""
    shard = erasure.encode(chunk)[position]
    return name_of(shard), shard
