"""Measures how long a node takes to program 1,000 services, and its DNS throughput.

Each service has three replicas. The kernel gets all of them at once, as at an agent's start, and then one change. Names
are resolved sequentially from the catalog, both by function call and over UDP. Target: 1 s for all services, and 0.5 s
for a change. Needs root and nftables.
"""

from __future__ import annotations

import asyncio
import time
from ipaddress import IPv4Network
from typing import Any

from cloudless.agent.core.routing import dns
from cloudless.agent.core.routing.backends import backends_of
from cloudless.agent.core.routing.service_dns import ServiceResolver
from cloudless.agent.network import load_balancer
from cloudless.agent.network.dns.resolver import Resolver
from cloudless.agent.network.dns.upstream import Upstream
from cloudless.agent.network.kernel import nft
from cloudless.core.service import CatalogueService, ServiceEndpoint, ServicePort
from cloudless.core.spec import Protocol
from cloudless.testing.bench import Report, sample, timed_ms
from cloudless.testing.network.dns import ask

SERVICES = 1_000
QUESTIONS = 5_000
RUNS = 5
NETWORK = IPv4Network("10.192.0.0/16")
HTTP = ServicePort("http", 80, "8080", Protocol.TCP)


def service(number: int, *, replicas: int = 3) -> CatalogueService:
    endpoints = tuple(
        ServiceEndpoint(f"s{number}-{n}", f"n{n}", "", f"10.160.{n}.{number % 250 + 2}", (8080,))
        for n in range(replicas)
    )
    return CatalogueService("shop", f"s{number}", str(NETWORK[number + 1]), (HTTP,), endpoints=endpoints)


def main() -> None:
    report = Report("services", f"a node and {SERVICES:,} services of three replicas")
    services = {("shop", f"s{number}"): service(number) for number in range(SERVICES)}
    _kernel(report, services)
    names = ServiceResolver(services)
    names.renew(NETWORK)
    question = ask("s500.shop.svc.cloudless")

    def answered() -> None:
        for _ in range(QUESTIONS):
            names.answer(dns.read_query(question), bytes_max=512)

    took = timed_ms(answered, runs=RUNS)
    report.row("names answered, as a function", sample([QUESTIONS / took.median * 1000], "1/s"))
    report.row("names answered over UDP, one by one", sample([asyncio.run(_over_udp(names, question))], "1/s"))
    report.write()


def _kernel(report: Report, services: dict[tuple[str, str], CatalogueService]) -> None:
    bridge = nft.probe_name()
    before = backends_of(services.values())
    try:
        whole = timed_ms(lambda: nft.run(load_balancer.ruleset(bridge, NETWORK, before)), runs=RUNS)
        report.row("all of them programmed", whole, bar="< 1 s", met=whole.median < 1000)
        times = []
        for turn in range(RUNS):
            after = backends_of([*services.values(), service(7, replicas=turn % 2 + 1)])
            began = time.perf_counter()
            nft.run(load_balancer.changes(bridge, before, after))
            times.append((time.perf_counter() - began) * 1000)
            before = after
        change = sample(times)
        report.row("one change among them", change, bar="< 0.5 s", met=change.median < 500)
    finally:
        load_balancer.remove_table(bridge)


async def _over_udp(names: ServiceResolver, question: bytes) -> float:
    """Answers per second."""
    upstream = Upstream(lambda: (), now_s=time.monotonic)
    resolver = Resolver(names, upstream, port=0)
    resolver.listen([IPv4Network("127.0.0.0/8")])
    done = asyncio.get_running_loop().create_future()
    left = QUESTIONS

    class Client(asyncio.DatagramProtocol):
        def connection_made(self, transport: Any) -> None:
            self.transport = transport
            transport.sendto(question)

        def datagram_received(self, data: bytes, addr: object) -> None:
            nonlocal left
            left -= 1
            if left:
                self.transport.sendto(question)
            elif not done.done():
                done.set_result(None)

    began = time.perf_counter()
    transport, _ = await asyncio.get_running_loop().create_datagram_endpoint(
        Client, remote_addr=("127.0.0.1", resolver.port)
    )
    await done
    took_s = time.perf_counter() - began
    transport.close()
    await resolver.close()
    return QUESTIONS / took_s


if __name__ == "__main__":
    main()
