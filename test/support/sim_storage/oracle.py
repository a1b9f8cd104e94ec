"""The checks. They see every disk, and raise AssertionError."""

from __future__ import annotations

import math
from dataclasses import dataclass
from typing import Final

from cloudless.agent.storage.chunks import erasure
from cloudless.api.v1.object_pb2 import Blob
from cloudless.backups.repository.cipher import name_of
from cloudless.coordinator.core.state import State
from cloudless.coordinator.storage.objects.tables import WHOLE
from cloudless.coordinator.storage.repair import queries
from cloudless.coordinator.store.store import Store
from cloudless.testing.checkers import linearizability
from cloudless.testing.checkers.linearizability import Operation, Register
from cloudless.testing.sim_storage.fabric import REPLICATION_FACTOR, Fabric

QUORUM: Final = REPLICATION_FACTOR // 2 + 1


@dataclass(slots=True)
class _Object:
    body: bytes
    begun_s: float
    copies: float = QUORUM  # of its worst chunk, when it was acknowledged


class Oracle:
    def __init__(self, fabric: Fabric) -> None:
        self._fabric, self._world = fabric, fabric.world
        self._objects: dict[str, _Object] = {}
        self._histories: dict[str, list[Operation]] = {}
        self.destroyed_at_s: list[float] = []
        self.flips = 0

    def history(self, key: str) -> list[Operation]:
        return self._histories.setdefault(key, [])

    def begun(self, value: str, body: bytes) -> None:
        self._objects[value] = _Object(body, self._world.loop.time())

    def body_of(self, value: str) -> bytes:
        return self._objects[value].body

    def acknowledged(self, value: str, blob: Blob) -> None:
        copies = math.inf
        for extent in blob.extents:
            if not extent.inline:
                nodes = (self._fabric.nodes[node_id] for node_id in extent.holders)
                synced = sum(any(extent.chunk in disk.synced for disk in node.disks) for node in nodes)
                assert synced == len(extent.holders), "a copy was recorded that was never synced"
                assert synced >= QUORUM, f"a write was acknowledged with {synced} synced copies"
                copies = min(copies, synced, REPLICATION_FACTOR)
        self._objects[value].copies = copies

    def served(self, value: str, data: bytes) -> None:
        assert data == self._objects[value].body, "a read returned wrong data"
        self._world.counts["bodies read"] += 1

    def may_be_lost(self, value: str) -> bool:
        """Whether as many nodes were destroyed as the object had copies. A flipped bit may have been there earlier."""
        written = self._objects[value]
        return self.flips + sum(at_s >= written.begun_s for at_s in self.destroyed_at_s) >= written.copies

    async def chunks(self) -> list[queries.Chunk]:
        """The chunk tables, read linearizably."""

        async def read(store: Store[State]) -> list[queries.Chunk]:
            await store.read_barrier()
            chunks, more = await store.tables.read(lambda view: queries.page(view, b""))
            assert more is None
            return chunks

        return await self._world.ask(read)

    async def check_recorded_copies(self) -> None:
        """Only losses bring a chunk that is in use below the quorum, and none of its recorded copies is discarded."""
        asked_s = self._world.loop.time()
        for chunk in [each for each in await self.chunks() if each.buckets]:
            whole = sum(copy.position == WHOLE for copy in chunk.copies)
            shards = len({copy.position for copy in chunk.copies} - {WHOLE})
            left = max(whole, shards - erasure.DATA_SHARDS + 1) + len(self.destroyed_at_s) + self.flips
            assert left >= QUORUM, f"chunk {chunk.name.hex()[:8]} was left with {whole} copies and {shards} shards"
            for copy in chunk.copies:
                disk = self._fabric.nodes[copy.node_id].disk
                if copy.name not in disk.files and copy.name not in disk.damaged_ever:
                    discarded = disk.discarded_at_s.get(copy.name, math.inf) < asked_s
                    assert not discarded, f"{copy.node_id} has discarded the recorded copy {copy.name.hex()[:8]}"

    async def unsettled(self) -> str:
        """What repair or collection has still to do; empty: nothing."""
        recorded = set()
        for chunk in await self.chunks():
            name = chunk.name.hex()[:8]
            if not chunk.buckets:
                return f"chunk {name} is unused but has rows"
            recorded |= {(copy.node_id, copy.name) for copy in chunk.copies}
            intact = [copy for copy in chunk.copies if self._is_intact(copy.node_id, copy.name)]
            whole = {copy.node_id for copy in intact if copy.position == WHOLE}
            shards = {copy.position: copy.node_id for copy in intact if copy.position != WHOLE}
            if not whole and len(shards) < erasure.DATA_SHARDS:
                continue  # lost; the final reads decide whether it may be
            if len(whole) < REPLICATION_FACTOR and len(set(shards.values())) < erasure.SHARDS:
                return f"chunk {name} has only {len(whole)} copies and {len(shards)} shards"
            self._world.counts["recoded chunks seen"] += not whole
        for node in self._fabric.members:
            if orphans := [name for name in node.disk.files if (node.name, name) not in recorded]:
                return f"{node.name} keeps the unrecorded file {orphans[0].hex()[:8]}"
        return ""

    def check_histories(self) -> None:
        for key, verdict in linearizability.check_keys(Register(), self._histories).items():
            raise AssertionError(f"the history of {key} is not linearizable at {verdict.stuck_at}")

    def _is_intact(self, node_id: str, name: bytes) -> bool:
        return name_of(self._fabric.nodes[node_id].disk.files.get(name, b"")) == name
