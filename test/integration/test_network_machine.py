"""Replica networking with other firewalls, an untrusted underlay and a busy kernel.

Each test runs in its own network namespace, so it may change any network setting.
"""

import asyncio
import contextlib
import select
import socket
import subprocess
import time
from ipaddress import IPv4Network

import pytest

from cloudless.agent.network import addresses, bridge, load_balancer, namespaces
from cloudless.agent.network.addresses import gateway, mesh_link
from cloudless.agent.network.bridge import ReplicaNetworks
from cloudless.agent.network.firewall import host_firewall
from cloudless.agent.network.kernel import nft
from cloudless.agent.network.kernel.families import why_no_ipv6
from cloudless.agent.network.kernel.netfilter import tables
from cloudless.agent.network.services import ServiceNetwork
from cloudless.agent.network.subnets import Subnets
from cloudless.agent.overlay import service
from cloudless.agent.overlay.device import Tun
from cloudless.agent.overlay.membership import Membership
from cloudless.agent.overlay.overlaps import Overlaps
from cloudless.agent.overlay.service import Overlay
from cloudless.agent.state.status import StatusReports
from cloudless.api.v1.session_pb2 import Catalogue, NetworkMap, NetworkPeer
from cloudless.config import MeshConfig
from cloudless.core.model import PortBinding
from cloudless.core.overlay.embedded import Embedding
from cloudless.core.spec import Protocol
from cloudless.dev import mounts
from cloudless.errors import Internal
from cloudless.testing.fabric import require_containerd
from cloudless.testing.identity import Fabric
from cloudless.testing.missing import missing
from cloudless.testing.network.mesh import MeshNode, know, packet
from cloudless.testing.waiting import eventually

pytestmark = [pytest.mark.containerd, pytest.mark.xdist_group("replica-networks")]

BRIDGE = "tbr0"
OWN, FABRIC = IPv4Network("10.160.1.0/24"), IPv4Network("10.160.0.0/11")
FAR = "10.160.2.9"  # a replica on another node, or a spoofer of its address
HERE, THERE = "192.0.2.1", "192.0.2.2"  # this machine, and its gateway
HERE6, THERE6 = "2001:db8::1", "2001:db8::2"
IPV6 = Embedding("test")
TCP, UDP = ([PortBinding("p", 5000, 9000, kind)] for kind in (Protocol.TCP, Protocol.UDP))


def sh(*commands):
    for command in commands:
        subprocess.run(command, shell=True, check=True, capture_output=True, text=True)


class Machine:
    def __init__(self, directory):
        self.own, self.neighbour, self.netns = directory / "own", directory / "neighbour", directory / "netns"
        subnets = Subnets(ipv6=None if why_no_ipv6() else IPV6)
        subnets.give([OWN], [FABRIC])
        self.networks = ReplicaNetworks(bridge=BRIDGE, subnets=subnets, directory=self.netns)

    def connect(self):
        """Runs on this machine."""
        inside = f"nsenter --net={self.neighbour}"
        sh(
            "ip link set lo up",
            "ip link add line type veth peer name line0",
            f"ip link set line0 netns {self.neighbour}",
            f"ip addr add {HERE}/24 dev line && ip link set line up && ip route add default via {THERE}",
            f"{inside} ip addr add {THERE}/24 dev line0",
            f"{inside} ip link set line0 up && {inside} ip link set lo up",
            f"{inside} ip addr add {FAR}/32 dev lo && {inside} ip route add {OWN} via {HERE}",
            f"ip addr add {HERE6}/64 dev line nodad && ip route add default via {THERE6}",
            f"{inside} ip addr add {THERE6}/64 dev line0 nodad",
            f"{inside} ip addr add {IPV6.of(FAR)}/128 dev lo && {inside} ip route add {IPV6.of(OWN)} via {HERE6}",
        )

    def socket(self, replica, port=0, *, address="0.0.0.0"):
        """A UDP socket in the replica's network, or in the neighbour's if the name is empty."""

        def make():
            made = socket.socket(socket.AF_INET6 if ":" in address else socket.AF_INET, socket.SOCK_DGRAM)
            made.bind((address, port))
            made.settimeout(2)
            return made

        return namespaces.inside(self.netns / replica if replica else self.neighbour, make)


@pytest.fixture
def on_machine(tmp_path):
    """Runs a coroutine function in a test machine's network namespace, and passes it the machine."""
    require_containerd()
    machine = Machine(tmp_path)
    for path in (machine.own, machine.neighbour):
        namespaces.create(path)

    async def main(body):
        machine.connect()
        await machine.networks.start({})
        try:
            await body(machine)
        finally:
            await machine.networks.remove_all()
            await machine.networks.close()
        assert tables() <= {"ip filter", "ip6 filter"}, "it leaves nothing"

    try:
        yield lambda body: namespaces.inside(machine.own, lambda: asyncio.run(main(body)))
    finally:
        for path in (machine.own, machine.neighbour):
            namespaces.remove(path)
    assert mounts.mounted_below(tmp_path) == []


