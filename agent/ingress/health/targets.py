"""Lists the endpoints to probe, for each backend of the served routes. Pure."""

from collections import defaultdict
from collections.abc import Callable, Iterable, Mapping
from dataclasses import dataclass, field
from typing import Final

from cloudless.agent.ingress.routes import Route
from cloudless.core.service import CatalogueService, ServiceEndpoint
from cloudless.resources.ingress import model
from cloudless.resources.ingress.backend_checks import backend_id, endpoint_id
from cloudless.resources.ingress.matching import port_index
from cloudless.resources.ingress.options import IngressBackendTls

_PROBED_MAX: Final = 16  # endpoints of one backend


@dataclass(frozen=True, slots=True)
class Target:
    """Describes one endpoint, and how the proxy forwards to it. `host` is empty if the route has no single name."""

    id: str
    address: str
    port: int
    protocol: str = model.HTTP
    tls: IngressBackendTls | None = None
    host: str = field(default="", compare=False)
    path: str = field(default="/", compare=False)
    timeout_ms: int = field(default=model.TIMEOUT_MS_DEFAULT, compare=False)
    replica_id: str = ""
    relayed: bool = False
    may_sleep: bool = field(default=False, compare=False)


@dataclass(frozen=True, slots=True)
class Backend:
    proxies: tuple[str, ...]  # the HAProxy backends of its routes
    targets: tuple[Target, ...]


def backends_of(
    routes: Iterable[Route],
    services: Mapping[tuple[str, str], CatalogueService],
    obstacle: Callable[[ServiceEndpoint, int], str],
) -> dict[str, Backend]:
    """Returns the backends by id. Targets are replicas and never a virtual IP, where a probe would wake a sleeping
    service."""
    grouped: defaultdict[str, list[Route]] = defaultdict(list)
    for served in routes:
        if served.service and not served.closed:
            grouped[backend_of(served)].append(served)
    found = {}
    for key, alike in grouped.items():
        route = min(alike, key=lambda other: (not _name(other), len(other.path)))
        service = services.get((route.namespace, route.service))
        targets = () if service is None else _targets(key, route, service, obstacle)
        found[key] = Backend(tuple(other.backend for other in alike), targets)
    return found


def backend_of(route: Route) -> str:
    """Returns the id under which the health of the route's service, port and protocol is tracked."""
    names = {"namespace": route.namespace, "ingress": route.ingress, "service": route.service}
    return backend_id(**names, port=route.port, protocol=_protocol(route))


def _targets(
    key: str, route: Route, service: CatalogueService, obstacle: Callable[[ServiceEndpoint, int], str]
) -> tuple[Target, ...]:
    """Returns a limited number of the route's usable endpoints as probe targets, ready ones first."""
    if (at := port_index(service.ports, route.port)) is None:
        return ()
    usable = [
        endpoint
        for endpoint in service.endpoints
        if 0 < endpoint.ports[at] < 2**16 and not obstacle(endpoint, endpoint.ports[at])
        if not service.weights or service.weights[endpoint.backend]
    ]
    path = "/" + route.path.removeprefix(route.strip_prefix.rstrip("/")).removeprefix("/")
    return tuple(
        Target(
            endpoint_id(key, service.ports[at], endpoint),
            endpoint.address,
            endpoint.ports[at],
            _protocol(route),
            route.backend_tls,
            _name(route),
            path,
            route.timeout_ms,
            endpoint.replica_id,
            endpoint.relayed,
            may_sleep=service.sleep is not None,
        )
        for endpoint in sorted(usable, key=lambda endpoint: endpoint.not_ready)[:_PROBED_MAX]
    )


def _name(route: Route) -> str:
    """Returns the route's host, or an empty string if it is a wildcard."""
    return "" if route.host.startswith("*") else route.host


def _protocol(route: Route) -> str:
    if route.passthrough:
        return model.PASSTHROUGH
    return model.HTTPS if route.backend_tls is not None else model.H2C if route.h2c else model.HTTP
