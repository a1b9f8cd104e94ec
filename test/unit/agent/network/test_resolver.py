"""The resolver on real loopback sockets, with a fake upstream server."""

from __future__ import annotations

import asyncio
import contextlib
import struct
from collections.abc import AsyncIterator
from ipaddress import IPv4Address, IPv4Network
from typing import Any

import pytest

from cloudless.agent.core.routing import dns
from cloudless.agent.core.routing.service_dns import ServiceResolver
from cloudless.agent.network.dns import resolver as resolver_module
from cloudless.agent.network.dns.resolver import Resolver
from cloudless.agent.network.dns.upstream import Upstream, nameservers
from cloudless.core.service import CatalogueService, ServicePort
from cloudless.errors import FailedPrecondition
from cloudless.testing.network.dns import Answer, ask, read_answer

LOOPBACK = IPv4Network("127.0.0.0/8")
WEB = CatalogueService("a", "web", "10.192.0.1", (ServicePort("", 80),))


def known() -> ServiceResolver:
    names = ServiceResolver({("a", "web"): WEB})
    names.renew(IPv4Network("10.192.0.0/16"))
    return names


class World(asyncio.DatagramProtocol):
    """Sends a mismatched response first, and then answers each query with 1.2.3.4."""

    def __init__(self) -> None:
        self.asked = 0
        self.code = dns.NO_ERROR

    def connection_made(self, transport: Any) -> None:
        self.transport = transport

    def datagram_received(self, data: bytes, addr: Any) -> None:
        self.asked += 1
        answer = dns.answer(dns.read_query(data), [dns.a("1.2.3.4", ttl_s=60)], code=self.code)
        self.transport.sendto(bytes([answer[0] ^ 1]) + answer[1:], addr)
        self.transport.sendto(answer, addr)


class Client(asyncio.DatagramProtocol):
    def __init__(self) -> None:
        self.answers: asyncio.Queue[Answer] = asyncio.Queue()

    def datagram_received(self, data: bytes, addr: Any) -> None:
        self.answers.put_nowait(read_answer(data))


class Rig:
    def __init__(self, resolver: Resolver, world: World) -> None:
        self.resolver, self.world, self.now_s = resolver, world, 0.0

    async def ask(self, name: str, *, number: int = 1) -> Answer:
        loop = asyncio.get_running_loop()
        transport, client = await loop.create_datagram_endpoint(Client, remote_addr=("127.0.0.1", self.resolver.port))
        try:
            transport.sendto(b"nonsense")
            transport.sendto(ask(name, number=number))
            async with asyncio.timeout(60):
                return await client.answers.get()
        finally:
            transport.close()


@pytest.fixture
async def rig() -> AsyncIterator[Rig]:
    loop = asyncio.get_running_loop()
    transport, world = await loop.create_datagram_endpoint(World, local_addr=("127.0.0.1", 0))
    port = transport.get_extra_info("sockname")[1]
    upstream = Upstream(lambda: ["127.0.0.1"], now_s=lambda: made.now_s, port=port)
    names = known()
    resolver = Resolver(names, upstream, port=0)
    made = Rig(resolver, world)
    while not resolver.server_for(IPv4Address("127.0.0.1")):
        with contextlib.suppress(FailedPrecondition):  # the port that was free for UDP is taken for TCP
            resolver.listen([LOOPBACK])
    yield made
    await resolver.close()
    transport.close()


async def test_services_resolve_locally_and_upstream_answers_are_cached(rig: Rig) -> None:
    assert (await rig.ask("web.a.svc.cloudless")).records == ["10.192.0.1"]
    assert rig.world.asked == 0
    for number in (5, 6):
        found = await rig.ask("example.com", number=number)
        assert (found.number, found.records) == (number, ["1.2.3.4"])
    assert rig.world.asked == 1
    rig.now_s = 61.0
    assert (await rig.ask("example.com")).records == ["1.2.3.4"]
    assert rig.world.asked == 2


