"""Real agent sessions with the hubs of two coordinators, on virtual time: heartbeat intervals, the failure detection
that follows them, and resuming the service catalog."""

import asyncio
import contextlib
import dataclasses
import random
from collections import Counter
from pathlib import Path
from unittest import mock

import pytest

from cloudless.agent.network.catalogue import CatalogueCache
from cloudless.agent.session.client import Session
from cloudless.agent.session.stream import LinkServices
from cloudless.agent.state.status import StatusReports
from cloudless.config import SessionConfig
from cloudless.coordinator.core import commands as c
from cloudless.coordinator.core.health.heartbeat_interval import IntervalCause, Load, fabric_interval, node_interval_ms
from cloudless.coordinator.network.services.state import DeleteService, PutService
from cloudless.coordinator.sessions.hub import SessionHub
from cloudless.coordinator.storage.buckets.grants import in_use
from cloudless.coordinator.store.store import Store
from cloudless.coordinator.wal.machine import FabricMachine
from cloudless.core.model import DeviceClass, DeviceInfo, JoinToken, NodeState, NodeUsage
from cloudless.core.service import Service, ServiceSpec
from cloudless.core.spec import Metadata
from cloudless.testing.buckets import put_bucket
from cloudless.testing.fakes.disk import SimDisk
from cloudless.testing.fakes.peers import LocalPeers, MemberView
from cloudless.testing.fakes.streams import pair
from cloudless.testing.sim import authority
from cloudless.testing.simloop import SimClock, run

MAINS, BATTERY, METERED = NodeUsage(power_source="mains"), NodeUsage(power_source="battery"), NodeUsage(metered=True)


class Device:
    """An agent's session. `edit` changes each message that it sends, or drops it by returning False."""

    def __init__(self, fabric, name, hub, usage):
        self.fabric, self.name, self.hub, self.usage = fabric, name, hub, usage
        self.edit = lambda message: True
        self.sent = Counter()
        self.info, self.stores = DeviceInfo(arch="amd64"), False
        self.catalogue, self.full_catalogues = CatalogueCache(Path("/unused"), fabric="f"), 0
        self.reports, self.ready, self.revision = StatusReports(), asyncio.Event(), 0
        services = LinkServices(
            node=self,
            clock=fabric.clock,
            boot_id="boot",
            instance_id="instance",
            device=lambda: self.info,
            learn_storage_role=lambda wanted, gateway: setattr(self, "stores", wanted),
            usage=lambda: self.usage,
            open_channel=lambda order, stream: None,
            learn_coordinators=lambda addresses: None,
            learn_catalogue=self._learn,
            grants=authority.grants(name),
        )
        session = Session(self._connect, services, addresses=lambda: ("any",), jitter=lambda: 0.5)
        self.task = asyncio.ensure_future(session.run())

    async def assign(self, revision, assignments, granted):
        return True

    def _learn(self, parts):
        self.full_catalogues += parts[0].full
        self.catalogue.take(parts)

    def move_to(self, hub):
        self.hub = hub
        self.stream.break_off()

    async def _connect(self, address):
        near, far = pair()
        self.stream = near
        serving = asyncio.ensure_future(self.fabric.hubs[self.hub].serve(self.name, far))
        serving.add_done_callback(lambda task: task.cancelled() or task.exception() or far.break_off())
        send = near.send

        async def edited(message):
            if self.edit(message) is not False:
                self.sent[message.WhichOneof("message")] += 1
                await send(message)

        near.send = edited
        return near

    async def heartbeats_in(self, seconds):
        before = self.sent["heartbeat"]
        await asyncio.sleep(seconds)
        return self.sent["heartbeat"] - before

    async def seconds_to_detect_silence(self):
        """From its last heartbeat."""
        before = self.sent["heartbeat"]
        while self.sent["heartbeat"] == before:
            await asyncio.sleep(0.01)
        self.edit = lambda message: False
        began_ms = self.fabric.clock.monotonic_ms()
        while self.fabric.store.snapshot.state.nodes[self.name].state is NodeState.READY:
            await asyncio.sleep(0.05)
        return (self.fabric.clock.monotonic_ms() - began_ms) / 1000


