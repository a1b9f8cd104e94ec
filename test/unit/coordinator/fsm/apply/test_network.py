"""Subnets of nodes in the replicated log: they never overlap, and a node keeps what it has."""

import dataclasses

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from cloudless.api.v1.session_pb2 import NodeEndpoints
from cloudless.coordinator.core import commands as c
from cloudless.coordinator.fsm import snapshot
from cloudless.coordinator.network.core import subnets as places
from cloudless.core.model import Coordinator, JoinToken, Node, NodeNetwork
from cloudless.core.overlay import subnets
from cloudless.testing.fakes.fabric_model import START_MS, Fabric, refusal

REPLICAS = "10.160.0.0/11"


@pytest.fixture
def fabric():
    return with_nodes("a", "b", "c")


def with_nodes(*names):
    fabric = Fabric()
    fabric.apply(c.CreateToken(JoinToken("t", "*", max_uses=99, expires_at_ms=START_MS + 10**6)))
    for name in names:
        assert fabric.apply(c.EnrollNode("t", name, f"key-{name}", "1", START_MS + 10**6)).result.accepted
    return fabric


def report(fabric, name, **said):
    applied = fabric.apply(c.ReportNetwork(name, said.pop("replicas", REPLICAS), **said))
    assert applied.result.accepted, applied.result
    return fabric.state.nodes[name].network


def test_each_node_gets_the_lowest_free_subnet_and_keeps_it(fabric):
    assert [report(fabric, name).subnets for name in "abc"] == [(f"10.160.{n}.0/24",) for n in range(3)]
    fabric.apply(c.RemoveNode("a"))
    fabric.apply(c.EnrollNode("t", "d", "key-d", "1", START_MS + 10**6))
    assert report(fabric, "b").subnets == ("10.160.1.0/24",)
    assert report(fabric, "d").subnets == ("10.160.0.0/24",)


def test_a_subnet_that_was_set_by_hand_is_respected_or_refused_with_the_reason(fabric):
    assert report(fabric, "a", subnet="10.88.0.0/24").subnets == ("10.88.0.0/24",)
    other = report(fabric, "b", subnet="10.88.0.128/25")
    assert other.subnets == ("10.160.0.0/24",)
    assert other.refused == "10.88.0.128/25 overlaps with the subnet of node a"
    assert "no subnet of a node" in report(fabric, "c", subnet="10.0.0.0/8").refused


def says(fabric, name, subnet, *, held=(), own_subnets=()):
    """Applies a node's report of its subnets."""
    told = NodeEndpoints(subnet=subnet, held=held)
    command = places.report(fabric.state, name, told, replicas=REPLICAS, seen="", own_subnets=own_subnets)
    assert fabric.apply(command).result.accepted
    return fabric.state.nodes[name].network


def test_no_node_gets_a_subnet_outside_the_fabrics_network(fabric):
    """All other nodes route a node's subnets to it."""
    taken = []
    for subnet in ("8.8.8.0/24", "192.168.1.0/29", "10.159.255.0/24", "10.192.0.0/16", "127.0.0.0/24"):
        taken.append(subnet)
        network = says(fabric, "a", subnet, held=taken)
        assert network.subnets == ("10.160.0.0/24",), "it gets a subnet of the fabric instead"
        assert network.refused.startswith(f"{subnet} is outside of {REPLICAS}")
        assert "network.own_subnets" in network.refused
        (event,) = [e for e in fabric.state.events if e.type == "network.subnet_refused" and subnet in e.description]
        assert event.resource == "node/a"
    assert says(fabric, "a", "").refused == ""


def test_configured_subnet_must_be_in_an_allowed_network(fabric):
    assert says(fabric, "a", "10.170.0.0/16").subnets == ("10.170.0.0/16",)
    assert says(fabric, "b", "10.88.7.0/24", own_subnets=("10.99.0.0/16", "10.88.0.0/16")).subnets == ("10.88.7.0/24",)
    assert says(fabric, "b", "10.88.7.0/24").subnets == ("10.88.7.0/24",), "a node keeps its existing subnet"
    assert says(fabric, "c", "10.88.0.0/15", own_subnets=("10.88.0.0/16",)).subnets == ("10.160.0.0/24",)
    assert "no subnet of a node" in fabric.state.nodes["c"].network.refused


def test_a_node_never_exceeds_its_share_of_subnets(fabric):
    """This holds whichever subnets it reports as still in use."""
    first, second = "10.170.0.0/16", "10.171.0.0/16"
    assert says(fabric, "a", first).subnets == (first,)
    greedy = says(fabric, "a", second, held=(first,))
    assert greedy.subnets == (first,)
    assert greedy.refused.startswith(f"{second} is too much beside {first}")
    (event,) = [e for e in fabric.state.events if e.type == "network.subnet_refused"]
    assert event.resource == "node/a"
    assert says(fabric, "a", second).subnets == (second,), "the first subnet is no longer used"
    small = ("10.172.0.0/24", "10.172.1.0/24")
    assert says(fabric, "b", small[0]).subnets == small[:1]
    assert says(fabric, "b", small[1], held=small).subnets == small[::-1]


def test_refusal_reason_is_omitted_for_an_older_coordinator(fabric):
    member = Coordinator("c1", schema=10)
    state = dataclasses.replace(fabric.state, coordinators=fabric.state.coordinators.set("c1", member))
    command = places.report(state, "a", NodeEndpoints(subnet="8.8.8.0/24"), replicas=REPLICAS, seen="")
    assert command.subnet == ""


