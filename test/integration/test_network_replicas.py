"""Replica networks in the real kernel: reachability, host ports, coexistence, repair, removal."""

import asyncio
import contextlib
import os
import socket
import socketserver
import subprocess
import threading
import uuid
from collections import Counter
from contextlib import contextmanager
from functools import partial
from ipaddress import IPv4Network
from pathlib import Path

import pytest
import pytest_asyncio

from cloudless.agent.core.routing import dns
from cloudless.agent.core.routing.backends import backends_of, entrances_on, without
from cloudless.agent.network import load_balancer, namespaces
from cloudless.agent.network import outlier_detection as silence
from cloudless.agent.network.bridge import ReplicaNetworks
from cloudless.agent.network.egress import denied
from cloudless.agent.network.isolation import Isolation, RemoteFabric
from cloudless.agent.network.kernel import nft
from cloudless.agent.network.kernel.families import families, why_no_ipv6
from cloudless.agent.network.kernel.netlink import Netlink
from cloudless.agent.network.kernel.nft import run as run_nft
from cloudless.agent.network.node_ports import NodePorts
from cloudless.agent.network.outlier_detection import OutlierDetector
from cloudless.agent.network.policies import Policies
from cloudless.agent.network.ports import table_name
from cloudless.agent.network.subnets import Subnets
from cloudless.core.model import PortBinding
from cloudless.core.overlay.embedded import Embedding
from cloudless.core.service import CatalogueReplica, CatalogueService, ServiceEndpoint, ServicePort
from cloudless.core.spec import ContainerPort, Egress, EgressRule, LabelRequirement, LabelSelector, Metadata, Protocol
from cloudless.dev import mounts
from cloudless.errors import FailedPrecondition
from cloudless.resources.networkpolicy import model as netpol
from cloudless.testing.addresses import spare_subnet
from cloudless.testing.fabric import require_containerd
from cloudless.testing.missing import missing
from cloudless.testing.waiting import eventually

pytestmark = [pytest.mark.containerd, pytest.mark.xdist_group("replica-networks")]


def rules():
    return subprocess.run(["nft", "list", "ruleset"], capture_output=True, text=True, check=True).stdout


def machine_state(directory):
    with Netlink() as kernel:
        links = sorted(link.name for link in kernel.links())
    return links, rules(), mounts.mounted_below(directory)


@pytest.fixture
def clean(tmp_path):
    """Links, nftables and mounts must be the same afterwards, apart from those of other tests in parallel."""
    require_containerd()
    tag = uuid.uuid4().hex[:6]
    yield lambda name: f"t{name}{tag}"
    links, ruleset, mounted = machine_state(tmp_path)
    assert [link for link in links if tag in link] == []
    assert tag not in ruleset
    assert mounted == []


@pytest_asyncio.fixture
async def network(clean, tmp_path):
    network = ReplicaNetworks(bridge=clean("a"), subnet=spare_subnet(), directory=tmp_path / "netns")
    await network.start({})
    try:
        yield network
    finally:
        await network.remove_all()
        await network.close()
    assert not (tmp_path / "netns").exists()


@pytest_asyncio.fixture
async def dual(clean, tmp_path):
    """Like `network`, with IPv6 for the replicas."""
    if cause := why_no_ipv6():
        missing(cause)
    subnets = Subnets(spare_subnet(), ipv6=Embedding("test"))
    network = ReplicaNetworks(bridge=clean("a"), subnets=subnets, directory=tmp_path / "netns")
    network.ipv6 = subnets.ipv6.of
    await network.start({})
    try:
        yield network
    finally:
        await network.remove_all()
        await network.close()


@contextmanager
def serving(network, replica, port, *, kind=socket.SOCK_STREAM, family=socket.AF_INET):
    """Answers with the replica's id on a port inside its namespace."""

    def listen():
        server = socket.socket(family, kind)
        server.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        server.bind(("0.0.0.0" if family == socket.AF_INET else "::", port))
        if kind == socket.SOCK_STREAM:
            server.listen()
        return server

    server = namespaces.inside(network.namespace_path(replica), listen)
    ended = threading.Event()

    def serve():
        while not ended.is_set():
            try:
                if kind == socket.SOCK_STREAM:
                    connection, peer = server.accept()
                    with connection:
                        connection.sendall(f"{replica} to {peer[0]}".encode())
                else:
                    _, peer = server.recvfrom(100)
                    server.sendto(replica.encode(), peer)
            except OSError:
                return

    thread = threading.Thread(target=serve)
    thread.start()
    try:
        yield
    finally:
        ended.set()
        server.shutdown(socket.SHUT_RDWR) if kind == socket.SOCK_STREAM else server.settimeout(0)
        if kind == socket.SOCK_DGRAM:
            namespaces.inside(network.namespace_path(replica), lambda: poke(port))
        server.close()
        thread.join()


def poke(port):
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as client:
        client.sendto(b"", ("127.0.0.1", port))


def ask(host, port, *, timeout=20.0):
    with socket.create_connection((str(host), port), timeout=timeout) as connection:
        connection.settimeout(timeout)
        return connection.recv(100).decode()


def ask_from(network, replica, host, port, **changes):
    return namespaces.inside(network.namespace_path(replica), lambda: ask(host, port, **changes))


def ask_datagram(host, port):
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as client:
        client.settimeout(20)
        client.connect((str(host), port))
        client.send(b"?")
        return client.recv(100).decode()


def host_address():
    """An address of this machine other than loopback and the agents' bridges, or None."""
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as probe:
        try:
            probe.connect(("192.0.2.1", 9))
        except OSError:
            return None
        return probe.getsockname()[0]


