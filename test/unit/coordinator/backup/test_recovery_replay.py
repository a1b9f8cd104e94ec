"""`backup recover` from a directory and a bucket, the first start that follows, and the fence's files."""

from __future__ import annotations

import asyncio
import dataclasses
import json
from pathlib import Path

import pytest

from cloudless.aio.clock import SystemClock
from cloudless.api.v1 import session_pb2
from cloudless.api.v1.recovery_copy_pb2 import RecoveryEntry
from cloudless.backups.control_plane import file_format, histories, parts, recovered, recovery
from cloudless.backups.control_plane.recovery_key import RecoveryKey
from cloudless.config import CoordinatorConfig, StoreConfig
from cloudless.coordinator.backup import fence, restore
from cloudless.coordinator.backup.create import Backups
from cloudless.coordinator.cluster.join import read_identity
from cloudless.coordinator.core import commands as c
from cloudless.coordinator.core import schemas
from cloudless.coordinator.core.disk_table import AppendRow
from cloudless.coordinator.fsm import registry
from cloudless.coordinator.fsm.snapshot import state_hash
from cloudless.coordinator.sessions.assignment_signer import AssignmentSigner
from cloudless.coordinator.store.store import Store
from cloudless.coordinator.wal.machine import FabricMachine
from cloudless.core.model import Role, RoleBinding, User
from cloudless.errors import Corrupt, FailedPrecondition, Unavailable
from cloudless.identity.ca import CertificateAuthority
from cloudless.identity.tokens import TokenSigner
from cloudless.s3.endpoint import S3Directory
from cloudless.testing.fakes import s3
from cloudless.testing.fakes.journal import LINES, verified_count
from cloudless.testing.recovery_copies import ChainWriter, card_of
from cloudless.testing.sim import authority

DOMAIN = "fabric.example"
KEY = RecoveryKey.generate()


async def opened(data_dir: Path) -> Store:
    config = StoreConfig(engine="single")
    return await Store.open(data_dir / "log", machine=FabricMachine(DOMAIN), clock=SystemClock(), config=config)


async def put(store: Store, count: int) -> None:
    for _ in range(count):
        await store.propose(c.PutUser(User("u", (RoleBinding(Role.VIEWER, "n"),))), actor="user/writer")


@pytest.fixture
def lost(tmp_path, monkeypatch) -> Path:
    """A data directory of a fabric in which each `PutUser` appends a row."""
    declared = registry.COMMANDS[c.PutUser]

    def apply(t, command):
        t.rows.append(AppendRow(LINES, command.user.name))
        return declared.apply(t, command)

    monkeypatch.setitem(registry.COMMANDS, c.PutUser, dataclasses.replace(declared, apply=apply))
    monkeypatch.setattr(registry, "DISK_TABLES", (*registry.DISK_TABLES, LINES))
    CertificateAuthority.create(tmp_path / "lost/ca", DOMAIN, SystemClock())
    TokenSigner.create(tmp_path / "lost")
    (tmp_path / "key").write_text(f"{KEY.text}\n")
    return tmp_path / "lost"


async def write_copy(lost: Path, *, rows_before: int = 2) -> tuple[Path, str]:
    """Three rows follow the base, and the root key goes offline. Returns a node's directory and the state's hash."""
    store, writer, entries = await opened(lost), ChainWriter(KEY), []
    await store.propose(c.AnnounceCoordinator("c1", "1", schemas.SCHEMA, ("127.0.0.1:1",)), actor="coordinator/c1")
    with store.entries_to(lambda e: entries.append(RecoveryEntry(index=e.index, term=e.term, data=e.data))):
        await put(store, rows_before)
        async with Backups(store, lambda: read_identity(lost), SystemClock()).take() as made:
            files = writer.base(b"".join([piece async for piece in made.pieces]), index=made.info.index, at_ms=1000)
        await put(store, 3)
    identity = {name: data for name, data in read_identity(lost).items() if name != "ca/root.key"}
    files |= writer.segment(entries, at_ms=2000, card=card_of(KEY, []), identity=identity)
    await store.close()
    (directory := lost.parent / "node/recovery").mkdir(parents=True)
    for name, data in files.items():
        (directory / name).write_bytes(data)
    return directory, state_hash(store.snapshot.state)


async def recover(ctl, lost: Path, *arguments: object):
    flags = ("--key-file", lost.parent / "key", "--data-dir", lost.parent / "new", "-o", "json")
    return await asyncio.to_thread(ctl, "backup", "recover", *map(str, (*arguments, *flags)))


