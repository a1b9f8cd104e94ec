"""External master keys on real coordinators, judged by what their files give away."""

from __future__ import annotations

import asyncio
import base64
import contextlib
import dataclasses
import json
import os
import re
import shutil
import sys
from collections.abc import Iterable
from pathlib import Path
from typing import Any

import pytest
from cryptography.exceptions import InvalidTag
from cryptography.hazmat.primitives.ciphers.aead import AESGCM

from cloudless import contexts
from cloudless.aio.clock import SystemClock
from cloudless.api.v1 import control_pb2, control_pb2_grpc, secret_pb2, secret_pb2_grpc
from cloudless.backups.control_plane import file_format as backup
from cloudless.coordinator.access.secrets import key_controller, resealing
from cloudless.coordinator.access.secrets.encryption import Envelope
from cloudless.coordinator.access.secrets.master_keys import keys_of, silent_coordinators, stale_versions
from cloudless.coordinator.access.secrets.token_signing import AccessTokenSigner
from cloudless.core.secret import AccessToken, SecretRecord, kept_versions
from cloudless.ctl.commands.doctor.findings import findings_of
from cloudless.errors import Compacted
from cloudless.identity.tokens import TokenSigner
from cloudless.problems.model import Facts
from cloudless.testing.coordinator import RunningCoordinator, failure_of, running_coordinator, running_coordinators
from cloudless.testing.fixtures.etcd import running_etcd
from cloudless.testing.waiting import eventually

PATIENCE_S = 90
VALUES = {("db", 1): b"value-db-1", ("db", 2): b"value-db-2", ("api", 1): b"value-api1"}
# Any SealedData of a ten-byte value, or a resealed version: fields of these lengths, wherever they stand.
WRAPPED_KEY = re.compile(rb"(?=[\x12\x22]\x3c(.{60}))", re.DOTALL)
CIPHERTEXT = re.compile(rb"(?=[\x0a\x2a]\x2d(.{45}))", re.DOTALL)


def key_file(path: Path) -> str:
    path.write_bytes(base64.b64encode(os.urandom(32)) + b"\n")
    return f"file:{path}"


async def call(member: RunningCoordinator, method: str, **fields: Any) -> Any:
    async with member.channel() as channel:
        request = getattr(secret_pb2, f"{method}Request")(**fields)
        return await getattr(secret_pb2_grpc.SecretServiceStub(channel), method)(request)


async def put(member: RunningCoordinator, name: str, value: bytes) -> Any:
    return await call(member, "PutSecret", metadata={"name": name}, type="Opaque", data={"k": value}, audiences=["a"])


async def put_all(member: RunningCoordinator) -> None:
    for (name, _), value in VALUES.items():
        await put(member, name, value)


async def status(member: RunningCoordinator) -> Any:
    async with member.channel() as channel:
        return await control_pb2_grpc.ClusterServiceStub(channel).GetStatus(control_pb2.GetStatusRequest())


def readable(member: RunningCoordinator) -> dict[tuple[str, int], bytes]:
    envelope = Envelope.of(member.coordinator.keyring)
    kept = [each for record in member.state.table(SecretRecord).values() for each in kept_versions(record)]
    return {(each.secret.metadata.name, each.secret.version): envelope.open(each)["k"] for each in kept}


async def settled(*members: RunningCoordinator) -> None:
    def done(member: RunningCoordinator) -> bool:
        keys = keys_of(member.state)
        purged = not silent_coordinators(member.state, keys.purged)
        return bool(keys.purge_index) and purged and not keys.rotating and keys.candidate is None

    await eventually(lambda: all(map(done, members)), what="the migration to end", timeout_s=PATIENCE_S)


def contents(*directories: Path) -> list[bytes]:
    found = []
    for path in (path for directory in directories for path in directory.rglob("*")):
        with contextlib.suppress(FileNotFoundError, IsADirectoryError):
            found.append(path.read_bytes())
    return found


def opened(data_dir: Path, *, keys_in: Iterable[bytes], data_in: Iterable[bytes]) -> set[bytes]:
    """The values that the master keys derivable from `data_dir` yield. Knows only the format, not the state."""

    def decrypted(keys: Iterable[bytes], pattern: re.Pattern[bytes], files: Iterable[bytes], parts: list[str]) -> Any:
        found = set()
        texts = {match[1] for file in files for match in pattern.finditer(file)}
        contexts = [f"cloudless secret v1/default/{n}/{v}/{part}".encode() for n, v in VALUES for part in parts]
        for cipher in map(AESGCM, keys):
            for text, context in ((text, context) for text in texts for context in contexts):
                with contextlib.suppress(InvalidTag):
                    found.add(cipher.decrypt(text[:12], text[12:], context))
        return found

    master_keys = [TokenSigner.load(data_dir).derive(f"cloudless secrets, master key {n}") for n in range(4)]
    data_keys = decrypted(master_keys, WRAPPED_KEY, keys_in, [f"key/{n}" for n in range(4)])
    return {plain[-10:] for plain in decrypted(data_keys, CIPHERTEXT, data_in, ["data"])}


