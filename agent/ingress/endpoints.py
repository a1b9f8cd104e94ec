"""Selects the replicas that a route's requests go to, with the readiness, weights and locality of a virtual IP.
Pure."""

import dataclasses
import itertools
from collections import Counter
from collections.abc import Callable, Iterable, Mapping
from dataclasses import dataclass, field
from typing import Final

from cloudless.agent.core.routing.backends import targets_of
from cloudless.agent.core.routing.locality import Distance
from cloudless.agent.ingress.routes import Route
from cloudless.agent.network.quiet_ports import QUIET_PORTS
from cloudless.core.service import CatalogueService, ServiceEndpoint, SessionAffinity
from cloudless.core.sleep import DORMANT
from cloudless.resources.ingress.matching import port_index

_WEIGHT_MAX: Final = 256  # HAProxy's limit
_QUIET_PORTS_MIN: Final = 4


@dataclass(frozen=True, slots=True)
class Endpoints:
    """Holds a backend's servers. `weights` is by address:port, and `problem` is why ready replicas are left out."""

    weights: Mapping[str, int] = field(default_factory=dict)
    sticky: bool = False
    problem: str = ""
    wakes: bool = False  # the service may sleep
    quiet: str = ""  # of such a service, the address:port of the replica that gets the requests of monitors
    source: str = ""  # of such a service, this node's address among replicas; HAProxy binds no port without one
    asleep: bool = False  # the proxy answers monitors
    quiet_ports: range = QUIET_PORTS  # the source ports of this route's monitors


def endpoints_of(
    routes: Iterable[Route],
    services: Mapping[tuple[str, str], CatalogueService],
    distance: Distance,
    obstacle: Callable[[ServiceEndpoint, int], str],
) -> dict[str, Endpoints]:
    """Returns each route's endpoints, by route id. `obstacle` returns why this node cannot use an endpoint's port, or
    "" if it can."""
    shared: dict[tuple[str, str, str], Endpoints] = {}
    found = {}
    monitored: dict[tuple[str, str], list[str]] = {}  # the routes of each service
    for route in routes:
        key = (route.namespace, route.service, route.port)
        if key not in shared:
            service = services.get(key[:2])
            shared[key] = Endpoints() if service is None else of_port(service, route.port, distance, obstacle)
        found[route.id] = shared[key]
        if route.bucket and route.bucket.address:
            found[route.id] = Endpoints({route.bucket.address: 1})
        elif shared[key].wakes and route.monitors is not None:
            monitored.setdefault(key[:2], []).append(route.id)
    for ids in monitored.values():
        for name, ports in zip(sorted(ids), itertools.cycle(_port_shares(len(ids)))):
            found[name] = dataclasses.replace(found[name], quiet_ports=ports)
    return found


def _port_shares(routes: int) -> list[range]:
    """Divides the monitors' source ports among routes. HAProxy counts through the ports of each backend separately; two
    requests that get the same one at once collide, and the second is then sent again as ordinary traffic."""
    size = max(len(QUIET_PORTS) // routes, _QUIET_PORTS_MIN)
    return [QUIET_PORTS[at : at + size] for at in range(0, len(QUIET_PORTS) - size + 1, size)]


def of_port(
    service: CatalogueService, port: str, distance: Distance, obstacle: Callable[[ServiceEndpoint, int], str]
) -> Endpoints:
    """Returns the weighted addresses of a service port's usable replicas, with its sleep state."""
    at = port_index(service.ports, port)
    if at is None:
        return Endpoints()
    judged = [
        (endpoint, obstacle(endpoint, endpoint.ports[at]))
        for endpoint in service.endpoints
        if 0 < endpoint.ports[at] < 2**16
    ]
    usable = dataclasses.replace(service, endpoints=tuple(endpoint for endpoint, problem in judged if not problem))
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
