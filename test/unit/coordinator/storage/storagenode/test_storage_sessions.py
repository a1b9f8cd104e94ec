"""Storage sessions against a real store on virtual time. The nodes run the real view and prober."""

from __future__ import annotations

import asyncio
import functools
import random
from pathlib import Path

import pytest

from cloudless.agent.storage.probing import Prober
from cloudless.agent.storage.view import MapView
from cloudless.aio.tasks import cancel_all
from cloudless.api.v1 import storage_pb2 as pb
from cloudless.coordinator.core import commands
from cloudless.coordinator.storage.buckets.grants import GATEWAY_LABEL
from cloudless.coordinator.storage.buckets.state import DeleteBucket
from cloudless.coordinator.storage.core.storage_nodes import STARTING, holders, s3_endpoints, storage_node
from cloudless.coordinator.storage.holders import rules
from cloudless.coordinator.storage.holders.sessions import StorageSessions
from cloudless.coordinator.store.store import Store
from cloudless.coordinator.wal.machine import FabricMachine
from cloudless.core.model import DeviceInfo, Feature, JoinToken, NodeState
from cloudless.core.storage.chunk_placement import wanted_copies
from cloudless.core.storage.storage_node import HOLDER_FEATURE, STORAGE_FEATURE
from cloudless.errors import FailedPrecondition, InvalidArgument, Unavailable
from cloudless.testing import buckets, simloop
from cloudless.testing.fakes.disk import SimDisk

DEVICE = DeviceInfo(features=(Feature(HOLDER_FEATURE, True), Feature(STORAGE_FEATURE, True)))


class Process:
    """A storage process, and the coordinator's end of its stream."""

    def __init__(self, world, name, coordinator, fields):
        self.view, self.received, self.frozen = MapView(name, lambda: 0), [], False
        self.report = pb.ConnectStorageRequest(**{"disk_id": "d1", "capacity_bytes": 2**40, **fields})
        self._prober = Prober(self.view, world.ping)
        self.view.report_due.set()
        self.session = asyncio.create_task(world.coordinators[coordinator].serve(name, self))
        world.tasks += [self.session, asyncio.create_task(self._prober.run())]

    async def receive(self):
        await asyncio.wait([waiting := asyncio.create_task(self.view.report_due.wait())], timeout=5)
        waiting.cancel()
        self.view.report_due.clear()
        if self.frozen:
            await asyncio.Event().wait()
        self.report.unreached[:], self.report.reached[:] = self._prober.unreached, self._prober.reached
        return self.report

    async def send(self, message):
        self.received.append(message)
        self.view.take(message)


class World:
    """Two coordinators that share a store, the gateway `g` and the nodes `a` and `b`."""

    async def start(self, loop):
        disk = SimDisk()
        self.store = await Store.open(
            Path("/log"),
            machine=FabricMachine("test.local"),
            clock=simloop.SimClock(loop),
            filesystem=disk,
            run_blocking=disk.run_blocking,
            seconds=loop.time,
            random_bits=random.Random(1).getrandbits,
        )
        self.tasks, self.coordinators, self.loops, self.blocked = [], {}, {}, set()
        self.restart("c1")
        self.restart("c2")
        await self.propose(commands.CreateToken(JoinToken(id="t", node_pattern="*", max_uses=999, expires_at_ms=2**60)))
        for name in "gab":
            await self.enroll(name)
        await self.propose(commands.UpdateNode("g", set_labels={GATEWAY_LABEL: "true"}))
        await self.propose(buckets.put_bucket("photos"))

    async def enroll(self, name):
        await self.propose(commands.EnrollNode("t", name, f"key-{name}"))
        await self.propose(commands.ReportNode(name, NodeState.READY, "connected", DEVICE))

    def restart(self, coordinator):
        if coordinator in self.loops:
            self.loops[coordinator].cancel()
        self.coordinators[coordinator] = StorageSessions(self.store, coordinator)
        self.loops[coordinator] = asyncio.create_task(self.coordinators[coordinator].run())

    async def propose(self, command):
        await self.store.propose(command, actor="user/admin")

    async def connect(self, name, coordinator="c1", **fields):
        process = Process(self, name, coordinator, fields)
        await asyncio.sleep(1)
        return process

    async def ping(self, node_id):
        if node_id in self.blocked:
            raise Unavailable("cannot connect", reason="HolderUnreachable")

    @property
    def state(self):
        return self.store.snapshot.state

    def record(self, name):
        return storage_node(self.state, name)


def simulated(scenario):
    async def main(loop):
        world = World()
        await world.start(loop)
        try:
            await scenario(world)
        finally:
            await cancel_all([*world.tasks, *world.loops.values()])
            await world.store.close()

    test = functools.wraps(scenario)(lambda: simloop.run(main))
    del test.__wrapped__  # or pytest would look for a fixture
    return test


@simulated
async def test_a_holder_counts_for_quorums_before_its_first_report(world):
    gateway = await world.connect("g", s3_endpoints=["https://g:1"])
    assert [(each.online, each.refusing) for each in holders(world.state).values()] == [
        (False, STARTING),
        (False, STARTING),
        (True, ""),
    ]
    assert wanted_copies(3, gateway.view.holders.values()) == 3
    await world.connect("a", "c2", s3_endpoints=["https://a:1"])
    assert gateway.view.holders == holders(world.state)
    assert gateway.view.keys == {"g": "key-g", "a": "key-a"}
    assert s3_endpoints(world.state) == ("https://g:1",)


