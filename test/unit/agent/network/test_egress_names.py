"""Host names in `spec.egress`: the firewall allows the addresses in the DNS answers that replicas receive."""

from __future__ import annotations

import asyncio
from ipaddress import IPv4Address

import pytest

from cloudless.agent.core.routing import dns
from cloudless.agent.core.routing.egress_hosts import ADDRESSES_MAX, KEPT_S, NamedAddresses, host_matches
from cloudless.agent.network import isolation as isolations
from cloudless.agent.network.attached import AttachedReplica
from cloudless.agent.network.egress import leaving
from cloudless.agent.network.isolation import Isolation
from cloudless.agent.network.kernel.families import families
from cloudless.core.overlay.embedded import Embedding
from cloudless.core.spec import Egress, EgressRule

API = Egress((EgressRule(host="api.example.com", ports=(443,)),))


def answer(name: str, *addresses: str) -> bytes:
    """A DNS response that resolves through a CNAME."""
    labels = tuple(name.split("."))
    question = b"\0\7\1\0\0\1\0\0\0\0\0\0" + dns.name(labels) + b"\0\1\0\1"
    elsewhere = ("edge", "example", "net")
    records = [dns.Record(5, dns.name(elsewhere), 60), *(dns.a(each, ttl_s=60, owner=elsewhere) for each in addresses)]
    return dns.answer(dns.read_query(question), records)


@pytest.mark.parametrize(
    ("host", "name", "meant"),
    [
        ("example.com", "example.com", True),
        ("example.com", "www.example.com", False),
        ("*.example.com", "www.example.com", True),
        ("*.example.com", "a.b.example.com", True),
        ("*.example.com", "example.com", False),
        ("*.example.com", ".example.com", False),
        ("*.example.com", "badexample.com", False),
    ],
)
def test_rule_matches_host_names(host: str, name: str, meant: bool) -> None:
    assert host_matches(host, name) is meant


def test_addresses_are_read_from_records_of_any_name() -> None:
    assert dns.read_addresses(answer("API.example.com", "192.0.2.1", "192.0.2.2")) == (
        "api.example.com",
        {"192.0.2.1", "192.0.2.2"},
    )
    query = dns.read_query(b"\0\7\1\0\0\1\0\0\0\0\0\0" + dns.name(("x",)) + b"\0\1\0\1")
    assert dns.read_addresses(dns.answer(query, code=dns.NO_SUCH_NAME))[1] == frozenset()


def test_addresses_of_each_family_are_opened_in_their_own_table() -> None:
    query = dns.read_query(b"\0\7\1\0\0\1\0\0\0\0\0\0" + dns.name(("api", "example", "com")) + b"\0\x1c\0\1")
    told = dns.answer(query, [dns.aaaa("2001:db8::7", ttl_s=60), dns.a("192.0.2.1", ttl_s=60)])
    assert dns.read_addresses(told) == ("api.example.com", {"2001:db8::7", "192.0.2.1"})
    held = {IPv4Address("10.160.0.2"): API}
    opened = []
    for family in families(Embedding("test")):
        table = leaving("br0", held, [], {"api.example.com": frozenset({"2001:db8::7", "192.0.2.1"})}, family)
        opened += [elements for name, (_, elements) in table.sets.items() if name.startswith("host_")]
    assert opened == [{"192.0.2.1"}, {"2001:db8::7"}]


def test_address_expires_an_hour_after_its_last_dns_answer() -> None:
    now_s = 0.0
    named = NamedAddresses(lambda: now_s)
    assert named.learn("h", ["192.0.2.1"])
    now_s = KEPT_S / 2
    assert not named.learn("h", ["192.0.2.1"])
    assert named.learn("h", ["192.0.2.1", "192.0.2.2"])
    now_s = KEPT_S + 1
    assert named.current(["h"]) == {"h": {"192.0.2.1", "192.0.2.2"}}
    now_s = 2 * KEPT_S
    assert named.current(["h"]) == {"h": frozenset()}


def test_addresses_per_name_are_limited() -> None:
    named = NamedAddresses(lambda: 0.0)
    for number in range(2 * ADDRESSES_MAX):
        named.learn("h", [str(IPv4Address(number))])
    assert len(named.current(["h"])["h"]) == ADDRESSES_MAX
    assert str(IPv4Address(2 * ADDRESSES_MAX - 1)) in named.current(["h"])["h"]


async def test_dns_answer_is_held_until_its_egress_rule_is_open(monkeypatch: pytest.MonkeyPatch) -> None:
    written = []
    monkeypatch.setattr(isolations.nft, "run", written.append)
    monkeypatch.setattr(isolations.egress, "why_not", lambda: "")
    monkeypatch.setattr(isolations.egress, "named", lambda bridge, hosts, families: {})
    monkeypatch.setattr(isolations, "why_not", lambda: "no frames here")
    isolation = Isolation("br0")
    isolation.put("held", AttachedReplica("cl1", IPv4Address("10.160.0.2"), "shop", API))
    isolation.put("free", AttachedReplica("cl2", IPv4Address("10.160.0.3"), "shop"))
    await isolation.write()
    told = answer("api.example.com", "192.0.2.1")
    assert isolation.tell("10.160.0.3", told) is None
    assert isolation.tell("10.160.0.2", answer("example.com", "192.0.2.9")) is None
    assert isolation.tell("10.160.0.2", b"no answer") is None
    first, second = isolation.tell("10.160.0.2", told), isolation.tell("10.160.0.2", told)
    assert first is not None
    assert second is not None, "the firewall does not allow the address yet"
    await asyncio.gather(first, second)
    assert "{ 192.0.2.1 }" in written[-1]
    assert isolation.tell("10.160.0.2", told) is None
    isolation.drop("held")
    assert isolation.tell("10.160.0.2", told) is None


def test_each_host_name_has_its_own_nftables_set() -> None:
    held = {IPv4Address("10.160.0.2"): API}
    table = leaving("br0", held, ["10.0.0.0/8"], {"api.example.com": frozenset({"192.0.2.1"})})
    ((name, (_, addresses)),) = [each for each in table.sets.items() if each[0].startswith("host_")]
    assert addresses == {"192.0.2.1"}
    assert (
        table.chains["from_10_160_0_2"][0] == f"ip daddr @{name} meta l4proto {{ tcp, udp }} th dport {{ 443 }} accept"
    )
