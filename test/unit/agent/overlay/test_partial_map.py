"""Nodes of a large fabric: the coordinator's views, the agents' memberships and real meshes on loopback."""

import asyncio
from dataclasses import replace

import pytest

from cloudless.agent.network.subnets import Subnets
from cloudless.agent.overlay import lookups
from cloudless.agent.overlay.membership import Membership
from cloudless.api.v1.session_pb2 import NodeEndpoints
from cloudless.config.coordinator import NetworkConfig
from cloudless.coordinator.sessions.overlay_map import MapView, NetworkMaps
from cloudless.core.model import Node, NodeNetwork
from cloudless.core.overlay import paths
from cloudless.core.overlay.subnets import blocks
from cloudless.testing.identity import Fabric
from cloudless.testing.network.mesh import MeshNode, packet
from cloudless.testing.waiting import eventually

SMALL_NODES_MAX = NetworkConfig().whole_map_nodes_max


class Coordinator:
    def __init__(self, size=300):
        self.maps, self.nodes, self.owners, self.sessions = NetworkMaps("10.160.0.0/11"), {}, {}, {}
        for at in range(size):
            self.put(f"{at:03}", f"10.{161 + at // 256}.{at % 256}.0/24")

    def put(self, name, subnet, key="", **network):
        self.nodes[name] = Node(name, public_key_sha256=key, network=NodeNetwork((subnet,), **network))
        self.owners.update(dict.fromkeys(blocks(subnet), name))
        self.changed(name)

    def changed(self, name):
        self.maps.follow(self.nodes, [name])
        for member, view in self.sessions.items():
            if view.is_affected():
                self.send(member)

    def connect(self, member):
        self.sessions[member] = MapView(self.maps, member.node_id)
        self.sessions[member].offer(member.endpoints().known)
        self.send(member)
        return member

    def send(self, member):
        if member in self.sessions and (message := self.sessions[member].update(member.endpoints(), self.owners)):
            member.learn(message)


def membership(name, directory, **options):
    return Membership(name, directory / name, fabric="f", subnets=Subnets(mtu=1280), addresses=list, **options)


@pytest.fixture(params=[False, True], ids=["python", "fast"])
async def strangers(tmp_path, request, monkeypatch):
    monkeypatch.setattr(lookups, "TIMEOUT_S", 60)
    monkeypatch.setattr(paths, "DIAL_S", 60)
    fabric, coordinator, loop = Fabric(tmp_path), Coordinator(), asyncio.get_running_loop()

    def join(name):
        member = membership(name, tmp_path)
        node = MeshNode(name, fabric.member("node", name), fast=request.param, lookups=member.lookups)
        peer = node.peer()
        coordinator.put(name, peer.subnets[0], peer.key_sha256, endpoints=(f"127.0.0.1:{node.socket.port}",))
        member.watch(lambda: node.mesh.update(member.everybody()))
        member.on_endpoints_changed(lambda: loop.call_later(0.02, coordinator.send, member))
        coordinator.connect(member)
        return node

    a, b = join("a"), join("b")
    assert "b" not in a.mesh.neighbours
    assert "a" not in b.mesh.neighbours
    yield coordinator, a, b
    coordinator.sessions.clear()
    a.close()
    b.close()


async def test_the_first_packet_arrives_and_later_ones_need_no_coordinator(strangers):
    coordinator, a, b = strangers
    assert await a.sends(b)
    assert len(a.mesh.neighbours) == len(b.mesh.neighbours) == 9
    coordinator.sessions.clear()
    assert await b.sends(a)


async def test_a_caller_is_admitted_only_once_the_firewall_knows_it(strangers):
    coordinator, a, b = strangers
    (_, member), waiting = coordinator.sessions, []
    member.lookups.when_admitted = waiting.append
    a.mesh.meet("b")
    await eventually(lambda: waiting)
    assert "a" in b.mesh.neighbours
    assert not b.mesh.sessions()
    waiting[0]()
    await eventually(lambda: b.mesh.sessions(), lambda seen: "a" in seen)


async def test_a_stranger_can_be_asked_to_call_back(strangers):
    _, a, b = strangers
    b.mesh.meet("a")
    await eventually(lambda: a.mesh.sessions(), lambda seen: "b" in seen)


async def test_a_removed_peer_is_cut_off(strangers):
    coordinator, a, _ = strangers
    assert (await a.mesh.reach("b")).current
    del coordinator.nodes["b"]
    coordinator.changed("b")
    assert not a.mesh.sessions()


async def test_a_stranger_with_a_replaced_key_is_refused(strangers):
    coordinator, a, b = strangers
    coordinator.nodes["a"] = replace(coordinator.nodes["a"], public_key_sha256="another")
    coordinator.changed("a")
    assert not await a.sends(b)


async def test_a_removed_stranger_and_an_address_of_nobody_are_refused(strangers, monkeypatch):
    coordinator, a, b = strangers
    monkeypatch.setattr(lookups, "TIMEOUT_S", 0.1)
    coordinator.sessions.popitem()  # b hears nothing of a
    a.mesh.update([a.peer(), b.peer()])
    assert not await a.sends(b)
    b.carry([packet(b.address, "10.170.0.9")])
    await eventually(lambda: b.refused)


async def test_peers_survive_a_restart_and_a_new_session(strangers, tmp_path):
    coordinator, a, b = strangers
    assert await a.sends(b)
    saving = asyncio.create_task(next(iter(coordinator.sessions)).run())
    await asyncio.sleep(0)
    saving.cancel()
    await asyncio.wait([saving])
    restarted = membership("a", tmp_path)
    restarted.load()
    assert "b" in restarted.peers
    assert len(coordinator.connect(restarted).peers) == 9


def test_a_node_of_a_small_fabric_keeps_the_whole_map_as_it_grows(tmp_path):
    coordinator = Coordinator(SMALL_NODES_MAX)
    member = coordinator.connect(membership("100", tmp_path))
    coordinator.sessions.clear()
    coordinator.put("new", "10.170.0.0/24")
    assert len(coordinator.connect(member).peers) == SMALL_NODES_MAX


def test_older_agents_relays_and_nodes_with_many_peers_get_the_whole_map(tmp_path):
    coordinator = Coordinator()
    busy = NodeEndpoints(takes_partial=True, wanted_nodes=list(coordinator.nodes)[50:])
    for asked in (NodeEndpoints(), membership("100", tmp_path, relays=True).endpoints(), busy):
        assert len(MapView(coordinator.maps, "100").update(asked, {}).peers) == 300


def test_of_new_nodes_only_relays_and_those_that_need_a_route_are_announced(tmp_path):
    coordinator = Coordinator()
    member = coordinator.connect(membership("100", tmp_path))
    before = set(member.peers)
    coordinator.put("plain", "10.170.0.0/24")
    assert not coordinator.sessions[member].is_affected()
    coordinator.put("relay", "10.170.1.0/24", relays=True)
    coordinator.put("routed", "10.9.0.0/24")
    assert set(member.peers) - before == {"relay", "routed"}
