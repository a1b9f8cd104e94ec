"""Acknowledged writes and waiting callers when etcd, its link or a coordinator fails at the worst moment. The etcd is
real; one coordinator uses a client that injects faults."""

import asyncio
import contextlib
import functools
import itertools

import pytest

from cloudless.aio.clock import SystemClock
from cloudless.config import EtcdConfig, StoreConfig
from cloudless.coordinator.core.commands import PutUser
from cloudless.coordinator.etcd import compaction
from cloudless.coordinator.etcd import engine as etcd_engine
from cloudless.coordinator.etcd.client import EtcdClient, after_prefix
from cloudless.coordinator.etcd.client import put as put_key
from cloudless.coordinator.store.store import Store
from cloudless.coordinator.wal.machine import FabricMachine
from cloudless.coordinator.wal.snapshots import StoredSnapshot
from cloudless.core.model import Role, RoleBinding, User
from cloudless.errors import CloudlessError, Compacted, DiskFull, ResourceExhausted, Unavailable
from cloudless.testing.fixtures.etcd import running_etcd
from cloudless.testing.waiting import eventually

pytestmark = pytest.mark.xdist_group("etcd")
MACHINE = FabricMachine("etcd.test")
LEASE_MS = 1000
SOON_S = 10.0  # a generous timeout


@pytest.fixture(scope="module")
def etcd(tmp_path_factory):
    with running_etcd(tmp_path_factory.mktemp("etcd")) as members:
        yield members[0]


class FailingClient(EtcdClient):
    """An etcd client with faults that the test controls."""

    def __init__(self, config):
        super().__init__(config)
        self.watching = asyncio.Event()  # while this is cleared, all watches fail, including open ones
        self.watching.set()
        self.cut: CloudlessError = Unavailable("cut")  # what a broken watch raises
        self.created = False  # the next watch breaks after the response that confirms its creation
        self.appends = itertools.repeat("ok")  # the outcome of each append; see `txn`
        self.reads = True  # False: no read is answered
        self.stuck = asyncio.Event()  # a call was made that is never answered

    async def watch(self, prefix, *, from_revision):
        if not self.watching.is_set():
            raise self.cut
        async for answer in super().watch(prefix, from_revision=from_revision):
            if not self.watching.is_set():
                raise self.cut
            yield answer
            if self.created:
                assert answer.created
                self.created = False
                raise Unavailable("cut after the first response")

    async def txn(self, compare, success, failure=()):
        append = any(b"/log/" in operation.request_put.key for operation in success)
        fate = next(self.appends) if append else "ok"
        if fate == "refused":  # as etcd does once its alarm is on
            raise DiskFull("etcd has no room")
        answer = await super().txn(compare, success, failure)
        if fate in ("full", "full and away"):  # as etcd does with the write that crosses its quota
            self.reads = fate == "full"
            raise DiskFull("etcd has no room")
        if fate == "unanswered":
            await self.never()
        return answer

    async def range(self, *args, **kwargs):
        if self.reads is None:
            await self.never()
        if not self.reads:
            self.reads = True
            raise Unavailable("etcd does not answer")
        return await super().range(*args, **kwargs)

    async def never(self):
        self.stuck.set()
        await asyncio.get_running_loop().create_future()


@pytest.fixture
async def stores(etcd, tmp_path, request):
    """Opens stores under a unique key prefix, each with a `FailingClient`, and closes them afterwards."""
    async with contextlib.AsyncExitStack() as stack:

        async def open_store(name, **settings):
            settings.setdefault("snapshot_entries", 10**9)
            where = EtcdConfig(endpoints=(etcd.endpoint,), prefix=f"/{request.node.name}/", lease_ttl_ms=LEASE_MS)
            client = FailingClient(where)
            store = await Store.open(
                tmp_path / name,
                machine=MACHINE,
                clock=SystemClock(),
                config=StoreConfig(engine="etcd", etcd=where, **settings),
                member=name,
                engine=functools.partial(etcd_engine.open_etcd, client=client),
            )
            stack.push_async_callback(store.close)
            return store, client

        yield open_store