def hears(listening):
    """The datagrams received, once all earlier ones have arrived."""
    listening.settimeout(0.3)
    try:
        return listening.recv(100)
    except TimeoutError:
        return None


@pytest.mark.parametrize("agent", ["there", "away"])
@pytest.mark.parametrize("version", [4, 6])
def test_underlay_cannot_read_or_inject_replica_traffic(on_machine, agent, version):
    if version == 6 and (cause := why_no_ipv6()):
        missing(cause)
    every, written = ("0.0.0.0", str) if version == 4 else ("::", IPV6.of)

    async def body(machine):
        one = written(await machine.networks.ensure("one", [], owner="shop/web"))
        replica, stranger = (
            machine.socket("one", 5000, address=every),
            machine.socket("", 5000, address=written(FAR)),
        )
        if agent == "there":
            tun = Tun(mesh_link(BRIDGE), mtu=1280)
            tun.route([FABRIC], source=gateway(OWN).ip, ipv6=IPV6 if version == 6 else None)
        replica.sendto(b"secret", (written(FAR), 5000))
        assert hears(stranger) is None
        stranger.sendto(b"forged", (one, 5000))
        assert hears(replica) is None
        outside = machine.socket("", 5001, address=every)
        replica.sendto(b"to the world", (THERE if version == 4 else THERE6, 5001))
        assert hears(outside) == b"to the world"

    on_machine(body)


@pytest.mark.parametrize("failures", [0, 1])
def test_deleted_nftables_tables_are_restored(on_machine, monkeypatch, failures):
    monkeypatch.setattr(bridge, "_TABLES_RETRY_S", 0.01)
    real, left = nft.run, []

    def run(script):
        if left:
            raise left.pop()
        real(script)

    monkeypatch.setattr(nft, "run", run)

    async def body(machine):
        await machine.networks.ensure("one", TCP, owner="shop/web")
        before = tables()
        assert len(before) > 2
        left.extend([Internal("nft did not end within 20 s")] * failures)
        sh("nft flush ruleset")
        await eventually(tables, lambda seen: seen == before)

    on_machine(body)


def test_deleted_service_tables_are_restored(on_machine, tmp_path):
    async def body(machine):
        services = ServiceNetwork(bridge=BRIDGE, node_id="a", path=tmp_path / "catalogue", fabric="f")
        services.catalogue.take([Catalogue(full=True, network="10.192.0.0/16", isolated=True)])
        running = asyncio.create_task(services.run(StatusReports(), asyncio.Event()))
        table = f"ip {load_balancer.table_name(BRIDGE)}"
        try:
            await eventually(tables, lambda seen: table in seen)
            sh("nft flush ruleset")
            await eventually(tables, lambda seen: table in seen)
        finally:
            running.cancel()
            await asyncio.gather(running, return_exceptions=True)

    on_machine(body)


@pytest.mark.parametrize("works", [True, False])
def test_a_start_waits_for_a_slow_kernel_but_not_for_a_failing_one(on_machine, tmp_path, monkeypatch, works):
    real = nft.run

    def run(script):
        time.sleep(0.3)
        if not works:
            raise Internal("nft is missing")
        real(script)

    async def body(machine):
        monkeypatch.setattr(nft, "run", run)
        services = ServiceNetwork(bridge=BRIDGE, node_id="a", path=tmp_path / "catalogue", fabric="f")
        services.catalogue.take([Catalogue(full=True, network="10.192.0.0/16", isolated=True)])
        running = asyncio.create_task(services.run(StatusReports(), asyncio.Event()))
        try:
            for _ in range(5):  # after failures, the retries are many seconds apart
                await asyncio.wait_for(services.routed(), 8)
                assert (f"ip {load_balancer.table_name(BRIDGE)}" in tables()) == works
        finally:
            running.cancel()
            await asyncio.gather(running, return_exceptions=True)
            monkeypatch.undo()

    on_machine(body)


