"""Nodes that are connected to different coordinators: three hubs over one store, on virtual time."""

import asyncio
import contextlib
import dataclasses
import random
from pathlib import Path

import pytest

from cloudless.api.v1 import member_pb2
from cloudless.api.v1 import session_pb2 as pb
from cloudless.api.v1.convert import to_proto
from cloudless.api.v1.types_pb2 import DeviceInfo as DeviceMessage
from cloudless.api.v1.types_pb2 import NodeUsage as UsageMessage
from cloudless.api.v1.types_pb2 import ReplicaStatus as StatusMessage
from cloudless.config import SessionConfig
from cloudless.coordinator.core import commands as c
from cloudless.coordinator.core.schemas import SCHEMA
from cloudless.coordinator.sessions import dispatcher
from cloudless.coordinator.sessions.hub import SessionHub
from cloudless.coordinator.sessions.peer_sessions import RemoteSession
from cloudless.coordinator.store.store import Store
from cloudless.coordinator.wal.machine import FabricMachine
from cloudless.core.model import (
    DeviceInfo,
    JoinToken,
    NodeState,
    NodeUsage,
    PlacementDecision,
    ReplicaPhase,
    ReplicaStatus,
)
from cloudless.core.spec import Container, Metadata, ResourceAmounts, WorkloadSpec
from cloudless.errors import FailedPrecondition, Unavailable
from cloudless.testing.control.assignments import opened
from cloudless.testing.fakes.disk import SimDisk
from cloudless.testing.fakes.peers import LocalPeers, MemberView
from cloudless.testing.fakes.streams import pair
from cloudless.testing.sim import authority
from cloudless.testing.simloop import SimClock, run
from cloudless.testing.waiting import eventually

CONFIG = SessionConfig(heartbeat_interval_ms=1000, heartbeat_misses=4, node_lease_ms=60_000)
DEVICE = DeviceInfo(arch="amd64", capacity=ResourceAmounts(cpu_millis=4000, memory_bytes=2**32))
LOGS = pb.OpenChannel(logs=pb.LogsOpen(replica_id="r1", follow=True))
USAGE = NodeUsage(cpu_millis=700, memory_bytes=9, battery_percent=-1)


class Agent:
    def __init__(self, rig, name, hub, *, instance="i1", address="", loss=0.0):
        self.name, self.rig = name, rig
        self.near, far = pair()
        self.serving = asyncio.ensure_future(rig.hubs[hub].serve(name, far, address=address))
        self.serving.add_done_callback(lambda task: task.cancelled() or task.exception())
        self.instance = instance
        self.loss = loss  # share of its heartbeats that never arrive
        self.rng = random.Random(f"{name} {hub} {loss}")
        self.received = []
        self.arrived = asyncio.Event()
        self.tasks = [asyncio.ensure_future(self._read()), asyncio.ensure_future(self._speak())]

    async def _read(self):
        with contextlib.suppress(Unavailable):
            while (message := await self.near.receive()) is not None:
                self.received.append(opened(message))
                self.arrived.set()

    async def _speak(self):
        with contextlib.suppress(Unavailable):
            hello = pb.Hello(boot_id="b1", instance_id=self.instance, wall_clock_ms=self.rig.clock.now_ms() - 250)
            hello.device.CopyFrom(to_proto(DEVICE, DeviceMessage))
            await self.near.send(pb.ConnectRequest(hello=hello))
            for sequence in range(1, 10_000):
                usage = to_proto(USAGE, UsageMessage)
                if self.rng.random() >= self.loss:
                    await self.near.send(pb.ConnectRequest(heartbeat=pb.Heartbeat(sequence=sequence, usage=usage)))
                await asyncio.sleep(1)

    async def report(self, sequence, **phases):
        report = pb.ReplicaReport(sequence=sequence, full=True)
        for replica_id, phase in phases.items():
            status = to_proto(ReplicaStatus(phase=phase), StatusMessage)
            report.replicas.add(replica_id=replica_id, status=status)
        await self.near.send(pb.ConnectRequest(report=report))

    def of(self, kind):
        return [getattr(m, kind) for m in self.received if m.WhichOneof("message") == kind]

    async def until(self, kind, test=lambda message: True):
        while True:
            self.arrived.clear()
            for message in self.of(kind):
                if test(message):
                    return message
            await asyncio.wait_for(self.arrived.wait(), 60)

    def fall_silent(self):
        self.tasks[1].cancel()

    def vanish(self):
        self.tasks[1].cancel()
        self.near.break_off()