async def put(store, name, **more):
    return await store.propose(PutUser(User(name, (RoleBinding(Role.VIEWER, "ns"),))), actor="user/test", **more)


def stored(store):
    """The encoded snapshot of the store's state."""
    now = store.snapshot
    return StoredSnapshot(now.index, now.term, MACHINE.encode(now.state, index=now.index, term=now.term))


# Space


async def test_the_write_that_crosses_the_quota_is_acknowledged_because_etcd_has_applied_it(stores):
    store, client = await stores("c1")
    other, _ = await stores("c2")
    client.appends = iter(["full"])
    written = await put(store, "alice")
    assert written.revision == store.snapshot.index == 1
    await other.read_barrier()
    assert "alice" in other.snapshot.state.users


async def test_write_refused_for_space_is_absent_when_another_took_its_index(stores):
    store, client = await stores("c1")
    other, _ = await stores("c2")
    client.appends = iter(["refused", "refused"])
    with pytest.raises(DiskFull):
        await put(store, "alice")
    client.watching.clear()  # it does not see the other member's write
    await put(other, "bob")
    with pytest.raises(DiskFull):
        await put(store, "carol")
    client.watching.set()
    client.appends = itertools.repeat("ok")
    await put(store, "dave")
    assert set(store.snapshot.state.users) == {"bob", "dave"}


async def test_unverifiable_write_refused_for_space_is_retried_idempotently(stores):
    store, client = await stores("c1")
    client.appends = itertools.chain(["full and away"], itertools.repeat("ok"))
    written = await put(store, "alice")
    assert client.reads
    assert written.revision == 1
    assert store.snapshot.index == 2, "the repetition is an entry without an effect"


async def test_a_write_refused_for_space_has_an_unknown_outcome_if_its_index_was_snapshotted(stores, etcd, request):
    """The log position can no longer be inspected, so the write must not be reported as rejected."""
    store, client = await stores("c1")
    engine = store._engine

    async def drop_log():
        await client.delete(f"/{request.node.name}/log/".encode(), f"/{request.node.name}/log0".encode())

    plain = client.range

    async def looked_for(*args, **kwargs):
        await drop_log()
        return await plain(*args, **kwargs)

    client.appends = itertools.chain(["full"], itertools.repeat("ok"))
    client.range = looked_for
    with pytest.raises(Unavailable) as unknown:
        await engine.propose(
            MACHINE.entry(
                PutUser(User("alice", ())),
                state=store.snapshot.state,
                actor="user/test",
                request_id="r1",
                issued_at_ms=1,
                traceparent="",
            )
        )
    assert unknown.value.reason == "OutcomeUnknown"


# Following


async def test_watch_that_breaks_before_its_backlog_arrives_loses_nothing(stores):
    one, _ = await stores("c1")
    two, client = await stores("c2")
    await put(one, "u1")
    await two.read_barrier()
    client.watching.clear()
    await put(one, "u2")  # this write breaks the watch, which does not deliver it
    await put(one, "u3")
    client.created = True
    client.watching.set()
    async with asyncio.timeout(SOON_S):
        await two.read_barrier()
    assert not client.created
    assert set(two.snapshot.state.users) == {"u1", "u2", "u3"}


async def test_member_cut_off_from_etcd_reports_no_leader(stores):
    """Clients and agents are told so, and the coordinator counts as not ready."""
    one, _ = await stores("c1")
    await eventually(lambda: one.leading, timeout_s=SOON_S)
    two, client = await stores("c2")
    await eventually(lambda: two.leader_id, lambda leader_id: leader_id == "c1", timeout_s=SOON_S)
    client.watching.clear()
    await put(one, "alice")  # ends the watch
    await eventually(lambda: two.leader_id, lambda leader_id: leader_id == "", timeout_s=SOON_S)
    client.watching.set()
    await eventually(lambda: two.leader_id, lambda leader_id: leader_id == "c1", timeout_s=SOON_S)