@pytest.mark.parametrize("lan", ["10.160.1", pytest.param("10.192.0", marks=pytest.mark.soak)])
def test_a_machine_that_moves_into_the_fabrics_addresses_keeps_its_router(on_machine, tmp_path, lan):
    async def body(machine):
        subnets = machine.networks._subnets
        member = Membership("a", tmp_path, fabric="f", subnets=subnets, addresses=list)
        member.learn(NetworkMap(full=True, replicas=str(FABRIC), peers=[NetworkPeer(node_id="a", subnets=[str(OWN)])]))
        services = ServiceNetwork(bridge=BRIDGE, node_id="a", path=tmp_path / "catalogue", fabric="f")
        services.subnets = subnets
        subnets.watch(services.catalogue.changed.set)
        services.catalogue.take([Catalogue(full=True, network="10.192.0.0/16", isolated=True)])
        overlaps = Overlaps(member, services.catalogue, bridge=BRIDGE)
        await machine.networks.ensure("one", [], owner="shop/web")
        jobs = asyncio.gather(services.run(StatusReports(), asyncio.Event()), overlaps.run(lambda: None))
        try:
            await eventually(tables, lambda seen: f"ip {load_balancer.table_name(BRIDGE)}" in seen)
            assert not overlaps.features
            sh(
                f"nsenter --net={machine.neighbour} ip addr add {lan}.1/24 dev line0",
                f"nsenter --net={machine.neighbour} ip route flush {OWN} via {HERE}",
                f"ip addr add {lan}.77/24 dev line && ip route replace default via {lan}.1 dev line",
            )
            router = machine.socket("", 53)

            def reaches_router():
                with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as host, contextlib.suppress(OSError):
                    host.sendto(b"query", (f"{lan}.1", 53))
                return hears(router)

            await eventually(reaches_router)
            assert f"{lan}.0/24" in overlaps.features[0].detail
        finally:
            jobs.cancel()
            await asyncio.gather(jobs, return_exceptions=True)

    on_machine(body)


def test_replica_traffic_passes_an_iptables_forward_drop_policy(on_machine):
    async def body(machine):
        for name in ("one", "two"):
            await machine.networks.ensure(name, UDP if name == "one" else [], owner="shop/web")
        sh(
            "nft add table ip filter",
            "nft 'add chain ip filter FORWARD { type filter hook forward priority 0; policy drop; }'",
            "nft add rule ip filter FORWARD ip daddr 198.51.100.1 counter drop",
        )
        await eventually(lambda: not host_firewall.closed_chains([BRIDGE]))
        assert host_firewall.closed_chains(["other"]) == ("ip filter FORWARD",)
        server, client, outside = machine.socket("one", 5000), machine.socket("two"), machine.socket("")
        client.sendto(b"from a replica", (str(machine.networks._allocator.of("one")), 5000))
        assert server.recv(100) == b"from a replica"
        outside.sendto(b"from outside", (HERE, 9000))
        data, peer = server.recvfrom(100)
        assert data == b"from outside"
        server.sendto(b"answer", peer)
        assert outside.recv(100) == b"answer"
        await machine.networks.remove_all()
        left = subprocess.run("nft list chain ip filter FORWARD", shell=True, capture_output=True, text=True).stdout
        assert BRIDGE not in left
        assert "198.51.100.1" in left

    on_machine(body)


def test_replica_traffic_passes_a_legacy_iptables_drop_policy(on_machine):
    if subprocess.run("unshare --net iptables-legacy -S", shell=True, capture_output=True).returncode:
        missing("iptables-legacy, and a kernel that has its filter")

    async def body(machine):
        for name in ("one", "two"):
            await machine.networks.ensure(name, UDP if name == "one" else [], owner="shop/web")
        sh("iptables-legacy -P FORWARD DROP", "iptables-legacy -A FORWARD -d 198.51.100.1 -j DROP")
        assert host_firewall.closed_chains([BRIDGE]) == ("iptables-legacy FORWARD",)
        for _ in range(2):
            host_firewall.allow_forwarding(BRIDGE)
        assert host_firewall.closed_chains([BRIDGE]) == ()
        assert host_firewall.closed_chains(["other"]) == ("iptables-legacy FORWARD",)
        listed = "iptables-legacy -S FORWARD"
        assert subprocess.run(listed, shell=True, capture_output=True, text=True).stdout.count(BRIDGE) == 8
        server, outside = machine.socket("one", 5000), machine.socket("")
        outside.sendto(b"from outside", (HERE, 9000))
        assert server.recv(100) == b"from outside"
        await machine.networks.remove_all()
        left = subprocess.run(listed, shell=True, capture_output=True, text=True).stdout
        assert left.splitlines() == ["-P FORWARD DROP", "-A FORWARD -d 198.51.100.1/32 -j DROP"]

    on_machine(body)


