"""The endpoints to probe, for each backend of the served routes. Pure."""

from __future__ import annotations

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
    """One endpoint, and how the proxy forwards to it. `host` is empty if the route has no single name."""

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
    """By id. Targets are replicas and never a virtual IP, where a probe would wake a sleeping service."""
    grouped: defaultdict[str, list[Route]] = defaultdict(list)
    for each in routes:
        if each.service and not each.closed:
            grouped[backend_of(each)].append(each)
    found = {}
    for key, alike in grouped.items():
        route = min(alike, key=lambda each: (not _name(each), len(each.path)))
        service = services.get((route.namespace, route.service))
        targets = () if service is None else _targets(key, route, service, obstacle)
        found[key] = Backend(tuple(each.backend for each in alike), targets)
    return found


def backend_of(route: Route) -> str:
    names = {"namespace": route.namespace, "ingress": route.ingress, "service": route.service}
    return backend_id(**names, port=route.port, protocol=_protocol(route))


def _targets(
    key: str, route: Route, service: CatalogueService, obstacle: Callable[[ServiceEndpoint, int], str]
) -> tuple[Target, ...]:
    if (at := port_index(service.ports, route.port)) is None:
        return ()
    usable = [
        each
        for each in service.endpoints
        if 0 < each.ports[at] < 2**16 and not obstacle(each, each.ports[at])
        if not service.weights or service.weights[each.backend]
    ]
    path = "/" + route.path.removeprefix(route.strip_prefix.rstrip("/")).removeprefix("/")
    return tuple(
        Target(
            endpoint_id(key, service.ports[at], each),
            each.address,
            each.ports[at],
            _protocol(route),
            route.backend_tls,
            _name(route),
            path,
            route.timeout_ms,
            each.replica_id,
            each.relayed,
            may_sleep=service.sleep is not None,
        )
        for each in sorted(usable, key=lambda each: each.not_ready)[:_PROBED_MAX]
    )


def _name(route: Route) -> str:
    return "" if route.host.startswith("*") else route.host


def _protocol(route: Route) -> str:
    if route.passthrough:
        return model.PASSTHROUGH
    return model.HTTPS if route.backend_tls is not None else model.H2C if route.h2c else model.HTTP
