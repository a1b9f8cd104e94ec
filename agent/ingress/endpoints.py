"""The replicas that a route's requests go to, with the readiness, weights and locality of a virtual IP. Pure."""

from __future__ import annotations

import dataclasses
from collections import Counter
from collections.abc import Callable, Iterable, Mapping
from dataclasses import dataclass, field
from typing import Final

from cloudless.agent.core.backends import targets_of
from cloudless.agent.core.locality import Distance
from cloudless.agent.ingress.routes import Route
from cloudless.core.service import CatalogueService, ServiceEndpoint, SessionAffinity
from cloudless.core.sleep import DORMANT
from cloudless.resources.ingress.matching import port_index

_WEIGHT_MAX: Final = 256  # HAProxy's limit


@dataclass(frozen=True, slots=True)
class Endpoints:
    """`weights`: by address:port. `problem`: why ready replicas are left out."""

    weights: Mapping[str, int] = field(default_factory=dict)
    sticky: bool = False
    problem: str = ""
    wakes: bool = False  # the service may sleep
    quiet: str = ""  # of such a service, the address:port of the replica that gets the requests of monitors
    source: str = ""  # of such a service, this node's address among replicas; HAProxy binds no port without one
    asleep: bool = False  # the proxy answers monitors


def endpoints_of(
    routes: Iterable[Route],
    services: Mapping[tuple[str, str], CatalogueService],
    distance: Distance,
    obstacle: Callable[[ServiceEndpoint, int], str],
) -> dict[str, Endpoints]:
    """Keyed by route id. `obstacle` returns why this node cannot use an endpoint's port; empty if it can."""
    shared: dict[tuple[str, str, str], Endpoints] = {}
    found = {}
    for route in routes:
        key = (route.namespace, route.service, route.port)
        if key not in shared:
            service = services.get(key[:2])
            shared[key] = Endpoints() if service is None else of_port(service, route.port, distance, obstacle)
        found[route.id] = shared[key]
        if route.bucket and route.bucket.address:
            found[route.id] = Endpoints({route.bucket.address: 1})
    return found


def of_port(
    service: CatalogueService, port: str, distance: Distance, obstacle: Callable[[ServiceEndpoint, int], str]
) -> Endpoints:
    at = port_index(service.ports, port)
    if at is None:
        return Endpoints()
    judged = [(each, obstacle(each, each.ports[at])) for each in service.endpoints if 0 < each.ports[at] < 2**16]
    usable = dataclasses.replace(service, endpoints=tuple(each for each, problem in judged if not problem))
    turns = Counter(targets_of(usable, at, distance))
    most = max([_WEIGHT_MAX, *turns.values()])
    weights = {f"{host}:{number}": max(1, count * _WEIGHT_MAX // most) for (host, number), count in turns.items()}
    problem = next((problem for _, problem in judged if problem), "")
    asleep = service.sleep is not None and service.sleep.phase in DORMANT and not problem
    quiet = min(weights, default="") if service.sleep is not None and not asleep else ""
    if service.holds_connections and service.virtual_ip and not problem:
        weights = {f"{service.virtual_ip}:{service.ports[at].port}": 1}  # where the node holds connections
    sticky = service.session_affinity is SessionAffinity.CLIENT_IP
    return Endpoints(weights, sticky, problem, wakes=service.sleep is not None, quiet=quiet, asleep=asleep)
