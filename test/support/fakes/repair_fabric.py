"""One coordinator and some holders on virtual time, for scripted tests of repair. The store, the tables, the object
service, the controller, the writer and the workers are real. Disks and the network are not."""

from __future__ import annotations

import asyncio
import random
import re
from collections.abc import AsyncIterator, Awaitable, Callable, Mapping, Sequence
from pathlib import Path
from typing import Any, Final

from cloudless.agent.storage.chunks.reader import ChunkReader
from cloudless.agent.storage.chunks.writer import BlobWriter, WriteTarget
from cloudless.agent.storage.repair.worker import RepairWorker
from cloudless.aio.tasks import cancel_all
from cloudless.api.v1 import object_pb2 as pb
from cloudless.api.v1.s3_gateway_pb2 import BucketAccess
from cloudless.backups.repository.cipher import ChunkCipher
from cloudless.config.repair import RepairConfig
from cloudless.coordinator.core import commands
from cloudless.coordinator.core.state import State
from cloudless.coordinator.fsm import snapshot
from cloudless.coordinator.storage.buckets.grants import GATEWAY_LABEL
from cloudless.coordinator.storage.core.object_store import RESTORE_GAP, horizon_of, restored_since
from cloudless.coordinator.storage.core.storage_nodes import holders, storage_node
from cloudless.coordinator.storage.holders.state import MarkStorageNode, ReportStorageNode
from cloudless.coordinator.storage.objects.cleanup import Cleanup
from cloudless.coordinator.storage.objects.service import Caller, ObjectStore
from cloudless.coordinator.storage.repair import queries
from cloudless.coordinator.storage.repair.controller import RepairController
from cloudless.coordinator.storage.repair.holder_calls import HolderCalls
from cloudless.coordinator.storage.repair.planning import Copy
from cloudless.coordinator.storage.repair.records import BucketHealth, health_of
from cloudless.coordinator.store.store import Store
from cloudless.coordinator.wal.machine import FabricMachine
from cloudless.coordinator.wal.snapshots import Snapshots, StoredSnapshot
from cloudless.core.model import JoinToken
from cloudless.core.storage.chunk_placement import Holder
from cloudless.core.storage.storage_node import StorageNode
from cloudless.errors import Unavailable
from cloudless.resources.bucket.model import BucketSpec, with_defaults
from cloudless.testing import buckets
from cloudless.testing.fakes.chunk_store import MemoryChunkStore
from cloudless.testing.fakes.disk import SimDisk
from cloudless.testing.simloop import SimClock

BUCKET: Final = "photos"
_ACCESS: Final = BucketAccess(access_key_id=buckets.KEY_ID, bucket=BUCKET)
_GATEWAY: Final = "gateway"
_CIPHER: Final = ChunkCipher(bytes(32))


class FakeNode:
    """A node's view, terms and connections."""

    inline_max_bytes = 0

    def __init__(self, fabric: RepairFabric, node_id: str) -> None:
        self._fabric, self.node_id = fabric, node_id
        self.store = MemoryChunkStore(f"{node_id}-1")
        self.resting = ""
        self.worker: asyncio.Task[None] | None = None
        self.before_call: Callable[[str], Awaitable[None]] | None = None
        self._ticket = (-1, 0)

    @property
    def holders(self) -> Mapping[str, Holder]:
        return holders(self._fabric.state)

    @property
    def ticket(self) -> int:
        """Renewed as late as is allowed: when the horizon changes, or after a restore."""
        horizon, index = horizon_of(self._fabric.state), self._fabric.store.snapshot.index
        if self._ticket[0] != horizon or restored_since(self._ticket[1], index):
            self._ticket = horizon, index
        return self._ticket[1]

    def now_ms(self) -> int:
        return self._fabric.clock.now_ms()

    async def wait_for_ticket(self, above: int) -> None:
        assert self.ticket > above

    async def call(self, method: str, request: Any) -> Any:
        name = re.sub("(?<=.)([A-Z])", r"_\1", method.partition("/")[2]).lower()
        if self.before_call is not None:
            await self.before_call(name)
        return await getattr(self._fabric.calls, name)(self.node_id, request)

    async def put(self, node_id: str, name: bytes, data: bytes, ticket: int) -> None:
        await self._store_of(node_id).put(name, data, ticket)

    async def confirm(self, node_id: str, names: Sequence[bytes], ticket: int) -> Sequence[bytes]:
        return await self._store_of(node_id).confirm(names, ticket)

    async def get(self, node_id: str, name: bytes) -> bytes:
        data = await self._store_of(node_id).get(name)
        if self.node_id not in (node_id, _GATEWAY):
            self._fabric.transfers.append((node_id, self.node_id, name))
        return data

    def _store_of(self, node_id: str) -> MemoryChunkStore:
        node = self._fabric.nodes[node_id]
        if node.worker is None:
            raise Unavailable(f"{node_id} does not answer")
        return node.store