async def test_replicas_reach_each_other_and_the_host_reaches_them(network):
    one, two = await network.ensure("one", []), await network.ensure("two", [])
    assert one != two
    with serving(network, "one", 80):
        assert ask_from(network, "two", one, 80) == f"one to {two}"
        assert ask(one, 80) == f"one to {network.gateway}"
    assert namespaces.inside(network.namespace_path("one"), lambda: sorted(os.listdir("/proc/self/net/dev_snmp6")))


async def test_a_new_network_has_loopback_and_one_link_with_a_route(network):
    await network.ensure("one", [])

    def look():
        with Netlink() as kernel:
            return {link.name: link.up for link in kernel.links()}

    found = namespaces.inside(network.namespace_path("one"), look)
    assert found["lo"] is True
    assert found["eth0"] is True
    routes = namespaces.inside(network.namespace_path("one"), lambda: Path("/proc/thread-self/net/route").read_text())
    assert any(line.split()[:2] == ["eth0", "00000000"] for line in routes.splitlines())


async def test_ensure_is_idempotent_and_concurrent_networks_are_distinct(network):
    names = [f"r{n}" for n in range(12)]
    first = await asyncio.gather(*(network.ensure(name, []) for name in names))
    again = await asyncio.gather(*(network.ensure(name, []) for name in names))
    assert first == again
    assert len(set(first)) == len(names)


async def test_a_host_port_is_reached_from_everywhere(network, unused_tcp_port):
    await network.ensure("web", [PortBinding("http", 8080, unused_tcp_port, Protocol.TCP)])
    await network.ensure("other", [])
    with serving(network, "web", 8080):
        assert ask("127.0.0.1", unused_tcp_port).startswith("web")
        assert ask(network.gateway, unused_tcp_port).startswith("web")
        assert ask_from(network, "other", network.gateway, unused_tcp_port).startswith("web")
        assert ask_from(network, "web", network.gateway, unused_tcp_port).startswith("web"), "its own host port"
        if address := host_address():
            assert ask(address, unused_tcp_port).startswith("web")
    await network.remove("web")
    with pytest.raises(OSError, match="refused"):
        ask("127.0.0.1", unused_tcp_port)


async def test_replicas_reach_each_other_by_ipv6_and_other_namespaces_do_not(dual, unused_tcp_port):
    binding = [PortBinding("http", 80, unused_tcp_port)]
    web, friend = (
        await dual.ensure("web", binding, owner="shop/web"),
        await dual.ensure("friend", [], owner="shop/jobs"),
    )
    await dual.ensure("stranger", [], owner="games/any")
    with serving(dual, "web", 80, family=socket.AF_INET6):
        assert ask_from(dual, "friend", dual.ipv6(web), 80) == f"web to {dual.ipv6(friend)}"
        assert ask(dual.ipv6(web), 80) == f"web to {dual.ipv6(dual.gateway)}"
        for replica in ("friend", "stranger", "web"):
            assert ask_from(dual, replica, dual.ipv6(dual.gateway), unused_tcp_port).startswith("web"), "a host port"
        assert ask(dual.ipv6(dual.gateway), unused_tcp_port).startswith("web")
        with pytest.raises(ConnectionRefusedError):
            ask("::1", unused_tcp_port)
        assert ask("localhost", unused_tcp_port).startswith("web"), "whichever family comes first"
        with pytest.raises(ConnectionRefusedError):
            ask_from(dual, "stranger", dual.ipv6(web), 80)
        for _ in range(2):  # also after the host has sent an ICMP redirect
            assert ask_from(dual, "friend", dual.ipv6(web), 80) == f"web to {dual.ipv6(friend)}"


async def test_service_ipv6_address_reaches_all_replicas(dual):
    names = ("one", "two", "client")
    one, two, _ = [str(await dual.ensure(name, [], owner="shop/web")) for name in names]
    endpoints = (ServiceEndpoint("one", "n", "", one, (80,)), ServiceEndpoint("two", "n", "", two, (80,)))
    service = CatalogueService("shop", "web", "10.199.0.1", (ServicePort("", 80, "80"),), None, endpoints)
    here, ipv4, ipv6 = IPv4Network("10.199.0.0/24"), *families(Embedding("test"))
    for family in (ipv4, ipv6):
        table = load_balancer.ruleset(dual.bridge, here, backends_of([service]), family=family)
        await asyncio.to_thread(run_nft, table)
    virtual = dual.ipv6("10.199.0.1")
    with serving(dual, "one", 80, family=socket.AF_INET6), serving(dual, "two", 80, family=socket.AF_INET6):
        for address in ("10.199.0.1", virtual):
            answers = Counter(ask_from(dual, "client", address, 80).split()[0] for _ in range(4))
            assert answers == {"one": 2, "two": 2}
        assert ask_from(dual, "one", virtual, 80).startswith(("one", "two")), "itself among them"
        with pytest.raises(ConnectionRefusedError):
            ask_from(dual, "client", virtual, 81)


async def test_egress_rules_apply_to_ipv6(dual):
    gateway = dual.ipv6(dual.gateway)
    with (
        socket.create_server(("::", 0), family=socket.AF_INET6) as open_,
        socket.create_server(("::", 0), family=socket.AF_INET6) as closed,
    ):
        allowed, refused = (server.getsockname()[1] for server in (open_, closed))
        only = Egress((EgressRule(f"{gateway}/128", (allowed,)), EgressRule("0.0.0.0/0")))
        held = await dual.ensure("held", [], owner="shop/web", egress=only)

        def connect(port):
            namespaces.inside(dual.namespace_path("held"), lambda: socket.create_connection((gateway, port), 2).close())

        connect(allowed)
        with pytest.raises(ConnectionRefusedError):
            connect(refused)
        assert denied(dual.bridge, dual.isolation.families) == {(str(held), gateway, "tcp", refused): 1}