async def test_answer_waits_for_its_egress_rule(rig: Rig) -> None:
    opened = []

    def tell(address: str, answer: bytes):
        async def open_() -> None:
            await asyncio.sleep(0.05)
            opened.append((address, *dns.read_addresses(answer)))

        return open_()

    rig.resolver.tell = tell
    for asked in (1, 2):  # the second answer comes from the cache
        assert (await rig.ask("example.com")).records == ["1.2.3.4"]
        assert opened == [("127.0.0.1", "example.com", {"1.2.3.4"})] * asked


async def test_pending_answer_tasks_are_limited() -> None:
    """An answer that must first open an egress rule runs as a task, and the number of such tasks is limited."""

    async def open_it() -> None:
        await asyncio.get_running_loop().create_future()

    resolver = Resolver(known(), Upstream(list, now_s=lambda: 0.0), tell=lambda *_: open_it())
    for _ in range(2 * resolver_module._TASKS_MAX):
        resolver.datagram(ask("web.a.svc.cloudless"), "127.0.0.1", LOOPBACK, lambda _: None)
    assert len(resolver._tasks) == resolver_module._TASKS_MAX
    await asyncio.sleep(0)  # let the tasks start
    await resolver.close()


async def test_resolver_listens_on_each_replica_network(rig: Rig) -> None:
    assert rig.resolver.server_for(IPv4Address("127.0.0.9")) == "127.0.0.1"
    assert rig.resolver.server_for(IPv4Address("10.0.0.9")) == ""
    free = IPv4Network("127.7.0.0/24")
    second = Resolver(known(), Upstream(list, now_s=lambda: 0.0), port=rig.resolver.port)
    with pytest.raises(FailedPrecondition) as refused:
        second.listen([LOOPBACK, free])
    assert refused.value.reason == "PortInUse"
    assert second.server_for(IPv4Address("127.0.0.9")) == ""
    assert second.server_for(IPv4Address("127.7.0.9")) == "127.7.0.1", "the other network is served"
    await second.close()


async def test_upstream_failure_is_not_cached(rig: Rig) -> None:
    rig.world.code = dns.SERVER_FAILURE
    assert (await rig.ask("example.com")).code == dns.SERVER_FAILURE
    rig.world.code = dns.NO_ERROR
    assert (await rig.ask("example.com")).code == dns.NO_ERROR


async def test_tcp_connection_serves_sequential_queries(rig: Rig) -> None:
    reader, writer = await asyncio.open_connection("127.0.0.1", rig.resolver.port)
    for number in (1, 2):
        question = ask("web.a.svc.cloudless", number=number)
        writer.write(struct.pack("!H", len(question)) + question)
        (length,) = struct.unpack("!H", await reader.readexactly(2))
        assert read_answer(await reader.readexactly(length)).number == number
    writer.close()


def test_cached_tcp_answer_is_truncated_over_udp() -> None:
    upstream = Upstream(list, now_s=lambda: 0.0)
    resolver, message = Resolver(known(), upstream), ask("big.example")
    query = dns.read_query(message)
    whole = dns.answer(query, [dns.a(f"192.0.2.{n}", ttl_s=60) for n in range(60)])
    upstream._remember(message, whole, dns.read_upstream(whole))
    assert resolver.answer(message, "127.0.0.1", LOOPBACK, tcp=True) == whole
    found = resolver.answer(message, "127.0.0.1", LOOPBACK, tcp=False)
    assert isinstance(found, bytes)
    assert len(found) <= query.udp_bytes == 512
    assert dns.read_upstream(found).truncated
    assert read_answer(found).records == []


def test_queries_from_outside_the_subnet_are_ignored() -> None:
    upstream = Upstream(list, now_s=lambda: 0.0)
    network = IPv4Network("10.160.0.0/24")
    resolver = Resolver(known(), upstream)
    question = ask("web.a.svc.cloudless")
    assert resolver.answer(question, "192.0.2.9", network, tcp=False) is None
    assert resolver.answer(question, "10.160.0.7", network, tcp=False) is not None


def test_the_hosts_servers_are_read() -> None:
    assert nameservers("# x\nnameserver 1.1.1.1\nsearch lan\nnameserver ::1\nnameserver\n") == ("1.1.1.1", "::1")
