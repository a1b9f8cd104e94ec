"""Scheduled backups in an external bucket, and `cluster fetch-backup`."""

from __future__ import annotations

import asyncio
import contextlib
import dataclasses
import json
import os
import random
import subprocess
import sys
from collections.abc import AsyncIterator, Iterator
from functools import partial
from pathlib import Path
from typing import Any

import pytest

from cloudless.aio.clock import SystemClock
from cloudless.backups.control_plane import file_format as backup
from cloudless.backups.control_plane import remote as remote_backup
from cloudless.config import BackupConfig, BackupS3Config, CoordinatorConfig, StoreConfig
from cloudless.coordinator.backup import upload
from cloudless.coordinator.backup.directory import RESTORED_FILE
from cloudless.coordinator.backup.restore import restore
from cloudless.coordinator.backup.schedule import ScheduledBackups
from cloudless.coordinator.cluster.join import read_identity
from cloudless.coordinator.storage.repair.state import RequestMaintenance
from cloudless.coordinator.store.store import Store
from cloudless.coordinator.wal.machine import FabricMachine
from cloudless.errors import CloudlessError, Corrupt, InvalidArgument
from cloudless.identity.ca import CertificateAuthority
from cloudless.identity.tokens import TokenSigner
from cloudless.s3.endpoint import PART_BYTES, S3Directory
from cloudless.testing import waiting
from cloudless.testing.fakes import s3

pytestmark = pytest.mark.timeout(300)

PASSWORD = "correct horse battery staple"
KEYS = f"export AWS_ACCESS_KEY_ID={s3.KEY_ID}\nAWS_SECRET_ACCESS_KEY={s3.SECRET_KEY}\n"
GOLDEN = Path(__file__).parents[3] / "golden/backups/v1.enc"


class _In2019(SystemClock):
    """Retention spares the backups that are older than the fabric, and these tests name theirs after 2020."""

    def now_ms(self) -> int:
        return 1_575_000_000_000


@pytest.fixture
def objects() -> s3.MemoryObjects:
    return s3.MemoryObjects()


@pytest.fixture
def settings(tmp_path: Path, objects: s3.MemoryObjects) -> Iterator[BackupS3Config]:
    (file := tmp_path / "s3.env").write_text(f"{KEYS}PASSWORD='{PASSWORD}'\n")
    with s3.served(objects) as location:
        yield BackupS3Config(location.endpoint, location.bucket, "home", credentials_file=file, keep=2)


@contextlib.asynccontextmanager
async def coordinator(
    data_dir: Path, settings: BackupS3Config, first: Any = None
) -> AsyncIterator[tuple[ScheduledBackups, Store[Any]]]:
    clock = SystemClock()
    if not (data_dir / "ca").exists():
        CertificateAuthority.create(data_dir / "ca", "fabric.example", _In2019())
        TokenSigner.create(data_dir)
    machine, engine = FabricMachine("fabric.example"), StoreConfig(engine="single")
    store = await Store.open(data_dir / "log", machine=machine, clock=clock, config=engine, member="c1")
    if first is not None:
        await store.propose(first, actor="user/test")
    config = CoordinatorConfig(data_dir=data_dir, backup=BackupConfig(s3=settings))
    backups = ScheduledBackups(config, store, lambda: read_identity(data_dir), clock)
    running = asyncio.ensure_future(backups.run())
    try:
        yield backups, store
    finally:
        running.cancel()
        await asyncio.wait([running])
        await store.close()


eventually = partial(waiting.eventually, timeout_s=120)


def fetch(settings: BackupS3Config, *arguments: object) -> subprocess.CompletedProcess[str]:
    command = [Path(sys.executable).with_name("cloudlessctl"), "cluster", "fetch-backup", "s3://backups/home"]
    flags = ["--endpoint", settings.endpoint, "--credentials-file", settings.credentials_file]
    return subprocess.run([*command, *map(str, arguments), *flags], capture_output=True, text=True, check=False)


