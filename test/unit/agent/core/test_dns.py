"""DNS messages and the names of services."""

from __future__ import annotations

import dataclasses
import struct
from ipaddress import IPv4Network, IPv6Address

import pytest

from cloudless.agent.core.routing import dns
from cloudless.agent.core.routing.service_dns import ServiceResolver
from cloudless.agent.runtime.containerd.sandbox.sandbox_files import own_configuration
from cloudless.core.overlay.embedded import Embedding
from cloudless.core.service import CatalogueService, ServiceEndpoint, ServicePort
from cloudless.core.spec import Protocol
from cloudless.testing.network.dns import Answer, ask, read_answer

NETWORK = IPv4Network("10.192.0.0/16")
HTTP = ServicePort("http", 80, "8080", Protocol.TCP)
REPLICAS = (
    ServiceEndpoint("web-a", "n1", "z1", "10.160.0.2", (8080,)),
    ServiceEndpoint("web-b", "n2", "z2", "10.160.1.2", (9090,)),
)
SERVICES = {
    ("shop", "web"): CatalogueService("shop", "web", "10.192.0.1", (HTTP,), endpoints=REPLICAS),
    ("shop", "db"): CatalogueService("shop", "db", "", (HTTP,), endpoints=REPLICAS),
    ("shop", "idle"): CatalogueService("shop", "idle", "", (HTTP,)),
}


def answer(name: str, kind: int = dns.A, *, udp_bytes: int = 0, number: int = 2) -> Answer | None:
    names = ServiceResolver(SERVICES)
    names.renew(NETWORK)
    query = dns.read_query(ask(name, kind, number=number, udp_bytes=udp_bytes))
    found = names.answer(query, bytes_max=query.udp_bytes)
    return None if found is None else read_answer(found)


@pytest.mark.parametrize(
    ("name", "kind", "code", "records"),
    [
        ("web.shop.svc.cloudless", dns.A, 0, ["10.192.0.1"]),
        ("WEB.Shop.svc.CLOUDLESS", dns.A, 0, ["10.192.0.1"]),
        ("web.shop.svc.cloudless", dns.AAAA, 0, []),
        ("db.shop.svc.cloudless", dns.A, 0, ["10.160.0.2", "10.160.1.2"]),
        ("idle.shop.svc.cloudless", dns.A, 0, []),
        ("web-b.db.shop.svc.cloudless", dns.A, 0, ["10.160.1.2"]),
        ("web-c.db.shop.svc.cloudless", dns.A, 3, []),
        ("_http._tcp.web.shop.svc.cloudless", dns.SRV, 0, ["80 web.shop.svc.cloudless"]),
        (
            "_http._tcp.db.shop.svc.cloudless",
            dns.SRV,
            0,
            ["8080 web-a.db.shop.svc.cloudless", "9090 web-b.db.shop.svc.cloudless"],
        ),
        ("_http._udp.web.shop.svc.cloudless", dns.SRV, 3, []),
        ("_x._tcp.web.shop.svc.cloudless", dns.SRV, 3, []),
        ("nobody.shop.svc.cloudless", dns.A, 3, []),
        ("example.com.shop.svc.cloudless", dns.A, 3, []),
        ("shop.svc.cloudless", dns.A, 3, []),
        ("svc.cloudless", dns.A, 0, []),
        ("1.0.192.10.in-addr.arpa", dns.PTR, 0, ["web.shop.svc.cloudless"]),
        ("9.0.192.10.in-addr.arpa", dns.PTR, 3, []),
    ],
)
def test_names_of_the_fabric(name: str, kind: int, code: int, records: list[str]) -> None:
    found = answer(name, kind)
    assert found is not None
    assert (found.code, found.records) == (code, records)


IPV6 = Embedding("test")


