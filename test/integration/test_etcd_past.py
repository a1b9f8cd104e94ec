"""A coordinator checks that the log in etcd is its fabric's and is not outdated. A real etcd is rolled back, emptied,
and shared by two fabrics."""

import asyncio
import contextlib
import functools
import shutil

import pytest

from cloudless.aio.clock import SystemClock
from cloudless.backups.control_plane import file_format as backup
from cloudless.config import EtcdConfig, StoreConfig
from cloudless.coordinator.core.commands import PutUser
from cloudless.coordinator.etcd.client import EtcdClient, after_prefix
from cloudless.coordinator.etcd.consistency_check import REVISION_GAP, FabricIdentity
from cloudless.coordinator.etcd.engine import open_etcd
from cloudless.coordinator.store.store import Store
from cloudless.coordinator.wal.machine import FabricMachine
from cloudless.core.model import Role, RoleBinding, User
from cloudless.errors import Corrupt, InvalidArgument
from cloudless.testing.coordinator import Cluster
from cloudless.testing.fixtures.etcd import running_etcd, shared_etcd
from cloudless.testing.waiting import eventually

pytestmark = pytest.mark.xdist_group("etcd")
MACHINE = FabricMachine("etcd.test")


@pytest.fixture
async def stores(tmp_path, request):
    """Opens stores of one fabric under a key prefix that is unique to this test, and closes them afterwards."""
    async with contextlib.AsyncExitStack() as stack:

        async def open_store(name, endpoint, *, begun=True, fabric="ours"):
            whose = FabricIdentity(fabric, MACHINE, begun=begun) if fabric else None
            where = EtcdConfig(endpoints=(endpoint,), prefix=f"/{request.node.name}/", lease_ttl_ms=1000)
            store = await Store.open(
                tmp_path / name,
                machine=MACHINE,
                clock=SystemClock(),
                config=StoreConfig(engine="etcd", etcd=where, snapshot_entries=10**9),
                member=name,
                engine=functools.partial(open_etcd, fabric=whose),
            )
            stack.push_async_callback(store.close)
            return store

        yield open_store


async def put(store, *names):
    for name in names:
        await store.propose(PutUser(User(name, (RoleBinding(Role.VIEWER, "ns"),))), actor="user/test")


async def restart(etcd, data=None):
    """Kills and restarts etcd, with this data if it is given."""
    await asyncio.to_thread(etcd.kill)
    if data is not None:
        shutil.rmtree(etcd.directory / "data")
        shutil.copytree(data, etcd.directory / "data")
    await asyncio.to_thread(etcd.start)
    await asyncio.to_thread(etcd.wait_ready)


async def test_after_etcd_rollback_revisions_continue_above_those_agents_saw(tmp_path, stores):
    """An agent ignores assignments of a lower revision than those that it has."""
    with running_etcd(tmp_path / "own") as (etcd,):
        one, two = await stores("c1", etcd.endpoint, begun=False), await stores("c2", etcd.endpoint)
        await put(one, "old")
        await asyncio.to_thread(etcd.kill)
        shutil.copytree(etcd.directory / "data", tmp_path / "yesterday")
        await restart(etcd)
        await put(one, *(f"new{number}" for number in range(20)))
        await two.read_barrier()
        seen = one.snapshot.index
        await restart(etcd, tmp_path / "yesterday")
        async with asyncio.timeout(60):
            assert isinstance(await one.wait_failed(), Corrupt)
            assert isinstance(await two.wait_failed(), Corrupt)
        await one.close()
        await two.close()

        stranger = await stores("c3", etcd.endpoint)  # a new member has no history, so it detects nothing
        assert stranger.snapshot.index < seen
        again = await stores("c1", etcd.endpoint)
        assert again.snapshot.index == seen + REVISION_GAP
        async with asyncio.timeout(60):
            assert await stranger.read_barrier() == again.snapshot.index, "it takes over the new beginning"
        await put(stranger, "today")
        other = await stores("c2", etcd.endpoint)
        for store in (again, stranger, other):
            await store.read_barrier()
            assert set(store.snapshot.state.users) == {"old", "today"}
            assert store.snapshot.index == seen + REVISION_GAP + 1
        for store in (again, stranger, other):
            await store.close()


