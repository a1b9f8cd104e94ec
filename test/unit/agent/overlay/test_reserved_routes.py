"""The fabric leaves the host's own networks alone, and reports what that costs."""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import AsyncIterator
from ipaddress import IPv4Address, IPv4Network
from pathlib import Path
from types import SimpleNamespace

import pytest
from structlog.testing import capture_logs

from cloudless.agent.network import subnets as subnets_module
from cloudless.agent.network.cut_off import evict_cut_off
from cloudless.agent.network.subnets import Subnets
from cloudless.agent.overlay.membership import Membership
from cloudless.agent.overlay.overlaps import Overlaps
from cloudless.api.v1.session_pb2 import NetworkMap, NetworkPeer
from cloudless.core.overlay.host_networks import HostNetworks, without
from cloudless.errors import Unavailable
from cloudless.findings import missed
from cloudless.testing.waiting import eventually

PLAN = "10.160.0.0/11"


def host(address: str, router: str, *routes: str) -> HostNetworks:
    return HostNetworks.of(
        on_link=[IPv4Network(address, strict=False)],
        routes=map(IPv4Network, routes),
        routers=[IPv4Address(router)],
        hosts=[IPv4Address(address.partition("/")[0])],
    )


def node(tmp_path: Path, networks: HostNetworks, configured: str = "") -> tuple[Membership, str]:
    """The node n1 of two, and its warning."""
    member = Membership("n1", tmp_path, fabric="f", subnets=Subnets(configured, mtu=1280), addresses=list)
    member.keep_clear_of(networks)
    peers = [NetworkPeer(node_id=f"n{n + 1}", subnets=[f"10.160.{n}.0/24"]) for n in range(2)]
    member.learn(NetworkMap(full=True, replicas=PLAN, peers=peers))
    features = Overlaps(member, SimpleNamespace(network="10.192.0.0/16"), bridge="b").features
    return member, "".join(each.text for each in missed(features))


@pytest.mark.parametrize(
    ("networks", "own", "routed", "warning"),
    [
        (host("192.168.1.7/24", "192.168.1.1", "0.0.0.0/1"), True, PLAN, ""),
        (host("10.170.0.7/24", "10.170.0.1"), True, "10.160.0.0/23", ""),
        (host("10.160.0.7/24", "10.160.0.1"), False, "10.160.1.0/24", "no container can start"),
        (host("10.160.9.2/32", "10.160.9.1"), False, "", "replicas on n2 are unreachable"),
        (host("10.160.1.7/24", "10.160.1.1"), True, "10.160.0.0/24", "replicas on n2 are unreachable"),
        (host("192.168.1.7/24", "192.168.1.1", "10.160.0.0/25"), True, "10.160.0.0/23", "reach its 10.160.0.0/25"),
        (host("10.192.3.7/24", "10.192.3.1"), True, PLAN, "no virtual IP in 10.192.3.0/24"),
        (host("10.0.0.7/8", "10.0.0.1"), True, "10.160.0.0/23", "hosts of 10.0.0.0/8"),
    ],
)
def test_the_host_keeps_its_networks(tmp_path, networks, own, routed, warning) -> None:
    member, said = node(tmp_path, networks)
    assert bool(member.subnets.own) == bool(member.subnets.on_bridge) == own
    assert " ".join(map(str, member.subnets.fabric)) == routed
    assert warning in said
    assert bool(said) == bool(warning)


async def test_a_refused_subnet_is_not_replaced_by_the_fallback(tmp_path, monkeypatch) -> None:
    monkeypatch.setattr(subnets_module, "_GIVEN_WITHIN_S", 0)
    member, _ = node(tmp_path, host("10.160.0.7/24", "10.160.0.1"))
    assert list(member.endpoints().host_networks) == ["10.160.0.0/24"]
    with pytest.raises(Unavailable, match=r"10\.160\.0\.0/24 overlaps the host's own network"):
        await member.subnets.first()
    member.keep_clear_of(host("192.168.1.7/24", "192.168.1.1"))
    assert str(await member.subnets.first()) == "10.160.0.0/24"