class Rig:
    """One store and the hubs of c1 (which leads), c2 and c3 over it."""

    def __init__(self, loop):
        self.clock = SimClock(loop)
        self.disk = SimDisk(1)
        self.hubs, self.views, self.peers = {}, {}, {}
        self.addresses = ("192.0.2.1:8443", "192.0.2.2:8443")

    async def open(self):
        self.store = await Store.open(
            Path("/data"),
            machine=FabricMachine("fabric.example"),
            clock=self.clock,
            member="c1",
            filesystem=self.disk,
            run_blocking=self.disk.run_blocking,
            seconds=self.disk.seconds,
        )
        for name in ("c1", "c2", "c3"):
            self.views[name] = MemberView(self.store, leader_id="c1")
            self.peers[name] = LocalPeers(name, self.hubs)
            self.hubs[name] = SessionHub(
                self.views[name],
                self.clock,
                CONFIG,
                lambda: self.addresses,
                signer=authority.signer("c1"),
                coordinator_id=name,
                peers=self.peers[name],
                jitter=lambda: 0.5,
            )
        self.views["c1"].lead(self.store.term)
        for hub in self.hubs.values():
            await hub.start()
        token = JoinToken(id="t", node_pattern="*", max_uses=100, expires_at_ms=2**60)
        await self.propose(c.CreateToken(token))
        for name in ("n1", "n2", "n3"):
            await self.propose(c.EnrollNode("t", name, "k", "s1", token.expires_at_ms))
        return self

    async def close(self):
        for hub in list(self.hubs.values()):
            await hub.close()
        await self.store.close()
        self.state.validate()

    @property
    def state(self):
        return self.store.snapshot.state

    async def propose(self, command):
        return await self.store.propose(command, actor="user/admin")

    async def until(self, test, *, limit_s=600):
        began_ms = self.clock.monotonic_ms()
        await eventually(test, timeout_s=limit_s, poll_s=0.01)
        return self.clock.monotonic_ms() - began_ms

    async def until_node(self, state, name="n1"):
        return await self.until(lambda: self.state.nodes[name].state is state)

    async def conflicts(self, *, wait=True):
        def told():
            return [event for event in self.state.events if event.type == "security.identity_conflict"]

        if wait:
            await self.until(told, limit_s=2)
        return told()

    def flaps(self):
        return [e.type for e in self.state.events if e.type in ("node.unreachable", "node.lost", "node.returned")]

    async def deploy(self, *replica_ids, node="n1", name="web"):
        spec = WorkloadSpec(containers=(Container(name="web", image="web:1"),), replicas=len(replica_ids))
        await self.propose(c.PutWorkload(Metadata(name=name, namespace="default"), spec))
        generation = self.state.workloads["default", name].generation
        planned = [c.PlannedReplica(i, generation, PlacementDecision(node_id=node)) for i in replica_ids]
        await self.propose(c.ApplyPlan("default", name, 0, replicas=tuple(planned)))

    def cut_off(self, name):
        """Partitions this coordinator from all others."""
        for other in self.peers:
            if other != name:
                self.peers[other].cut(name)
                self.peers[name].cut(other)

    def join_again(self, name):
        for other in self.peers:
            if other != name:
                self.peers[other].heal(name)
                self.peers[name].heal(other)


def scenario(test):
    def wrapped():
        async def main(loop):
            rig = await Rig(loop).open()
            await test(rig)
            await rig.close()

        run(main)

    wrapped.__name__ = test.__name__
    wrapped.__doc__ = test.__doc__
    return wrapped


@scenario
async def test_every_coordinator_knows_of_every_node(rig):
    Agent(rig, "n1", "c1")
    Agent(rig, "n2", "c2")
    await rig.until(lambda: all(hub.connected() == {"n1", "n2"} for hub in rig.hubs.values()), limit_s=1)
    await rig.until(lambda: all(hub.usages() == {"n1": USAGE, "n2": USAGE} for hub in rig.hubs.values()), limit_s=3)
    assert rig.hubs["c1"].sessions() == {"n1"}
    await asyncio.sleep(30)
    seen = rig.hubs["c3"].live("n2")
    assert (seen.usage, seen.clock_skew_ms, seen.boot_id, seen.instance_id) == (USAGE, -250, "b1", "i1")
    assert seen.coordinator_id == "c2"
    assert 0 <= seen.heartbeat_age_ms <= 2000
    assert rig.hubs["c3"].live("n3") is None
    assert rig.flaps() == []


