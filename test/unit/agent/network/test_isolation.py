"""Namespace isolation: the nftables tables and their incremental updates."""

from __future__ import annotations

import re
from ipaddress import IPv4Address

from hypothesis import given, settings
from hypothesis import strategies as st

from cloudless.agent.network.attached import AttachedReplica
from cloudless.agent.network.egress import leaving
from cloudless.agent.network.isolation import RemoteFabric, elsewhere, frames, packets
from cloudless.agent.network.kernel.families import families
from cloudless.agent.network.kernel.tables import Table, script
from cloudless.core.overlay.embedded import Embedding
from cloudless.core.service import CatalogueNode, CatalogueService, ServiceEndpoint, ServicePort
from cloudless.core.spec import Egress, EgressRule, Protocol

WEB = AttachedReplica("cl1", IPv4Address("10.160.0.2"), "shop")


def test_remote_fabric_is_derived_from_the_catalog() -> None:
    nodes = [
        CatalogueNode("n1", ("10.160.0.0/24",), {"10.160.0.9": "stale"}),
        CatalogueNode("n2", ("10.160.1.0/24", "10.7.0.0/24"), {"10.160.1.2": "shop", "10.7.0.2": "games"}),
    ]
    ports = (ServicePort("web", 80, "web", Protocol.TCP), ServicePort("dns", 53, "dns", Protocol.UDP))
    endpoints = (ServiceEndpoint("a", "n1", "", "10.160.0.2", (8080, 0)),)
    services = [CatalogueService("shop", "s", "", ports, None, endpoints, ("games", "*"))]
    found = elsewhere("n1", nodes, services, network="10.192.0.0/16", told=True)
    assert found.replicas == {"10.160.1.2": "shop", "10.7.0.2": "games"}
    assert found.nodes == {"10.160.1.1", "10.7.0.1"}
    assert found.inside == ("10.7.0.0/24", "10.160.0.0/23", "10.192.0.0/16")
    assert found.opened == dict.fromkeys([("shop", "games"), ("shop", "*")], frozenset({"10.160.0.2 . tcp . 8080"}))
    assert elsewhere("n1", nodes, services, network="", told=False).replicas is None


def test_namespace_ingress_rules() -> None:
    opened = {
        ("shop", "games"): frozenset({"10.160.0.2 . tcp . 80"}),
        ("shop", "*"): frozenset({"10.160.0.2 . tcp . 81"}),
    }
    table = packets("br0", [WEB], RemoteFabric({"10.160.1.2": "games"}, opened=opened))
    assert table.chains["to_shop"] == (
        "ip saddr @from_shop accept",
        "ip daddr . meta l4proto . th dport @opened_to_shop_from_ accept",
        "ip saddr @from_games ip daddr . meta l4proto . th dport @opened_to_shop_from_games accept",
        "goto refuse",
    )
    assert table.chains["to_games"] == ("ip saddr @from_games accept", "goto refuse")
    assert table.sets["replicas"][1] == {"10.160.0.2 : goto to_shop", "10.160.1.2 : goto to_games"}


def test_set_names_of_namespace_pairs_do_not_collide() -> None:
    homes = {"10.160.0.1": "a", "10.160.0.2": "b-from-c", "10.160.0.3": "a-from-b", "10.160.0.4": "c"}
    opened = {
        ("a", "b-from-c"): frozenset({"10.160.0.1 . tcp . 80"}),
        ("a-from-b", "c"): frozenset({"10.160.0.3 . tcp . 80"}),
    }
    sets = packets("br0", [], RemoteFabric(homes, opened=opened)).sets
    assert {elements for name, (_, elements) in sets.items() if name.startswith("opened")} == set(opened.values())


def test_new_replica_only_adds_set_elements() -> None:
    before, after = (
        frames("br0", [WEB]),
        frames("br0", [WEB, AttachedReplica("cl2", IPv4Address("10.160.0.3"), "shop")]),
    )
    assert script(before, before) == ""
    assert script(before, after).splitlines() == [
        'add element bridge cloudless_br0_isolation links { "cl2" }',
        'add element bridge cloudless_br0_isolation senders { "cl2" . 10.160.0.3 }',
    ]


