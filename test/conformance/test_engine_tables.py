"""On-disk tables on every engine: crashes, catching up by snapshot, back-pressure and a full disk."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable
from pathlib import Path
from typing import Any

import pytest

from cloudless.coordinator.etcd import engine as etcd_engine
from cloudless.coordinator.tables import tables
from cloudless.coordinator.tables.file import TableFile
from cloudless.errors import DiskFull
from cloudless.testing import engines
from cloudless.testing.engines import Cluster, EngineKind
from cloudless.testing.fakes.journal import JournalMachine, Write, verified_count

SETTINGS = {"snapshot_entries": 10, "segment_bytes": 512}
TABLES = Path("/data/tables")


def on(*names: str) -> Any:
    return pytest.mark.parametrize("kind", [k for k in engines.KINDS if k.name in names], ids=lambda kind: kind.name)


def run(kind: EngineKind, directory: Path, test: Callable[[Cluster], Awaitable[None]]) -> None:
    async def with_tables(cluster: Cluster) -> None:
        cluster.machine = JournalMachine  # type: ignore[assignment]
        await cluster.start(**SETTINGS)
        await test(cluster)

    engines.conformance(kind, with_tables, directory)


async def write(store: Any, entries: int, *, count: int = 1) -> None:
    for number in range(entries):
        await store.propose(Write(f"line {number} " * 10, count), actor="test")


async def agree(cluster: Cluster) -> int:
    """Every member has an unbroken chain with as many lines as its state has counted; returns how many."""
    counts = set()
    stores: Any = cluster.stores
    for store in stores.values():
        await store.read_barrier()
        counts |= {await store.tables.read(verified_count), store.snapshot.state.written}
    (count,) = counts
    return int(count)


@on("single", "raft-1", "raft-3", "etcd-1")
def test_rows_survive_power_cuts_between_snapshots(kind: EngineKind, tmp_path: Path) -> None:
    async def test(cluster: Cluster) -> None:
        for number in range(1, 4 if kind.local else 2):
            await write(await cluster.leader(), 37)
            cluster.crash()
            await cluster.start()
            assert await agree(cluster) == 37 * number

    run(kind, tmp_path, test)


@on("raft-3", "etcd-3")
def test_a_member_catches_up_by_snapshot(kind: EngineKind, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(etcd_engine, "TRAILING_ENTRIES", 0)
    replaced: list[int] = []
    replace = TableFile.replace
    monkeypatch.setattr(TableFile, "replace", lambda file, copy: (replace(file, copy), replaced.append(file.index)))

    async def test(cluster: Cluster) -> None:
        leader = await cluster.leader()
        await write(leader, 3)
        away = next(member for member, store in cluster.stores.items() if store is not leader)
        await cluster.stop(away)
        behind, written = leader.snapshot.index, 3
        await leader.propose(Write("long" * 250, 1200), actor="test")  # several chunks, and several parts in etcd
        while leader.status().first_index <= behind + 2:
            await write(leader, 1)
            written += 1
        await cluster.start()
        assert await agree(cluster) >= written + 1200
        assert replaced
        cluster.crash(away)
        await write(await cluster.start(), 1)
        assert await agree(cluster) >= written + 1201
        if kind.local:  # the leader keeps its copy for a while
            await asyncio.sleep(120)
            assert {disk.list_names(TABLES) for disk in cluster.disks.values()} == {("tables.db",)}

    run(kind, tmp_path, test)


@on("single", "raft-3")
def test_the_queue_is_bounded_and_drains_once_the_disk_has_room(
    kind: EngineKind, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(tables, "QUEUE_BYTES_MAX", 3000)

    async def test(cluster: Cluster) -> None:
        leader = await cluster.leader()
        slow: Any = (cluster.others(leader) or [leader])[0]

        def full(*_: Any, **__: Any) -> None:
            raise DiskFull("no room for the tables")

        with monkeypatch.context() as patch:
            patch.setattr(slow.tables.file, "write", full)
            await write(leader, 9)  # of 330 bytes each
            await cluster.until(lambda: slow.tables.congested)
            if slow is not leader:
                await write(leader, 5)
                await asyncio.sleep(1)
            assert slow.snapshot.state.written == 9
            with pytest.raises(DiskFull):
                await slow.propose(Write("refused"), actor="test")
            with pytest.raises(DiskFull):
                await slow.tables.read(verified_count)
        await cluster.until(lambda: not slow.tables.congested)
        await write(slow, 1)
        assert await agree(cluster) == (10 if slow is leader else 15)

    run(kind, tmp_path, test)