@scenario
async def test_leader_tracks_liveness_of_nodes_on_other_coordinators(rig):
    agent = Agent(rig, "n2", "c2")
    await rig.until_node(NodeState.READY, "n2")
    await asyncio.sleep(150)  # long enough for the failure detector to trust the link
    agent.fall_silent()
    assert 1300 <= await rig.until_node(NodeState.UNREACHABLE, "n2") <= 2600
    assert 59_000 <= await rig.until_node(NodeState.LOST, "n2") <= 61_000
    assert [term for command, term in rig.views["c1"].proposed if isinstance(command, c.ReportNode)] == [
        rig.store.term,
        rig.store.term,
    ]


@scenario
async def test_a_remote_session_break_is_detected_and_a_goodbye_takes_effect_at_once(rig):
    agent, polite = Agent(rig, "n2", "c2"), Agent(rig, "n3", "c3")
    await rig.until_node(NodeState.READY, "n2")
    await rig.until_node(NodeState.READY, "n3")
    await asyncio.sleep(10)
    await polite.near.send(pb.ConnectRequest(goodbye=pb.Goodbye(reason="shutting down")))
    assert await rig.until_node(NodeState.UNREACHABLE, "n3") < 300
    assert rig.state.nodes["n3"].state_reason == "left: shutting down"
    agent.vanish()
    assert 1650 <= await rig.until_node(NodeState.UNREACHABLE, "n2") <= 2000
    assert rig.state.nodes["n2"].state_reason == "its connection broke"


@pytest.mark.parametrize("route", [("c1", "c2"), ("c2", "c1"), ("c2", "c3")])
@pytest.mark.parametrize("away_s", [0.05, 0.8, 1.6])
def test_agent_that_switches_coordinators_stays_ready(route, away_s):
    @scenario
    async def story(rig):
        agent = Agent(rig, "n1", route[0])
        await rig.until_node(NodeState.READY)
        for turn in range(6):
            await asyncio.sleep(5.3 + turn / 7)
            agent.vanish()
            await asyncio.sleep(away_s)
            agent = Agent(rig, "n1", route[(turn + 1) % 2])
        await asyncio.sleep(20)
        assert rig.flaps() == []
        assert rig.hubs["c3"].live("n1").coordinator_id == route[0]

    story()


@scenario
async def test_half_open_session_is_replaced_by_the_newer_one(rig):
    """The agent moved, and its old coordinator was not told: the connection there only looks alive."""
    old = Agent(rig, "n1", "c1")
    await rig.until_node(NodeState.READY)
    await asyncio.sleep(5)
    old.fall_silent()
    await asyncio.sleep(2.5)
    Agent(rig, "n1", "c2")
    assert await rig.until(lambda: old.serving.done(), limit_s=1) < 300
    assert old.serving.result() is None
    await asyncio.sleep(20)
    assert rig.flaps() == []
    assert rig.hubs["c1"].sessions() == frozenset()


@scenario
async def test_late_end_of_an_old_session_keeps_the_node_ready(rig):
    """Its coordinator stalled while the agent moved, so its observations look fresher than they are."""
    await asyncio.sleep(0.02)
    Agent(rig, "n1", "c2")  # its heartbeats arrive just after c2 has relayed the previous ones to c1
    await rig.until_node(NodeState.READY)
    await asyncio.sleep(6)
    observations = rig.hubs["c1"]._remote_sessions
    told = member_pb2.ObserveResponse(partial=True)
    told.nodes.add(node_id="n1", instance_id="i1", heartbeat_age_ms=0, session_age_ms=600_000)
    observations.take("c3", told)
    assert rig.hubs["c1"].live("n1").coordinator_id == "c3"
    ended = member_pb2.ObserveResponse(partial=True)
    ended.departures.add(node_id="n1")
    observations.take("c3", ended)
    assert rig.hubs["c1"].live("n1").coordinator_id == "c2"
    await asyncio.sleep(5)
    assert rig.flaps() == []


@scenario
async def test_a_second_agent_with_the_identity_is_refused_by_the_other_coordinators_too(rig):
    one = Agent(rig, "n1", "c1", instance="i1", address="ipv4:192.0.2.1:1")
    await rig.until_node(NodeState.READY)
    await rig.until(lambda: rig.hubs["c2"].live("n1") is not None, limit_s=1)
    two = Agent(rig, "n1", "c2", instance="i2", address="ipv4:192.0.2.2:1")
    await rig.until(lambda: two.serving.done(), limit_s=4)
    with pytest.raises(FailedPrecondition) as caught:
        two.serving.result()
    assert caught.value.reason == "IdentityInUse"
    assert (one.serving.done(), two.received) == (False, [])
    assert rig.hubs["c3"].live("n1").instance_id == "i1"
    (told,) = await rig.conflicts()
    assert (told.metadata["address"], told.metadata["refused_address"]) == ("ipv4:192.0.2.1:1", "ipv4:192.0.2.2:1")


