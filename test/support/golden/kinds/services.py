"""The golden log of services: create, update, delete, and the allocation and release of virtual IPs."""

from __future__ import annotations

from collections.abc import Iterator

from cloudless.coordinator.core import commands as c
from cloudless.coordinator.network.services.state import DeleteService, PutService
from cloudless.core.service import ServiceBackend, ServicePort, ServiceSpec, SessionAffinity
from cloudless.core.spec import Container, Egress, EgressRule, Metadata, Protocol, WorkloadSpec

_NETWORK = "10.192.0.0/29"  # six addresses


def _spec(**more: object) -> ServiceSpec:
    port = ServicePort("http", 80, "http", Protocol.TCP)
    base: dict[str, object] = {"workload": "web", "ports": (port,), "session_affinity": SessionAffinity.NONE}
    return ServiceSpec(**{**base, **more})  # type: ignore[arg-type]


def commands() -> Iterator[tuple[str, c.Command]]:
    """(actor, command) of each entry, from index 1."""
    alice = "user/alice"
    web = Metadata("web", "team", {"tier": "front"})
    yield alice, PutService(web, _spec(), 0, _NETWORK)  # 1: 10.192.0.1
    yield alice, PutService(Metadata("db", "team"), _spec(workload="db"), None, _NETWORK)  # 2: 10.192.0.2
    yield alice, PutService(web, _spec(), None, _NETWORK)  # 3: unchanged
    yield alice, PutService(web, _spec(session_affinity=SessionAffinity.CLIENT_IP), 1, _NETWORK)  # 4: keeps its IP
    yield alice, PutService(web, _spec(), 1, _NETWORK)  # 5: refused, it has changed since
    yield alice, PutService(web, _spec(headless=True), None, _NETWORK)  # 6: releases its virtual IP
    yield alice, PutService(Metadata("dns", "team"), _spec(selector={"app": "dns"}, workload=""), 0, _NETWORK)  # 7
    yield alice, PutService(web, _spec(), None, _NETWORK)  # 8: 10.192.0.3
    yield alice, DeleteService("team", "db", 1)  # 9: refused
    yield alice, DeleteService("team", "db", 2)
    yield alice, DeleteService("team", "db")  # 11: refused, it is gone
    yield alice, PutService(Metadata("db", "other"), _spec(), 0, "10.192.0.0/30")  # 12: 10.192.0.2
    yield alice, PutService(Metadata("more", "other"), _spec(), 0, "10.192.0.0/30")  # 13: no IP is free
    yield alice, PutService(Metadata("more", "other"), _spec(), 0, "nonsense")  # 14: refused
    yield alice, PutService(Metadata("No name", "other"), _spec(), 0, _NETWORK)  # 15: refused
    yield alice, PutService(Metadata("web", "other"), _spec(allow_from=("team", "*")), 0, _NETWORK)  # 16
    split = (ServiceBackend("v1", weight=90), ServiceBackend(selector={"version": "2"}, weight=0))
    yield alice, PutService(Metadata("split", "other"), _spec(workload="", backends=split), 0, _NETWORK)  # 17
    yield alice, PutService(Metadata("near", "other"), _spec(prefer_close=True), 0, "10.192.0.0/28")  # 18
    outside = (ServicePort("http", 80, "http", Protocol.TCP, 3080),)
    front = _spec(ports=outside, node_selector={"edge": "yes"})
    yield alice, PutService(Metadata("front", "other"), front, 0, "10.192.0.0/28")  # 19
    yield alice, PutService(Metadata("late", "other"), _spec(ports=outside), 0, "10.192.0.0/28")  # 20: refused
    container = Container("main", image="nginx")
    held = WorkloadSpec(containers=(container,), egress=Egress((EgressRule("192.0.2.0/24", (443,), Protocol.TCP),)))
    yield alice, c.PutWorkload(Metadata("held", "other"), held)  # 21
    beyond = (ServiceBackend("web", weight=1), ServiceBackend(addresses=("192.0.2.7", "192.0.2.8")))
    numbered = (ServicePort("sql", 5432, "5432", Protocol.TCP),)
    moving = _spec(workload="", backends=beyond, ports=numbered)
    yield alice, PutService(Metadata("moving", "other"), moving, 0, "10.192.0.0/28")  # 22
    yield alice, PutService(Metadata("both", "other"), _spec(ip_families=("IPv4", "IPv6")), 0, "10.192.0.0/28")  # 23
    automatic = (
        ServicePort("http", 80, "80", Protocol.TCP, 3080, auto_node_port=True),  # taken by entry 19
        ServicePort("", 80, "80", Protocol.TCP, 8080, node_address="127.0.0.1", node_only=True),
    )
    shop = _spec(ports=automatic, aliases=("My_Shop",), all_ports=True, publish_not_ready=True)
    yield alice, PutService(Metadata("shop", "other"), shop, 0, "10.192.0.0/28")  # 24: node port 30000
    yield alice, PutService(Metadata("shop", "other"), shop, None, "10.192.0.0/28")  # 25: unchanged
    alias = _spec(workload="", ports=(), external_name="db.example.com")
    yield alice, PutService(Metadata("alias", "other"), alias, 0, "10.192.0.0/28")  # 26: no virtual IP
