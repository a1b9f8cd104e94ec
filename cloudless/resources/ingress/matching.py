"""Matches requests to routes by Kubernetes' rules. The proxy is tested against the same cases."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from typing import Final, Protocol, TypeVar

from cloudless.core.quick import quick_frozen
from cloudless.core.spec import Protocol as Transport
from cloudless.resources.ingress.buckets import IngressBucket
from cloudless.resources.ingress.hosts import hosts_of, wildcard_of
from cloudless.resources.ingress.model import EXACT, HTTP, PREFIX, STRING_PREFIX, IngressSpec
from cloudless.resources.ingress.options import IngressCondition

_TYPE_ORDER: Final = {EXACT: 0, PREFIX: 1, STRING_PREFIX: 2}


@quick_frozen
class Route:
    """Is a rule with its defaults filled in, or the default backend of one host."""

    number: str  # unique in its ingress
    host: str
    path: str
    path_type: str
    service: str
    port: str
    protocol: str
    strip_prefix: str = ""
    fallback: bool = False
    when: tuple[IngressCondition, ...] = ()
    priority: int = 0
    bucket: IngressBucket | None = None

    @property
    def key(self) -> tuple[str, str, str, bool, frozenset[IngressCondition]]:
        """Returns a key that is equal for two routes that would take the same requests."""
        return self.host, self.path, self.path_type, self.fallback, frozenset(self.when)


class Matchable(Protocol):
    @property
    def host(self) -> str: ...
    @property
    def path(self) -> str: ...
    @property
    def path_type(self) -> str: ...


class Port(Protocol):
    @property
    def name(self) -> str: ...
    @property
    def port(self) -> int: ...
    @property
    def protocol(self) -> Transport | None: ...


R = TypeVar("R", bound=Matchable)


def routes_of(spec: IngressSpec) -> Iterator[Route]:
    """Yields a route for each rule, then a fallback route per host for any default backend."""
    for number, rule in enumerate(spec.rules):
        path, path_type = rule.path or "/", rule.path_type or PREFIX
        if path_type == PREFIX:
            path = path.rstrip("/") or "/"
        elif path_type == STRING_PREFIX and path == "/":
            path_type = PREFIX
        yield Route(
            str(number),
            rule.host,
            path,
            path_type,
            rule.service,
            rule.port,
            rule.protocol or HTTP,
            rule.strip_prefix,
            when=rule.when,
            priority=rule.priority,
            bucket=rule.bucket,
        )
    if (to := spec.default_backend) is not None:
        for number, host in enumerate(hosts_of(spec)):
            yield Route(f"default-{number}", host, "/", PREFIX, to.service, to.port, to.protocol or HTTP, fallback=True)


def precedence(route: Route) -> tuple[str, bool, int, int, int, str, int]:
    """Returns the route table's sort key: by host, priority, the longest path, Exact first, the most conditions."""
    kind = _TYPE_ORDER.get(route.path_type, 0)
    return route.host, route.fallback, -route.priority, -len(route.path), kind, route.path, -len(route.when)


def path_matches(route: Matchable, path: str) -> bool:
    """Returns whether the path matches exactly, by string prefix or by whole segments, as the route asks."""
    if route.path_type == EXACT:
        return path == route.path
    if route.path_type == STRING_PREFIX or route.path == "/":
        return path.startswith(route.path)
    return path == route.path or path.startswith(route.path + "/")


def match(routes: Iterable[R], authority: str, path: str) -> R | None:
    """Returns the route for a Host header and a path, or None. `routes` are in order of `precedence`. A request never
    falls through to a less specific host, which another namespace may own."""
    host = authority.lower().partition(":")[0].removesuffix(".")
    listed = list(routes)
    for candidate in (host, wildcard_of(host), ""):
        if of_host := [route for route in listed if route.host == candidate]:
            return next((route for route in of_host if path_matches(route, path.partition("?")[0])), None)
    return None


def port_index(ports: Sequence[Port], wanted: str) -> int | None:
    """Returns the index of the TCP port with this number or name (for "", of the only TCP port), or None."""
    tcp = [index for index, port in enumerate(ports) if port.protocol in (None, Transport.TCP)]
    if not wanted:
        return tcp[0] if len(tcp) == 1 else None
    return next((index for index in tcp if wanted in (str(ports[index].port), ports[index].name)), None)