@pytest.mark.parametrize("first", ["i1", "i2"])
def test_duplicate_agents_admitted_during_a_partition_are_resolved_after_it(first):
    @scenario
    async def story(rig):
        rig.cut_off("c2")
        agents = {first: Agent(rig, "n1", "c1", instance=first)}
        await asyncio.sleep(5)
        second = "i1" if first == "i2" else "i2"
        agents[second] = Agent(rig, "n1", "c2", instance=second)
        await asyncio.sleep(10)
        assert not any(agent.serving.done() for agent in agents.values())
        rig.join_again("c2")
        await rig.until(lambda: agents[second].serving.done(), limit_s=5)
        assert agents[second].serving.exception().reason == "IdentityInUse"
        await asyncio.sleep(10)
        assert not agents[first].serving.done()
        assert len(await rig.conflicts()) == 1

    story()


@scenario
async def test_one_of_two_simultaneous_duplicate_agents_stays(rig):
    agents = [Agent(rig, "n1", "c1", instance="i2"), Agent(rig, "n1", "c2", instance="i1")]
    await rig.until(lambda: any(agent.serving.done() for agent in agents), limit_s=5)
    await asyncio.sleep(10)
    assert [agent.serving.done() for agent in agents] == [True, False]
    assert agents[0].serving.exception().reason == "IdentityInUse"


@scenario
async def test_a_restarted_agent_comes_to_another_coordinator(rig):
    former = Agent(rig, "n1", "c1", instance="i1")
    await rig.until_node(NodeState.READY)
    await asyncio.sleep(5)
    again = Agent(rig, "n1", "c2", instance="i2")
    await asyncio.sleep(0.05)
    former.vanish()
    began_ms = rig.clock.monotonic_ms()
    await again.until("welcome")
    assert rig.clock.monotonic_ms() - began_ms <= 100
    # And after a power cut: the old session stays half-open.
    await asyncio.sleep(1)
    again.fall_silent()
    began_ms = rig.clock.monotonic_ms()
    third = Agent(rig, "n1", "c3", instance="i3")
    await third.until("welcome")
    assert rig.clock.monotonic_ms() - began_ms <= 7_000
    await rig.until(lambda: again.serving.done(), limit_s=2)
    assert again.serving.exception().reason == "SessionReplaced"
    await asyncio.sleep(20)
    assert not third.serving.done()
    assert await rig.conflicts(wait=False) == []


@pytest.mark.parametrize("hub", ["c1", "c2"])
@pytest.mark.parametrize("late_s", [(1.1,), (0.9, 1.2), (2.5,)])
def test_late_heartbeats_of_the_previous_agent_cause_no_identity_conflict(hub, late_s):
    """The agent restarted on a lossy link, and the kernel is still retransmitting the previous process's messages."""

    @scenario
    async def story(rig):
        former = Agent(rig, "n1", "c1", instance="i1")
        await rig.until_node(NodeState.READY)
        await asyncio.sleep(20.5)
        former.fall_silent()
        await asyncio.sleep(0.3)
        again = Agent(rig, "n1", hub, instance="i2")
        passed_s = 0
        for at_s in late_s:
            await asyncio.sleep(at_s - passed_s)
            passed_s = at_s
            await former.near.send(pb.ConnectRequest(heartbeat=pb.Heartbeat(sequence=99)))
        await asyncio.sleep(0.3)
        former.vanish()
        await again.until("welcome")
        await asyncio.sleep(10)
        assert not again.serving.done()
        assert await rig.conflicts(wait=False) == []

    story()