class Fabric:
    """c1 leads."""

    async def open(self, loop, config, nodes):
        self.clock, disk = SimClock(loop), SimDisk(1)
        self.store = await Store.open(
            Path("/data"),
            machine=FabricMachine("fabric.example"),
            clock=self.clock,
            member="c1",
            filesystem=disk,
            run_blocking=disk.run_blocking,
            seconds=disk.seconds,
        )
        self.hubs, self.devices, self.config = {}, [], config
        await self.store.propose(
            c.CreateToken(JoinToken(id="t", node_pattern="*", max_uses=100, expires_at_ms=2**60)), actor="user/admin"
        )
        for number in range(nodes):
            await self.store.propose(c.EnrollNode("t", f"n{number}", "k", "s1", 2**60), actor="user/admin")
        views = {name: self._new_hub(name) for name in ("c1", "c2")}
        views["c1"].lead(self.store.term)
        for hub in self.hubs.values():
            await hub.start()
        return self

    def _new_hub(self, name):
        view, peers = MemberView(self.store, leader_id="c1"), LocalPeers(name, self.hubs)
        self.hubs[name] = SessionHub(
            view,
            self.clock,
            self.config,
            (),
            signer=authority.signer("c1"),
            coordinator_id=name,
            peers=peers,
            storage_role=lambda _: (in_use(self.store.snapshot.state), False),
        )
        return view

    async def restart_follower(self):
        await self.hubs["c2"].close()
        self._new_hub("c2")
        await self.hubs["c2"].start()

    async def toggle_service(self, name):
        there = ("default", name) in self.store.snapshot.state.table(Service)
        spec = ServiceSpec(selector={"app": name}, headless=True)
        command = DeleteService("default", name) if there else PutService(Metadata(name, "default"), spec)
        await self.store.propose(command, actor="user/admin")

    def add(self, usage=MAINS, hub="c1"):
        self.devices.append(Device(self, f"n{len(self.devices)}", hub, usage))
        return self.devices[-1]

    def false_alarms(self):
        return [event.description for event in self.store.snapshot.state.events if event.type == "node.unreachable"]


def play(story, *, nodes=1, **settings):
    async def main(loop):
        fabric = await Fabric().open(loop, dataclasses.replace(SessionConfig(), **settings), nodes)
        await story(fabric)
        for device in fabric.devices:
            device.task.cancel()
            with contextlib.suppress(asyncio.CancelledError):
                await device.task
        for hub in fabric.hubs.values():
            await hub.close()
        await fabric.store.close()

    run(main)


@pytest.mark.parametrize("hub", ["c1", "c2"])
@pytest.mark.parametrize(
    ("usage", "nodes", "interval_s"),
    [(MAINS, 1, 1), (BATTERY, 1, 5), (METERED, 1, 5), (MAINS, 30, 3), (BATTERY, 80, 8)],
)
def test_silence_is_noticed_after_two_intervals_and_never_before(hub, usage, nodes, interval_s):
    async def story(fabric):
        device = fabric.add(usage, hub)
        await asyncio.sleep(20.5)
        assert await device.heartbeats_in(120 * interval_s) == 120
        assert fabric.hubs["c1"].live("n0").heartbeat_interval_ms == interval_s * 1000
        assert fabric.false_alarms() == []
        assert 2 * interval_s < await device.seconds_to_detect_silence() < 2 * interval_s + 0.7
        assert len(fabric.false_alarms()) == 1

    play(story, nodes=nodes, heartbeat_rate_max=10)