async def test_replicas_of_one_workload_share_a_host_port(network, unused_tcp_port):
    """New connections rotate among the serving replicas. Existing connections are not moved."""
    binding = [PortBinding("http", 8080, unused_tcp_port, Protocol.TCP)]
    for name in ("old", "new"):
        await network.ensure(name, binding, owner="d/web")
    with echoing(network, "old", 8080), echoing(network, "new", 8080), contextlib.ExitStack() as open_ones:

        def connect():
            connection = open_ones.enter_context(socket.create_connection(("127.0.0.1", unused_tcp_port), timeout=20))
            return connection.recv(100).decode(), connection

        both = dict(connect() for _ in range(4))
        assert set(both) == {"old", "new"}
        await network.set_serving(frozenset({"old"}))
        assert {connect()[0] for _ in range(6)} == {"old"}
        await network.set_serving(frozenset({"new"}))
        assert {connect()[0] for _ in range(6)} == {"new"}
        for name, connection in both.items():  # the connection has survived three table updates
            connection.sendall(b"still there")
            assert connection.recv(100) == b"still there", name
        await network.set_serving(frozenset())
        with pytest.raises(OSError, match="refused"):
            connect()
        both["old"].sendall(b"and still")
        assert both["old"].recv(100) == b"and still"
    await network.remove("old")
    await network.set_serving(frozenset({"new"}))
    with serving(network, "new", 8080):
        assert ask("127.0.0.1", unused_tcp_port).startswith("new")


@contextmanager
def echoing(network, replica, port):
    """Sends the replica's name on each connection, and then echoes the input."""

    class Handler(socketserver.BaseRequestHandler):
        def handle(self):
            self.request.sendall(replica.encode())
            while heard := self.request.recv(100):
                self.request.sendall(heard)

    class Server(socketserver.ThreadingTCPServer):
        allow_reuse_address = True
        daemon_threads = True
        block_on_close = False

    server = namespaces.inside(network.namespace_path(replica), lambda: Server(("0.0.0.0", port), Handler))
    thread = threading.Thread(target=lambda: server.serve_forever(poll_interval=0.02))
    thread.start()
    try:
        yield
    finally:
        server.shutdown()
        server.server_close()
        thread.join()


async def test_a_udp_host_port(network, unused_udp_port):
    await network.ensure("dns", [PortBinding("dns", 5353, unused_udp_port, Protocol.UDP)])
    with (
        serving(network, "dns", 5353, kind=socket.SOCK_DGRAM),
        socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as client,
    ):
        client.settimeout(20)
        client.sendto(b"?", ("127.0.0.1", unused_udp_port))
        assert client.recv(100) == b"dns"


async def test_udp_host_port_client_moves_to_the_next_replica(network, unused_udp_port):
    """The client uses one socket and never pauses, so the kernel would keep its first NAT decision forever."""
    binding = [PortBinding("dns", 5353, unused_udp_port, Protocol.UDP)]
    await network.ensure("old", binding, owner="d/dns")
    await network.ensure("new", binding, owner="d/dns")
    await network.set_serving(frozenset({"old"}))
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as client:
        client.settimeout(20)
        client.connect(("127.0.0.1", unused_udp_port))

        def asked():
            client.send(b"?")
            return client.recv(100)

        with serving(network, "new", 5353, kind=socket.SOCK_DGRAM):
            with serving(network, "old", 5353, kind=socket.SOCK_DGRAM):
                assert asked() == b"old"
                await network.set_serving(frozenset({"new"}))
                assert asked() == b"old", "open connections are not interrupted"
            await network.remove("old")
            assert asked() == b"new"


async def test_replicas_cannot_reach_the_host_loopback(network):
    """route_localnet on the bridge, without the guard, would let a replica's raw packets reach 127.0.0.1."""
    await network.ensure("one", [])

    def prepare():
        """Routes 127.0.0.1 through the bridge, as a replica that controls its own network could."""
        for command in (
            "ip addr del 127.0.0.1/8 dev lo",
            f"ip route add 127.0.0.1/32 via {network.gateway} dev eth0",
        ):
            subprocess.run(command.split(), check=True, capture_output=True)
        Path("/proc/sys/net/ipv4/conf/eth0/route_localnet").write_text("1")

    namespaces.inside(network.namespace_path("one"), prepare)
    with socket.create_server(("127.0.0.1", 0)) as private:
        port = private.getsockname()[1]
        with pytest.raises(TimeoutError):
            ask_from(network, "one", "127.0.0.1", port, timeout=0.5)
        table = table_name(network.bridge)
        subprocess.run(["nft", "flush", "chain", "ip", table, "guard"], check=True)
        private.settimeout(20)
        asking = asyncio.to_thread(connect_from, network, "one", port)
        reached = await asyncio.gather(asking, asyncio.to_thread(private.accept))
        reached[1][0].close()


def connect_from(network, replica, port):
    def connect():
        with socket.create_connection(("127.0.0.1", port), timeout=2):
            return True

    return namespaces.inside(network.namespace_path(replica), connect)