@pytest.mark.parametrize("calls_per_turn", [1, 32])
def test_nodes_removed_together_all_stop_their_replicas(monkeypatch, calls_per_turn):
    """This also holds if the removals must be announced to so many other nodes that most announcements are queued."""
    monkeypatch.setattr(dispatcher, "_CALLS_PER_TURN", calls_per_turn)

    @scenario
    async def story(rig):
        await rig.propose(c.AnnounceCoordinator("c1", "1", SCHEMA))
        agents = {name: Agent(rig, name, "c1") for name in ("n1", "n2", "n3")}
        for name, agent in agents.items():
            await rig.until_node(NodeState.READY, name)
            await agent.near.send(pb.ConnectRequest(endpoints=pb.NodeEndpoints(port=4000, addresses=["192.0.2.1"])))
            await rig.until(lambda name=name: rig.state.nodes[name].network)
            await rig.deploy(f"r-{name}", node=name, name=f"on-{name}")
        await asyncio.sleep(5)
        for name in agents:
            await rig.propose(c.RemoveNode(name, force=True))
        await asyncio.sleep(1)
        for name, agent in agents.items():
            runs = [[each.replica_id for each in told.assignments] for told in agent.of("assignments")]
            assert runs[-2:] == [[f"r-{name}"], []]
            assert agent.serving.exception().reason == "NodeRemoved"

    story()


@scenario
async def test_every_coordinator_forgets_the_nodes_that_were_removed(rig):
    for number in range(20):
        name = f"short-{number}"
        await rig.propose(c.EnrollNode("t", name, "k", "s1", 2**60))
        agent = Agent(rig, name, f"c{1 + number % 3}")
        await agent.until("assignments")
        await rig.propose(c.RemoveNode(name))
        await asyncio.wait([agent.serving])
    await asyncio.sleep(30)
    for name, hub in rig.hubs.items():
        tables = {key: set(kept) for key, kept in vars(hub._detector).items() if isinstance(kept, dict)}
        del tables["_LeaderLoop__tasks"]  # not keyed by node
        assert set().union(*tables.values()) <= {"n1", "n2", "n3"}, (name, tables)


@scenario
async def test_unresponsive_removed_node_is_disconnected_after_a_timeout(rig):
    near, far = pair(1)
    serving = asyncio.ensure_future(rig.hubs["c1"].serve("n1", far))
    hello = pb.Hello(instance_id="i1", device=to_proto(DEVICE, DeviceMessage))
    await near.send(pb.ConnectRequest(hello=hello))
    await rig.until_node(NodeState.READY)
    await rig.propose(c.RemoveNode("n1", force=True))
    await rig.until(serving.done, limit_s=6)
    assert serving.exception().reason == "NodeRemoved"


@scenario
async def test_agents_of_a_failed_coordinator_have_time_to_move(rig):
    agents = [Agent(rig, name, "c2") for name in ("n1", "n2")]
    await rig.until_node(NodeState.READY, "n2")
    await asyncio.sleep(10)
    rig.cut_off("c2")
    await asyncio.sleep(3)
    for agent in agents:
        agent.vanish()
    assert rig.hubs["c1"].live("n1") is not None  # its last known state
    Agent(rig, "n1", "c3")
    assert 0 <= await rig.until_node(NodeState.UNREACHABLE, "n2") <= 3_100
    await asyncio.sleep(2)
    assert rig.hubs["c1"].live("n2") is None
    assert rig.flaps() == ["node.unreachable"]
    rig.join_again("c2")
    await asyncio.sleep(20)
    assert rig.hubs["c1"].connected() == {"n1"}
    assert rig.flaps() == ["node.unreachable"]


@scenario
async def test_stopping_coordinator_does_not_report_its_nodes_as_gone(rig):
    agent = Agent(rig, "n1", "c2")
    await rig.until_node(NodeState.READY)
    await asyncio.sleep(5)
    await rig.hubs.pop("c2").close()
    agent.vanish()
    await asyncio.sleep(3)
    Agent(rig, "n1", "c3")
    await asyncio.sleep(20)
    assert rig.flaps() == []


@scenario
async def test_restarted_coordinator_loses_no_node_despite_having_no_sessions(rig):
    agent = Agent(rig, "n1", "c2")
    await rig.until_node(NodeState.READY)
    await asyncio.sleep(5)
    await rig.hubs["c2"].close()
    agent.vanish()
    await asyncio.sleep(0.5)
    rig.hubs["c2"] = SessionHub(
        rig.views["c2"],
        rig.clock,
        CONFIG,
        lambda: (),
        signer=authority.signer("c1"),
        coordinator_id="c2",
        peers=rig.peers["c2"],
    )
    await rig.hubs["c2"].start()
    await asyncio.sleep(3)
    Agent(rig, "n1", "c3")
    await asyncio.sleep(20)
    assert rig.flaps() == []