@pytest.mark.slow
@pytest.mark.parametrize("hub", ["c1", "c2"])
def test_power_source_changes_cause_no_false_alarm_and_keep_the_detection_time(hub):
    async def story(fabric):
        device = fabric.add(MAINS, hub)
        await asyncio.sleep(120)
        for number in range(40):
            device.usage = MAINS if number % 2 else BATTERY
            await asyncio.sleep(0.3 + 0.45 * number)
        assert fabric.false_alarms() == []
        assert await device.seconds_to_detect_silence() < 2.7

    play(story)


@pytest.mark.parametrize(("device_class", "beats"), [("laptop", 12), ("phone", 12), ("server", 60)])
def test_a_portable_device_that_runs_nothing_beats_rarely_and_still_learns_its_role_at_once(device_class, beats):
    async def story(fabric):
        device = fabric.add()
        device.info = DeviceInfo(arch="amd64", device_class=DeviceClass(device_class))
        await asyncio.sleep(20.5)
        assert await device.heartbeats_in(60) == beats
        while not await device.heartbeats_in(0.1):
            pass
        await fabric.store.propose(put_bucket("first"), actor="user/admin")
        await asyncio.sleep(1.1)
        assert (device.stores, fabric.false_alarms()) == (True, [])

    play(story)


def test_a_slow_node_has_its_roles_computed_only_when_they_may_have_changed(monkeypatch):
    async def story(fabric):
        device = fabric.add()
        device.info = DeviceInfo(arch="amd64", device_class=DeviceClass.LAPTOP)
        await asyncio.sleep(20.5)
        while not await device.heartbeats_in(0.1):
            pass
        (session,) = (each for hub in fabric.hubs.values() for each in hub._sessions.values())
        monkeypatch.setattr(session, "_roles", roles := mock.Mock(wraps=session._roles))
        for wake, expected in ((session.coordinators_changed, 0), (session.roles_changed, 1)):
            wake()
            await asyncio.sleep(0.1)
            assert (session.is_slow, roles.call_count) == (True, expected)

    play(story)


def test_an_older_agent_keeps_the_configured_interval():
    def older(message):
        if message.HasField("hello"):
            message.hello.adaptive_heartbeat = False

    async def story(fabric):
        device = fabric.add(BATTERY)
        device.edit = older
        await asyncio.sleep(0.5)
        assert await device.heartbeats_in(120) == 120
        assert await device.seconds_to_detect_silence() < 2.7

    play(story, nodes=30, heartbeat_rate_max=10)


def test_a_node_cannot_announce_a_longer_interval_than_it_was_given():
    def pretend(message):
        if message.HasField("heartbeat"):
            message.heartbeat.next_ms = 10**9

    async def story(fabric):
        device = fabric.add()
        device.edit = pretend
        await asyncio.sleep(120)
        assert await device.seconds_to_detect_silence() < 2.7

    play(story)


def test_slow_mass_reconnect_marks_only_the_absent_node_unreachable():
    async def story(fabric):
        for number in range(30):
            await fabric.store.propose(c.ReportNode(f"n{number}", NodeState.READY), actor="coordinator/c1")
        await asyncio.sleep(1)
        fabric.hubs["c1"]._detector.set_leading(True)
        first = fabric.add()
        await asyncio.sleep(1)
        first.task.cancel()
        for _ in range(28):
            await asyncio.sleep(4)
            fabric.add()
        fabric.devices.append(Device(fabric, "n0", "c1", MAINS))
        await asyncio.sleep(1)
        assert fabric.false_alarms() == []
        await asyncio.sleep(30)
        nodes = fabric.store.snapshot.state.nodes.values()
        assert [node.id for node in nodes if node.state is not NodeState.READY] == ["n29"]

    play(story, nodes=30, heartbeat_rate_max=10)