async def test_unresponsive_endpoint_is_skipped_and_pending_connections_move(network, monkeypatch):
    """The replica is ready according to its own node, but unreachable from this one."""
    monkeypatch.setattr(silence, "_PAUSE_FACTOR", 0.0)  # check often, however long a check takes on a busy machine
    monkeypatch.setattr(silence, "_FAST_PAUSE_FACTOR", 0.0)
    monkeypatch.setattr(silence, "_POLL_S", 1.0)
    names = ("mute", "well", "client")
    mute, well, _ = [str(await network.ensure(name, [], owner="shop/web")) for name in names]
    endpoints = (ServiceEndpoint("mute", "n", "", mute, (80,)), ServiceEndpoint("well", "n", "", well, (80,)))
    service = CatalogueService("shop", "web", "10.199.0.1", (ServicePort("", 80, "80"),), None, endpoints)
    changed, programmed = asyncio.Event(), asyncio.Event()
    here = IPv4Network("10.199.0.0/24")
    silent = OutlierDetector(lambda: str(here), lambda: {mute, well}, changed.set)

    async def program():
        while True:
            wanted = backends_of([without(service, silent.addresses)])
            await asyncio.to_thread(run_nft, load_balancer.ruleset(network.bridge, here, wanted))
            await silent.reroute_pending()
            programmed.set()
            await changed.wait()
            changed.clear()

    def drop(verb):
        script = f"{verb} table ip mute {{ chain in {{ type filter hook input priority 0; tcp dport 80 drop; }}; }}"
        script = script if verb == "add" else "delete table ip mute"
        namespaces.inside(network.namespace_path("mute"), lambda: subprocess.run(["nft", script], check=True))

    def connect():
        return ask_from(network, "client", "10.199.0.1", 80, timeout=60).split()[0]

    drop("add")
    tasks = [asyncio.create_task(program()), asyncio.create_task(silent.watch())]
    try:
        with serving(network, "mute", 80), serving(network, "well", 80):
            await programmed.wait()
            asked = [asyncio.to_thread(connect) for _ in range(4)]
            assert await asyncio.gather(*asked) == ["well"] * 4
            assert silent.addresses == {mute}
            drop("delete")
            await eventually(lambda: silent.addresses, lambda addresses: not addresses)
            async with asyncio.timeout(60):
                while await asyncio.to_thread(connect) != "mute":
                    pass
    finally:
        for task in tasks:
            task.cancel()
        await asyncio.gather(*tasks, return_exceptions=True)


async def test_a_service_is_split_by_its_weights(network):
    names = ("old", "new", "client")
    old, new, _ = [str(await network.ensure(name, [], owner="shop/web")) for name in names]
    endpoints = (ServiceEndpoint("old", "n", "", old, (80,), 0), ServiceEndpoint("new", "n", "", new, (80,), 1))
    ports = (ServicePort("", 80, "80"),)
    service = CatalogueService("shop", "web", "10.199.0.1", ports, None, endpoints, weights=(90, 10))
    table = load_balancer.ruleset(network.bridge, IPv4Network("10.199.0.0/24"), backends_of([service]))
    await asyncio.to_thread(run_nft, table)
    with serving(network, "old", 80), serving(network, "new", 80):
        answers = Counter(ask_from(network, "client", "10.199.0.1", 80).split()[0] for _ in range(100))
    assert answers == {"old": 90, "new": 10}


async def test_an_address_that_no_service_has_is_refused_at_once(network):
    """This also holds if the address is routed to the bridge and passes through namespace isolation."""
    await network.ensure("client", [], owner="shop/web")
    virtual = IPv4Network("10.199.0.0/24")
    subprocess.run(["ip", "route", "add", str(virtual), "dev", network.bridge], check=True)
    await asyncio.to_thread(run_nft, load_balancer.ruleset(network.bridge, virtual, {}))
    for _ in range(2):
        with pytest.raises(ConnectionRefusedError):
            ask_from(network, "client", "10.199.0.1", 80)
        network.isolation.is_lost(())  # forces this table to be rewritten after the other one
        await network.isolation.write()


def connect_as(network, replica, host, port, source):
    """Connects from a source address that the replica assigns itself."""

    def connect():
        subprocess.run(["ip", "addr", "replace", f"{source}/32", "dev", "eth0"], check=True)
        socket.create_connection((str(host), port), timeout=0.3, source_address=(str(source), 0)).close()

    return namespaces.inside(network.namespace_path(replica), connect)


async def test_other_namespaces_are_blocked_unless_a_service_allows_them(network, unused_tcp_port):
    web = await network.ensure("web", [PortBinding("http", 80, unused_tcp_port)], owner="shop/web")
    friend = await network.ensure("friend", [], owner="shop/jobs")
    await network.ensure("stranger", [], owner="games/any")
    with serving(network, "web", 80), echoing(network, "web", 81):
        assert ask_from(network, "friend", web, 80) == f"web to {friend}"
        assert ask(web, 80).startswith("web"), "the host itself"
        assert ask_from(network, "stranger", network.gateway, unused_tcp_port).startswith("web"), "a host port"
        with pytest.raises(ConnectionRefusedError):
            ask_from(network, "stranger", web, 80)
        with pytest.raises(TimeoutError):
            connect_as(network, "stranger", web, 80, friend)

        network.isolation.learn(RemoteFabric(opened={("shop", "games"): frozenset({f"{web} . tcp . 81"})}))
        await network.isolation.write()
        with pytest.raises(ConnectionRefusedError):
            ask_from(network, "stranger", web, 80)
        open_connection = partial(socket.create_connection, (str(web), 81), timeout=20)
        with namespaces.inside(network.namespace_path("stranger"), open_connection) as connection:
            assert connection.recv(100) == b"web"
            network.isolation.learn(RemoteFabric())
            await network.isolation.write()
            connection.sendall(b"still there")
            assert connection.recv(100) == b"still there"
        with pytest.raises(ConnectionRefusedError):
            ask_from(network, "stranger", web, 81)