@pytest.mark.slow
def test_a_backup_is_uploaded_encrypted_after_a_failure_and_is_fetched(
    tmp_path: Path, objects: s3.MemoryObjects, settings: BackupS3Config, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(upload, "RETRY_DELAY_S_MIN", 0.05)
    oldest, *staying = (
        f"home/fabric-2020010{day}T000000Z-{who}.backup.enc" for day, who in ((2, "c1"), (3, "c1"), (1, "c2"))
    )
    objects.stored = dict.fromkeys([oldest, *staying], b"old")
    good = settings.credentials_file.read_text()
    settings.credentials_file.write_text(good.replace(s3.KEY_ID, "revoked"))

    async def run() -> None:
        async with coordinator(tmp_path / "data", settings) as (backups, store):
            await eventually(lambda: list(store.snapshot.state.events))
            assert [event.type for event in store.snapshot.state.events] == ["cluster.backup_upload_failed"]
            assert "not uploaded: cannot list" in backups.status.failure
            assert "InvalidAccessKeyId" in backups.status.failure
            assert oldest in objects.stored
            assert [copy.place for copy in backups.status.copies] == ["disk"]
            (new := tmp_path / "new.env").write_text(good)
            new.replace(settings.credentials_file)
            await eventually(lambda: not backups.status.failure)
            assert [copy.place for copy in backups.status.copies] == ["disk", "bucket"]

    asyncio.run(run())
    (local,) = (tmp_path / "data/backups").iterdir()
    assert sorted(objects.stored) == sorted([*staying, f"home/{local.name}.enc"])
    assert b"PRIVATE KEY" in local.read_bytes()
    assert not any(word in objects.stored[f"home/{local.name}.enc"] for word in (b"PRIVATE KEY", b"fabric.example"))

    assert len(json.loads(fetch(settings, "-o", "json").stdout)["items"]) == 3
    assert fetch(settings, tmp_path / "fetched").returncode == 0
    assert (tmp_path / "fetched").read_bytes() == local.read_bytes()
    assert backup.verify(tmp_path / "fetched").trust_domain == "fabric.example"

    settings.credentials_file.write_text(good.replace("horse", "house"))
    assert "the password is wrong" in fetch(settings, tmp_path / "refused").stderr
    assert not list(tmp_path.glob("*refused*"))


@pytest.mark.parametrize("size", [0, 2**20, 2 * 2**20 + 1])
def test_an_altered_or_truncated_object_is_refused(size: int) -> None:
    data = random.Random(size).randbytes(size)
    header, *blocks = remote_backup.encrypt([data[:5], data[5:]], PASSWORD)
    assert b"".join(remote_backup.decrypt([header[:3], header[3:], *blocks], PASSWORD)) == data
    for damaged in ([header, *blocks[:-1]], [header, blocks[-1], *blocks], [b"<html>"]):
        with pytest.raises(Corrupt):
            list(remote_backup.decrypt(damaged, PASSWORD))


@pytest.mark.slow
@pytest.mark.parametrize("resumed", [False, True])
def test_retention_spares_the_backups_from_before_a_restore_until_it_is_accepted(
    tmp_path: Path, objects: s3.MemoryObjects, settings: BackupS3Config, resumed: bool
) -> None:
    data_dir, later = tmp_path / "restored", [f"fabric-202001{day:02}T000000Z-c1.backup" for day in range(1, 20)]
    objects.stored = {f"home/{name}.enc": b"newer than the restored one" for name in later}

    async def run() -> None:
        async with coordinator(tmp_path / "lost", BackupS3Config()) as (backups, _):
            await eventually(lambda: backups.status.last_at_ms)
        (data_dir / "backups").mkdir(parents=True)
        restore(next((tmp_path / "lost/backups").iterdir()), data_dir, coordinator_id="c1")
        os.utime(data_dir / RESTORED_FILE, (1_600_000_000, 1_600_000_000))
        for name in later:
            (data_dir / "backups" / name).write_bytes(b"newer than the restored one")
        uploaded = upload.UPLOADS.labels("uploaded")._value.get
        before = uploaded()
        async with coordinator(data_dir, settings, first=RequestMaintenance(resume=resumed)):
            await eventually(
                lambda: uploaded() >= before + 1 and any("fabric-2020" not in each for each in objects.stored)
            )

    asyncio.run(run())
    assert [f"home/{later[0]}.enc" in objects.stored, (data_dir / "backups" / later[0]).exists()] == [not resumed] * 2


def test_format_1_is_read() -> None:
    assert b"".join(remote_backup.decrypt([GOLDEN.read_bytes()], PASSWORD)) == b"a backup"


def test_a_large_object_is_uploaded_in_parts_whatever_the_environment(
    objects: s3.MemoryObjects, monkeypatch: pytest.MonkeyPatch
) -> None:
    for name in ("AWS_PROFILE", "AWS_CA_BUNDLE", "AWS_ACCESS_KEY_ID", "AWS_SESSION_TOKEN"):
        monkeypatch.setenv(name, "nonexistent")
    data = random.Random(0).randbytes(PART_BYTES + 5)
    with s3.served(objects) as location, contextlib.closing(S3Directory(location)) as bucket:
        bucket.upload("large", [data[:100], data[100:]])
        assert bucket.get("large", offset=PART_BYTES, bytes_max=5) == data[-5:]
        with pytest.raises(CloudlessError, match="create the bucket"):
            S3Directory(dataclasses.replace(location, bucket="other")).sizes()
    assert objects.stored == {"large": data}


@pytest.mark.parametrize(
    ("text", "cause"),
    [
        (KEYS, "lacks PASSWORD"),
        (f"{KEYS}[other]\naws_access_key_id = hunter2", "line 4 .* a second time"),
        (f"{KEYS}PASSWORD=hunter2", "at least 16 characters"),
        (f"{KEYS}PASSWORD=hunter2 hunter2 hunter2", "line 3 .* one value"),
        (f"{KEYS}PASSWORD='hunter2hunter2hunter2", "line 3 .* one value"),
    ],
)
def test_a_bad_credentials_file_is_explained_and_not_quoted(tmp_path: Path, text: str, cause: str) -> None:
    (file := tmp_path / "s3.env").write_text(text)
    with pytest.raises(InvalidArgument, match=cause) as raised:
        remote_backup.destination(endpoint="", bucket="", prefix="", region="", credentials_file=file, ca_file=None)
    assert "hunter2" not in str(raised.value)


@pytest.mark.parametrize(
    "text",
    [
        "\ufeffAWS_ACCESS_KEY_ID=id\r\nAWS_SECRET_ACCESS_KEY=a/b+c=\r\nPASSWORD='{}'\r\n",
        '[default]\naws_access_key_id = id\naws_secret_access_key = a/b+c=\nPASSWORD = "{}"',
        "export  AWS_ACCESS_KEY_ID=id # it's ours\nexport\tAWS_SECRET_ACCESS_KEY=a/b+c=\nPASSWORD='{}'\n#PASSWORD=x",
        "AWS_ACCESS_KEY_ID=id\nAWS_SECRET_ACCESS_KEY=a/b+c=\nPASSWORD=correct#horse' #battery'\\ staple # new",
    ],
)
def test_a_credentials_file_is_read_as_people_type_it(tmp_path: Path, text: str) -> None:
    (file := tmp_path / "s3.env").write_bytes(text.format(password := "correct#horse #battery staple").encode())
    to = remote_backup.destination(endpoint="", bucket="", prefix="", region="", credentials_file=file, ca_file=None)
    assert (to.location.access_key_id, to.location.secret_access_key, to.password) == ("id", "a/b+c=", password)


def test_incomplete_settings_are_refused(settings: BackupS3Config) -> None:
    with pytest.raises(InvalidArgument, match=r"needs backup\.s3\.endpoint and backup\.s3\.credentials_file"):
        upload.check_settings(BackupConfig(s3=BackupS3Config(bucket="backups")))
    with pytest.raises(InvalidArgument, match="interval is 0"):
        upload.check_settings(BackupConfig(interval_ms=0, s3=settings))