class RepairFabric:
    def __init__(self, config: RepairConfig) -> None:
        self.config, self.clock = config, SimClock(asyncio.get_running_loop())
        self.nodes: dict[str, FakeNode] = {}
        self.transfers: list[tuple[str, str, bytes]] = []  # between holders: from, to and name
        self.gateway = FakeNode(self, _GATEWAY)
        self._reader = ChunkReader(self.gateway, self.gateway)
        self.writer = BlobWriter(self.gateway, self.gateway, self._reader)
        self.target = WriteTarget(_CIPHER, 3)
        self._disk, self._rng = SimDisk(), random.Random(1)
        self._tasks: list[asyncio.Task[None]] = []

    async def start(self, names: str, **spec: Any) -> None:
        """Each letter of `names` becomes a holder. `spec` is that of the bucket."""
        await self._open(Path("/log"))
        await self.propose(commands.CreateToken(JoinToken(id="t", node_pattern="*", max_uses=99, expires_at_ms=2**60)))
        await self.propose(commands.PutUser(buckets.OWNER))
        await self.propose(commands.EnrollNode("t", _GATEWAY, "key"))
        await self.propose(commands.UpdateNode(_GATEWAY, set_labels={GATEWAY_LABEL: "true"}))
        await self.configure(**spec)
        await self.propose(buckets.add_key())
        for name in names:
            await self.join(name)

    async def close(self) -> None:
        await cancel_all([*self._tasks, *(node.worker for node in self.nodes.values() if node.worker)])
        await self.store.close()

    async def _open(self, directory: Path) -> None:
        self.store: Store[State] = await Store.open(
            directory,
            machine=FabricMachine("test.local"),
            clock=self.clock,
            filesystem=self._disk,
            run_blocking=self._disk.run_blocking,
            seconds=asyncio.get_running_loop().time,
            random_bits=self._rng.getrandbits,
        )
        self.calls, self._objects = HolderCalls(self.store, self.config), ObjectStore(self.store)
        loops = (RepairController(self.store, self.config).run(), Cleanup(self.store, period_s=60).run())
        self._tasks = [asyncio.create_task(loop) for loop in loops]

    async def back_up(self) -> Callable[[], Awaitable[None]]:
        """Returns a function that restores the backup, as `backup.restore` does."""
        taken, copy = await self.store.tables.copy(lambda: self.store.snapshot)
        assert copy is not None

        async def restore() -> None:
            directory, index = Path("/restored"), taken.index + RESTORE_GAP
            self._disk.make_dir(directory / "tables")
            self._disk.rename(copy.path, directory / "tables" / "tables.db")
            await cancel_all(self._tasks)
            await self.store.close()
            body = snapshot.encode(taken.state, index=index, term=taken.term)
            Snapshots(self._disk, directory / "snapshots").save(StoredSnapshot(index, taken.term, body))
            await self._open(directory)

        return restore

    @property
    def state(self) -> State:
        return self.store.snapshot.state

    @property
    def health(self) -> BucketHealth:
        return health_of(self.state).buckets[0]

    async def propose(self, command: commands.Command) -> None:
        await self.store.propose(command, actor="user/admin")

    async def configure(self, **spec: Any) -> None:
        filled = with_defaults(BucketSpec(**spec))
        self.target = WriteTarget(_CIPHER, filled.replication_factor)
        await self.propose(buckets.put_bucket(BUCKET, filled))

    async def join(self, name: str) -> None:
        self.nodes[name] = FakeNode(self, name)
        await self.propose(commands.EnrollNode("t", name, "key"))
        await self.wake(name)

    async def wake(self, name: str) -> None:
        """Starts its storage process, or reports it again."""
        node = self.nodes[name]
        report = StorageNode(name, node.store.disk_id, capacity_bytes=2**40, refusing=node.resting, coordinator_id="c1")
        await self.propose(ReportStorageNode(report))
        if node.worker is None:
            node.worker = asyncio.create_task(RepairWorker(node, node, node, node.store, node, self._rng).run())

    async def sleep(self, name: str, *, noticed: bool = True) -> None:
        node, record = self.nodes[name], storage_node(self.state, name)
        assert node.worker is not None
        assert record is not None
        await cancel_all([node.worker])
        node.worker = None
        if noticed:
            await self.propose(MarkStorageNode(name, record.revision, disconnected=True))

    async def remove(self, name: str) -> None:
        await self.sleep(name)
        await self.propose(commands.RemoveNode(name, force=True))

    async def upload(self, data: bytes) -> pb.Blob:
        async def body() -> AsyncIterator[bytes]:
            yield data

        return await self.writer.write(self.target, body())

    async def commit(self, key: str, blob: pb.Blob) -> None:
        def send(blob: pb.Blob) -> Awaitable[Any]:
            request = pb.PutObjectRequest(access=_ACCESS, key=key, blob=blob, etag="0" * 32)
            return self._objects.PutObject(self._caller(), request)

        await self.writer.commit(self.target, blob, send)

    async def fill(self, count: int, *, size: int = 100, prefix: str = "") -> dict[str, bytes]:
        """Stores objects of one chunk each."""
        objects = {f"{prefix}{number}": self._rng.randbytes(size) for number in range(count)}
        for key, data in objects.items():
            await self.commit(key, await self.upload(data))
        return objects

    async def delete(self, *keys: str) -> None:
        request = pb.DeleteObjectsRequest(access=_ACCESS, objects=[pb.ObjectDeletion(key=key) for key in keys])
        await self._objects.DeleteObjects(self._caller(), request)

    async def extent(self, key: str) -> pb.Extent:
        request = pb.GetObjectRequest(access=_ACCESS, key=key, with_extents=True)
        extent: pb.Extent = (await self._objects.GetObject(self._caller(), request)).extents[0]
        return extent

    async def read(self, keys: Sequence[str] | Mapping[str, bytes]) -> dict[str, bytes]:
        extents = {key: await self.extent(key) for key in keys}
        return {key: _CIPHER.decrypt(await self._reader.fetch(each), each.size) for key, each in extents.items()}

    async def rows(self) -> list[Copy]:
        chunks, _ = await self.store.tables.read(lambda view: queries.page(view, b""))
        return [copy for chunk in chunks for copy in chunk.copies]

    def files(self) -> dict[str, int]:
        return {name: len(node.store.files) for name, node in self.nodes.items()}

    def _caller(self) -> Caller:
        return Caller(_GATEWAY, f"{self._rng.getrandbits(64):x}")
