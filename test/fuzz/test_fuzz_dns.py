"""Fuzzes the resolver: any input from replicas or upstream servers is answered, forwarded or dropped."""

from __future__ import annotations

import contextlib
from ipaddress import IPv4Network

from hypothesis import example, given
from hypothesis import strategies as st

from cloudless.agent.core.routing import dns
from cloudless.agent.core.routing.service_dns import Client, ServiceResolver
from cloudless.core.service import CatalogueService, ServiceEndpoint, ServicePort
from cloudless.core.spec import Protocol
from cloudless.testing.network.dns import ask, read_answer

PORT = ServicePort("http", 80, "80", Protocol.TCP)
ENDPOINTS = tuple(ServiceEndpoint(f"r{n}", "n1", "", f"10.160.0.{n + 2}", (80,)) for n in range(40))
NAMES = ServiceResolver(
    {
        ("a", "v"): CatalogueService("a", "v", "10.192.0.1", (PORT,), endpoints=ENDPOINTS),
        ("a", "h"): CatalogueService("a", "h", "", (PORT,), endpoints=ENDPOINTS),
        ("a", "x"): CatalogueService("a", "x", external_name="h.a.svc", aliases=("v", "r1.v", "_http._tcp.v")),
    }
)
NAMES.renew(IPv4Network("10.192.0.0/16"))
LABELS = st.sampled_from(
    ["a", "v", "h", "x", "r1", "_http", "_tcp", "_udp", "svc", "cloudless", "in-addr", "arpa", "1", "é"]
)
NAMED = st.builds(
    lambda labels, zone: ".".join([*labels, zone]),
    st.lists(LABELS, max_size=7),
    st.sampled_from(["svc.cloudless", "svc.cluster.local", "svc", "a"]),
)
QUESTIONS = st.builds(ask, NAMED, st.sampled_from([1, 12, 28, 33, 255, 6]), udp_bytes=st.sampled_from([0, 600, 65_535]))


@given(st.binary(max_size=80) | QUESTIONS)
@example(ask("_http._tcp.h.a.svc.cloudless", 33))
def test_a_question_is_answered_or_refused(message: bytes) -> None:
    try:
        query = dns.read_query(message)
    except ValueError:
        return
    answer = NAMES.answer(query, bytes_max=query.udp_bytes, client=Client("a"))
    if answer is not None:
        assert len(answer) <= query.udp_bytes
        assert read_answer(answer).number == query.id
        assert dns.read_upstream(answer).code in (dns.NO_ERROR, dns.NO_SUCH_NAME)


@st.composite
def damaged(draw: st.DrawFn) -> bytes:
    """A response with a few bytes changed, or truncated."""
    query = dns.read_query(ask("h.a.svc.cloudless"))
    message = bytearray(dns.answer(query, [dns.a("1.2.3.4", ttl_s=60)] * 3, additional=[dns.soa(("a",), ttl_s=5)]))
    for position, value in draw(st.lists(st.tuples(st.integers(0, len(message) - 1), st.integers(0, 255)), max_size=4)):
        message[position] = value
    return bytes(message[: draw(st.integers(0, len(message)))])


@given(st.binary(max_size=80) | damaged(), st.integers(0, 400))
def test_upstream_answer_is_parsed_or_refused(message: bytes, age_s: int) -> None:
    with contextlib.suppress(ValueError):
        foreign = dns.read_upstream(message)
        assert len(dns.aged(message, foreign, number=7, age_s=age_s)) == len(message)
        dns.read_addresses(message)