async def test_remote_replicas_are_admitted_once_their_namespace_is_known(network, clean, tmp_path):
    web = await network.ensure("web", [], owner="shop/web")
    other = ReplicaNetworks(bridge=clean("b"), subnet=spare_subnet(), directory=tmp_path / "other")
    await other.start({})
    try:
        address = str(await other.ensure("client", [], owner="shop/jobs"))
        with serving(network, "web", 80):
            for known, reached in (({}, False), ({address: "games"}, False), ({address: "shop"}, True)):
                network.isolation.learn(RemoteFabric(replicas=known))
                await network.isolation.write()
                with contextlib.nullcontext() if reached else pytest.raises(TimeoutError):
                    assert ask_from(other, "client", web, 80, timeout=20 if reached else 0.3).startswith("web")
    finally:
        await other.remove_all()
        await other.close()


async def test_replica_egress_is_limited_to_the_workload_rules(network):
    with socket.create_server(("0.0.0.0", 0)) as open_, socket.create_server(("0.0.0.0", 0)) as closed:
        allowed, refused = (server.getsockname()[1] for server in (open_, closed))
        only = Egress((EgressRule(f"{network.gateway}/32", (allowed,)),))
        held = await network.ensure("held", [], owner="shop/web", egress=only)
        free = await network.ensure("free", [], owner="shop/web")

        def connect(replica, port):
            address = (str(network.gateway), port)
            namespaces.inside(network.namespace_path(replica), lambda: socket.create_connection(address, 2).close())

        connect("held", allowed)
        connect("free", refused)
        for _ in range(2):
            with pytest.raises(ConnectionRefusedError):
                connect("held", refused)
        assert denied(network.bridge) == {(str(held), str(network.gateway), "tcp", refused): 2}
        with serving(network, "free", 80):
            assert ask_from(network, "held", free, 80) == f"free to {held}", "replicas are not outside"


@pytest_asyncio.fixture
async def world(clean, tmp_path):
    """Another bridge on this machine represents the outside world."""
    world = ReplicaNetworks(bridge=clean("b"), subnet=spare_subnet(), directory=tmp_path / "world")
    await world.start({})
    try:
        yield world
    finally:
        await world.remove_all()
        await world.close()


async def test_external_ranges_derive_from_the_fabric_networks(network, world):
    site = await world.ensure("site", [])
    only = Egress((EgressRule(str(site), (80,), Protocol.TCP), EgressRule(str(site), (53,), Protocol.UDP)))
    for replica, egress in (("held", only), ("nowhere", Egress())):
        await network.ensure(replica, [], owner="shop/web", egress=egress)

    async def know(*inside):
        network.isolation.learn(RemoteFabric(inside=inside))
        await network.isolation.write()

    with serving(world, "site", 80), serving(world, "site", 81), serving(world, "site", 53, kind=socket.SOCK_DGRAM):
        # dropped silently, because the source may be a replica that this node does not know yet
        with pytest.raises(TimeoutError):
            ask_from(network, "nowhere", site, 80, timeout=0.3)
        await know("192.0.2.0/24")
        assert ask_from(network, "held", site, 80).startswith("site")
        assert namespaces.inside(network.namespace_path("held"), lambda: ask_datagram(site, 53)) == "site"
        for replica, port in (("held", 81), ("nowhere", 80)):
            with pytest.raises(ConnectionRefusedError):
                ask_from(network, replica, site, port)
        with pytest.raises(OSError, match="No route to host"):
            namespaces.inside(network.namespace_path("nowhere"), lambda: ask_datagram(site, 53))
        await know(str(world.network))
        assert ask_from(network, "nowhere", site, 81).startswith("site")


async def test_egress_to_a_name_opens_after_the_replica_resolves_it(network, world):
    site = await world.ensure("site", [])
    only = Egress((EgressRule(host="*.example.com", ports=(80,)),))
    held = await network.ensure("held", [], owner="shop/web", egress=only)
    network.isolation.learn(RemoteFabric(inside=("192.0.2.0/24",)))
    await network.isolation.write()
    question = dns.read_query(b"\0\7\1\0\0\1\0\0\0\0\0\0" + dns.name(("www", "example", "com")) + b"\0\1\0\1")
    with serving(world, "site", 80), serving(world, "site", 81):
        with pytest.raises(ConnectionRefusedError):
            ask_from(network, "held", site, 80)
        await network.isolation.tell(str(held), dns.answer(question, [dns.a(str(site), ttl_s=60)]))
        assert ask_from(network, "held", site, 80).startswith("site")
        with pytest.raises(ConnectionRefusedError):
            ask_from(network, "held", site, 81)
        # A restarted agent adopts the kernel's state.
        again = Isolation(network.bridge)
        again.restore(network.isolation._residents)
        again.learn(RemoteFabric(inside=("192.0.2.0/24",)))
        await again.write()
        assert ask_from(network, "held", site, 80).startswith("site")
    # While the agent restarts, its stand-in opens further addresses.
    other, stand_in = await world.ensure("other", []), Isolation(network.bridge)
    stand_in.stand_in(again.residents)
    with serving(world, "other", 80), serving(world, "site", 80):
        await stand_in.tell(str(held), dns.answer(question, [dns.a(str(other), ttl_s=60)]))
        assert ask_from(network, "held", other, 80).startswith("other")
        assert ask_from(network, "held", site, 80).startswith("site")


