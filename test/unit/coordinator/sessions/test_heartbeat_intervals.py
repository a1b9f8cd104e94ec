"""Real agent sessions with the hubs of two coordinators, on virtual time: intervals, and the detection that follows."""

import asyncio
import contextlib
import dataclasses
from collections import Counter
from pathlib import Path

import pytest

from cloudless.agent.session.client import Session
from cloudless.agent.session.stream import LinkServices
from cloudless.agent.state.status import ReportBook
from cloudless.config import SessionConfig
from cloudless.coordinator.core import commands as c
from cloudless.coordinator.core.health.heartbeat_interval import Cause, Load, fabric_interval, node_interval_ms
from cloudless.coordinator.sessions.hub import SessionHub
from cloudless.coordinator.store.store import Store
from cloudless.coordinator.wal.machine import FabricMachine
from cloudless.core.model import DeviceInfo, JoinToken, NodeState, NodeUsage
from cloudless.testing.fakes.disk import SimDisk
from cloudless.testing.fakes.peers import LocalPeers, MemberView
from cloudless.testing.fakes.streams import pair
from cloudless.testing.simloop import SimClock, run

MAINS, BATTERY, METERED = NodeUsage(power_source="mains"), NodeUsage(power_source="battery"), NodeUsage(metered=True)


class Device:
    """An agent's session. `edit` changes each message that it sends, or drops it by returning False."""

    def __init__(self, fabric, name, hub, usage):
        self.fabric, self.name, self.hub, self.usage = fabric, name, hub, usage
        self.edit = lambda message: True
        self.sent = Counter()
        self.reports, self.ready, self.revision = ReportBook(), asyncio.Event(), 0
        services = LinkServices(
            node=self,
            clock=fabric.clock,
            boot_id="boot",
            instance_id="instance",
            device=lambda: DeviceInfo(arch="amd64"),
            usage=lambda: self.usage,
            open_channel=lambda order, stream: None,
            learn_coordinators=lambda addresses: None,
        )
        session = Session(self._connect, services, addresses=lambda: ("any",), jitter=lambda: 0.5)
        self.task = asyncio.ensure_future(session.run())

    async def assign(self, revision, assignments):
        return True

    async def _connect(self, address):
        near, far = pair()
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
        self.hubs, self.devices = {}, []
        await self.store.propose(
            c.CreateToken(JoinToken(id="t", node_pattern="*", max_uses=100, expires_at_ms=2**60)), actor="user/admin"
        )
        for number in range(nodes):
            await self.store.propose(c.EnrollNode("t", f"n{number}", "k", "s1", 2**60), actor="user/admin")
        views = {name: MemberView(self.store, leader_id="c1") for name in ("c1", "c2")}
        for name, view in views.items():
            peers = LocalPeers(name, self.hubs)
            self.hubs[name] = SessionHub(view, self.clock, config, (), coordinator_id=name, peers=peers)
        views["c1"].lead(self.store.term)
        for hub in self.hubs.values():
            await hub.start()
        return self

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


@pytest.mark.parametrize("hub", ["c1", "c2"])
def test_a_device_that_changes_its_power_source_is_never_given_up_and_gets_its_detection_time_back(hub):
    async def story(fabric):
        device = fabric.add(MAINS, hub)
        await asyncio.sleep(120)
        for number in range(40):
            device.usage = MAINS if number % 2 else BATTERY
            await asyncio.sleep(0.3 + 0.45 * number)
        assert fabric.false_alarms() == []
        assert await device.seconds_to_detect_silence() < 2.7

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


def test_an_overloaded_coordinator_asks_for_fewer_heartbeats_until_it_has_recovered(monkeypatch):
    async def story(fabric):
        device, pacer = fabric.add(), fabric.hubs["c1"].pacer
        await asyncio.sleep(20.5)
        assert (pacer.interval_ms, pacer.cause) == (1000, Cause.CONFIGURED)
        sleep = asyncio.sleep
        with monkeypatch.context() as patch:
            patch.setattr(asyncio, "sleep", lambda seconds: sleep(seconds + 0.1))
            await sleep(30)
            assert (pacer.interval_ms, pacer.cause) == (4000, Cause.LOAD)
            assert await device.heartbeats_in(40) in (10, 11)
        await asyncio.sleep(200)
        assert (pacer.interval_ms, pacer.cause) == (1000, Cause.CONFIGURED)
        assert await device.heartbeats_in(10) == 10
        assert fabric.false_alarms() == []

    play(story, nodes=5, heartbeat_rate_max=10)


@pytest.mark.parametrize(
    ("nodes", "halvings", "expected"),
    [
        (0, 0, (1000, Cause.CONFIGURED)),
        (125, 3, (1000, Cause.CONFIGURED)),
        (126, 3, (2000, Cause.LOAD)),
        (1000, 0, (1000, Cause.CONFIGURED)),
        (1001, 0, (2000, Cause.NODES)),
        (5000, 0, (5000, Cause.NODES)),
        (5000, 1, (10_000, Cause.LOAD)),
        (100_000, 0, (60_000, Cause.NODES)),
    ],
)
def test_the_fabrics_interval_with_default_settings(nodes, halvings, expected):
    config = SessionConfig()
    settings = {"configured_ms": config.heartbeat_interval_ms, "nodes": nodes, "load": Load(halvings)}
    assert fabric_interval(**settings, rate_max=config.heartbeat_rate_max) == expected
    assert fabric_interval(**settings, rate_max=0) == (1000, Cause.CONFIGURED)


@pytest.mark.parametrize(("renewal_ms", "expected"), [(None, 8000), (30_000, 8000), (6000, 3000), (1000, 1000)])
def test_heartbeats_come_often_enough_to_renew_a_short_lease(renewal_ms, expected):
    found = node_interval_ms(configured_ms=1000, fabric_ms=8000, battery_ms=5000, usage=BATTERY, renewal_ms=renewal_ms)
    assert found == expected