@scenario
async def test_new_leader_gives_nodes_a_grace_period(rig):
    agents = [Agent(rig, "n1", "c1"), Agent(rig, "n2", "c2"), Agent(rig, "n3", "c3")]
    for name in ("n1", "n2", "n3"):
        await rig.until_node(NodeState.READY, name)
    await asyncio.sleep(10)
    # c1 fails, and c2 becomes leader.
    rig.cut_off("c1")
    rig.views["c1"].lead(0)
    agents[0].vanish()
    await asyncio.sleep(1)
    rig.views["c2"].lead(rig.store.term)
    await asyncio.sleep(10.5)
    assert rig.flaps() == []
    assert 0 <= await rig.until_node(NodeState.UNREACHABLE, "n1") <= 1600
    assert "since the coordinator started" in rig.state.nodes["n1"].state_reason
    Agent(rig, "n1", "c3")
    await rig.until_node(NodeState.READY, "n1")
    await asyncio.sleep(20)
    assert rig.flaps() == ["node.unreachable", "node.returned"]


@scenario
async def test_deposed_leader_cannot_mark_nodes_unreachable(rig):
    """After a stall, every node looks silent to the old leader. Its proposals are refused because their term is
    stale."""
    agents = [Agent(rig, "n1", "c1"), Agent(rig, "n2", "c2")]
    await rig.until_node(NodeState.READY, "n2")
    await asyncio.sleep(5)
    view = rig.views["c1"]
    view.proposed.clear()
    view.term += 1  # the others elected another leader, which this one does not know yet
    rig.cut_off("c1")
    for agent in agents:
        agent.fall_silent()
    await asyncio.sleep(30)
    assert {term for _, term in view.proposed} == {rig.store.term}
    assert len(view.proposed) >= 2
    assert rig.flaps() == []
    view.lead(0)  # now it learns of the new leader
    view.proposed.clear()
    await asyncio.sleep(30)
    assert view.proposed == []


@scenario
async def test_channels_reach_nodes_of_other_coordinators(rig):
    agent = Agent(rig, "n2", "c2")
    await rig.until(lambda: "n2" in rig.hubs["c3"].connected(), limit_s=2)
    opening = asyncio.ensure_future(rig.hubs["c3"].open_channel("n2", LOGS))
    message = await agent.until("open_channel")
    assert message.logs == LOGS.logs
    near, far = pair(2)
    accepting = asyncio.ensure_future(rig.hubs["c2"].accept_channel("n2", far))
    await near.send(pb.ChannelRequest(channel_id=message.channel_id))
    channel = await opening
    assert channel.node_id == "n2"
    await channel.send(pb.ChannelResponse(stdin=b"in"))
    assert (await near.receive()).stdin == b"in"

    # Back-pressure: nothing reads the channel, so the node blocks.
    sent = 0

    async def flood():
        nonlocal sent
        for number in range(200):
            await near.send(pb.ChannelRequest(stdout=b"%d" % number))
            sent += 1
        await near.send(pb.ChannelRequest(end=pb.ChannelEnd(exit_code=3)))
        await near.close()

    flooding = asyncio.ensure_future(flood())
    await asyncio.sleep(5)
    assert sent < 50
    for number in range(200):
        assert (await channel.receive()).stdout == b"%d" % number
    assert (await channel.receive()).end.exit_code == 3
    assert await channel.receive() is None
    await flooding
    await accepting
    await channel.close()
    with pytest.raises(Unavailable):
        await channel.send(pb.ChannelResponse(stdin=b"late"))


async def _joined(rig, agent):
    opening = asyncio.ensure_future(rig.hubs["c3"].open_channel("n2", LOGS))
    message = await agent.until("open_channel", lambda m: m.channel_id not in agent.rig.used)
    agent.rig.used.append(message.channel_id)
    near, far = pair(2)
    accepting = asyncio.ensure_future(rig.hubs["c2"].accept_channel("n2", far))
    await near.send(pb.ChannelRequest(channel_id=message.channel_id))
    return await opening, near, accepting


@scenario
async def test_the_end_of_a_relayed_channel_propagates_both_ways(rig):
    rig.used = []
    agent = Agent(rig, "n2", "c2")
    await rig.until(lambda: "n2" in rig.hubs["c3"].connected(), limit_s=2)
    channel, near, accepting = await _joined(rig, agent)
    waiting = asyncio.ensure_future(channel.receive())
    await asyncio.sleep(1)
    await channel.close()
    assert await waiting is None
    await asyncio.wait_for(accepting, 1)  # the node sees the end
    channel, near, accepting = await _joined(rig, agent)
    near.break_off()
    with pytest.raises(Unavailable) as caught:
        await asyncio.wait_for(channel.receive(), 1)
    assert caught.value.reason == "ChannelBroken"


