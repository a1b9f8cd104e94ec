"""A node's storage process, and its disk."""

from __future__ import annotations

import asyncio
import random
from collections.abc import Awaitable, Callable, Mapping, Sequence
from contextlib import suppress
from typing import Any, Final, TypeVar

from cloudless.agent.storage.chunks.reader import ChunkReader
from cloudless.agent.storage.chunks.writer import BlobWriter
from cloudless.agent.storage.coordinators import RETRY_FOR_MS
from cloudless.agent.storage.repair.worker import RepairWorker
from cloudless.agent.storage.session import HEARTBEAT_S, SILENCE_S
from cloudless.agent.storage.view import MapView
from cloudless.aio.tasks import cancel_all
from cloudless.api.v1.storage_pb2 import ConnectStorageRequest
from cloudless.errors import CloudlessError, DeadlineExceeded, Unavailable
from cloudless.testing.fakes.chunk_store import MemoryChunkStore
from cloudless.testing.fakes.simnet import SimStream
from cloudless.testing.sim_storage.coordinators import SimCoordinator
from cloudless.testing.sim_storage.world import Host, World

T = TypeVar("T")

_CALL_S: Final = 20.0  # longer than a poll for repair
_CHUNK_S: Final = 8.0  # shorter than a stall


class SimChunkDisk(MemoryChunkStore):
    """Operations take time, and the disk records what the oracle needs."""

    def __init__(self, world: World, disk_id: str) -> None:
        super().__init__(disk_id)
        self._world = world
        self.synced: set[bytes] = set()  # at any time
        self.discarded_at_s: dict[bytes, float] = {}
        self.damaged_ever: set[bytes] = set()

    async def put(self, name: bytes, data: bytes, ticket: int) -> None:
        await asyncio.sleep(self._world.rng.uniform(0, 0.02))
        await super().put(name, data, ticket)
        self.synced.add(name)

    async def discard(self, names: Sequence[bytes], below: int, now_ms: int) -> Sequence[bytes]:
        await self._world.stall()
        before = [name for name in names if name in self.files]
        absent = await super().discard(names, below, now_ms)
        for name in before:
            if name not in self.files:
                self._world.note(f"{self.disk_id} discards {name.hex()[:8]} below {below}")
                self._world.counts["files discarded"] += 1
                self.discarded_at_s[name] = self._world.loop.time()
        if not self._world.profile.trash:
            self.trash.clear()
        return absent


class SimNode(Host):
    """It is also its own `Coordinators` and `Terms`."""

    resting = ""
    view: MapView
    reader: ChunkReader
    writer: BlobWriter

    def __init__(
        self, world: World, name: str, coordinators: Sequence[SimCoordinator], nodes: Mapping[str, SimNode]
    ) -> None:
        super().__init__(world, name)
        self.nodes = nodes
        self.disks = [SimChunkDisk(world, f"{name}-disk0")]
        self._coordinators = coordinators
        self._connected: SimCoordinator | None = None

    @property
    def disk(self) -> SimChunkDisk:
        return self.disks[-1]

    def lose_disk(self) -> None:
        self.end(power_cut=True)
        self.disks.append(SimChunkDisk(self.world, f"{self.name}-disk{len(self.disks)}"))

    async def run(self) -> None:
        self._connected, self.view = None, MapView(self.name, self.clock.monotonic_ms)
        holders = _Holders(self, "client")
        self.reader = ChunkReader(self.view, holders, device_memory_bytes=self.world.profile.memory_bytes)
        self.writer = BlobWriter(self.view, holders, self.reader)
        self.spawn(self._keep_session())
        await self.view.known.wait()
        self.serving = True
        rng = random.Random(self.rng.getrandbits(64))
        await RepairWorker(self.view, self, _Holders(self, "repair"), self.disk, self, rng).run()

    async def call(self, method: str, request: Any) -> Any:
        request_id, began_ms = f"{self.rng.getrandbits(64):x}", self.clock.monotonic_ms()
        sent = type(request).FromString(request.SerializeToString())
        while True:
            try:
                if (there := self._connected) is None:
                    raise Unavailable("no coordinator is connected")
                return await self.request(
                    there,
                    lambda: there.handle(method, self.name, request_id, sent),
                    timeout_s=_CALL_S,
                    stalls=not method.endswith("GetChunkDigests"),  # a sweep makes so many that it would never end
                )
            except (Unavailable, DeadlineExceeded):
                if self.clock.monotonic_ms() - began_ms >= RETRY_FOR_MS:
                    raise
            except CloudlessError as error:
                self.world.counts[f"refused: {error.reason}"] += 1
                raise
            await asyncio.sleep(0.3)

    async def _keep_session(self) -> None:
        while True:
            with suppress(CloudlessError, TimeoutError):
                await self._session(self.rng.choice(self._coordinators))
            self._connected = None
            await asyncio.sleep(0.3)

    async def _session(self, there: SimCoordinator) -> None:
        stream = await self.dial(there, lambda far: there.sessions.serve(self.name, far))
        reporting = asyncio.create_task(self._report(stream))
        try:
            while True:
                async with asyncio.timeout(SILENCE_S):
                    if (message := await stream.receive()) is None:
                        return
                self._connected = there
                self.view.take(message)
        finally:
            stream.break_off()
            await cancel_all([reporting])

    async def _report(self, stream: SimStream) -> None:
        due, disk = self.view.report_due, self.disk
        while True:
            due.clear()
            used_bytes, refusing = sum(map(len, disk.files.values())), "DiskFull" if disk.full else ""
            await stream.send(
                ConnectStorageRequest(
                    disk_id=disk.disk_id, capacity_bytes=1 << 30, used_bytes=used_bytes, refusing=refusing
                )
            )
            with suppress(TimeoutError):
                async with asyncio.timeout(HEARTBEAT_S):
                    await due.wait()


class _Holders:
    def __init__(self, node: SimNode, purpose: str) -> None:
        self._node, self._purpose = node, purpose

    async def put(self, node_id: str, name: bytes, data: bytes, ticket: int) -> None:
        await self._at(node_id, lambda disk: disk.put(name, data, ticket))

    async def confirm(self, node_id: str, names: Sequence[bytes], ticket: int) -> Sequence[bytes]:
        return await self._at(node_id, lambda disk: disk.confirm(names, ticket))

    async def get(self, node_id: str, name: bytes) -> bytes:
        return await self._at(node_id, lambda disk: disk.get(name))

    async def _at(self, node_id: str, work: Callable[[SimChunkDisk], Awaitable[T]]) -> T:
        node = self._node
        if node_id == node.name:
            return await work(node.disk)
        node.world.counts[f"{self._purpose} requests to other holders"] += 1
        there = node.nodes[node_id]
        return await node.request(there, lambda: work(there.disk), timeout_s=_CHUNK_S)
