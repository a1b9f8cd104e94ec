"""Aliases, external names and the names of Kubernetes, through the resolver and through the proxy."""

from __future__ import annotations

import asyncio
from ipaddress import IPv4Address, IPv4Network

import pytest

from cloudless.agent.core.routing import dns
from cloudless.agent.core.routing.proxy_routing import ServiceRouter
from cloudless.agent.core.routing.service_dns import ServiceResolver
from cloudless.agent.network.attached import AttachedReplica
from cloudless.agent.network.dns.resolver import Resolver
from cloudless.agent.network.dns.upstream import Upstream
from cloudless.core.service import CatalogueService, ServiceEndpoint, ServicePort
from cloudless.core.spec import Protocol
from cloudless.errors import CloudlessError
from cloudless.testing.network.dns import ask, read_answer

SQL = (ServicePort("sql", 5432, "5432", Protocol.TCP),)
MEMBERS = tuple(ServiceEndpoint(f"db-x{n}", "n1", "", f"10.160.0.{n + 5}", (5432,), hostname=f"db-{n}") for n in (0, 1))
ONE = (ServiceEndpoint("web-a", "n1", "", "10.160.0.9"),)
SERVICES = {
    each.key: each
    for each in (
        CatalogueService("shop", "db", "", SQL, endpoints=MEMBERS),
        CatalogueService(
            "shop",
            "web",
            "10.192.0.1",
            endpoints=ONE,
            aliases=("my_web", "both", "www.example.com"),
            all_ports=True,
            allow_from=("*",),
        ),
        CatalogueService("shop", "admin", "10.192.0.2", aliases=("both",)),
        CatalogueService("shop", "api", external_name="api.example.com"),
        CatalogueService("shop", "site", external_name="web.shop.svc.cluster.local"),
        CatalogueService("shop", "broken", external_name="gone.shop.svc"),
        CatalogueService("shop", "loop", external_name="loop.shop.svc"),
        CatalogueService("com", "example", "10.192.0.3", aliases=("api.example",)),
    )
}
WORLD = {"api.example.com": "192.0.2.1", "www.example.com": "192.0.2.2", "example.com": "192.0.2.3"}
CLIENTS = {"shop": "10.160.0.2", "games": "10.160.0.3"}


class World(Upstream):
    async def ask(self, message: bytes, query: dns.Query, *, tcp: bool) -> bytes:
        address = WORLD.get(".".join(query.labels))
        return dns.answer(query, [dns.a(address, ttl_s=60)] if address else [], code=0 if address else dns.NO_SUCH_NAME)


async def resolve(namespace: str, name: str, kind: int = dns.A) -> tuple[int, list[str], list[str]]:
    """The code, the records, and the names outside the fabric that egress rules were told of."""
    names, told = ServiceResolver(SERVICES), []
    names.renew(IPv4Network("10.192.0.0/16"))
    resolver = Resolver(
        names,
        World(list, now_s=lambda: 0.0),
        tell=lambda _, answer: told.append(dns.read_addresses(answer)[0]),
        resident_at=lambda address: AttachedReplica("link", IPv4Address(address), namespace),
    )
    replies: asyncio.Queue[bytes] = asyncio.Queue()
    resolver.datagram(ask(name, kind, number=0), CLIENTS[namespace], IPv4Network("10.160.0.0/24"), replies.put_nowait)
    answer = read_answer(await replies.get())
    return answer.code, answer.records, [each for each in told if each in WORLD]


@pytest.mark.parametrize(
    ("namespace", "name", "code", "records"),
    [
        ("games", "web.shop.svc", 0, ["10.192.0.1"]),
        ("games", "web.shop.svc.cluster.local", 0, ["10.192.0.1"]),
        ("games", "none.shop.svc.cluster.local", dns.NO_SUCH_NAME, []),
        ("games", "db-1.db.shop.svc.cluster.local", 0, ["10.160.0.6"]),
        ("games", "db-1.db.shop", 0, ["10.160.0.6"]),  # musl skips the search list here
        ("games", "web", dns.NO_SUCH_NAME, []),
        ("shop", "web", 0, ["10.192.0.1"]),
        ("shop", "db-0.db", 0, ["10.160.0.5"]),
        ("shop", "db-7.db", dns.NO_SUCH_NAME, []),
        ("shop", "My_Web.shop.svc.cloudless", 0, ["10.192.0.1"]),
        ("shop", "both", 0, ["10.192.0.2", "10.192.0.1"]),
        ("shop", "www.example.com", 0, ["10.192.0.1"]),
        ("games", "www.example.com", 0, ["192.0.2.2"]),
        ("games", "example.com", 0, ["192.0.2.3"]),  # not the service of the namespace `com`
        ("games", "api.example.com.svc.cloudless", dns.NO_SUCH_NAME, []),
        ("shop", "api", 0, ["api.example.com", "192.0.2.1"]),
        ("games", "site.shop.svc", 0, ["web.shop.svc.cluster.local", "10.192.0.1"]),
        ("shop", "broken", dns.NO_SUCH_NAME, ["gone.shop.svc"]),
        ("shop", "loop", dns.SERVER_FAILURE, []),
    ],
)
async def test_addresses(namespace: str, name: str, code: int, records: list[str]) -> None:
    assert (await resolve(namespace, name))[:2] == (code, records)


@pytest.mark.parametrize("name", ["_sql._tcp.db", "_sql._tcp.db.shop.svc.cluster.local", "db.shop.svc.cloudless"])
async def test_srv_records_have_the_stable_names(name: str) -> None:
    _, records, _ = await resolve("shop", name, dns.SRV)
    assert records == [f"5432 db-{number}.db.shop.svc.cluster.local" for number in (0, 1)]


async def test_only_upstream_answers_open_egress_rules() -> None:
    assert (await resolve("shop", "api"))[2] == ["api.example.com"]
    assert (await resolve("games", "www.example.com"))[2] == ["www.example.com"]
    assert (await resolve("shop", "www.example.com"))[2] == []


def test_the_proxy_knows_the_same_names() -> None:
    reach = ServiceRouter(SERVICES, lambda _: 0)

    def ways(host: str, port: int, namespace: str = "shop") -> list[tuple[str, int]] | str | None:
        try:
            found = reach.find(namespace, host, port)
        except CloudlessError as error:
            return error.reason
        return None if found is None else [(way.address, way.port) for way in found.turns]

    for host in ("web", "my_web", "both", "site", "www.example.com", "web.shop.svc.cluster.local"):
        assert ways(host, 7000) == [("10.160.0.9", 7000)], host
    assert ways("db-1.db", 5432) == [("10.160.0.6", 5432)]
    assert ways("web.shop", 7000, "games") == "PortMissing", "allowFrom opens only the listed ports"
    assert (ways("api", 443), reach.outside("shop", "api")) == (None, "api.example.com")
    assert ways("loop", 80) == ways("broken", 80) == "ServiceMissing"
    with pytest.raises(CloudlessError, match="a network policy closes port 80 of service shop/web"):
        ServiceRouter(SERVICES, lambda _: 0, lambda *_: False).find("shop", "web", 80)