async def test_after_a_migration_no_file_of_any_coordinator_yields_a_secret(tmp_path: Path) -> None:
    source, fabric = key_file(tmp_path / "master.key"), tmp_path / "fabric"
    fabric.mkdir()
    async with running_coordinators(fabric, 1) as cluster:
        await put_all(cluster.members["c1"])
        await cluster.stop("c1")
        shutil.rmtree(fabric / "c1" / "backups", ignore_errors=True)  # the next start writes one with the secrets
        first = await cluster.start("c1", master_key__source=source)
        await cluster.add("c2", master_key__source=source)
        await cluster.add("c3", master_key__source=key_file(tmp_path / "other.key"))
        await cluster.voters("c1", "c2", "c3", timeout_s=PATIENCE_S)
        await eventually(lambda: list(fabric.glob("c1/backups/*.backup")), what="a backup", timeout_s=PATIENCE_S)
        old_backup = contents(fabric / "c1" / "backups")
        assert opened(fabric / "c1", keys_in=old_backup, data_in=old_backup) == set(VALUES.values())
        before = contents(fabric / "c2" / "log")
        assert opened(fabric / "c2", keys_in=before, data_in=before) == set(VALUES.values())
        assert "still derives" in (await status(first)).master_key_notice

        with pytest.raises(Exception, match=r"c3: master_key\.source gives a different key"):
            await call(first, "MigrateMasterKey")
        assert (await call(first, "GetMasterKeyInfo")).source == "derived"

        shutil.copy(tmp_path / "master.key", tmp_path / "other.key")
        assert (await call(first, "MigrateMasterKey", delete_backups=True)).begun
        await cluster.applied(first.store.snapshot.index, timeout_s=PATIENCE_S)
        await settled(*cluster.members.values())
        assert not (await call(first, "MigrateMasterKey")).begun
        assert [readable(member) for member in cluster.members.values()] == [VALUES] * 3
        assert (await status(first)).master_key_notice == ""

        after = contents(fabric)
        assert any(CIPHERTEXT.search(file) for file in contents(fabric / "c1" / "backups"))
        # Not even with the data keys of the old files.
        assert opened(fabric / "c1", keys_in=[*after, *before, *old_backup], data_in=after) == set()
        key = (tmp_path / "master.key").read_bytes().strip()
        assert not [file for file in after if key in file or base64.b64decode(key) in file]

        await cluster.stop("c2")
        assert readable(await cluster.start("c2", master_key__source=source)) == VALUES


