"""On-disk tables in backups, restores and quorum recovery, and the last resort for a damaged file."""

from __future__ import annotations

import asyncio
import contextlib
import dataclasses
import shutil
import sqlite3
from collections.abc import AsyncIterator
from pathlib import Path
from typing import Any

import pytest

from cloudless.aio.clock import SystemClock
from cloudless.backups.control_plane import file_format as backup
from cloudless.backups.control_plane import recovery
from cloudless.backups.control_plane.file_format import BackupWriter
from cloudless.config import CoordinatorConfig, StoreConfig
from cloudless.coordinator.backup import restore
from cloudless.coordinator.backup.create import Backups
from cloudless.coordinator.cluster.join import read_identity
from cloudless.coordinator.core import commands as c
from cloudless.coordinator.core import schemas
from cloudless.coordinator.core.disk_table import AppendRow
from cloudless.coordinator.core.state import State
from cloudless.coordinator.fsm import registry
from cloudless.coordinator.store.store import Store
from cloudless.coordinator.tables import offline
from cloudless.coordinator.wal.files import OsFilesystem
from cloudless.coordinator.wal.machine import FabricMachine
from cloudless.core.model import Role, RoleBinding, User
from cloudless.errors import Corrupt, DiskFull
from cloudless.identity.ca import CertificateAuthority
from cloudless.identity.tokens import TokenSigner
from cloudless.testing.fakes.journal import LINES, verified_count

DOMAIN = "fabric.example"