class Kernel:
    """A model of nft for the scripts that the agent writes. It rejects references to missing objects."""

    def __init__(self) -> None:
        self.sets: dict[str, set[str]] = {}
        self.chains: dict[str, list[str]] = {}

    def run(self, text: str) -> None:
        for line in text.splitlines():
            verb, what, rest = line.split(" ", 2)
            name, _, more = rest.split(" ", 2)[2].partition(" ") if what != "table" else ("", "", "")
            getattr(self, f"{verb}_{what}")(name, more)

    def add_table(self, *_: str) -> None: ...

    def delete_table(self, *_: str) -> None:
        self.sets, self.chains = {}, {}

    def add_set(self, name: str, _: str) -> None:
        assert name not in self.sets
        self.sets[name] = set()

    add_map = add_set

    def add_chain(self, name: str, _: str) -> None:
        assert name not in self.chains
        self.chains[name] = []

    def flush_chain(self, name: str, _: str) -> None:
        self.chains[name].clear()

    def add_rule(self, name: str, rule: str) -> None:
        assert set(re.findall(r"@([\w-]+)", rule)) <= self.sets.keys()
        assert set(re.findall(r"goto (\w+)", rule)) <= self.chains.keys()
        self.chains[name].append(rule)

    def add_element(self, name: str, listed: str) -> None:
        elements = set(listed.strip("{} ").split(", "))
        assert set(re.findall(r"goto (\w+)", listed)) <= self.chains.keys()
        assert not self.sets[name] & elements
        self.sets[name] |= elements

    def delete_element(self, name: str, listed: str) -> None:
        elements = set(listed.strip("{} ").split(", "))
        assert elements <= self.sets[name]
        self.sets[name] -= elements

    def delete_chain(self, name: str, _: str) -> None:
        del self.chains[name]
        rules = [rule for rules in self.chains.values() for rule in rules]
        assert not any(f"goto {name}" in text for text in (*rules, *(e for s in self.sets.values() for e in s)))

    def delete_set(self, name: str, _: str) -> None:
        del self.sets[name]
        assert not any(f"@{name} " in rule for rules in self.chains.values() for rule in rules)


names = st.sampled_from(["a", "b", "c-d"])
addresses = st.integers(2, 9).map("10.160.1.{}".format)
endpoints = st.frozensets(addresses.map("{} . tcp . 80".format), min_size=1)
worlds = st.builds(
    RemoteFabric,
    replicas=st.none() | st.dictionaries(addresses, names),
    nodes=st.frozensets(addresses),
    opened=st.dictionaries(st.tuples(names, names | st.just("*")), endpoints, max_size=4),
    inside=st.sampled_from([(), ("10.160.0.0/15",), ("10.160.0.0/15", "10.192.0.0/16")]),
)


egresses = st.none() | st.sampled_from(
    [
        Egress(),
        Egress((EgressRule("192.0.2.0/24", (443, 80, 443)),)),
        Egress((EgressRule("0.0.0.0/0"), EgressRule("::/0", (443,)))),
    ]
)


@settings(max_examples=100, deadline=None)
@given(st.lists(st.tuples(st.lists(st.tuples(names, egresses), max_size=3), worlds), min_size=1, max_size=4))
def test_incremental_updates_match_a_full_rewrite(
    steps: list[tuple[list[tuple[str, Egress | None]], RemoteFabric]],
) -> None:
    both = families(Embedding("test"))
    kernels = [Kernel() for _ in range(5)]
    before: tuple[Table | None, ...] = (None,) * 5
    for here, beyond in steps:
        residents = [
            AttachedReplica(f"cl{n}", IPv4Address(f"10.160.0.{n + 2}"), name, egress)
            for n, (name, egress) in enumerate(here)
        ]
        held = {each.address: each.egress for each in residents if each.egress is not None}
        wanted = (
            *(packets("br0", residents, beyond, family) for family in both),
            *(leaving("br0", held, beyond.inside, family=family) for family in both),
            frames("br0", residents, Embedding("test")),
        )
        for kernel, old, new in zip(kernels, before, wanted, strict=True):
            kernel.run(script(old, new))
            assert kernel.sets == {name: set(elements) for name, (_, elements) in new.sets.items()}
            assert kernel.chains == {name: list(rules) for name, rules in new.chains.items()}
        before = wanted
