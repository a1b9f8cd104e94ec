"""The nftables rules for services."""

from __future__ import annotations

import dataclasses
from collections import Counter
from ipaddress import IPv4Address, IPv4Network

from hypothesis import given
from hypothesis import strategies as st

from cloudless.agent.core.routing.backends import Backends, backends_of, entrances_on, without
from cloudless.agent.core.routing.locality import closest, distance_from
from cloudless.agent.core.routing.weighted_round_robin import TURNS_MAX, turns
from cloudless.agent.network.kernel.conntrack import Flow
from cloudless.agent.network.load_balancer import changes, ruleset, stale_flows
from cloudless.core.service import CatalogueNode, CatalogueService, ServiceEndpoint, ServicePort, SessionAffinity
from cloudless.core.spec import Protocol

ONE, TWO = ("10.160.0.2", 8080), ("10.160.1.2", 8080)
WEB, DNS = ("10.192.0.1", "tcp", 80), ("10.192.0.2", "udp", 53)


def test_silent_endpoints_are_excluded_unless_none_would_remain() -> None:
    one, two = (ServiceEndpoint(name, "n", "", f"10.160.0.{name}", (80,)) for name in "12")
    service = CatalogueService("x", "s", "10.192.0.1", (ServicePort("", 80),), None, (one, two))
    assert without(service, {"10.160.0.1"}).endpoints == (two,)
    assert without(service, {"10.160.0.1", "10.160.0.2"}).endpoints == (one, two)


def test_each_service_port_maps_to_its_endpoints() -> None:
    ports = (ServicePort("web", 80, "web", Protocol.TCP), ServicePort("dns", 53, "dns", Protocol.UDP))
    endpoints = (
        ServiceEndpoint("a", "n1", "", "10.160.0.2", (8080, 5353)),
        ServiceEndpoint("b", "n2", "", "10.160.1.2", (8080, 0)),
    )
    services = [
        CatalogueService("x", "s", "10.192.0.1", ports, SessionAffinity.CLIENT_IP, endpoints),
        CatalogueService("x", "headless", "", ports, None, endpoints),
        CatalogueService("x", "idle", "10.192.0.3", ports),
    ]
    assert backends_of(services) == {
        ("10.192.0.1", "tcp", 80): Backends((ONE, TWO), sticky=True),
        ("10.192.0.1", "udp", 53): Backends((("10.160.0.2", 5353),), sticky=True),
    }


def test_backends_share_by_weight_and_each_shares_among_its_replicas() -> None:
    endpoints = tuple(
        ServiceEndpoint(f"r{n}", "n1", "", f"10.160.0.{n + 2}", (80,), backend)
        for n, backend in enumerate((0, 0, 1, 2))
    )
    service = CatalogueService("x", "s", "10.192.0.1", (ServicePort("", 80, "80"),), None, endpoints, (), (90, 10, 0))
    ((_, found),) = backends_of([service]).items()
    assert Counter(address for address, _ in found.targets) == {"10.160.0.2": 9, "10.160.0.3": 9, "10.160.0.4": 2}
    alone = dataclasses.replace(service, endpoints=endpoints[3:])
    assert backends_of([alone]) == {}, "weight 0 gets no traffic, even without another backend"


def test_prefer_close_selects_only_the_nearest_endpoints() -> None:
    places = {"n1": ("eu", "a"), "n2": ("eu", "a"), "n3": ("eu", "b"), "n4": ("us", "a"), "n5": ("", "")}
    nodes = {name: CatalogueNode(name, region=region, zone=zone) for name, (region, zone) in places.items()}
    distance = distance_from("n1", nodes)
    endpoints = [ServiceEndpoint(name, name, "", f"10.160.{name[1]}.2", (80,)) for name in (*places, "n6")]
    ports = (ServicePort("", 80, "80"),)
    for first in ("n1", "n2", "n3"):
        service = CatalogueService("x", "s", "10.192.0.1", ports, endpoints=tuple(endpoints), prefer_close=True)
        ((_, found),) = backends_of([service], distance).items()
        assert found.targets == ((endpoints.pop(0).address, 80),), first
    assert len(closest(endpoints, distance)) == 3, "all endpoints outside its region are equal"
    # The nearest endpoints are chosen per backend, so that the weights apply wherever each backend runs.
    split = [dataclasses.replace(endpoints[0], node_id="n1"), dataclasses.replace(endpoints[1], backend=1)]
    assert closest(split, distance) == split


@given(st.dictionaries(st.integers(0, 99), st.integers(0, 1000), min_size=1, max_size=12), st.integers(0, 1000))
def test_weighted_order_is_proportional_over_any_stretch(shares: dict[int, int], begin: int) -> None:
    order = turns(shares)
    assert len(order) < TURNS_MAX + len(shares)
    whole = sum(shares.values())
    stretch = [order[(begin + n) % len(order)] for n in range(400)] if whole else []
    for key, count in Counter(stretch).items():
        assert abs(count / 400 - shares[key] / whole) < 0.05
    assert set(order) == {key for key, share in shares.items() if share}