@pytest.mark.parametrize(
    ("name", "families", "kind", "records"),
    [
        ("web.shop.svc.cloudless", ["IPv4"], dns.AAAA, []),
        ("web.shop.svc.cloudless", ["IPv4", "IPv6"], dns.A, ["10.192.0.1"]),
        ("web.shop.svc.cloudless", ["IPv4", "IPv6"], dns.AAAA, [IPV6.of("10.192.0.1")]),
        ("web.shop.svc.cloudless", ["IPv6"], dns.A, []),
        ("web.shop.svc.cloudless", ["IPv6"], dns.ANY, [IPV6.of("10.192.0.1")]),
        ("db.shop.svc.cloudless", ["IPv6"], dns.AAAA, [IPV6.of("10.160.0.2"), IPV6.of("10.160.1.2")]),
        ("web-b.db.shop.svc.cloudless", ["IPv6"], dns.AAAA, [IPV6.of("10.160.1.2")]),
        (IPv6Address(IPV6.of("10.192.0.1")).reverse_pointer, [], dns.PTR, ["web.shop.svc.cloudless"]),
        (IPv6Address(IPV6.of("10.192.0.9")).reverse_pointer, [], dns.PTR, []),
        (IPv6Address("2001:db8::1").reverse_pointer, [], dns.PTR, None),
        ("z." + IPv6Address(IPV6.of("10.192.0.1")).reverse_pointer[2:], [], dns.PTR, None),
    ],
)
def test_names_have_addresses_of_the_families_that_their_service_asks_for(
    name: str, families: list[str], kind: int, records: list[str] | None
) -> None:
    asked = {key: dataclasses.replace(each, ip_families=tuple(families)) for key, each in SERVICES.items()}
    names = ServiceResolver(asked, IPV6)
    names.renew(NETWORK)
    found = names.answer(dns.read_query(ask(name, kind, number=2)), bytes_max=512)
    assert (None if found is None else read_answer(found).records) == records


@pytest.mark.parametrize("name", ["example.com", "cloudless", "1.1.1.1.in-addr.arpa", "x.1.0.192.10.in-addr.arpa", ""])
def test_external_names_are_forwarded_upstream(name: str) -> None:
    assert answer(name) is None


def test_query_before_the_first_catalog_gets_servfail() -> None:
    query = dns.read_query(ask("web.shop.svc.cloudless"))
    data = ServiceResolver({}).answer(query, bytes_max=512)
    assert data is not None
    assert read_answer(data).code == dns.SERVER_FAILURE


def test_answers_rotate_the_first_replica() -> None:
    firsts = {found.records[0] for n in range(4) if (found := answer("db.shop.svc.cloudless", number=n))}
    assert firsts == {"10.160.0.2", "10.160.1.2"}


def test_oversized_udp_answer_is_truncated() -> None:
    many = tuple(ServiceEndpoint(f"r{n}", "n1", "", f"10.160.0.{n + 2}", (1,)) for n in range(60))
    names = ServiceResolver({("a", "b"): CatalogueService("a", "b", "", (HTTP,), endpoints=many)})
    names.renew(NETWORK)
    for udp_bytes, all_fit in ((0, False), (1232, True)):
        query = dns.read_query(ask("b.a.svc.cloudless", dns.A, udp_bytes=udp_bytes))
        data = names.answer(query, bytes_max=query.udp_bytes)
        assert data is not None
        assert len(data) <= max(512, udp_bytes)
        found = read_answer(data)
        assert (len(found.records) == 60, found.truncated) == (all_fit, not all_fit)


BAD = {
    "empty": b"",
    "only a header": ask("a.b")[:12],
    "an answer": ask("a.b")[:2] + b"\x81" + ask("a.b")[3:],
    "two questions": ask("a.b")[:4] + struct.pack("!H", 2) + ask("a.b")[6:],
    "a compressed name": ask("a.b")[:12] + b"\xc0\x0c\0\1\0\1",
    "cut": ask("a.b")[:-1],
    "not of class IN": ask("a.b")[:-2] + b"\0\3",
}


@pytest.mark.parametrize("message", BAD.values(), ids=BAD.keys())
def test_malformed_query_is_rejected(message: bytes) -> None:
    with pytest.raises(ValueError, match=r"not|truncated|name|invalid query length"):
        dns.read_query(message)


def test_cached_answer_ttl_decreases_with_age() -> None:
    query = dns.read_query(ask("a.b"))
    message = dns.answer(query, [dns.a("1.2.3.4", ttl_s=60), dns.a("1.2.3.5", ttl_s=30)])
    foreign = dns.read_upstream(message)
    assert (foreign.ttl_s, len(foreign.ttl_positions), foreign.code) == (30, 2, 0)
    later = dns.aged(message, foreign, number=77, age_s=20)
    assert later[:2] == struct.pack("!H", 77)
    assert dns.read_upstream(later).ttl_s == 10


def test_a_replica_asks_the_node_and_searches_its_namespace_first() -> None:
    host = "nameserver 127.0.0.53\nsearch lan example.org\noptions edns0 trust-ad ndots:1\n"
    assert own_configuration(host, resolver="10.160.0.1", namespace="shop") == (
        "nameserver 10.160.0.1\nsearch shop.svc.cloudless svc.cloudless lan example.org\noptions ndots:2 edns0\n"
    )
    assert "search shop.svc.cloudless svc.cloudless\n" in own_configuration("", resolver="10.1.0.1", namespace="shop")