def test_a_subnet_is_held_while_replicas_have_addresses_of_it(fabric):
    report(fabric, "a")
    moved = report(fabric, "a", subnet="10.7.0.0/24", held=("10.160.0.0/24", "10.99.0.0/24"))
    assert moved.subnets == ("10.7.0.0/24", "10.160.0.0/24"), "a subnet that it never owned is not held"
    assert report(fabric, "b").subnets == ("10.160.1.0/24",)
    assert report(fabric, "a", subnet="10.7.0.0/24").subnets == ("10.7.0.0/24",)
    assert report(fabric, "c").subnets == ("10.160.0.0/24",)


def test_exhausted_subnet_pool_gives_a_remedy(fabric):
    report(fabric, "a", replicas="10.5.0.0/24")
    full = report(fabric, "b", replicas="10.5.0.0/24")
    assert full.subnets == ()
    assert "network.replicas" in full.refused


@pytest.mark.parametrize("endpoint", ["", "host:1", "1.2.3.4", "1.2.3.4:0", "::1:1x", "1.2.3.4:99999", "[1.2.3.4:5"])
def test_invalid_endpoint_is_refused(fabric, endpoint):
    assert refusal(fabric.apply(c.ReportNetwork("a", REPLICAS, endpoints=(endpoint,)))) == (
        "invalid_argument",
        "BadEndpoint",
    )


names = st.sampled_from("abcd")
networks = st.builds(
    lambda start, prefix: f"10.160.{start & (0xFF << max(0, 24 - prefix)) & 0xFF}.0/{prefix}",
    st.integers(0, 7),
    st.integers(22, 26),
)
reports = st.tuples(names, st.one_of(st.just(""), networks), st.lists(networks, max_size=2))


@settings(deadline=None, max_examples=40)
@given(st.lists(reports, max_size=12))
def test_subnets_never_overlap(steps):
    fabric = with_nodes(*"abcd")
    for name, subnet, held in steps:
        report(fabric, name, subnet=subnet, held=tuple(held))
        every = [block for node in fabric.state.nodes.values() if node.network for block in blocks_of(node.network)]
        assert len(every) == len(set(every))
        fabric.state.validate()
    again, _, _ = snapshot.decode(snapshot.encode(fabric.state, index=1, term=1))
    again.validate()
    assert again == fabric.state


def blocks_of(network):
    return {block for subnet in network.subnets for block in subnets.blocks(subnet)}


def test_a_subnet_avoids_the_networks_of_every_host(fabric):
    assert report(fabric, "a", host_networks=("10.160.0.0/20",)).subnets == ("10.160.16.0/24",)
    assert report(fabric, "b").subnets == ("10.160.17.0/24",)
    greedy = report(fabric, "a", host_networks=(REPLICAS,))
    assert (greedy.subnets, greedy.refused[:31]) == (("10.160.16.0/24",), "its host uses every free subnet")
    assert report(fabric, "c").subnets == ("10.160.0.0/24",), "one host cannot leave the others without a subnet"


def test_only_the_node_that_moves_into_a_subnet_gets_another(fabric):
    assert [report(fabric, name).subnets for name in "ab"] == [("10.160.0.0/24",), ("10.160.1.0/24",)]
    moved = report(fabric, "a", host_networks=("10.160.0.0/23",), held=("10.160.0.0/24",))
    assert moved.subnets == ("10.160.2.0/24", "10.160.0.0/24")
    assert report(fabric, "b").subnets == ("10.160.1.0/24",)
    assert report(fabric, "a").subnets == ("10.160.2.0/24",)


def test_only_valid_host_networks_in_the_range_are_stored(fabric):
    told = NodeEndpoints(host_networks=["192.168.1.0/24", "nonsense", "::/0", "10.160.0.1/24", "10.160.0.1/32"])
    assert places.report(fabric.state, "a", told, replicas=REPLICAS, seen="").host_networks == ("10.160.0.1/32",)


def crowded(nodes):
    """A state in which each of these nodes holds a whole /16, from the start of the network."""
    state = with_nodes().state
    for at in range(nodes):
        state = state.with_node(Node(f"n{at}", network=NodeNetwork((f"10.{160 + at}.0.0/16",))))
    return state


def test_a_join_does_not_look_at_the_subnet_of_each_earlier_node():
    class Counting(dict):
        lookups = 0

        def __contains__(self, block):
            self.lookups += 1
            return super().__contains__(block)

    state = crowded(20)
    taken = Counting(state.subnets.items())
    network = places.placed(dataclasses.replace(state, subnets=taken), Node("new"), c.ReportNetwork("new", REPLICAS))
    assert network.subnets == ("10.180.0.0/24",)
    assert taken.lookups <= subnets.BLOCKS_MAX


def test_a_subnet_that_is_given_back_in_a_full_range_is_the_next_one():
    def next_subnet(state):
        state.validate()
        return places.placed(state, Node("new"), c.ReportNetwork("new", REPLICAS)).subnets[0]

    state = crowded(3)
    assert next_subnet(state) == "10.163.0.0/24"
    state = state.with_node(Node("n1", network=NodeNetwork(("10.161.0.0/17",))))
    assert next_subnet(state) == "10.161.128.0/24"
    state = state.with_node(Node("n3", network=NodeNetwork(("10.161.128.0/17",))))
    assert next_subnet(state) == "10.163.0.0/24"
    assert next_subnet(state.without_node("n0")) == "10.160.0.0/24"