async def test_empty_etcd_is_not_mistaken_for_a_new_fabric(stores, request):
    store = await stores("c1", shared_etcd(), begun=False)
    await put(store, "alice")
    await store.close()
    client = EtcdClient(EtcdConfig(endpoints=(shared_etcd(),)))
    prefix = f"/{request.node.name}/".encode()
    try:
        await client.delete(prefix, after_prefix(prefix))
        # c1 detects the loss from its marker, and c2 from its data directory.
        for member, begun in (("c1", False), ("c2", True)):
            with pytest.raises(Corrupt) as missing:
                await stores(member, shared_etcd(), begun=begun)
            assert missing.value.reason == "LogMissing"
            assert "store.etcd.prefix" in missing.value.remedy
        assert not (await client.range(prefix, after_prefix(prefix))).kvs
    finally:
        await client.close()


async def test_two_fabrics_do_not_share_a_log(stores):
    await put(await stores("c1", shared_etcd(), begun=False), "alice")
    with pytest.raises(InvalidArgument) as refused:
        await stores("other", shared_etcd(), begun=False, fabric="theirs")
    assert refused.value.reason == "WrongFabric"
    assert "store.etcd.prefix" in refused.value.remedy


async def test_log_of_an_earlier_version_gets_an_owner_record(stores):
    old = await stores("c1", shared_etcd(), fabric="")
    await put(old, "alice")
    await old.close()
    assert "alice" in (await stores("c1", shared_etcd())).snapshot.state.users
    with pytest.raises(InvalidArgument):
        await stores("other", shared_etcd(), begun=False, fabric="theirs")


async def test_coordinator_with_a_local_log_does_not_reinitialize_in_etcd(tmp_path, request):
    cluster = Cluster(tmp_path)
    try:
        first = await cluster.start("c1")
        await first.coordinator.wait_ready()
        await first.put_workload("web")
        await cluster.stop("c1")
        with pytest.raises(InvalidArgument) as refused:
            await cluster.start(
                "c1",
                store__engine="etcd",
                store__etcd__endpoints=(shared_etcd(),),
                store__etcd__prefix=f"/{request.node.name}/",
            )
        assert refused.value.reason == "WrongEngine"
        again = await cluster.start("c1")
        assert ("default", "web") in again.state.workloads
    finally:
        await cluster.close()


async def test_a_fabric_moves_from_raft_into_etcd_by_a_backup(tmp_path, request):
    in_etcd = {
        "store__engine": "etcd",
        "store__etcd__endpoints": (shared_etcd(),),
        "store__etcd__prefix": f"/{request.node.name}/",
    }
    old, new = Cluster(tmp_path / "old"), Cluster(tmp_path / "new", **in_etcd)
    try:
        first = await old.start("c1", backup__directory=tmp_path / "backups", backup__interval_ms=200)
        await first.coordinator.wait_ready()
        await first.put_workload("web")
        index = first.store.snapshot.index
        await eventually(lambda: newest(tmp_path / "backups", index), what="a backup")
        await old.stop("c1")

        for fabric in ("c1", "c6"):
            folder = new.directory / fabric
            backup.place(newest(tmp_path / "backups", index), folder)
        moved = await new.start("c1")
        assert ("default", "web") in moved.state.workloads
        assert moved.store.snapshot.index > REVISION_GAP
        await moved.put_workload("more")
        await new.stop("c1")
        again = await new.start("c1")
        assert ("default", "more") in again.state.workloads
        with pytest.raises(InvalidArgument) as refused:
            await new.start("c6")
        assert refused.value.reason == "PrefixNotEmpty"
    finally:
        await old.close()
        await new.close()


def newest(directory, index):
    """The newest backup that goes up to this entry, or None."""
    found = [path for path in sorted(directory.glob("*.backup")) if backup.verify(path).index >= index]
    return found[-1] if found else None
