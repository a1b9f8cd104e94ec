"""The golden log of a service's names and networks in its app, and of a host that two namespaces share."""

from __future__ import annotations

from collections.abc import Iterator

from cloudless.coordinator.core.commands import Command
from cloudless.coordinator.network.ingress.state import PutIngress
from cloudless.coordinator.network.services.state import PutService
from cloudless.core.service import AppNetwork, ServiceInApp, ServiceSpec
from cloudless.core.spec import Metadata
from cloudless.resources.ingress.model import IngressRule, IngressSpec


def commands() -> Iterator[tuple[str, Command]]:
    """The actor and command of each entry, from index 1. Append only."""
    networks = (AppNetwork("proxy", ("web",), ("edge",), external=True), AppNetwork("backup", named=True))
    spec = ServiceSpec(workload="shop-web", all_ports=True, in_app=ServiceInApp(("web",), ("db", "web"), networks))
    yield "user/alice", PutService(Metadata("shop-web", "shop"), spec, 0, "10.192.0.0/16")
    for own, other in (("shop", "blog"), ("blog", "shop"), ("wiki", "shop")):  # the last is rejected
        rule = IngressRule(host="example.org", path=f"/{own}", service="web")
        yield "user/alice", PutIngress(Metadata("web", own), IngressSpec((rule,), share_hosts_with=(other,)))
