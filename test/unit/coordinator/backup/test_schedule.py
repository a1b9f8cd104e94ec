"""Scheduled backups: their timing, names and retention."""

from __future__ import annotations

import asyncio
import contextlib
import shutil
import stat
from collections import namedtuple
from collections.abc import AsyncIterator, Callable, Iterator
from pathlib import Path
from typing import Any

import pytest
from prometheus_client import REGISTRY

from cloudless.aio.clock import SystemClock
from cloudless.backups.control_plane import file_format as backup
from cloudless.config import BackupConfig, CoordinatorConfig, StoreConfig
from cloudless.coordinator.backup import schedule
from cloudless.coordinator.backup.directory import BackupDirectory
from cloudless.coordinator.backup.schedule import ScheduledBackups
from cloudless.coordinator.cluster.join import read_identity
from cloudless.coordinator.core import commands as c
from cloudless.coordinator.core.state import State
from cloudless.coordinator.fsm.snapshot import state_hash
from cloudless.coordinator.store.store import Store
from cloudless.coordinator.wal.machine import FabricMachine
from cloudless.core.model import Role, RoleBinding, User
from cloudless.identity.ca import CertificateAuthority
from cloudless.identity.tokens import TokenSigner
from cloudless.testing import simloop
from cloudless.testing.simloop import SimClock, SimLoop

DOMAIN = "fabric.example"
HOUR_MS = 3_600_000
NOW_MS = SimClock.EPOCH_MS  # 2027-01-15 08:00:00 UTC
_Usage = namedtuple("_Usage", "total used free")


class _Founding(SystemClock):
    def now_ms(self) -> int:
        return NOW_MS - 30 * 24 * HOUR_MS


@pytest.fixture
def data_dir(tmp_path: Path) -> Path:
    """A coordinator's data directory, with an identity."""
    made = tmp_path / "data"
    CertificateAuthority.create(made / "ca", DOMAIN, _Founding())
    TokenSigner.create(made)
    return made


class Scheduled:
    """A coordinator's store and its schedule, on virtual time."""

    def __init__(self, loop: SimLoop, store: Store[State], data_dir: Path, settings: dict[str, Any]) -> None:
        self.store = store
        self.clock = SimClock(loop)
        config = CoordinatorConfig(data_dir=data_dir, backup=BackupConfig(**settings))
        self.backups = ScheduledBackups(config, store, lambda: read_identity(data_dir), self.clock)
        self.folder = data_dir / "backups"

    async def put(self, name: str) -> None:
        user = User(name, (RoleBinding(Role.VIEWER, "default"),))
        await self.store.propose(c.PutUser(user), actor="user/writer", request_id=f"put-{name}")

    def names(self) -> list[str]:
        return sorted(path.name for path in self.folder.iterdir()) if self.folder.exists() else []

    @contextlib.asynccontextmanager
    async def running(self) -> AsyncIterator[None]:
        """Runs the loop as a coordinator does. It must never exit on its own."""
        task = asyncio.create_task(self.backups.run())
        try:
            yield
            assert not task.done()
        finally:
            task.cancel()
            await asyncio.gather(task, return_exceptions=True)


def simulate(data_dir: Path, test: Callable[[Scheduled], Any], **settings: Any) -> None:
    async def main(loop: SimLoop) -> None:
        store: Store[State] = await Store.open(
            data_dir / "log",
            machine=FabricMachine(DOMAIN),
            clock=SimClock(loop),
            config=StoreConfig(engine="single"),
            member="c1",
        )
        try:
            await test(Scheduled(loop, store, data_dir, settings))
        finally:
            await store.close()

    simloop.run(main, limit_s=30 * 24 * 3600)