def test_a_configured_subnet_that_the_host_needs_is_not_asked_for(tmp_path) -> None:
    member, said = node(tmp_path, host("192.168.1.7/24", "192.168.1.1"), "192.168.1.0/25")
    assert (member.endpoints().subnet, member.subnets.own) == ("", (IPv4Network("10.160.0.0/24"),))
    assert "runtime.subnet 192.168.1.0/25 is not used" in said


def test_a_range_without_its_spared_parts() -> None:
    whole, half = IPv4Network("10.192.0.0/16"), IPv4Network("10.192.0.0/17")
    assert without(whole, [half]) == (IPv4Network("10.192.128.0/17"),)
    assert without(half, [whole]) == without(whole, [whole]) == ()


def test_peer_subnets_that_overlap_reserved_networks_are_dropped(tmp_path: Path) -> None:
    subnets, own = Subnets(mtu=1280), [IPv4Network("192.168.1.0/24"), IPv4Network("9.9.9.9/32")]
    member = Membership("n1", tmp_path, fabric="f", subnets=subnets, addresses=list)
    member.keep_clear_of(HostNetworks(vital=tuple(own)))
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
    member.keep_clear_of(HostNetworks())  # to a network without these overlaps
    assert member.peers["evil"].subnets == peers["evil"]


@contextlib.asynccontextmanager
async def evictions(subnets: Subnets, addresses: dict[str, IPv4Address]) -> AsyncIterator[dict[str, str]]:
    """The message of each evicted replica."""
    evicted = {}
    task = asyncio.create_task(
        evict_cut_off(subnets, lambda: addresses, lambda name, _, why: evicted.update({name: why}))
    )
    await asyncio.sleep(0)
    try:
        yield evicted
    finally:
        task.cancel()


def given(*subnets: str) -> NetworkMap:
    return NetworkMap(full=True, replicas=PLAN, peers=[NetworkPeer(node_id="n1", subnets=subnets)])


async def test_only_replicas_without_a_network_are_evicted(tmp_path) -> None:
    member, _ = node(tmp_path, host("192.168.1.7/24", "192.168.1.1", "10.160.0.0/24"))
    member.learn(given("10.160.2.0/24", "10.160.0.0/24"))
    async with evictions(member.subnets, {"a": IPv4Address("10.160.0.9"), "b": IPv4Address("10.160.2.9")}) as evicted:
        assert evicted == {}, "a VPN's route is no reason, and neither is a newer subnet"
        member.keep_clear_of(host("10.160.0.7/24", "10.160.0.1"))
        assert list(await eventually(lambda: evicted)) == ["a"]


@pytest.mark.parametrize("origin", ["stored", "configured", "fallback"])
async def test_a_replica_is_evicted_from_a_subnet_that_the_node_was_not_given(tmp_path, monkeypatch, origin) -> None:
    monkeypatch.setattr(subnets_module, "_GIVEN_WITHIN_S", 0)
    if origin == "stored":
        node(tmp_path, HostNetworks())
    subnets = Subnets("10.160.1.0/24" if origin == "configured" else "", mtu=1280)
    member = Membership("n1", tmp_path, fabric="f", subnets=subnets, addresses=list)
    member.load()
    early = await subnets.first()
    subnets.use(frozenset([early]))
    addresses = {"early": early[9], "later": IPv4Address("10.160.7.9")}
    async with evictions(subnets, addresses) as evicted:
        member.learn(given())
        await asyncio.sleep(0)
        assert evicted == {}, "no coordinator has named a subnet yet"
        member.learn(given("10.160.7.0/24"))
        why = f"its address is in {early}, but the node was given 10.160.7.0/24"
        assert await eventually(lambda: evicted) == {"early": why}
        addresses["slow"] = early[10]
        await eventually(lambda: "slow" in evicted, what="the eviction of a replica that was attached meanwhile")