@simulated
async def test_heartbeats_and_small_changes_write_nothing(world):
    process = await world.connect("a", used_bytes=2**30)
    index = world.store.snapshot.index
    process.report.used_bytes += 50 * 2**20
    await asyncio.sleep(600)
    assert world.store.snapshot.index == process.view.ticket == index
    process.report.used_bytes += 60 * 2**20
    await asyncio.sleep(10)
    assert world.record("a").used_bytes == process.report.used_bytes


@simulated
async def test_a_node_that_asks_gets_a_fresh_ticket_at_once(world):
    process = await world.connect("a")
    await world.propose(commands.NoOp())
    async with asyncio.timeout(1):
        await process.view.wait_for_ticket(process.view.ticket)
    assert process.view.ticket == world.store.snapshot.index


@pytest.mark.slow
@simulated
async def test_a_sleeping_holder_is_offline_then_gone_and_counts_again_when_it_returns(world):
    (await world.connect("a", used_bytes=1)).frozen = True
    await asyncio.sleep(45)
    since_ms = world.record("a").offline_since_ms
    assert 0 < world.store.now_ms() - since_ms < 15_000
    await asyncio.sleep(rules.GONE_AFTER_MS / 1000 - 20)
    assert not holders(world.state)["a"].gone
    await asyncio.sleep(30)
    assert (holders(world.state)["a"].gone, world.record("a").offline_since_ms) == (True, since_ms)
    await world.connect("a", used_bytes=1)
    record = world.record("a")
    assert (record.online, record.gone, record.offline_since_ms, record.disk_index) == (True, False, 0, 0)


@simulated
async def test_a_node_that_moves_is_not_taken_offline_by_the_coordinator_that_it_left(world):
    (await world.connect("a", "c1")).frozen = True
    await world.connect("a", "c2")
    revision = world.record("a").revision
    await asyncio.sleep(120)
    assert (world.record("a").coordinator_id, world.record("a").revision) == ("c2", revision)


@simulated
async def test_a_restarted_coordinator_waits_for_its_nodes(world):
    processes = [await world.connect(name) for name in "ab"]
    revision = world.record("a").revision
    world.restart("c1")
    await cancel_all(process.session for process in processes)
    await asyncio.sleep(10)
    await world.connect("a")
    await asyncio.sleep(20)
    assert (world.record("a").revision, world.record("b").online) == (revision, False)


@simulated
async def test_the_leader_notices_a_node_that_died_with_its_coordinator(world):
    process = await world.connect("a", "c2")
    await cancel_all([world.loops["c2"], process.session])
    await world.propose(commands.ReportNode("a", NodeState.UNREACHABLE, "silent"))
    await asyncio.sleep(rules.NODE_ABSENT_MS / 1000 + 5)
    assert not world.record("a").online


@simulated
async def test_a_new_disk_is_recorded_with_its_index(world):
    first = await world.connect("a")
    await world.connect("a", disk_id="d2")
    assert world.record("a").disk_index == world.record("a").revision
    assert first.session.exception().reason == "SessionReplaced"


@simulated
async def test_a_holder_that_nobody_reaches_does_not_count_until_somebody_does(world):
    world.blocked = {"a", "b"}
    gateway = await world.connect("g")
    await world.connect("a")
    await world.connect("b", "c2", used_bytes=1)
    await asyncio.sleep(40)
    found = gateway.view.holders
    assert [(found[name].takes_chunks, found[name].gone) for name in "gab"] == [
        (True, False),
        (False, True),
        (False, False),  # it has chunks, so it counts as asleep
    ]
    index = world.store.snapshot.index
    await asyncio.sleep(300)
    assert world.store.snapshot.index == index
    world.blocked = set()
    await asyncio.sleep(20)
    assert all(holder.takes_chunks and not holder.gone for holder in gateway.view.holders.values())


@simulated
async def test_a_change_is_sent_without_the_rest_of_the_map(world):
    for number in range(200):
        await world.enroll(f"n{number}")
    process = await world.connect("g")
    assert len(process.view.holders) == 203
    await world.propose(commands.UpdateNode("n7", cordoned=True, draining=True))
    await world.propose(commands.RemoveNode("n8"))
    await asyncio.sleep(1)
    assert process.view.holders == holders(world.state)
    assert (process.view.holders["n7"].draining, "n8" in process.view.holders) == (True, False)
    assert all(message.ByteSize() < 200 for message in process.received[1:])


@simulated
async def test_without_buckets_only_holders_of_chunks_keep_their_process_and_record(world):
    empty, holding = await world.connect("a"), await world.connect("b", used_bytes=1)
    await world.propose(DeleteBucket("default", "photos"))
    await asyncio.sleep(20)
    assert isinstance(empty.session.exception(), FailedPrecondition)
    assert [rules.role(world.state, name)[0] for name in "gab"] == [False, False, True]
    assert (world.record("a"), holding.session.done()) == (None, False)
    await world.propose(commands.RemoveNode("b"))
    await asyncio.sleep(10)
    assert world.record("b") is None


@pytest.mark.parametrize(
    "fields",
    [
        {"disk_id": "x" * 65},
        {"refusing": "a\nb"},
        {"addresses": ["a:1"] * 33},
        {"addresses": ["no port"]},
        {"s3_endpoints": ["https://a:1/$(id)"]},
        {"capacity_bytes": -1},
    ],
)
def test_an_invalid_report_is_refused(fields):
    @simulated
    async def scenario(world):
        process = await world.connect("g", **fields)
        assert isinstance(process.session.exception(), InvalidArgument)
        assert world.record("g") is None

    scenario()