async def test_a_rotation_survives_the_kill_of_the_leader(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    async with running_coordinators(tmp_path, 3, master_key__source=key_file(tmp_path / "master.key")) as cluster:
        await settled(*cluster.members.values())
        leader = await cluster.leader(timeout_s=PATIENCE_S)
        await put_all(leader)
        propose, killed, proposed = key_controller.KeyController._propose, asyncio.Event(), []

        async def only_one(self: Any, command: Any) -> None:
            proposed.append(command)
            if len(proposed) > 1:
                await killed.wait()
            await propose(self, command)

        monkeypatch.setattr(resealing, "ENTRY_VERSIONS_MAX", 1)
        monkeypatch.setattr(key_controller.KeyController, "_propose", only_one)
        rotation = asyncio.create_task(call(leader, "RotateMasterKey"))
        await eventually(
            lambda: all(len(list(stale_versions(each.state))) == 2 for each in cluster.members.values()),
            what="one of three versions to be rewrapped",
            timeout_s=PATIENCE_S,
        )
        await cluster.kill(leader.config.id)
        await asyncio.gather(rotation, return_exceptions=True)
        survivors = list(cluster.members.values())
        assert [readable(each) for each in survivors] == [VALUES] * 2
        killed.set()
        await eventually(
            lambda: not any(keys_of(each.state).rotating for each in survivors), what="the end", timeout_s=PATIENCE_S
        )
        assert [readable(each) for each in survivors] == [VALUES] * 2
        info = await call(survivors[0], "GetMasterKeyInfo")
        assert (info.master_key, info.versions, info.stale_versions, info.source) == (2, 3, 0, "file")


async def test_a_migration_keeps_and_names_earlier_backups_unless_it_is_told_to_delete_them(tmp_path: Path) -> None:
    engine = {"store__engine": "single"}
    async with running_coordinator(tmp_path, **engine) as first:
        folder = first.config.data_dir / "backups"
        await eventually(lambda: list(folder.glob("*.backup")), what="a backup", timeout_s=PATIENCE_S)
    earlier = set(folder.glob("*.backup"))
    async with running_coordinator(tmp_path, master_key__source=key_file(tmp_path / "master.key"), **engine) as second:
        assert (await call(second, "MigrateMasterKey")).begun
        await settled(second)
        assert str(folder) in " ".join((await call(second, "GetMasterKeyInfo")).remaining_copies)
    assert earlier < set(folder.glob("*.backup"))


async def test_a_restore_needs_the_key_and_the_key_can_be_changed(tmp_path: Path) -> None:
    key, engine = tmp_path / "master.key", {"store__engine": "single"}
    source = key_file(key)
    async with running_coordinator(tmp_path / "old", master_key__source=source, **engine) as old:
        await settled(old)
        await put_all(old)
        async with old.channel() as channel:
            request = control_pb2.BackupRequest(format_max=2)
            parts = [part.data async for part in control_pb2_grpc.ClusterServiceStub(channel).Backup(request)]
    (tmp_path / "saved").write_bytes(b"".join(parts))
    files = contents(tmp_path)
    assert opened(old.config.data_dir, keys_in=files, data_in=files) == set()

    backup.place(tmp_path / "saved", tmp_path / "new" / "coordinator")
    right = key.read_bytes()
    key.unlink()
    async with running_coordinator(tmp_path / "new", id="c2", master_key__source=source, **engine) as new:
        error = await failure_of(put(new, "db", b"other"))
        assert (error.reason, "No such file" in error.message) == ("MasterKeyUnavailable", True)
        await new.put_workload("web")
        assert "master key" in [finding.check for finding in findings_of(Facts(0, [await status(new)]))]
        key_file(key)
        keyring = new.coordinator.keyring
        await eventually(
            lambda: keyring.problem,
            lambda problem: "a different key" in problem,
            what="a wrong key",
            timeout_s=PATIENCE_S,
        )
        key.write_bytes(right)
        await eventually(lambda: not keyring.problem, what="the key", timeout_s=PATIENCE_S)
        assert readable(new) == VALUES

        issued = await call(new, "GenerateAccessToken", name="db", audience="a")
        record = issued.record
        token = AccessToken(record.id, "a", record.expires_at_ms, created_at_ms=record.created_at_ms)

        def signed(derive: Any) -> str:
            signer = AccessTokenSigner(derive, trust_domain=new.trust_domain, clock=SystemClock())
            return signer.sign(token, namespace="default", secret="db")

        assert signed(keyring.derive) == issued.token != signed(TokenSigner.load(new.config.data_dir).derive)

    (tmp_path / "phrase").write_text("correct horse battery staple\n")
    changed = {"id": "c2", "master_key__source": f"passphrase-file:{tmp_path / 'phrase'}", **engine}
    async with running_coordinator(tmp_path / "new", master_key__previous_source=source, **changed) as new:
        context = dataclasses.replace(contexts.load(new.admin_context).get(), coordinators=(new.api_address,))
        contexts.Contexts().merge(context).save(tmp_path / "contexts.yaml")  # the port has changed
        process = await asyncio.create_subprocess_exec(
            Path(sys.executable).with_name("cloudlessctl"),
            *("secret", "migrate-master-key", "-o", "json"),
            env={**os.environ, "CLOUDLESS_CONFIG": str(tmp_path / "contexts.yaml")},
            stdout=asyncio.subprocess.PIPE,
        )
        assert json.loads((await process.communicate())[0])["source"] == "passphrase-file"
    async with running_coordinator(tmp_path / "new", master_key__rotation_interval_ms=1, **changed) as new:
        assert readable(new) == VALUES
        await eventually(
            lambda: new.state.epoch(SecretRecord), lambda seen: seen > 3, what="rotations", timeout_s=PATIENCE_S
        )
        assert readable(new) == VALUES


async def test_a_migration_leaves_nothing_in_the_history_of_etcd(tmp_path: Path) -> None:
    with running_etcd(tmp_path / "etcd") as members:  # its own, because the purge compacts it
        settings = {"store__engine": "etcd", "store__etcd__endpoints": (members[0].endpoint,)}
        async with running_coordinator(tmp_path, **settings) as member:
            await put_all(member)
        async with running_coordinator(tmp_path, master_key__source=key_file(tmp_path / "key"), **settings) as member:
            client = member.store._engine._client

            async def in_etcd() -> set[bytes]:
                values = set()
                for revision in range(1, (await client.range(b"/")).header.revision + 1):
                    with contextlib.suppress(Compacted):
                        values |= {kv.value for kv in (await client.range(b"\0", b"\0", revision=revision)).kvs}
                return opened(member.config.data_dir, keys_in=values, data_in=values)

            assert await in_etcd() == set(VALUES.values())
            await call(member, "MigrateMasterKey")
            await settled(member)
            assert await in_etcd() == set()
            assert "etcdctl defrag" in (await call(member, "GetMasterKeyInfo")).remaining_copies[0]
        async with running_coordinator(tmp_path, master_key__source=f"file:{tmp_path / 'key'}", **settings) as member:
            assert readable(member) == VALUES