async def test_waiters_covered_by_a_snapshot_are_answered_and_the_new_leader_leads(stores, monkeypatch):
    monkeypatch.setattr(etcd_engine, "TRAILING_ENTRIES", 2)
    one, _ = await stores("c1")
    await eventually(lambda: one.leading, timeout_s=SOON_S)
    two, client = await stores("c2")
    await eventually(lambda: two.leader_id, lambda leader_id: leader_id == "c1", timeout_s=SOON_S)
    client.watching.clear()
    for number in range(10):
        await put(one, f"a{number}")
    reading = asyncio.ensure_future(two.read_barrier())
    writing = asyncio.ensure_future(put(two, "mine"))
    await one.read_barrier()
    # it is in the log, and waits to be applied on c2
    await eventually(lambda: two.status().last_index, lambda seen: seen == 11, timeout_s=SOON_S)
    for number in range(10):
        await put(one, f"b{number}")
    await one._engine.save_snapshot(stored(one))
    await one.close()
    await eventually(lambda: two.leader_id, lambda leader_id: leader_id == "c2", timeout_s=SOON_S)
    assert not two.leading, "it has not caught up"
    client.watching.set()
    async with asyncio.timeout(SOON_S):
        await reading
        assert (await writing).revision == 11
        assert await two.read_barrier() >= 21
    await eventually(lambda: two.leading, timeout_s=SOON_S)
    await put(two, "planned", term=two.term)


@pytest.mark.parametrize(
    "cause",
    [Compacted("forgotten"), ResourceExhausted("CLIENT: Received message larger than max")],
    ids=lambda c: c.code,
)
async def test_unwatchable_backlog_is_read_even_if_etcd_is_initially_down(stores, cause):
    one, _ = await stores("c1")
    two, client = await stores("c2")
    plain, refused = client.txn, [Unavailable("etcd does not answer"), DiskFull("etcd has no room")]

    async def txn(compare, success, failure=()):
        if not compare and refused:  # a reader's first query
            raise refused.pop()
        return await plain(compare, success, failure)

    client.txn = txn
    client.cut = cause
    client.watching.clear()
    await put(one, "alice")
    async with asyncio.timeout(SOON_S):
        await two.read_barrier()
    assert not refused
    assert two.failure is None
    client.watching.set()
    await put(one, "bob")
    async with asyncio.timeout(SOON_S):
        await two.read_barrier()
    assert set(two.snapshot.state.users) == {"alice", "bob"}


async def test_a_watch_at_a_member_without_a_leader_ends(tmp_path):
    with running_etcd(tmp_path, members=3) as members:
        client = EtcdClient(EtcdConfig(endpoints=(members[0].endpoint,)))
        watching = asyncio.Event()

        async def watch():
            async for _ in client.watch(b"/p/", from_revision=1):
                watching.set()

        task = asyncio.create_task(watch())
        try:
            async with asyncio.timeout(30):
                await watching.wait()
                for member in members[1:]:
                    member.kill()
                with pytest.raises(Unavailable, match="no leader"):
                    await task
        finally:
            task.cancel()
            await client.close()


async def test_concurrent_failures_switch_the_endpoint_once(etcd):
    """If each failure switched the endpoint, every second switch would return to the dead one."""
    client = EtcdClient(EtcdConfig(endpoints=("127.0.0.1:1", etcd.endpoint)))
    try:
        failed = await asyncio.gather(*(client.range(b"/p") for _ in range(4)), return_exceptions=True)
        assert all(isinstance(error, Unavailable) for error in failed)
        assert client.endpoint == etcd.endpoint
    finally:
        await client.close()


async def test_etcd_client_ignores_http_proxy_settings(etcd, monkeypatch):
    for name in ("http_proxy", "https_proxy", "grpc_proxy"):
        monkeypatch.setenv(name, "http://127.0.0.1:9")
    monkeypatch.setenv("no_proxy", "")
    client = EtcdClient(EtcdConfig(endpoints=(etcd.endpoint,)))
    try:
        await client.range(b"/p")
    finally:
        await client.close()


# Snapshots


