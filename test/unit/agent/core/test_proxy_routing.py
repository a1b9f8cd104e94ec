"""How the node's proxy resolves a name to endpoints."""

from __future__ import annotations

import dataclasses

import pytest

from cloudless.agent.core.routing.proxy_routing import ServiceRouter
from cloudless.core.service import CatalogueService, ServiceEndpoint, ServicePort, SessionAffinity
from cloudless.core.spec import Protocol
from cloudless.errors import CloudlessError

WEB = CatalogueService(
    namespace="shop",
    name="web",
    virtual_ip="10.192.0.1",
    ports=(ServicePort("http", 80, "http"), ServicePort("dns", 53, "dns", Protocol.UDP)),
    endpoints=(
        ServiceEndpoint("web-a", "n1", address="10.160.0.5", ports=(8080, 5353)),
        ServiceEndpoint("web-b", "n2", address="10.160.1.5", ports=(8081, 5353)),
    ),
)
EACH = dataclasses.replace(WEB, name="each", virtual_ip="", allow_from=("billing",))


def reach(*services: CatalogueService) -> ServiceRouter:
    return ServiceRouter({each.key: each for each in services}, lambda node: 0 if node == "n2" else 3)


def found(service: CatalogueService, host: str, port: int = 80, *, namespace: str = "shop") -> list[str]:
    ways = reach(service).find(namespace, host, port)
    assert ways is not None
    return [f"{way.replica_id}@{way.node_id} {way.address}:{way.port}" for way in ways.beginning_with(0)]


BOTH = ["web-a@n1 10.160.0.5:8080", "web-b@n2 10.160.1.5:8081"]


@pytest.mark.parametrize("host", ["web", "WEB.", "web.shop", "web.shop.svc.cloudless", "10.192.0.1"])
def test_the_proxy_resolves_the_same_service_names_as_containers_do(host: str) -> None:
    assert found(WEB, host) == BOTH


def test_single_replicas_and_headless_services_are_reached_at_their_own_ports() -> None:
    assert found(WEB, "web-b.web.shop.svc.cloudless", 9000) == ["web-b@n2 10.160.1.5:9000"]
    assert found(EACH, "each", 9000) == ["web-a@n1 10.160.0.5:9000", "web-b@n2 10.160.1.5:9000"]
    assert found(EACH, "each.shop", 8081, namespace="billing") == ["web-b@n2 10.160.1.5:8081"]


@pytest.mark.parametrize(
    ("service", "host", "port", "namespace", "reason"),
    [
        (WEB, "web.shop", 80, "billing", "NamespaceKeptOut"),
        (WEB, "10.192.0.1", 80, "billing", "NamespaceKeptOut"),
        (WEB, "web-a.web.shop.svc.cloudless", 80, "billing", "NamespaceKeptOut"),
        (EACH, "each.shop", 9000, "billing", "NobodyReady"),
        (WEB, "web", 81, "shop", "PortMissing"),
        (WEB, "web", 53, "shop", "PortMissing"),
        (dataclasses.replace(WEB, endpoints=()), "web", 80, "shop", "NobodyReady"),
        (WEB, "gone.shop.svc.cloudless", 80, "shop", "ServiceMissing"),
        (WEB, "shop.svc.cloudless", 80, "shop", "ServiceMissing"),
        (WEB, "web-z.web.shop.svc.cloudless", 80, "shop", "ServiceMissing"),
        (WEB, "a.web-a.web.shop.svc.cloudless", 80, "shop", "ServiceMissing"),
    ],
)
def test_every_refusal_has_its_reason(
    service: CatalogueService, host: str, port: int, namespace: str, reason: str
) -> None:
    with pytest.raises(CloudlessError) as refused:
        reach(service).find(namespace, host, port)
    assert refused.value.reason == reason


@pytest.mark.parametrize("host", ["example.com", "web", "localhost", "203.0.113.7", "::1"])
def test_name_outside_the_fabric_resolves_to_none(host: str) -> None:
    assert reach(WEB).find("billing", host, 80) is None


def test_endpoint_choice_follows_weights_locality_and_session_affinity() -> None:
    apart = tuple(dataclasses.replace(each, backend=at) for at, each in enumerate(WEB.endpoints))
    ways = reach(dataclasses.replace(WEB, endpoints=apart, weights=(3, 1))).find("shop", "web", 80)
    assert ways is not None
    assert [ways.beginning_with(turn)[0].replica_id for turn in range(8)].count("web-b") == 2
    assert found(dataclasses.replace(WEB, prefer_close=True), "web") == BOTH[1:]
    sticky = reach(dataclasses.replace(WEB, session_affinity=SessionAffinity.CLIENT_IP)).find("shop", "web", 80)
    assert sticky is not None
    assert sticky.sticky
    assert len({sticky.for_client("job-1") for _ in range(5)}) == 1
    assert len({sticky.for_client(f"job-{each}") for each in range(20)}) == 2
