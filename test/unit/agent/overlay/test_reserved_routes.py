"""A peer's subnet is not routed if it overlaps a network that this device needs."""

from __future__ import annotations

import socket
import struct
from ipaddress import IPv4Network
from pathlib import Path

import pytest
from structlog.testing import capture_logs

from cloudless.agent.device.system import System
from cloudless.agent.network.addresses import LINK_GROUP
from cloudless.agent.network.subnets import Subnets
from cloudless.agent.overlay import reserved_routes
from cloudless.agent.overlay.membership import Membership
from cloudless.api.v1.session_pb2 import NetworkMap, NetworkPeer

PLAN = "10.160.0.0/11"


def as_the_kernel_has_it(address: str) -> str:
    return f"{struct.unpack('=I', socket.inet_aton(address))[0]:08X}"


@pytest.fixture
def system(tmp_path: Path) -> System:
    """A device on a home network that also runs a second agent."""
    lines = ["Iface Destination Gateway Flags RefCnt Use Metric Mask MTU Window IRTT"]
    for link, network, gateway, mask in (
        ("eth0", "0.0.0.0", "192.168.1.1", "0.0.0.0"),
        ("eth0", "192.168.1.0", "0.0.0.0", "255.255.255.0"),
        ("agent1", "10.201.2.0", "0.0.0.0", "255.255.255.0"),
    ):
        destination, by, of = map(as_the_kernel_has_it, (network, gateway, mask))
        lines.append(f"{link} {destination} {by} 0003 0 0 0 {of} 0 0 0")
    for path, text in (
        ("proc/net/route", "\n".join(lines)),
        ("etc/resolv.conf", "nameserver 9.9.9.9\nnameserver 2620:fe::fe\n"),
        ("sys/class/net/eth0/netdev_group", "0"),
        ("sys/class/net/agent1/netdev_group", str(LINK_GROUP)),
    ):
        (tmp_path / path).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / path).write_text(text)
    return System(tmp_path, "x86_64", "linux", "6.1", "host", 1, lambda _: None, dict)  # type: ignore[arg-type, return-value]


def test_reserved_networks_include_lan_dns_and_coordinators(system: System) -> None:
    found = reserved_routes.networks(system, ["203.0.113.5:8443", "[2001:db8::1]:8443", "c1.example.com:8443"])
    assert list(map(str, found)) == ["192.168.1.0/24", "192.168.1.1/32", "9.9.9.9/32", "203.0.113.5/32"]


def test_peer_subnets_that_overlap_reserved_networks_are_dropped(tmp_path: Path) -> None:
    subnets, own = Subnets(mtu=1280), [IPv4Network("192.168.1.0/24"), IPv4Network("9.9.9.9/32")]
    member = Membership("n1", tmp_path, fabric="f", subnets=subnets, addresses=list)
    member.reserve_routes(lambda: own)
    peers = {
        "evil": ("10.160.1.0/24", "192.168.1.0/29", "9.9.9.0/24"),
        "good": ("10.201.2.0/24",),
        "n1": ("10.160.0.0/24",),
    }
    message = NetworkMap(full=True, replicas=PLAN, peers=[NetworkPeer(node_id=n, subnets=s) for n, s in peers.items()])
    with capture_logs() as logs:
        member.learn(message)
        member.learn(message)
    assert [(each["event"], each["node"], each["subnets"]) for each in logs] == [
        ("network.subnet_left_out", "evil", ["192.168.1.0/29", "9.9.9.0/24"])
    ], "it is reported once"
    assert {name: peer.subnets for name, peer in member.peers.items()} == {
        "evil": ("10.160.1.0/24",),
        "good": ("10.201.2.0/24",),
    }
    assert list(map(str, subnets.fabric)) == [PLAN, "10.201.2.0/24"]
    own.clear()
    member.moved()  # to a network without these overlaps
    assert member.peers["evil"].subnets == peers["evil"]