def test_continuous_client_reaches_a_later_replica(on_machine):
    """The client keeps sending to a UDP host port that no replica has served for a while."""

    async def body(machine):
        client = machine.socket("")
        for name in ("one", "two"):
            await machine.networks.ensure(name, UDP, owner="shop/dns")
            server = machine.socket(name, 5000)
            for _ in range(120):  # a new bridge port may drop the first datagrams; a stale flow would drop all
                client.sendto(name.encode(), (HERE, 9000))
                if select.select([server], [], [], 0.5)[0]:
                    break
            assert server.recv(100) == name.encode()
            await machine.networks.remove(name)
            client.sendto(b"anybody?", (HERE, 9000))

    on_machine(body)


def test_flow_does_not_carry_over_to_a_replica_that_reuses_the_address(on_machine):
    async def body(machine):
        networks = machine.networks
        await networks.ensure("client", [], owner="shop/web")
        one = await networks.ensure("one", [], owner="shop/web")
        client, server = machine.socket("client", 4444), machine.socket("one", 5000)
        client.sendto(b"hello", (str(one), 5000))
        _, peer = server.recvfrom(100)
        server.sendto(b"hello", peer)
        assert client.recv(100) == b"hello"
        await networks.remove("one")
        names = (f"next{number}" for number in range(10**6))
        name = next(each for each in names if addresses.choose(OWN, each, taken=()) == one)
        assert await networks.ensure(name, [], owner="games/web") == one
        stranger = machine.socket(name, 5000)
        client.sendto(b"secret", (str(one), 5000))
        assert hears(stranger) is None

    on_machine(body)


def test_failed_write_is_retried_on_the_next_call(on_machine, monkeypatch):
    real, failures = nft.run, []

    def run(script):
        if failures:
            raise failures.pop()
        real(script)

    def led():
        listed = subprocess.run(f"nft list chain ip cloudless_{BRIDGE} host_ports", shell=True, capture_output=True)
        return b"9000" in listed.stdout

    monkeypatch.setattr(nft, "run", run)

    async def body(machine):
        networks = machine.networks
        await networks.ensure("one", TCP, owner="shop/web")
        for change, leads in (
            (lambda: networks.set_serving(frozenset()), False),
            (lambda: networks.set_serving(frozenset({"one"})), True),
            (lambda: networks.remove("one"), False),
        ):
            failures.append(Internal("nft did not end within 20 s"))
            with pytest.raises(Internal):
                await change()
            await change()
            assert led() is leads

    on_machine(body)


@pytest.fixture(scope="module")
def fabric(tmp_path_factory):
    return Fabric(tmp_path_factory.mktemp("ca"))


@pytest.mark.parametrize("fast", [True, False])
def test_full_size_packets_cross_a_low_mtu_link(on_machine, fabric, fast):
    """The kernel refuses to segment a batch whose individual packets would need fragmentation."""

    async def body(machine):
        sh("ip link set lo mtu 1300")
        nodes = one, two = [MeshNode(name, fabric.member("node", name), fast=fast) for name in "ab"]
        know(*nodes)
        assert await one.sends(two)
        batch = [packet(one.address, two.address, bytes([number]) * 1260) for number in range(10)]
        one.carry(batch)
        await eventually(lambda: len(two.got), lambda count: count > len(batch))
        assert two.got[1:] == batch
        assert one.socket.joins
        for node in nodes:
            node.close()

    on_machine(body)


@pytest.mark.parametrize("fast", [True, False])
def test_deleted_interface_and_flushed_routes_are_restored(on_machine, fabric, tmp_path, monkeypatch, fast):
    monkeypatch.setattr(service, "_RETRY_DELAY_S", 0.1)
    monkeypatch.setattr(service, "_ROUTES_S", 0.1)

    def routed():
        shown = subprocess.run(["ip", "route", "show", str(FABRIC)], capture_output=True, text=True, check=True).stdout
        return f"dev {mesh_link(BRIDGE)} " in shown

    async def body(machine):
        subnets = Subnets()
        peers = Membership("a", tmp_path, fabric="f", subnets=subnets, addresses=tuple)
        described = [NetworkPeer(node_id=name, subnets=[f"10.160.{at}.0/24"]) for at, name in ((1, "a"), (2, "b"))]
        peers.learn(NetworkMap(full=True, peers=described, replicas=str(FABRIC)))
        overlay = Overlay(
            MeshConfig(listen="127.0.0.1:0", open_port=False, fast_path=fast),
            peers,
            bridge=BRIDGE,
            credentials=lambda: fabric.member("node", "a"),
            own=tuple,
            changed=lambda: None,
            call=lambda node_id: None,
            coordinators=tuple,
        )
        running = asyncio.create_task(overlay.run())
        try:
            for command in ("true", f"ip route flush dev {mesh_link(BRIDGE)}", f"ip link del {mesh_link(BRIDGE)}"):
                sh(command)
                await eventually(routed)
        finally:
            running.cancel()
            await asyncio.gather(running, return_exceptions=True)

    on_machine(body)