@pytest.fixture
def lost(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """A data directory with an identity, of a fabric in which each `PutUser` appends a line."""
    declared = registry.COMMANDS[c.PutUser]

    def apply(t: Any, command: c.PutUser) -> Any:
        t.rows.append(AppendRow(LINES, command.user.name))
        return declared.apply(t, command)

    monkeypatch.setitem(registry.COMMANDS, c.PutUser, dataclasses.replace(declared, apply=apply))
    monkeypatch.setattr(registry, "DISK_TABLES", (*registry.DISK_TABLES, LINES))
    CertificateAuthority.create(tmp_path / "lost" / "ca", DOMAIN, SystemClock())
    TokenSigner.create(tmp_path / "lost")
    return tmp_path / "lost"


@contextlib.asynccontextmanager
async def opened(data_dir: Path) -> AsyncIterator[Store[State]]:
    config = StoreConfig(engine="single", snapshot_entries=10, segment_bytes=1024)
    store = await Store.open(data_dir / "log", machine=FabricMachine(DOMAIN), clock=SystemClock(), config=config)
    try:
        yield store
    finally:
        await store.close()


async def put(store: Store[State], count: int) -> None:
    for _ in range(count):
        await store.propose(c.PutUser(User("u", (RoleBinding(Role.VIEWER, "n"),))), actor="user/writer")
        if (snapshotting := store._snapshot_writer.task) is not None:
            await snapshotting


async def save(store: Store[State], data_dir: Path, path: Path, *, with_tables: bool = True) -> backup.BackupInfo:
    async with Backups(store, lambda: read_identity(data_dir), SystemClock()).take(with_tables=with_tables) as made:
        with BackupWriter(path) as writer:
            async for piece in made.pieces:
                writer.write(piece)
            writer.finish()
    assert path.stat().st_size == made.total_bytes
    return made.info


def restored(path: Path, data_dir: Path) -> Path:
    backup.place(path, data_dir)
    assert restore.restore_if_asked(CoordinatorConfig(data_dir=data_dir)) is not None
    return data_dir


def files(data_dir: Path) -> list[str]:
    return sorted(path.name for path in (data_dir / "log" / "tables").iterdir())


def damage(data_dir: Path) -> None:
    """The root page of every table and index, except that of the log index."""
    path = data_dir / "log" / "tables" / "tables.db"
    with contextlib.closing(sqlite3.connect(path)) as connection:
        pages = connection.execute("SELECT rootpage FROM sqlite_master WHERE name != '_log'").fetchall()
    data = bytearray(path.read_bytes())
    for (page,) in pages:
        data[(page - 1) * 4096 : page * 4096] = b"\xff" * 4096
    path.write_bytes(data)


async def test_a_backup_under_load_has_the_rows_of_its_entry(lost: Path, tmp_path: Path) -> None:
    async with opened(lost) as store:
        await put(store, 1)
        writers = asyncio.gather(*(put(store, 30) for _ in range(4)))
        infos = [await save(store, lost, tmp_path / f"{number}.backup") for number in range(3)]
        await writers
    assert files(lost) == ["tables.db"]
    for number, info in enumerate(infos):
        async with opened(restored(tmp_path / f"{number}.backup", tmp_path / str(number))) as store:
            assert await store.tables.read(verified_count) == info.index
            await put(store, 1)
            assert await store.tables.read(verified_count) == info.index + 1


async def test_an_earlier_client_gets_format_1_which_restores_without_rows(lost: Path, tmp_path: Path) -> None:
    async with opened(lost) as store:
        await put(store, 3)
        await save(store, lost, tmp_path / "old.backup", with_tables=False)
    assert (tmp_path / "old.backup").read_bytes().startswith(b"CLBACKUP\1\0\0\0")
    async with opened(restored(tmp_path / "old.backup", tmp_path / "new")) as store:
        assert "u" in store.snapshot.state.users
        await put(store, 1)
        assert await store.tables.read(verified_count) == 1


async def test_quorum_recovery_replays_the_rows_that_the_file_lacks(lost: Path, tmp_path: Path) -> None:
    async with opened(lost) as store:
        await put(store, 22)
    shutil.copytree(lost / "log" / "tables", tmp_path / "earlier")
    async with opened(lost) as store:
        await put(store, 5)
    shutil.rmtree(lost / "log" / "tables")
    recovery.ask(lost)
    with pytest.raises(Corrupt, match="missing or empty"):
        restore.restore_if_asked(CoordinatorConfig(data_dir=lost))
    shutil.copytree(tmp_path / "earlier", lost / "log" / "tables", dirs_exist_ok=True)
    assert restore.restore_if_asked(CoordinatorConfig(data_dir=lost)) is not None
    async with opened(lost) as store:
        assert await store.tables.read(verified_count) == 27
    assert files(lost / "before-recovery-27") == ["tables.db"]


async def test_a_backup_leaves_the_last_free_space_to_the_log(
    lost: Path, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    async with opened(lost) as store:
        await put(store, 1)
        monkeypatch.setattr(OsFilesystem, "free_bytes", lambda *_: 50 * 2**20)
        with pytest.raises(DiskFull, match="a copy of the table file needs 64 MiB"):
            await save(store, lost, tmp_path / "a.backup")
        await put(store, 1)
    assert files(lost) == ["tables.db"]


async def test_damage_is_reported_kept_out_of_backups_and_can_be_given_up(
    lost: Path, tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    async with opened(lost) as store:
        await put(store, 45)
    damage(lost)
    async with opened(lost) as store:
        for attempt in (store.tables.read(verified_count), save(store, lost, tmp_path / "a.backup")):
            with pytest.raises(Corrupt, match=r"tables\.db is damaged.*restore a backup"):
                await attempt
        await put(store, 1)
        assert (await store.wait_failed()).reason == "TablesDamaged"
        assert offline.main([str(lost / "log")]) == 1
        assert "in use" in capsys.readouterr().err
    assert offline.main([str(lost / "log")]) == 0
    assert "tables-damaged-" in capsys.readouterr().out
    async with opened(lost) as store:
        assert "u" in store.snapshot.state.users
        assert await store.tables.read(verified_count) == 6, "the entries after the snapshot"
        for name in ("c1", "c2"):
            await store.propose(c.AnnounceCoordinator(name, "1.0", schemas.SCHEMA, ()), actor=f"coordinator/{name}")
    assert offline.main([str(lost / "log")]) == 1
    assert "other coordinators" in capsys.readouterr().err
