"""Buckets and access keys through a real coordinator."""

import asyncio
import base64
import functools
import hmac
import os

import pytest

from cloudless.api.v1 import (
    audit_pb2,
    audit_pb2_grpc,
    bucket_pb2,
    bucket_pb2_grpc,
    control_pb2,
    control_pb2_grpc,
    s3_gateway_pb2,
    s3_gateway_pb2_grpc,
    secret_pb2,
    secret_pb2_grpc,
)
from cloudless.backups.control_plane import file_format as backup
from cloudless.coordinator.access.secrets import resealing
from cloudless.coordinator.access.secrets.encryption import Envelope
from cloudless.coordinator.access.secrets.master_keys import keys_of
from cloudless.coordinator.core.commands import RevokeUser, UpdateNode
from cloudless.coordinator.storage.buckets import grants, keys, sealing
from cloudless.core.access.master_key import SealedKey
from cloudless.core.model import Role
from cloudless.core.spec import Metadata
from cloudless.core.storage.bucket_access import GATEWAY_LABEL
from cloudless.resources.bucket.model import Bucket, BucketSpec
from cloudless.testing.buckets import put_bucket
from cloudless.testing.coordinator import failure_of, running_coordinator
from cloudless.testing.waiting import eventually

SERVICES = (
    (bucket_pb2, bucket_pb2_grpc.BucketServiceStub),
    (s3_gateway_pb2, s3_gateway_pb2_grpc.S3GatewayServiceStub),
    (secret_pb2, secret_pb2_grpc.SecretServiceStub),
    (audit_pb2, audit_pb2_grpc.AuditServiceStub),
)
SINGLE = {"store__engine": "single"}


def caller(member, credentials=None):
    async def call(method, **fields):
        messages, stub = next(each for each in SERVICES if hasattr(each[0], f"{method}Request"))
        async with member.channel(credentials) as channel:
            return await getattr(stub(channel), method)(getattr(messages, f"{method}Request")(**fields))

    return call


async def gateway_node(member):
    credentials = await member.node("n1")
    await member.store.propose(UpdateNode("n1", set_labels={GATEWAY_LABEL: "true"}), actor="user/admin")
    return credentials


async def reason(call):
    return (await failure_of(call)).reason


async def test_keys_survive_rotation_restore_and_migration_and_are_in_no_file(tmp_path, monkeypatch):
    monkeypatch.setattr(resealing, "ENTRY_VERSIONS_MAX", 1)

    async def opened(member):
        gateway = caller(member, node)
        data_key = (await gateway("OpenBucket", access={"access_key_id": issued.key.id, "bucket": "photos"})).data_key
        return data_key, (await gateway("ResolveAccessKey", access_key_id=issued.key.id)).secret_access_key.encode()

    async with running_coordinator(tmp_path / "old", **SINGLE) as old:
        admin, node = caller(old), await gateway_node(old)
        await admin("PutBucket", metadata={"name": "photos"})
        issued = await admin("IssueBucketKey", bucket="photos")
        values = await opened(old)
        assert (len(values[0]), values[1]) == (32, issued.secret_access_key.encode())
        await admin("RotateMasterKey")
        assert [key.master_key for key in old.state.table(SealedKey).values()] == [1, 1]
        assert await opened(old) == values
        async with old.channel() as channel:
            stream = control_pb2_grpc.ClusterServiceStub(channel).Backup(control_pb2.BackupRequest(format_max=2))
            (tmp_path / "saved").write_bytes(b"".join([part.data async for part in stream]))

    backup.place(tmp_path / "saved", tmp_path / "new" / "coordinator")
    (tmp_path / "root.key").write_bytes(base64.b64encode(os.urandom(32)))
    settings = {"id": "c2", "master_key__source": f"file:{tmp_path / 'root.key'}", **SINGLE}
    async with running_coordinator(tmp_path / "new", **settings) as new:
        assert await opened(new) == values
        await caller(new)("MigrateMasterKey")
        await eventually(lambda: keys_of(new.state).purged, what="the migration")
        assert [key.master_key for key in new.state.table(SealedKey).values()] == [2, 2]
        assert await opened(new) == values
    files = [path.read_bytes() for path in tmp_path.rglob("*") if path.is_file()]
    assert any(issued.key.id.encode() in file for file in files)
    assert not any(value in file for value in values for file in files)