@pytest.mark.parametrize("rows_before", [0, 2])
async def test_the_log_after_the_base_is_replayed_with_its_rows_and_identity(ctl, lost, rows_before):
    directory, expected = await write_copy(lost, rows_before=rows_before)
    for _ in ("it can be", "repeated"):
        done = await recover(ctl, lost, directory.parent)
        assert (done.code, json.loads(done.out)["completeAtMs"]) == (0, 2000), done.err
    new = lost.parent / "new"
    assert restore.restore_if_asked(CoordinatorConfig(data_dir=new)).state_hash == expected
    store = await opened(new)
    assert state_hash(store.snapshot.state) == expected
    assert histories.superseded(100, by=store.snapshot.index)
    assert await store.tables.read(verified_count) == rows_before + 3
    await store.close()
    assert recovered.read(new).former == ("127.0.0.1:1",)
    assert not (new / "ca/root.key").exists()
    assert not list(new.glob("restore.*"))
    assert "is in use" in (await recover(ctl, lost, directory)).err


@pytest.mark.slow
async def test_a_bucket_needs_no_password(ctl, lost):
    directory, expected = await write_copy(lost)
    (lost.parent / "s3.env").write_text(f"AWS_ACCESS_KEY_ID={s3.KEY_ID}\nAWS_SECRET_ACCESS_KEY={s3.SECRET_KEY}\n")
    with s3.served(s3.MemoryObjects()) as location:
        bucket = S3Directory(dataclasses.replace(location, prefix="home"))
        for file in directory.iterdir():
            bucket.put(parts.BUCKET_DIRECTORY + file.name, file.read_bytes())
        bucket.close()
        flags = ("--endpoint", location.endpoint, "--credentials-file", lost.parent / "s3.env")
        done = await recover(ctl, lost, f"s3://{location.bucket}/home", *flags)
    assert done.code == 0, done.err
    assert restore.restore_if_asked(CoordinatorConfig(data_dir=lost.parent / "new")).state_hash == expected


async def test_an_incomplete_request_starts_no_fabric(ctl, lost):
    directory, _ = await write_copy(lost)
    await recover(ctl, lost, directory)
    config = CoordinatorConfig(data_dir=lost.parent / "new")
    (config.data_dir / recovered.SEGMENTS_FILE).write_bytes(b"")
    with pytest.raises(Corrupt, match="ends at entry"):
        restore.restore_if_asked(config)
    (config.data_dir / file_format.REQUEST_FILE).unlink()
    with pytest.raises(Corrupt, match="was interrupted"):
        restore.restore_if_asked(config)


@pytest.mark.parametrize(
    "source", [pytest.param(KEY.text, id="the key"), "s3://bucket", "a b", "nas:0", "/no/such/directory"]
)
def test_a_bad_source_is_refused_without_showing_the_key(ctl, lost, source):
    done = ctl("backup", "recover", source, "--check", "--key-file", str(lost.parent / "key"))
    assert done.code
    assert KEY.text[6:17] not in done.err


async def test_only_a_signed_lease_stops_a_coordinator_and_quorum_recovery_takes_the_fabric_back(lost):
    await write_copy(lost)
    store, later = await opened(lost), histories.first_index(seen=2**50, now_ms=0)
    fenced = fence.Fence(store, verifier=authority.verifier, save=lambda index: fence.save(lost, index), recovered=None)
    lease = AssignmentSigner(authority.signer("c9"), "n1", SystemClock()).grant(later, ()).lease
    forged = session_pb2.SignedLease(lease=lease.lease, certificates=lease.certificates)
    for proof, expected in ((b"\xff", 0), (forged.SerializeToString(), 0), (lease.SerializeToString(), later)):
        with pytest.raises(Unavailable, match="recovered on another"):
            await fenced.admit("n1", session_pb2.Hello(assignments_revision=later, signed_lease=proof))
        assert fence.superseded_by(lost) == expected
    await store.close()
    with pytest.raises(FailedPrecondition, match="recovered on another"):
        fence.refuse_superseded(lost)
    recovery.ask(lost)
    restore.restore_if_asked(CoordinatorConfig(data_dir=lost))
    fence.refuse_superseded(lost)
    store = await opened(lost)
    assert histories.superseded(later, by=store.snapshot.index)
    await store.close()


async def test_a_node_that_knows_lost_entries_is_reported(lost):
    store = await opened(lost)
    record = recovered.Recovered(index=50, at_ms=1, source="", first_index=10**13, recovered_at_ms=2)
    fenced = fence.Fence(store, verifier=authority.verifier, save=None, recovered=record)
    for name, index in (("current", 50), ("ahead", 51), ("ahead", 51), ("rejoined", 10**13)):
        await fenced.admit(name, session_pb2.Hello(recovery_copy_index=index))
    assert [event.resource for event in store.snapshot.state.events.newest_first()] == ["node/ahead"]
    await store.close()