def test_full_nftables_table() -> None:
    text = ruleset("br0", IPv4Network("10.192.0.0/16"), {WEB: Backends((ONE, TWO)), DNS: Backends((ONE,))})
    assert text.startswith("add table ip cloudless_br0_services\ndelete table ip cloudless_br0_services\n")
    assert "{ 10.192.0.1 . tcp . 80 : goto tcp_10_192_0_1_80, 10.192.0.2 . udp . 53 : goto udp_10_192_0_2_53 }" in text
    assert (
        "meta l4proto tcp dnat ip addr . port to numgen inc mod 2 map { 0 : 10.160.0.2 . 8080, 1 : 10.160.1.2 . 8080 }"
    ) in text
    assert "meta l4proto udp dnat to 10.160.0.2:8080" in text
    assert "elements" not in ruleset("br0", IPv4Network("10.192.0.0/16"), {})


def test_only_what_changed_is_written() -> None:
    before = {WEB: Backends((ONE, TWO)), DNS: Backends((ONE, TWO))}
    assert changes("br0", before, dict(before)) == ""
    lines = changes("br0", before, {WEB: Backends((TWO,))}).splitlines()
    assert lines == [
        "delete element ip cloudless_br0_services services { 10.192.0.2 . udp . 53 }",
        "delete chain ip cloudless_br0_services udp_10_192_0_2_53",
        "flush chain ip cloudless_br0_services tcp_10_192_0_1_80",
        "add rule ip cloudless_br0_services tcp_10_192_0_1_80 meta l4proto tcp dnat to 10.160.1.2:8080",
    ]
    assert changes("br0", {}, {WEB: Backends((ONE,), sticky=True)}).splitlines()[0].startswith("add chain ")


def test_node_port_routes_to_the_service_backends() -> None:
    ports = (ServicePort("a", 80, "80", Protocol.TCP, 3080), ServicePort("b", 53, "53", Protocol.UDP, 3053))
    endpoints = (ServiceEndpoint("a", "n1", "", "10.160.0.2", (8080, 53)),)
    service = CatalogueService("x", "s", "10.192.0.1", ports, None, endpoints)
    assert entrances_on("n1", [service]) == {("tcp", 3080), ("udp", 3053)}
    assert entrances_on("n1", [dataclasses.replace(service, entrances=("n2",))]) == set()
    found = backends_of([service], entrances={("tcp", 3080)})
    assert [each.node_port for _, each in sorted(found.items())] == [3080, 0], (
        "the UDP node port is in use by something else"
    )

    open_, closed = {WEB: Backends((ONE,), node_port=3080)}, {WEB: Backends((ONE,))}
    assert "elements = { tcp . 3080 : goto tcp_10_192_0_1_80 }" in ruleset("br0", IPv4Network("10.192.0.0/16"), open_)
    element = "element ip cloudless_br0_services entrances { tcp . 3080 : goto tcp_10_192_0_1_80 }"
    assert changes("br0", closed, open_).splitlines()[-1] == f"add {element}"
    assert changes("br0", open_, closed).splitlines()[0] == f"delete {element}"
    assert changes("br0", open_, {}).splitlines()[0] == f"delete {element}"


def test_udp_flows_to_removed_endpoints_are_flushed() -> None:
    node, elsewhere = IPv4Address("192.0.2.1"), IPv4Address("192.0.2.2")
    is_own = {node}.__contains__
    unwanted = stale_flows(
        IPv4Network("10.192.0.0/16"), {WEB: Backends((ONE, TWO)), DNS: Backends((TWO,))}, is_own=is_own
    )
    found = [
        (unwanted(Flow((IPv4Address(sent_to), port), IPv4Address(answered_from))))
        for sent_to, port, answered_from in (
            ("10.192.0.2", 53, "10.160.0.2"),
            ("10.192.0.2", 53, "10.160.1.2"),
            ("10.192.0.1", 80, "10.160.0.2"),  # this service port is TCP, not UDP
            ("192.0.2.1", 53, "10.160.0.2"),  # through a host port, or to the replica itself
        )
    ]
    assert found == [True, False, True, False]
    open_, network = {DNS: Backends((TWO,), node_port=3053)}, IPv4Network("10.192.0.0/16")
    through = stale_flows(network, open_, is_own=is_own)
    assert through(Flow((node, 3053), IPv4Address("10.160.0.2")))
    assert not through(Flow((node, 3053), IPv4Address("10.160.1.2")))
    assert not through(Flow((elsewhere, 3053), elsewhere)), "another server uses the same port"
    assert through(Flow((node, 3053), node)), "the flow began while no endpoint served"
    closed = stale_flows(network, {}, open_, is_own=is_own)
    assert closed(Flow((node, 3053), IPv4Address("10.160.1.2"))), "the service has no endpoints left"
    assert not closed(Flow((node, 3053), node))