async def test_external_service_obeys_the_caller_egress_rules(network, world):
    site = str(await world.ensure("site", []))
    virtual, addresses = "10.199.0.1", IPv4Network("10.199.0.0/24")
    endpoints = (ServiceEndpoint(address=site, ports=(80,)),)
    service = CatalogueService("shop", "db", virtual, (ServicePort("", 5432, "80"),), None, endpoints, weights=(1,))
    await asyncio.to_thread(run_nft, load_balancer.ruleset(network.bridge, addresses, backends_of([service])))
    with Netlink() as kernel:
        kernel.add_link_route(kernel.link(network.bridge).index, addresses)  # as the agent does, for the node itself
    await network.ensure("free", [], owner="games/any")
    await network.ensure("held", [], owner="shop/web", egress=Egress())
    await network.ensure("allowed", [], owner="shop/web", egress=Egress((EgressRule(site, (80,)),)))
    network.isolation.learn(RemoteFabric(services=str(addresses), inside=(str(addresses),)))
    await network.isolation.write()
    with serving(world, "site", 80):
        assert ask(virtual, 5432).startswith("site")
        for replica in ("free", "allowed"):
            assert ask_from(network, replica, virtual, 5432).startswith("site")
        with pytest.raises(ConnectionRefusedError):
            ask_from(network, "held", virtual, 5432)


async def test_a_host_port_in_use_is_refused_and_leaves_no_network(network, unused_tcp_port):
    binding = [PortBinding("http", 80, unused_tcp_port, Protocol.TCP)]
    await network.ensure("one", binding)
    with pytest.raises(FailedPrecondition) as refused:
        await network.ensure("two", binding)
    assert refused.value.reason == "HostPortInUse"
    assert not namespaces.exists(network.namespace_path("two"))


async def test_two_agents_coexist_and_removing_one_leaves_the_other(network, clean, tmp_path, unused_tcp_port_factory):
    ports = unused_tcp_port_factory(), unused_tcp_port_factory()
    other = ReplicaNetworks(bridge=clean("b"), subnet=spare_subnet(), directory=tmp_path / "other")
    await other.start({})
    try:
        await network.ensure("same", [PortBinding("http", 80, ports[0])])
        theirs = await other.ensure("same", [PortBinding("http", 80, ports[1])])
        with serving(network, "same", 80), serving(other, "same", 80):
            assert ask("127.0.0.1", ports[0]).startswith("same")
            assert ask("127.0.0.1", ports[1]).startswith("same")
            assert ask_from(network, "same", theirs, 80).startswith("same"), "through the host, which forwards"
    finally:
        await other.remove_all()
        await other.close()
    with serving(network, "same", 80):
        assert ask("127.0.0.1", ports[0]).startswith("same")


async def test_restarted_agent_keeps_known_networks_and_removes_others(network, tmp_path, unused_tcp_port):
    binding = [PortBinding("http", 80, unused_tcp_port, Protocol.TCP)]
    kept = await network.ensure("kept", binding)
    await network.ensure("forgotten", [])
    again = ReplicaNetworks(bridge=network.bridge, subnet=str(network.network), directory=tmp_path / "netns")
    await again.start({"kept": (kept, binding)})
    try:
        assert not namespaces.exists(again.namespace_path("forgotten"))
        with serving(again, "kept", 80):
            assert ask("127.0.0.1", unused_tcp_port).startswith("kept")
        assert await again.ensure("kept", binding) == kept
        assert await again.ensure("new", []) != kept
    finally:
        await again.close()


async def test_close_leaves_no_table_update_in_flight(clean, tmp_path, monkeypatch):
    """A late update would remain on the machine after everything else is removed."""
    real, began, may_end, ended = run_nft, threading.Event(), threading.Event(), threading.Event()

    def slow(script):
        began.set()
        assert may_end.wait(60)
        real(script)
        ended.set()

    network = ReplicaNetworks(bridge=clean("a"), subnet=spare_subnet(), directory=tmp_path / "netns")
    await network.start({})
    await network.ensure("one", [])
    monkeypatch.setattr(nft, "run", slow)
    network._table.outdate()
    network._subnets.use(frozenset())  # as when the last replica leaves
    await asyncio.to_thread(began.wait, 20)
    asyncio.get_running_loop().call_later(0.1, may_end.set)
    await network.close()
    assert ended.is_set()

    monkeypatch.setattr(nft, "run", real)
    again = ReplicaNetworks(bridge=network.bridge, subnet=str(network.network), directory=tmp_path / "netns")
    await again.remove_all()
    await again.close()


def shapers():
    with Netlink() as kernel:
        return {link.name for link in kernel.links() if link.kind == "ifb" and link.name.startswith("ce")}


async def test_replica_limits_are_added_and_removed_with_the_replica(network, tmp_path):
    def mine():
        outer = {network._shaper_name(name) for name in ("one", "two", "gone")}
        return outer & shapers()

    await network.ensure("one", (), egress_bps=1_000_000)
    await network.ensure("two", ())
    assert len(mine()) == 1
    await network.ensure("one", (), egress_bps=1_000_000)  # a repeated call changes nothing
    assert len(mine()) == 1
    await network.remove("one")
    assert mine() == set()
    await network.ensure("gone", (), egress_bps=1_000_000)
    with Netlink() as kernel:  # an agent that is killed in the middle of a removal
        kernel.delete_link(kernel.link(network._link_name("gone")).index)
    assert len(mine()) == 1
    restarted = ReplicaNetworks(bridge=network.bridge, subnet=str(network.network), directory=tmp_path / "netns")
    await restarted.start({})
    await restarted.close()
    assert mine() == set()


