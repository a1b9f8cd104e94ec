"""Defines what a translated route needs from its proxy. The classes mirror ingress_proxy.proto."""

from __future__ import annotations

import dataclasses
import re
from collections.abc import Iterator, Mapping, Sequence
from typing import Final

from cloudless.core.fields import Declarations, Declared
from cloudless.core.quick import quick_frozen
from cloudless.core.syntax.labels import is_dns_label
from cloudless.core.violations import Violation

TRAEFIK: Final = "traefik"
CADDY: Final = "caddy-docker-proxy"
NGINX: Final = "nginx-proxy"
PROGRAMS: Final = (TRAEFIK, CADDY, NGINX)
NO_PROXY: Final = "none"  # as `IngressProxy.config`
PROXY_LABEL: Final = "cloudless.dev/proxy"
PRIVATE_LABEL: Final = "cloudless.dev/private"
ENABLE_LABEL: Final = "traefik.enable"
# Without a proxy, only these are known: Traefik's documentation gives them to the public ports.
USUAL_ENTRY_POINTS: Final = {
    **dict.fromkeys(("web", "http"), "http"),
    **dict.fromkeys(("websecure", "web-secure", "https"), "https"),
}
ENTRIES_MAX: Final = 64
TEXT_LENGTH_MAX: Final = 256
_NAME: Final = re.compile(rf"[!-~]{{1,{TEXT_LENGTH_MAX}}}")


@quick_frozen
class IngressRouter:
    entry_points: tuple[str, ...] = ()
    tls: bool = False


@quick_frozen
class LabelledService:
    """Describes a Compose service as the proxy sees it."""

    name: str = ""
    labels: Mapping[str, str] = dataclasses.field(default_factory=dict)
    incomplete: bool = False


@quick_frozen
class IngressProxy:
    """Describes the proxy whose labels state the route. Its ProxyConfig decides whether and how it is served."""

    program: str = ""
    config: str = ""
    required: bool = False
    routers: tuple[IngressRouter, ...] = ()
    services: tuple[LabelledService, ...] = ()
    networks: tuple[str, ...] = ()


DOCS: Final[Declarations] = {
    IngressProxy: {
        "program": "traefik, caddy-docker-proxy or nginx-proxy.",
        "config": Declared(
            "Name of a ProxyConfig, or none. When left out, that of the namespace applies, if there is one.",
            if_empty="the namespace's proxy config applies",
        ),
        "required": "Keeps the route closed while the namespace has no ProxyConfig for it.",
        "routers": "The route's router, and any other that serves the same requests over plain HTTP.",
        "services": "The Compose services whose labels state the route. The proxy must accept each.",
        "networks": "The Docker networks of the route's service. They choose among several proxies.",
    },
    IngressRouter: {
        "entry_points": Declared(
            "Names of entry points; the proxy's default ones when left out.",
            if_empty="the proxy's default entry points apply",
        ),
        "tls": "Whether the router itself asks for TLS.",
    },
    LabelledService: {
        "name": "Name of the Compose service.",
        "labels": "Its labels, for exposedByDefault and constraints.",
        "incomplete": "Some labels are left out, so no constraints match.",
    },
}


def proxy_violations(proxy: IngressProxy) -> Iterator[Violation]:
    if proxy.program not in PROGRAMS:
        yield Violation("spec.proxy.program", f"{proxy.program[:40]!r} is not a proxy", f"use {', '.join(PROGRAMS)}")
    if proxy.config and not is_dns_label(proxy.config):
        remedy = f"use a name from `cloudlessctl get proxyconfigs`, or {NO_PROXY}"
        yield Violation("spec.proxy.config", f"{proxy.config[:80]!r} is not a name", remedy)
    if len(proxy.routers) not in (1, 2):
        yield Violation("spec.proxy.routers", "a route has one or two routers", "list its router")
    for index, router in enumerate(proxy.routers[:2]):
        yield from name_violations(router.entry_points, f"spec.proxy.routers[{index}].entryPoints")
    yield from name_violations(proxy.networks, "spec.proxy.networks")
    yield from service_violations(proxy.services, "spec.proxy.services")


def name_violations(names: Sequence[str], at: str) -> Iterator[Violation]:
    if len(names) > ENTRIES_MAX:
        yield Violation(at, f"there are {len(names)} entries", f"use at most {ENTRIES_MAX}")
    for name in (text for text in names[:ENTRIES_MAX] if not _NAME.fullmatch(text)):
        yield Violation(at, f"{name[:60]!r} is not a name", f"use up to {TEXT_LENGTH_MAX} ASCII characters, no spaces")


def service_violations(services: Sequence[LabelledService], at: str) -> Iterator[Violation]:
    """Yields violations of the limits on the services' number, names and labels."""
    yield from name_violations([service.name for service in services], at)
    for service in services[:ENTRIES_MAX]:
        texts = (text for pair in service.labels.items() for text in pair)
        if len(service.labels) > ENTRIES_MAX or any(len(text) > TEXT_LENGTH_MAX for text in texts):
            remedy = f"use at most {ENTRIES_MAX}, of {TEXT_LENGTH_MAX} characters"
            yield Violation(at, f"{service.name[:60]} has too many or too long labels", remedy)