async def test_key_permissions_and_auditing(tmp_path):
    async with running_coordinator(tmp_path, **SINGLE) as member:
        admin, gateway = caller(member), caller(member, await gateway_node(member))
        ann, bob = [caller(member, await member.user(name, (Role.OPERATOR, "default"))) for name in ("ann", "bob")]
        viewer = caller(member, await member.user("eve", (Role.VIEWER, "default")))
        await ann("PutBucket", metadata={"name": "photos"})
        assert await reason(viewer("IssueBucketKey", bucket="photos", read_only=True)) == "RoleRequired"
        assert await reason(ann("IssueBucketKey", bucket="missing")) == "BucketNotFound"
        assert await reason(ann("IssueBucketKey")) == "FieldRequired"

        first, again, other = [await user("IssueBucketKey", bucket="photos") for user in (ann, ann, bob)]
        assert (first.created, again.created, again.secret_access_key) == (True, False, first.secret_access_key)
        assert list((await viewer("ListBucketKeys", bucket="photos")).keys) == [first.key, other.key]
        token = await member.api_token((Role.OPERATOR, "default"), ttl_ms=3_600_000)
        limited = (await caller(member, member.bearer(token))("IssueBucketKey", bucket="photos")).key
        assert 0 < limited.expires_at_ms - limited.created_at_ms <= 3_600_000

        assert (await gateway("ResolveAccessKey", access_key_id=first.key.id)).bucket == "photos"
        assert await reason(bob("RevokeBucketKey", id=first.key.id)) == "Forbidden"
        assert await reason(ann("RevokeBucketKey", id=first.secret_access_key)) == "AccessKeyNotFound"
        await ann("RevokeBucketKey", id=first.key.id)
        await admin("RevokeBucketKey", id=other.key.id)
        assert await reason(gateway("ResolveAccessKey", access_key_id=first.key.id)) == "InvalidAccessKeyId"

        expected = {("IssueBucketKey", "ok"), ("RevokeBucketKey", "denied"), ("RevokeBucketKey", "ok")}
        resource = f"accesskey/{first.key.id}"
        # A denial is recorded in the background.
        audit = await eventually(
            lambda: admin("ListAuditRecords", all_namespaces=True),
            lambda audit: {(r.action, r.outcome) for r in audit.records if r.resource == resource} == expected,
            poll_s=0.05,
        )
        records = audit.records
        assert "ResolveAccessKey" not in str(records)
        assert first.secret_access_key not in str(records)


async def test_s3_clients_manage_buckets_within_their_key(tmp_path):
    async with running_coordinator(tmp_path, **SINGLE) as member:
        admin, gateway = caller(member), caller(member, await gateway_node(member))
        await admin("PutBucket", metadata={"name": "foreign", "namespace": "other"})
        await member.store.propose(put_bucket("volume-" + "a" * 32), actor="system/test")
        every = (await admin("IssueBucketKey", all_buckets=True)).key.id

        def s3(method, key, bucket, **fields):
            return gateway(f"{method}S3Bucket", access={"access_key_id": key, "bucket": bucket}, **fields)

        assert [(await s3("Create", every, name)).existed for name in ("b.c", "abc", "abc")] == [False, False, True]
        assert await reason(s3("Create", every, "foreign")) == "BucketAlreadyExists"
        assert await reason(s3("Create", every, "volume-" + "a" * 32)) == "InvalidBucketName"
        for listed in (await gateway("ListS3Buckets", access_key_id=every), await admin("ListBuckets")):
            assert [each.metadata.name for each in listed.buckets] == ["abc", "b.c"]

        one = (await admin("IssueBucketKey", bucket="abc")).key.id
        assert (await s3("Create", one, "abc")).existed  # rclone asks before each copy
        assert await reason(s3("Create", one, "more")) == await reason(s3("Delete", one, "abc")) == "AccessDenied"
        cors = [{"origins": ["*"], "methods": ["GET"]}]
        await s3("Configure", one, "abc", field="cors", spec={"cors": cors, "quota_bytes": 1})
        assert (await admin("GetBucket", name="abc")).bucket.spec == bucket_pb2.BucketSpec(
            replication_factor=3, storage_class="hot", cors=cors
        )
        assert await reason(s3("Configure", one, "abc", field="tags", spec={"tags": [{}]})) == "InvalidTag"
        assert len((await gateway("GetCorsRules", bucket="abc")).rules) == 1
        assert not (await caller(member, await member.node("n2"))("GetCorsRules", bucket="abc")).rules

        await s3("Delete", every, "abc")
        assert await reason(s3("Delete", every, "abc")) == "NoSuchBucket"
        assert await reason(s3("Delete", every, "foreign")) == "AccessDenied"