@pytest.mark.slow
def test_one_backup_is_made_per_interval_while_the_state_changes(data_dir: Path) -> None:
    async def test(c1: Scheduled) -> None:
        async with c1.running():
            await asyncio.sleep(3600)
            for number in range(4):
                await c1.put(f"u{number}")
                await asyncio.sleep(12 * 3600)
            assert c1.names() == [
                "fabric-20270115T080000Z-c1.backup",
                "fabric-20270115T200000Z-c1.backup",
                "fabric-20270116T080000Z-c1.backup",
                "fabric-20270116T200000Z-c1.backup",
                "fabric-20270117T080000Z-c1.backup",
            ]
            await asyncio.sleep(48 * 3600)
            assert len(c1.names()) == 5, "no backup is made while the state is unchanged"
            assert c1.clock.now_ms() - c1.backups.status.last_at_ms <= 12 * HOUR_MS, (
                "the newest backup still counts as current"
            )
        newest = c1.folder / c1.names()[-1]
        assert backup.verify(newest).state_hash == state_hash(c1.store.snapshot.state)
        assert stat.S_IMODE(newest.stat().st_mode) == 0o600
        assert stat.S_IMODE(c1.folder.stat().st_mode) == 0o700

    simulate(data_dir, test)


def test_changed_identity_triggers_a_backup(data_dir: Path) -> None:
    async def test(c1: Scheduled) -> None:
        async with c1.running():
            await asyncio.sleep(3600)
            (data_dir / "tokens.key").write_bytes(b"another")
            await asyncio.sleep(12 * 3600)
        assert len(c1.names()) == 2

    simulate(data_dir, test)


