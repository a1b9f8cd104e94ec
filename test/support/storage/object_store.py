"""A store with a gateway node, holders and an access key, and a client of its object metadata. No chunk is stored."""

from __future__ import annotations

import hashlib
import itertools
from collections.abc import Awaitable, Callable, Sequence
from pathlib import Path
from typing import Any, Final

from cloudless.api.v1 import object_pb2 as pb
from cloudless.api.v1.s3_gateway_pb2 import BucketAccess
from cloudless.coordinator.core import commands as c
from cloudless.coordinator.core.state import State
from cloudless.coordinator.storage.buckets.grants import GATEWAY_LABEL
from cloudless.coordinator.storage.buckets.state import bucket_named
from cloudless.coordinator.storage.core.object_store import usage_of
from cloudless.coordinator.storage.holders.state import ReportStorageNode
from cloudless.coordinator.storage.objects.service import Caller, ObjectStore
from cloudless.coordinator.store.store import Store
from cloudless.coordinator.wal.machine import FabricMachine
from cloudless.core.model import JoinToken
from cloudless.core.storage.storage_node import StorageNode
from cloudless.resources.bucket.model import BucketSpec
from cloudless.resources.bucket.usage import BucketUsage
from cloudless.testing import buckets, simloop
from cloudless.testing.fakes.disk import SimDisk

NODES: Final = ("n1", "n2", "n3")  # the first is the gateway
BUCKET: Final = "photos"
MIB: Final = 2**20
_REQUEST_IDS: Final = itertools.count()


def etag_of(content: str) -> str:
    return hashlib.md5(content.encode(), usedforsecurity=False).hexdigest()


def chunk_name(content: str, number: int = 0) -> bytes:
    return hashlib.sha256(f"{content}/{number}".encode()).digest()


class ObjectClient:
    """`content` stands for a body: it determines the ETag and the names of the chunks."""

    def __init__(self, store: Store[State], bucket: str = BUCKET, **options: Any) -> None:
        self.store, self.bucket = store, bucket
        self.objects = ObjectStore(store, **options)

    async def prepare(self, spec: BucketSpec | None = None, *, nodes: Sequence[str] = NODES) -> None:
        """Adds the nodes, the access key and the bucket."""
        await self.propose(c.CreateToken(JoinToken(id="t1", node_pattern="*", max_uses=99, expires_at_ms=2**50)))
        for node_id in nodes:
            await self.propose(c.EnrollNode("t1", node_id, f"key of {node_id}"))
            await self.report_disk(node_id, "first")
        await self.propose(c.UpdateNode(nodes[0], set_labels={GATEWAY_LABEL: "true"}))
        await self.propose(c.PutUser(buckets.OWNER))
        await self.propose(buckets.add_key())
        await self.configure(spec or BucketSpec())

    async def propose(self, command: c.Command) -> None:
        await self.store.propose(command, actor="user/admin")

    async def configure(self, spec: BucketSpec) -> None:
        await self.propose(buckets.put_bucket(self.bucket, spec))

    async def report_disk(self, node_id: str, disk_id: str) -> None:
        await self.propose(ReportStorageNode(StorageNode(node_id, disk_id, capacity_bytes=2**40, coordinator_id="c1")))

    @property
    def usage(self) -> BucketUsage:
        bucket = bucket_named(self.store.snapshot.state, self.bucket)
        assert bucket is not None
        return usage_of(self.store.snapshot.state, bucket)

    def blob(self, content: str, size: int, holders: Sequence[str] = NODES) -> pb.Blob:
        blob = pb.Blob(size=size, ticket=self.store.applied_index)
        for number, offset in enumerate(range(0, size, MIB)):
            piece, name = min(MIB, size - offset), chunk_name(content, number)
            blob.extents.add(offset=offset, size=piece, chunk=name, stored_size=piece + 50, holders=holders)
        return blob

    async def call(self, method: str, *, request_id: str = "", sent_s: float | None = None, **fields: Any) -> Any:
        access = BucketAccess(access_key_id=buckets.KEY_ID, bucket=self.bucket)
        request = getattr(pb, f"{method}Request")(access=access, **fields)
        caller = Caller(NODES[0], request_id or f"request-{next(_REQUEST_IDS)}", sent_s)
        return await getattr(self.objects, method)(caller, request)

    async def put(self, key: str, content: str = "body", size: int = 10, **fields: Any) -> Any:
        fields = {"blob": self.blob(content, size), "etag": etag_of(content), **fields}
        return (await self.call("PutObject", key=key, **fields)).object

    async def get(self, key: str, **fields: Any) -> Any:
        return await self.call("GetObject", key=key, with_extents=True, **fields)

    async def delete(self, key: str, **fields: Any) -> Any:
        return (await self.call("DeleteObjects", objects=[pb.ObjectDeletion(key=key, **fields)])).results[0]

    async def start_upload(self, key: str, **fields: Any) -> str:
        return str((await self.call("CreateUpload", key=key, **fields)).upload.upload_id)

    async def put_part(self, key: str, upload_id: str, number: int, content: str, size: int, **fields: Any) -> Any:
        fields = {"blob": self.blob(content, size), "etag": etag_of(content), **fields}
        return (await self.call("PutPart", key=key, upload_id=upload_id, number=number, **fields)).part

    async def rows(self, table: str) -> int:
        counts = await self.store.tables.read(lambda view: view.query(f"SELECT count(*) FROM {table}"))  # noqa: S608
        return int(counts[0][0]) if counts else 0


def on_virtual_time(
    story: Callable[[ObjectClient, simloop.SimClock], Awaitable[None]], spec: BucketSpec | None = None
) -> None:
    """Runs a test against a prepared store on a simulated disk."""

    async def main(loop: simloop.SimLoop) -> None:
        disk, clock = SimDisk(1), simloop.SimClock(loop)
        store = await Store.open(
            Path("/data"),
            machine=FabricMachine("fabric.example"),
            clock=clock,
            filesystem=disk,
            run_blocking=disk.run_blocking,
            seconds=loop.time,
        )
        try:
            client = ObjectClient(store)
            await client.prepare(spec)
            await story(client, clock)
            store.snapshot.state.validate()
        finally:
            await store.close()

    simloop.run(main, limit_s=10 * 365 * 86_400)