async def test_after_the_loss_of_the_root_key_the_fabric_can_start_over(tmp_path):
    root, internal = tmp_path / "root.key", "volume-" + "a" * 32
    root.write_bytes(base64.b64encode(os.urandom(32)))
    async with running_coordinator(tmp_path / "c", master_key__source=f"file:{root}", **SINGLE) as member:
        await eventually(lambda: keys_of(member.state).purged, what="the migration")
        envelope = Envelope.of(member.coordinator.keyring)
        command = sealing.put_bucket(member.state, envelope, Metadata(internal, "default"), BucketSpec())
        await member.store.propose(command, actor="system/test")
        bob = caller(member, await member.user("bob", (Role.OPERATOR, "default")))
        key = (await bob("IssueBucketKey", all_buckets=True)).key
        assert await reason(bob("DeleteBucket", name=internal, destroy_objects=True)) == "InvalidSpec"
        await member.store.propose(RevokeUser("bob"), actor="user/admin")
    root.write_bytes(base64.b64encode(os.urandom(32)))
    async with running_coordinator(tmp_path / "c", master_key__source=f"file:{root}", **SINGLE) as member:
        admin = caller(member)
        assert (await admin("ListBucketKeys")).inactive_ids == [key.id]
        await admin("RevokeBucketKey", id=key.id)
        assert f"bucket/{internal} in namespace default" in (await failure_of(admin("MigrateMasterKey"))).message
        await admin("DeleteBucket", name=internal, destroy_objects=True)
        assert (await admin("MigrateMasterKey")).begun


async def test_a_node_cannot_compute_the_secret_of_another_node(tmp_path):
    async with running_coordinator(tmp_path, **SINGLE) as member:
        await caller(member)("PutBucket", metadata={"name": "photos"})
        state, envelope = member.state, Envelope.of(member.coordinator.keyring)
        bucket = state.table(Bucket)["default", "photos"]
        given = [grants.internal_grant(bucket, node_id, write=True) for node_id in ("n1", "n2")]
        first, second = (sealing.derived_secret(state, envelope, grant) for grant in given)
        data_key = sealing.data_key(state, envelope, "default", "photos")  # even a read-only node has it
        guess = hmac.digest(data_key, f"cloudless access key v1/{given[1].derived_for}".encode(), "sha256")
        assert second not in (first, guess.hex()[:40])


@pytest.mark.parametrize("method", ["ResolveAccessKey", "OpenBucket", "ListS3Buckets"])
async def test_a_coordinator_that_lags_does_not_honour_a_revoked_key(tmp_path, monkeypatch, method):
    async with running_coordinator(tmp_path, **SINGLE) as member:
        admin, gateway = caller(member), caller(member, await gateway_node(member))
        await admin("PutBucket", metadata={"name": "photos"})
        key_id = (await admin("IssueBucketKey", bucket="photos")).key.id

        @functools.cache  # background tasks also call it, and a key can be removed only once
        def catch_up():
            removal = member.store.propose(keys.RemoveBucketKey("default", key_id), actor="user/admin")
            return asyncio.ensure_future(removal)

        monkeypatch.setattr(member.store, "read_barrier", catch_up)
        fields = {"access_key_id": key_id}
        fields = {"access": {**fields, "bucket": "photos"}} if method == "OpenBucket" else fields
        assert await reason(gateway(method, **fields)) == "InvalidAccessKeyId"
