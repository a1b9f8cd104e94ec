"""Object metadata over gRPC, on a member that joined by snapshot, and after a restore."""

from __future__ import annotations

import asyncio
from pathlib import Path

import pytest

from cloudless.api.v1 import object_pb2 as pb
from cloudless.api.v1.object_pb2_grpc import ObjectServiceStub
from cloudless.backups.control_plane import file_format as backup
from cloudless.coordinator.backup.create import Backups
from cloudless.coordinator.cluster import join
from cloudless.coordinator.core.commands import UpdateNode
from cloudless.coordinator.storage.buckets.grants import GATEWAY_LABEL
from cloudless.errors import FailedPrecondition
from cloudless.identity.channel import REQUEST_ID_METADATA
from cloudless.resources.bucket.model import BucketSpec
from cloudless.testing.buckets import KEY_ID
from cloudless.testing.coordinator import failure_of, running_coordinator, running_coordinators
from cloudless.testing.storage.object_store import BUCKET, MIB, ObjectClient, etag_of


async def _contents(client: ObjectClient) -> tuple[object, ...]:
    listing = await client.call("ListObjects", versions=True, limit=1000)
    return listing, await client.get("large"), await client.call("ListUploads", limit=10), client.usage


@pytest.mark.timeout(300)
async def test_objects_and_receipts_reach_a_new_member_and_a_restored_fabric(tmp_path: Path) -> None:
    file = tmp_path / "fabric.backup"
    async with running_coordinators(tmp_path, 1) as cluster:
        first = cluster.members["c1"]
        client = ObjectClient(first.store)
        await client.prepare(BucketSpec(versioning="enabled"))
        gateway = await first.node("gateway")
        await client.propose(UpdateNode("gateway", set_labels={GATEWAY_LABEL: "true"}))
        await asyncio.gather(*(client.put(f"key{number % 7}", str(number)) for number in range(20)))
        await client.delete("key0")
        upload = await client.start_upload("open")
        await client.put_part("open", upload, 1, "part", MIB)

        access, metadata = {"access_key_id": KEY_ID, "bucket": BUCKET}, ((REQUEST_ID_METADATA, "once"),)
        put = pb.PutObjectRequest(access=access, key="large", blob=client.blob("large", 3 * MIB), etag=etag_of("large"))
        async with first.channel(gateway) as channel:
            response = await ObjectServiceStub(channel).PutObject(put, metadata=metadata)
        async with first.channel(await first.node("other")) as channel:
            refused = await failure_of(
                ObjectServiceStub(channel).GetObject(pb.GetObjectRequest(access=access, key="k"))
            )
        assert refused.reason == "InvalidAccessKeyId"
        expected = await _contents(client)

        await first.store.purge(first.store.applied_index)  # so that the new member needs a snapshot
        second = await cluster.add("c2")
        await cluster.voters("c1", "c2")
        async with second.channel(gateway) as channel:
            assert await ObjectServiceStub(channel).PutObject(put, metadata=metadata) == response
        assert await _contents(ObjectClient(second.store)) == expected

        backups = Backups(second.store, lambda: join.read_identity(second.config.data_dir), cluster.clock)
        with pytest.raises(FailedPrecondition, match="objects"):
            await backups.take(with_tables=False).__aenter__()
        async with backups.take() as taken:
            file.write_bytes(b"".join([piece async for piece in taken.pieces]))

    backup.place(file, tmp_path / "c3")
    async with running_coordinator(tmp_path, id="c3", data_dir=tmp_path / "c3") as restored:
        client = ObjectClient(restored.store)
        assert await _contents(client) == expected
        actions = await restored.store.tables.read(lambda view: view.query("SELECT action FROM audit"))
        assert ("AddCoordinator",) in actions
        assert ("PutObject",) not in actions
        parts = [{"number": 1, "etag": etag_of("part")}]
        await client.call("CompleteUpload", key="open", upload_id=upload, parts=parts)
        newer = await client.put("large", condition={"if_match": response.object.etag})
        versions = (await client.call("ListObjects", prefix="large", versions=True, limit=9)).objects
        assert [each.version_id for each in versions] == [newer.version_id, response.object.version_id]