@scenario
async def test_refusals_of_relayed_channels_keep_their_reason(rig):
    agent = Agent(rig, "n2", "c2")
    await rig.until(lambda: "n2" in rig.hubs["c3"].connected(), limit_s=2)
    with pytest.raises(Unavailable) as caught:
        await rig.hubs["c3"].open_channel("n2", LOGS)  # the node never dials the channel
    assert caught.value.reason == "ChannelNotOpened"
    assert "did not open" in caught.value.message
    with pytest.raises(FailedPrecondition) as refused:
        await rig.hubs["c3"].open_channel("n1", LOGS)
    assert refused.value.reason == "NodeNotConnected"
    # The node disconnected a moment ago, and c3 does not know that yet.
    opening = asyncio.ensure_future(rig.hubs["c3"].open_channel("n2", LOGS))
    agent.vanish()
    with pytest.raises(FailedPrecondition) as refused:
        await opening
    assert refused.value.reason == "NodeNotConnected"


@scenario
async def test_a_coordinator_that_lags_behind_stops_nothing(rig):
    first = Agent(rig, "n1", "c1")
    await rig.until_node(NodeState.READY)
    await rig.deploy("r1")
    view = rig.views["c2"]
    before = rig.store.snapshot
    await rig.deploy("r2", name="api")
    both = await first.until("assignments", lambda m: len(m.assignments) == 2)
    first.vanish()
    view.leader_id, view.frozen = "", before  # c2 knows only r1, and has no leader
    moved = Agent(rig, "n1", "c2")
    assert (await moved.until("welcome")).leaderless
    await moved.report(1, r1=ReplicaPhase.RUNNING, r2=ReplicaPhase.RUNNING)
    await asyncio.sleep(20)
    assert moved.of("assignments") == []
    assert moved.of("report_ack") == []
    assert len(moved.of("heartbeat_ack")) > 15  # the session stays open
    assert all(ack.leaderless for ack in moved.of("heartbeat_ack"))
    assert rig.state.nodes["n1"].state is NodeState.READY
    assert rig.flaps() == []
    view.leader_id = "c1"
    now = await moved.until("assignments")
    assert len(now.assignments) == 2
    assert now.revision >= both.revision
    await moved.until("report_ack")
    assert rig.state.replicas["r2"].status.phase is ReplicaPhase.RUNNING  # its report is kept
    assert not (await moved.until("heartbeat_ack", lambda ack: not ack.leaderless)).leaderless


@scenario
async def test_a_node_that_another_coordinator_enrolled_just_now_is_let_in(rig):
    rig.views["c2"].frozen = rig.store.snapshot
    await rig.propose(c.EnrollNode("t", "n9", "k", "s1", 2**60))
    agent = Agent(rig, "n9", "c2")
    await agent.until("welcome")


@scenario
async def test_reports_of_a_silent_session_are_not_recorded(rig):
    """They may be stale, because the agent may have sent newer reports to another coordinator."""
    agent = Agent(rig, "n1", "c2")
    await rig.until_node(NodeState.READY)
    await rig.deploy("r1")
    view = rig.views["c2"]
    view.leader_id = ""
    await agent.report(1, r1=ReplicaPhase.STARTING)
    await asyncio.sleep(2)
    agent.fall_silent()
    await asyncio.sleep(10)
    view.leader_id = "c1"
    view.proposed.clear()
    await asyncio.sleep(10)
    assert [command for command, _ in view.proposed if isinstance(command, c.ReportReplicas)] == []
    agent.tasks.append(asyncio.ensure_future(agent.near.send(pb.ConnectRequest(heartbeat=pb.Heartbeat(sequence=9)))))
    await agent.until("report_ack")
    assert rig.state.replicas["r1"].status.phase is ReplicaPhase.STARTING


@scenario
async def test_agents_learn_of_new_coordinators(rig):
    agent = Agent(rig, "n1", "c2")
    assert list((await agent.until("welcome")).coordinators) == list(rig.addresses)
    admin = c.AnnounceCoordinator(
        coordinator_id="c1", version="1", log_schema=2, api_addresses=("192.0.2.1:8443",), member_address="m:1"
    )
    await rig.propose(admin)
    await asyncio.sleep(2)
    assert agent.of("coordinators") == []  # no change affected them
    rig.addresses = ("192.0.2.2:8443", "192.0.2.3:8443")
    await rig.propose(c.AnnounceCoordinator(**{**_fields(admin), "version": "2"}))
    pushed = await agent.until("coordinators")
    assert tuple(pushed.addresses) == rig.addresses