async def test_network_is_recreated_with_the_same_address_after_a_reboot(network):
    address = await network.ensure("one", [])
    namespaces.remove(network.namespace_path("one"))
    assert await network.ensure("one", []) == address
    with Netlink() as kernel:
        bridge = kernel.link(network.bridge)
        (veth,) = [link for link in kernel.links() if link.kind == "veth" and link.master == bridge.index]
        kernel.delete_link(veth.index)
    assert await network.ensure("one", []) == address
    with serving(network, "one", 80):
        assert ask(address, 80).startswith("one")


async def test_partly_created_network_is_completed(network, monkeypatch):
    """The agent is killed at each step of making it."""
    for number, step in enumerate(("_connect", "_configure")):
        name = f"half{number}"

        def killed(*_arguments, **_more):
            raise KeyboardInterrupt

        with monkeypatch.context() as patch:
            patch.setattr(network, step, killed)
            with pytest.raises(KeyboardInterrupt):
                network._make(name, network.reserve(name), False)
        address = await network.ensure(name, [])
        with serving(network, name, 80):
            assert ask(address, 80).startswith(name)


async def test_running_replica_keeps_its_namespace_when_bridge_or_link_is_lost(network):
    address = await network.ensure("one", [])
    other = await network.ensure("two", [])
    with serving(network, "one", 80):
        with Netlink() as kernel:
            kernel.delete_link(kernel.link(network.bridge).index)
        await network.start({"one": (address, []), "two": (other, [])})
        assert ask(address, 80).startswith("one")
        assert ask_from(network, "two", address, 80).startswith("one")
        with Netlink() as kernel:
            kernel.delete_link(kernel.link(network._link_name("one")).index)
        assert await network.ensure("one", []) == address
        assert ask(address, 80).startswith("one")


async def test_a_bridges_name_that_is_taken_by_another_link_is_refused(clean, tmp_path):
    name = clean("c")
    subprocess.run(["ip", "link", "add", name, "type", "veth", "peer", "name", clean("d")], check=True)
    try:
        network = ReplicaNetworks(bridge=name, subnet=spare_subnet(), directory=tmp_path / "netns")
        with pytest.raises(FailedPrecondition) as refused:
            await network.start({})
        assert refused.value.reason == "NetworkUnavailable"
        await network.remove_all()
        await network.close()
        with Netlink() as kernel:
            assert kernel.link(name) is not None, "it is not ours to remove"
    finally:
        subprocess.run(["ip", "link", "del", name], check=True)


async def test_only_the_agent_nftables_table_is_written(network, clean, unused_tcp_port):
    foreign = clean("x")
    subprocess.run(["nft", "add", "table", "ip", foreign], check=True)
    try:
        await network.ensure("one", [PortBinding("http", 80, unused_tcp_port)])
        await network.remove("one")
        assert f"table ip {foreign}" in rules()
        assert f"table ip {table_name(network.bridge)}" in rules()
    finally:
        subprocess.run(["nft", "delete", "table", "ip", foreign], check=True)


