"""On-disk tables with the etcd engine: the size limit, a restored backup, and an etcd that was rolled back."""

import asyncio
import contextlib
import functools
import shutil

import pytest

from cloudless.aio.clock import SystemClock
from cloudless.config import EtcdConfig, StoreConfig
from cloudless.coordinator.etcd.consistency_check import REVISION_GAP, FabricIdentity
from cloudless.coordinator.etcd.engine import open_etcd
from cloudless.coordinator.store.store import Store
from cloudless.errors import Corrupt
from cloudless.testing.fakes.journal import LINES, JournalMachine, Write, verified_count
from cloudless.testing.fixtures.etcd import running_etcd, shared_etcd

pytestmark = pytest.mark.xdist_group("etcd")


@pytest.fixture
async def stores(tmp_path, request):
    async with contextlib.AsyncExitStack() as stack:

        async def open_store(name, endpoint, *, begun=True, **settings):
            where = EtcdConfig(endpoints=(endpoint,), prefix=f"/{request.node.name}/", lease_ttl_ms=1000, **settings)
            store = await Store.open(
                tmp_path / name,
                machine=JournalMachine(),
                clock=SystemClock(),
                config=StoreConfig(engine="etcd", etcd=where, snapshot_entries=5),
                member=name,
                engine=functools.partial(open_etcd, fabric=FabricIdentity("ours", JournalMachine(), begun=begun)),
            )
            stack.push_async_callback(store.close)
            return store

        yield open_store


async def until_snapshot(store, text):
    """Writes until etcd has a snapshot."""
    async with asyncio.timeout(60):
        while store.status().first_index == 1:
            await store.propose(Write(text), actor="test")
            await asyncio.sleep(0.01)


async def lines(store):
    await store.read_barrier()
    await store.tables.read(verified_count)
    return [row[1] for row in await store.tables.read(lambda view: list(view.scan(LINES)))]


async def test_above_the_limit_a_new_coordinator_needs_a_copy_of_the_tables(tmp_path, stores):
    one = await stores("c1", shared_etcd(), begun=False, tables_limit_bytes=1)
    await until_snapshot(one, "a")
    expected = await lines(one)
    await one.close()
    with pytest.raises(Corrupt, match=r"missing or empty.*copy from another, stopped coordinator"):
        await stores("c2", shared_etcd())
    shutil.copytree(tmp_path / "c1" / "tables", tmp_path / "c2" / "tables")
    assert await lines(await stores("c2", shared_etcd())) == expected


async def test_a_restored_directory_gives_its_tables_to_etcd(tmp_path, stores):
    config = StoreConfig(snapshot_entries=1)
    local = await Store.open(tmp_path / "c1", machine=JournalMachine(), clock=SystemClock(), config=config)
    await local.propose(Write("old", 3), actor="test")
    await local.close()
    shutil.rmtree(tmp_path / "c1" / "wal")  # leaves a snapshot and the tables, as a restore does
    one = await stores("c1", shared_etcd(), begun=False)
    await one.propose(Write("new"), actor="test")
    assert await lines(await stores("c2", shared_etcd())) == await lines(one) == ["old", "old", "old", "new"]


async def test_after_a_rollback_no_member_keeps_rows_of_the_lost_entries(tmp_path, stores):
    with running_etcd(tmp_path / "own") as (etcd,):

        async def restart(copy_from, copy_to):
            await asyncio.to_thread(etcd.kill)
            shutil.rmtree(copy_to, ignore_errors=True)
            shutil.copytree(copy_from, copy_to)
            await asyncio.to_thread(etcd.start)
            await asyncio.to_thread(etcd.wait_ready)

        one = await stores("c1", etcd.endpoint, begun=False)
        await until_snapshot(one, "kept")
        await one.propose(Write("kept, after the snapshot"), actor="test")
        kept = await lines(one)
        await one.close()
        await restart(etcd.directory / "data", tmp_path / "yesterday")
        for name in ("c1", "c2"):
            store = await stores(name, etcd.endpoint)
            await store.propose(Write("lost"), actor="test")
            await store.close()
        await restart(tmp_path / "yesterday", etcd.directory / "data")
        (tmp_path / "c1" / "etcd.json").unlink()  # as if it was killed before it noted its index
        one, two = await stores("c1", etcd.endpoint), await stores("c2", etcd.endpoint)
        await two.propose(Write("new"), actor="test")
        assert two.snapshot.index > REVISION_GAP
        assert await lines(one) == await lines(two) == [*kept, "new"]
        await one.close()
        await two.close()
