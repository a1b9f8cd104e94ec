"""The on-disk tables of a store with the single engine."""

from __future__ import annotations

import asyncio
import errno
import shutil
from pathlib import Path

import pytest
import uvloop

from cloudless.aio.clock import SystemClock
from cloudless.config import StoreConfig
from cloudless.coordinator.store.store import Store
from cloudless.coordinator.tables import tables
from cloudless.coordinator.tables.database import OsDatabase
from cloudless.errors import Corrupt, DeadlineExceeded, DiskFull
from cloudless.testing.fakes.journal import Journal, JournalMachine, Write, verified_count

CONFIG = StoreConfig(snapshot_entries=10, segment_bytes=512)


async def opened(directory: Path) -> Store[Journal]:
    return await Store.open(directory, machine=JournalMachine(), clock=SystemClock(), config=CONFIG)


async def write(store: Store[Journal], entries: int) -> None:
    for number in range(entries):
        await store.propose(Write(f"line {number}"), actor="test")
        if (snapshotting := store._snapshot_writer.task) is not None:
            await snapshotting


async def test_a_query_sees_every_acknowledged_write(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(tables, "BATCH_DELAY_S", 3600)
    store = await opened(tmp_path)
    assert await store.tables.read(verified_count) == 0
    assert not (tmp_path / "tables").exists()

    async def client() -> None:
        for _ in range(10):
            result = await store.propose(Write("a"), actor="test")
            assert await store.tables.read(verified_count) >= result.revision

    await asyncio.gather(*(client() for _ in range(4)))
    await store.close()
    store = await opened(tmp_path)
    assert await store.tables.read(verified_count) == 40
    await store.close()


async def test_a_missing_file_is_rebuilt_while_the_log_is_complete(tmp_path: Path) -> None:
    store = await opened(tmp_path)
    await write(store, 15)
    await store.close()
    shutil.rmtree(tmp_path / "tables")
    store = await opened(tmp_path)
    assert await store.tables.read(verified_count) == 15
    await write(store, 50)
    await store.close()
    (tmp_path / "tables").rename(tmp_path / "kept")
    with pytest.raises(Corrupt, match=r"tables\.db is missing or empty.*restore a backup"):
        await opened(tmp_path)
    (tmp_path / "kept").rename(tmp_path / "tables")
    store = await opened(tmp_path)
    assert await store.tables.read(verified_count) == 65
    await store.close()


async def test_a_start_on_a_full_disk_serves_the_state_and_later_the_tables(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    store = await opened(tmp_path)
    await write(store, 50)
    await store.close()

    def full(*_: object) -> None:  # SQLite cannot create its shared memory file
        raise OSError(errno.ENOSPC, "No space left on device")

    with monkeypatch.context() as patch:
        patch.setattr(OsDatabase, "__init__", full)
        store = await opened(tmp_path)
        assert store.snapshot.state.written == 50
        with pytest.raises(DiskFull, match="free space"):
            await store.tables.read(verified_count)
    assert await store.tables.read(verified_count) == 50
    await store.close()


async def test_a_query_without_end_is_stopped(tmp_path: Path) -> None:
    store = await opened(tmp_path)
    await write(store, 1)
    endless = "WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n) SELECT max(i) FROM n"
    with pytest.raises(DeadlineExceeded):
        await store.tables.read(lambda view: view.query(endless), timeout_s=0.01)
    await store.close()


def test_concurrent_queries_wait_for_one_write_on_uvloop(tmp_path):
    async def main():
        store = await opened(tmp_path)
        try:
            for count in (1, 2):
                await store.propose(Write("line"), actor="test")
                assert await asyncio.gather(*(store.tables.read(verified_count) for _ in range(3))) == [count] * 3
        finally:
            await store.close()

    uvloop.run(main())