def test_a_namespace_is_made_kept_and_removed(tmp_path):
    require_containerd()
    path = tmp_path / "ns"
    own = os.readlink("/proc/self/ns/net")
    namespaces.create(path)
    assert namespaces.exists(path)
    assert os.readlink("/proc/self/ns/net") == own
    assert namespaces.inside(path, lambda: os.readlink("/proc/thread-self/ns/net")) != own
    with pytest.raises(ZeroDivisionError):
        namespaces.inside(path, lambda: 1 // 0)
    namespaces.create(path)
    namespaces.remove(path)
    namespaces.remove(path)
    assert not path.exists()
    assert not namespaces.exists(path)
    assert mounts.mounted_below(tmp_path) == []


async def test_subnet_change_keeps_connectivity_and_removes_the_old_subnet_last(network, tmp_path):
    old = network.network
    address = await network.ensure("one", [])
    new, fabric = IPv4Network(spare_subnet()), IPv4Network("10.160.0.0/11")
    subnets = Subnets(mtu=1280)
    restarted = ReplicaNetworks(bridge=network.bridge, subnets=subnets, directory=tmp_path / "netns")
    await restarted.start({"one": (address, [])})
    subnets.give([new], [fabric, new])  # a manually set subnet lies outside the fabric's network
    await restarted.ready()
    other = await restarted.ensure("two", [])
    assert other in new
    assert subnets.used == {old, new}

    def gateways():
        with Netlink() as kernel:
            return {found.network for found in kernel.addresses(kernel.link(network.bridge).index)}

    with serving(restarted, "one", 80), serving(restarted, "two", 80):
        assert ask_from(restarted, "two", address, 80) == f"one to {other}"
        assert ask_from(restarted, "one", other, 80) == f"two to {address}"
    route = ["ip", "route", "get", "10.161.0.1"]
    shown = namespaces.inside(restarted.namespace_path("two"), lambda: subprocess.check_output(route, text=True))
    assert "mtu 1280" in shown
    assert gateways() == {old, new}
    await restarted.remove("one")
    await eventually(gateways, lambda seen: seen == {new})
    await restarted.remove("two")
    await restarted.close()


def policy(selector=None, *, namespace="x", ingress=None, egress=None):
    """`ingress` and `egress`: lists of (peers, ports)."""

    def rules(listed):
        allow = tuple(netpol.NetworkPolicyRule(tuple(peers), tuple(ports)) for peers, ports in listed or ())
        return None if listed is None else netpol.NetworkPolicyRules(allow)

    spec = netpol.NetworkPolicySpec(LabelSelector(selector or {}), rules(ingress), rules(egress))
    return netpol.NetworkPolicy(Metadata(uuid.uuid4().hex, namespace), spec)


async def test_network_policies_have_the_semantics_of_kubernetes(clean, tmp_path):
    """The replicas xa, xb and xc are in the namespace x, and ya is in y. Each case lists who reaches xa."""
    if cause := why_no_ipv6():
        missing(cause)
    known = Policies()
    subnets = Subnets(spare_subnet(), ipv6=Embedding("test"))
    isolation = Isolation(clean("a"), subnets.ipv6, restrictions=lambda: known)
    network = ReplicaNetworks(
        bridge=isolation.bridge, subnets=subnets, directory=tmp_path / "netns", isolation=isolation
    )
    peer, port, a = netpol.NetworkPolicyPeer, netpol.NetworkPolicyPort, {"pod": "a"}
    b, in_y = LabelSelector({"pod": "b"}), LabelSelector({netpol.NAMESPACE_LABEL: "y"})
    not_b = LabelSelector(match_expressions=(LabelRequirement("pod", "NotIn", ("b",)),))

    def reaching(address):
        found = set()
        for client in ("xb", "xc", "ya"):
            with contextlib.suppress(ConnectionRefusedError):
                found.add(client if ask_from(network, client, address, 80, timeout=20) else "")
        return found

    await network.start({})
    try:
        at = {name: str(await network.ensure(name, [], owner=f"{name[0]}/w")) for name in ("xa", "xb", "xc", "ya")}
        ports = (ContainerPort("http", 80),)
        members = [CatalogueReplica(name, name[0], "", {"pod": name[1]}, ports) for name in at]
        isolation.learn(RemoteFabric(opened={("x", "y"): frozenset({f"{at['xa']} . tcp . 80"})}))
        everyone = {"xb", "xc", "ya"}
        cases = [
            ([policy(ingress=[])], set()),
            ([], everyone),
            ([policy(namespace="y", ingress=[])], everyone),
            ([policy(ingress=[]), policy(a, ingress=[([], [])])], everyone),
            ([policy(a, ingress=[([peer(LabelSelector())], [])])], {"xb", "xc"}),
            ([policy(a, ingress=[([peer(not_b)], [])])], {"xc"}),
            ([policy(a, ingress=[([peer(not_b, LabelSelector())], [])])], {"xc", "ya"}),
            ([policy(a, ingress=[([peer(b), peer(None, in_y)], [])])], {"xb", "ya"}),
            ([policy(a, ingress=[([peer(b, in_y)], [])])], set()),
            ([policy(a, ingress=[([], [port(Protocol.UDP, "80"), port(None, "81")])])], set()),
            ([policy(a, ingress=[([], [port(None, "70", 85), port(None, "80", 90), port(Protocol.TCP)])])], everyone),
            ([policy(a, ingress=[([], [port(Protocol.UDP, "http"), port(None, "other")])])], set()),
            ([policy(a, egress=[])], everyone),  # replies pass
            ([policy(egress=[])], {"ya"}),
            ([policy({"pod": "b"}, egress=[([], [port(None, "http")])]), policy(egress=[])], {"xb", "ya"}),
            ([policy(egress=[([peer(LabelSelector(a))], [])]), policy(a, ingress=[([peer(b)], [])])], {"xb"}),
        ]
        with serving(network, "xa", 80, family=socket.AF_INET6):
            for policies, wanted in cases:
                known = Policies(policies, members)
                await isolation.write()
                assert reaching(at["xa"]) == reaching(subnets.ipv6.of(at["xa"])) == wanted, policies
            block = peer(cidr=str(network.network), except_cidrs=(at["xb"], f"{at['xb']}/32"))
            known = Policies([policy(a, ingress=[([block, peer(cidr="2001:db8::/32")], [])])], members)
            await isolation.write()
            assert reaching(at["xa"]) == {"xc", "ya"}
            known = Policies([policy({"pod": "c"}, ingress=[])], members[1:])
            await isolation.write()
            assert reaching(at["xa"]) == set(), "a replica whose labels are unknown is closed"
            assert ask(at["xa"], 80, timeout=20), "but not to its node"
    finally:
        await network.remove_all()
        await network.close()


async def test_a_node_port_moves_between_addresses_with_incremental_updates(dual, unused_tcp_port):
    web = str(await dual.ensure("web", [], owner="shop/web"))
    endpoints = (ServiceEndpoint("web", "n", "", web, (80,)),)
    here, entrances, before = IPv4Network("10.199.1.0/24"), NodePorts(), {}
    loopback, four, six = "127.0.0.1", str(dual.gateway), dual.ipv6(dual.gateway)

    def answering():
        found = set()
        for address in (loopback, four, six):
            with contextlib.suppress(ConnectionRefusedError):
                found.add(ask(address, unused_tcp_port, timeout=20) and address)
        return found

    cases = {"": {loopback, four, six}, loopback: {loopback}, "0.0.0.0": {loopback, four}, "::": {six}, six: {six}}
    for family in families(Embedding("test")):
        await asyncio.to_thread(run_nft, load_balancer.ruleset(dual.bridge, here, {}, family=family))
    with serving(dual, "web", 80, family=socket.AF_INET6), contextlib.closing(entrances):
        for address, wanted in (*cases.items(), (None, set())):
            port = ServicePort("", 80, "80", Protocol.TCP, unused_tcp_port, node_address=address or "", node_only=True)
            service = CatalogueService("shop", "web", "10.199.1.1", (port,), None, endpoints, all_ports=True)
            services = [] if address is None else [service]
            after = backends_of(services, entrances=entrances.hold(entrances_on("n", services)))
            for family in families(Embedding("test")):
                await asyncio.to_thread(run_nft, load_balancer.changes(dual.bridge, before, after, family=family))
            before = after
            assert answering() == wanted, address