def test_an_overloaded_coordinator_asks_for_fewer_heartbeats_until_it_has_recovered(monkeypatch):
    async def story(fabric):
        device, pacer = fabric.add(), fabric.hubs["c1"].pacer
        await asyncio.sleep(20.5)
        assert (pacer.interval_ms, pacer.cause) == (1000, IntervalCause.CONFIGURED)
        sleep = asyncio.sleep
        with monkeypatch.context() as patch:
            patch.setattr(asyncio, "sleep", lambda seconds: sleep(seconds + 0.1))
            await sleep(30)
            assert (pacer.interval_ms, pacer.cause) == (4000, IntervalCause.LOAD)
            assert await device.heartbeats_in(40) in (10, 11)
        await asyncio.sleep(200)
        assert (pacer.interval_ms, pacer.cause) == (1000, IntervalCause.CONFIGURED)
        assert await device.heartbeats_in(10) == 10
        assert fabric.false_alarms() == []

    play(story, nodes=5, heartbeat_rate_max=10)


@pytest.mark.parametrize(
    ("nodes", "halvings", "expected"),
    [
        (0, 0, (1000, IntervalCause.CONFIGURED)),
        (125, 3, (1000, IntervalCause.CONFIGURED)),
        (126, 3, (2000, IntervalCause.LOAD)),
        (1000, 0, (1000, IntervalCause.CONFIGURED)),
        (1001, 0, (2000, IntervalCause.NODES)),
        (5000, 0, (5000, IntervalCause.NODES)),
        (5000, 1, (10_000, IntervalCause.LOAD)),
        (100_000, 0, (60_000, IntervalCause.NODES)),
    ],
)
def test_the_fabrics_interval_with_default_settings(nodes, halvings, expected):
    config = SessionConfig()
    settings = {"configured_ms": config.heartbeat_interval_ms, "nodes": nodes, "load": Load(halvings)}
    assert fabric_interval(**settings, rate_max=config.heartbeat_rate_max) == expected
    assert fabric_interval(**settings, rate_max=0) == (1000, IntervalCause.CONFIGURED)


@pytest.mark.parametrize(("renewal_ms", "expected"), [(None, 8000), (30_000, 8000), (6000, 3000), (1000, 1000)])
def test_heartbeats_come_often_enough_to_renew_a_short_lease(renewal_ms, expected):
    found = node_interval_ms(configured_ms=1000, fabric_ms=8000, battery_ms=5000, usage=BATTERY, renewal_ms=renewal_ms)
    assert found == expected


def test_a_node_that_connects_again_is_sent_only_the_changes_of_the_catalog():
    async def story(fabric):
        await fabric.toggle_service("a")
        device = fabric.add()
        await asyncio.sleep(40)
        device.move_to("c2")
        await fabric.toggle_service("b")
        await asyncio.sleep(40)
        await fabric.restart_follower()
        await asyncio.sleep(40)
        await fabric.toggle_service("a")
        await asyncio.sleep(1)
        assert device.sent["hello"] >= 3
        assert list(device.catalogue.services) == [("default", "b")]
        assert device.full_catalogues == 1

    play(story)


@pytest.mark.slow
@pytest.mark.parametrize("seed", range(3))
def test_a_resumed_catalog_is_right_whatever_changed_while_the_node_moved(seed):
    async def story(fabric):
        rng, device = random.Random(seed), fabric.add()
        await asyncio.sleep(40)
        for _ in range(25):
            for _ in range(rng.randrange(1, 8)):
                step = rng.choices(("toggle", "move", "restart"), (6, 2, 1))[0]
                if step == "toggle":
                    await fabric.toggle_service(rng.choice("abc"))
                elif step == "move":
                    device.move_to(rng.choice(("c1", "c2")))
                else:
                    await fabric.restart_follower()
                await asyncio.sleep(rng.choice((0, 0.01, 0.04, 0.3)))
            await asyncio.sleep(40)
            assert set(device.catalogue.services) == set(fabric.store.snapshot.state.table(Service))
        assert device.full_catalogues < device.sent["hello"] / 2

    play(story)