async def test_an_older_snapshot_never_replaces_a_newer_one(stores, monkeypatch):
    monkeypatch.setattr(etcd_engine, "TRAILING_ENTRIES", 2)
    one, _ = await stores("c1")
    await eventually(lambda: one.leading, timeout_s=SOON_S)
    two, _ = await stores("c2")
    for number in range(10):
        await put(one, f"u{number}")
    await two.read_barrier()
    older = stored(two)  # simulates slow encoding: meanwhile the leader stores a newer snapshot and stops
    for number in range(10, 30):
        await put(one, f"u{number}")
    await one._engine.save_snapshot(stored(one))
    await one.close()
    await eventually(lambda: two.leading, timeout_s=SOON_S)
    assert await two._engine.save_snapshot(older) == (0, 0)
    three, _ = await stores("c3")
    assert len(three.snapshot.state.users) == 30


async def test_snapshot_tolerates_compaction_by_another_member(stores, etcd, monkeypatch):
    """Compaction affects all of etcd, and another member may compact first."""
    compacted = asyncio.Event()
    monkeypatch.setattr(compaction, "HISTORY_S", 0.0)
    store, client = await stores("c1")
    await eventually(lambda: store.leading, timeout_s=SOON_S)
    await put(store, "alice")
    revision = (await client.range(b"/nothing")).header.revision
    plain = client.compact

    async def slower_than_others(at):
        await plain(at)
        try:
            await plain(at)
        finally:
            compacted.set()

    client.compact = slower_than_others
    assert (await store._engine.save_snapshot(stored(store)))[0]
    async with asyncio.timeout(SOON_S):
        await compacted.wait()
    with pytest.raises(Compacted):
        await client.range(b"/nothing", revision=revision)
    assert store.failure is None

    monkeypatch.setattr(compaction, "HISTORY_S", 300.0)
    monkeypatch.setattr(compaction, "SNAPSHOTS_MAX", 1)
    await put(store, "bob")
    revision = (await client.range(b"/nothing")).header.revision
    assert (await store._engine.save_snapshot(stored(store)))[0]
    await client.range(b"/nothing", revision=revision)
    compacted.clear()
    await put(store, "carol")  # the next snapshot exceeds SNAPSHOTS_MAX
    assert (await store._engine.save_snapshot(stored(store)))[0]
    async with asyncio.timeout(SOON_S):
        await compacted.wait()
    with pytest.raises(Compacted):
        await client.range(b"/nothing", revision=revision)


async def test_a_snapshot_pointer_that_changed_meanwhile_is_not_overwritten(stores, etcd, request):
    store, client = await stores("c1")
    await eventually(lambda: store.leading, timeout_s=SOON_S)
    await put(store, "alice")
    prefix = f"/{request.node.name}/".encode()
    plain, changed = client.txn, []

    async def txn(compare, success, failure=()):
        if not changed and b"/snapshots/" in success[0].request_put.key:
            changed.append(await plain([], [put_key(prefix + b"snapshot", b"{}")]))
        return await plain(compare, success, failure)

    client.watching.clear()  # it cannot read the current contents
    client.txn = txn
    with pytest.raises(Unavailable) as refused:
        await store._engine.save_snapshot(stored(store))
    assert refused.value.reason == "LeadershipLost"
    assert (await client.range(prefix + b"snapshot")).kvs[0].value == b"{}"
    assert (await client.range(prefix + b"log/", after_prefix(prefix + b"log/"))).kvs


# Closing


async def test_close_releases_calls_waiting_for_etcd(stores, monkeypatch):
    monkeypatch.setattr(etcd_engine, "CLOSE_S", 0.05)
    store, client = await stores("c1")
    client.appends = iter(["unanswered"])
    writing = asyncio.ensure_future(put(store, "alice"))
    await client.stuck.wait()
    client.stuck.clear()
    client.reads = None
    reading = asyncio.ensure_future(store.read_barrier())
    await client.stuck.wait()
    await store.close()
    async with asyncio.timeout(SOON_S):
        for call in (writing, reading):
            with pytest.raises(Unavailable) as closed:
                await call
            assert closed.value.reason == "StoreClosed"