def _fields(command):
    return {name: getattr(command, name) for name in command.__dataclass_fields__}


@scenario
async def test_a_removed_coordinator_is_forgotten(rig):
    Agent(rig, "n2", "c2")
    await rig.until(lambda: "n2" in rig.hubs["c3"].connected(), limit_s=2)
    rig.peers["c3"].members = ["c1", "c3"]
    await rig.propose(
        c.AnnounceCoordinator(
            coordinator_id="c1", version="1", log_schema=2, api_addresses=("a:1",), member_address="m:1"
        )
    )
    await rig.until(lambda: "n2" not in rig.hubs["c3"].connected(), limit_s=2)
    assert "n2" in rig.hubs["c1"].connected()


@pytest.mark.parametrize("stopped_s", [3, 10, 600])
def test_leader_stall_marks_no_live_node_unreachable(stopped_s):
    @scenario
    async def story(rig):
        Agent(rig, "n1", "c1")
        dead = Agent(rig, "n2", "c1")
        await rig.until_node(NodeState.READY)
        await rig.until_node(NodeState.READY, "n2")
        await asyncio.sleep(150.2)
        dead.fall_silent()
        asyncio.get_running_loop().advance(stopped_s)  # nothing ran meanwhile: as when the process is stopped
        await asyncio.sleep(2)
        assert rig.flaps() == []
        assert await rig.until_node(NodeState.UNREACHABLE, "n2") < 4_500
        await asyncio.sleep(20)
        assert rig.flaps() == ["node.unreachable"]

    story()


def test_relayed_usage_matches_the_reported_usage():
    usage = NodeUsage(
        cpu_millis=1,
        memory_bytes=2,
        storage_bytes=3,
        battery_percent=4,
        power_source="mains",
        metered=True,
        rtt_us=7,
        pressure=("disk",),
        sampled=True,
        failing_log_pushes=("loki",),
        volume_room_bytes=8,
        pressure_detail="films",
    )
    assert all(getattr(usage, field.name) != field.default for field in dataclasses.fields(NodeUsage))
    sighting = RemoteSession("n1", "c2", 0, 0, 0, "b", "i", to_proto(usage, UsageMessage))
    assert sighting.usage == usage
    assert dataclasses.replace(sighting, reported=None).usage is None


@pytest.mark.slow
@pytest.mark.parametrize("how", ["silent", "broken"])
@pytest.mark.parametrize("hub", ["c1", "c2"])
def test_sudden_loss_is_recorded_within_the_latency_bounds(hub, how):
    """Measured for a node connected to the leader, and for one connected to another coordinator."""

    @scenario
    async def story(rig):
        rng, took_ms = random.Random(1), []
        agent = Agent(rig, "n2", hub)
        await asyncio.sleep(150)  # long enough for the failure detector to trust the link
        for _ in range(40):
            await asyncio.sleep(3 + rng.random())
            agent.fall_silent() if how == "silent" else agent.vanish()
            began_ms = rig.clock.monotonic_ms()
            await rig.until_node(NodeState.UNREACHABLE, "n2")
            took_ms.append(rig.clock.monotonic_ms() - began_ms)
            agent.vanish()
            await asyncio.sleep(2)
            agent = Agent(rig, "n2", hub)
            await rig.until_node(NodeState.READY, "n2")
        took_ms.sort()
        p50_ms, p95_ms = took_ms[len(took_ms) // 2], took_ms[int(0.95 * len(took_ms))]
        where = "the leader" if hub == "c1" else "another coordinator"
        print(f"{how}, connected to {where}: recorded after P50 {p50_ms} ms, P95 {p95_ms} ms, most {took_ms[-1]} ms")
        assert p50_ms < 2_000
        assert p95_ms < 4_000

    story()


@pytest.mark.slow
@scenario
async def test_nodes_stay_ready_for_half_an_hour_with_30_percent_heartbeat_loss(rig):
    """The loss starts with the first heartbeat. Covers nodes connected to the leader and to another coordinator."""
    for name, hub in (("n1", "c1"), ("n2", "c2"), ("n3", "c3")):
        Agent(rig, name, hub, loss=0.3)
    await asyncio.sleep(1800)
    assert all(node.state is NodeState.READY for node in rig.state.nodes.values())
    assert rig.flaps() == []