def test_an_older_state_is_not_backed_up_after_a_newer_one(data_dir: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """A coordinator that restarted without a leader has applied only its last snapshot."""

    async def test(c1: Scheduled) -> None:
        old = c1.store.snapshot
        await c1.put("u1")
        async with c1.running():
            await asyncio.sleep(3600)
            with monkeypatch.context() as patched:
                patched.setattr(Store, "snapshot", old)
                patched.setattr(Store, "leader_id", "")
                await asyncio.sleep(24 * 3600)
                assert len(c1.names()) == 1
                patched.setattr(Store, "leader_id", "c1")
                await asyncio.sleep(12 * 3600)
                assert len(c1.names()) == 2, "a backup is made once a leader is known"

    simulate(data_dir, test)


def test_a_damaged_newest_backup_is_replaced(data_dir: Path) -> None:
    async def test(c1: Scheduled) -> None:
        async with c1.running():
            await asyncio.sleep(3600)
            (first,) = c1.names()
            (c1.folder / first).write_bytes((c1.folder / first).read_bytes()[:-1])
            await asyncio.sleep(12 * 3600)
        assert len(c1.names()) == 2

    simulate(data_dir, test)


def test_restarts_cause_no_extra_backups(data_dir: Path) -> None:
    async def test(c1: Scheduled) -> None:
        for number in range(10):
            await c1.put(f"u{number}")
            again = ScheduledBackups(
                CoordinatorConfig(data_dir=data_dir), c1.store, lambda: read_identity(data_dir), c1.clock
            )
            task = asyncio.create_task(again.run())
            await asyncio.sleep(3600)
            task.cancel()
            await asyncio.gather(task, return_exceptions=True)
        assert c1.names() == ["fabric-20270115T080000Z-c1.backup"]
        assert again.status.last_at_ms == NOW_MS

    simulate(data_dir, test)


def test_only_old_backups_are_deleted_once_a_new_one_is_complete(data_dir: Path) -> None:
    strangers = {
        "fabric-20200101T000000Z-c2.backup",  # of another coordinator
        "fabric-20200101T000000Z-c1.backup.gpg",
        "fabric-20201399T000000Z-c1.backup",  # not a valid date
        ".fabric-20200101T000000Z-c2.backup.abcd1234",
        "before-the-move.backup",
        "fabric-20260101T000000Z-c1.backup",  # from an earlier fabric in the same directory
    }

    async def test(c1: Scheduled) -> None:
        c1.folder.mkdir(mode=0o700)
        for name in (*strangers, ".fabric-20200101T000000Z-c1.backup.abcd1234", "fabric-20270101T000000Z-c1.backup"):
            (c1.folder / name).write_bytes(b"x")
        async with c1.running():
            for day in range(5):
                await c1.put(f"u{day}")
                await asyncio.sleep(12 * 3600)
        assert set(c1.names()) - strangers == {"fabric-20270116T200000Z-c1.backup", "fabric-20270117T080000Z-c1.backup"}
        assert strangers <= set(c1.names())

    simulate(data_dir, test, keep=2)


def test_a_wrong_clock_neither_stops_nor_multiplies_backups(data_dir: Path) -> None:
    async def test(c1: Scheduled) -> None:
        c1.folder.mkdir(mode=0o700)
        (c1.folder / "fabric-20380101T000000Z-c1.backup").write_bytes(b"x")
        async with c1.running():
            await asyncio.sleep(3600)
            assert len(c1.names()) == 2
            c1.clock.skew_ms = -1000 * 24 * HOUR_MS
            for day in range(4):
                await c1.put(f"u{day}")
                await asyncio.sleep(12 * 3600)
            assert c1.clock.now_ms() - c1.backups.status.last_at_ms <= 12 * HOUR_MS
        names = c1.names()
        assert len(names) == 3
        assert names[0].startswith("fabric-202404")
        assert backup.verify(c1.folder / names[0]).trust_domain == DOMAIN, "the newest backup is kept"

    simulate(data_dir, test, keep=3)


def counted(result: str) -> float:
    return REGISTRY.get_sample_value("cloudless_backup_scheduled_total", {"result": result}) or 0.0


def test_lack_of_space_is_reported_and_retried(data_dir: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    free = {"bytes": 2 * 10**9}
    monkeypatch.setattr(shutil, "disk_usage", lambda _: _Usage(10**12, 0, free["bytes"]))

    async def test(c1: Scheduled) -> None:
        before = counted("failed")
        async with c1.running():
            await asyncio.sleep(3600)
            assert c1.names() == []
            assert "the remaining space is reserved for the log" in c1.backups.status.failure
            assert (c1.backups.status.last_at_ms, counted("failed") - before) == (0, 6)
            free["bytes"] = 3 * 10**9
            await asyncio.sleep(3600)
            assert len(c1.names()) == 1
            assert c1.backups.status.failure == ""

    simulate(data_dir, test)


def test_an_error_does_not_stop_the_schedule_and_leaves_no_file(
    data_dir: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The disk fills while the second backup is being written."""
    write = backup.BackupWriter.write

    def full(self: backup.BackupWriter, piece: bytes) -> None:
        write(self, piece[:10])
        raise OSError(28, "No space left on device")

    async def test(c1: Scheduled) -> None:
        async with c1.running():
            await asyncio.sleep(3600)
            first = c1.names()
            await c1.put("later")
            monkeypatch.setattr(backup.BackupWriter, "write", full)
            await asyncio.sleep(24 * 3600)
            assert c1.names() == first, "no partial file remains, and the old backup is kept"
            assert "No space left" in c1.backups.status.failure
            monkeypatch.undo()
            await asyncio.sleep(3600)
            assert len(c1.names()) == 1
            assert c1.names() != first

    simulate(data_dir, test, keep=1)


def test_no_backups_are_made_when_disabled(data_dir: Path) -> None:
    async def test(c1: Scheduled) -> None:
        async with c1.running():
            await asyncio.sleep(48 * 3600)
        assert not c1.folder.exists()
        assert c1.backups.status == schedule.BackupStatus()

    simulate(data_dir, test, interval_ms=0)


def test_backups_go_to_the_configured_directory(data_dir: Path, tmp_path: Path) -> None:
    async def test(c1: Scheduled) -> None:
        async with c1.running():
            await asyncio.sleep(3600)

    simulate(data_dir, test, directory=tmp_path / "disk" / "cloudless")
    assert len(list((tmp_path / "disk" / "cloudless").iterdir())) == 1
    assert not (data_dir / "backups").exists()


def test_work_interrupted_by_a_stop_leaves_no_files(tmp_path: Path) -> None:
    written: list[bytes] = []

    def pieces() -> Iterator[bytes]:
        for piece in (b"one", b"two"):
            written.append(piece)
            yield piece

    folder = BackupDirectory(tmp_path / "backups", "c1", keep=1, ahead_ms=HOUR_MS)
    with pytest.raises(InterruptedError):
        folder.write(pieces(), size_bytes=6, now_ms=NOW_MS, stopped=lambda: len(written) > 1)
    assert list(folder.directory.iterdir()) == []
