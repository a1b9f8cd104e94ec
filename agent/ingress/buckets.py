"""Connects routes to buckets, which the node's own S3 gateway serves on loopback. Pure."""

from collections.abc import Iterator, Set
from dataclasses import replace

from cloudless.agent.ingress.routes import Route, Routing
from cloudless.agent.storage.ingress_link import HEADER, NO_DOMAIN
from cloudless.resources.ingress.buckets import S3


def connected(routing: Routing, *, address: str, token: str) -> Routing:
    """Returns the routing with the gateway's address and token in each route to a bucket."""
    endpoints = {(route.namespace, route.host) for route in routing.routes if route.bucket and route.bucket.mode == S3}

    def connect(route: Route) -> Route:
        """Returns the route with its bucket's domain and the local gateway's address and token filled in."""
        if route.bucket is None:
            return route
        return replace(
            route, bucket=replace(route.bucket, domain=_domain(route, endpoints), address=address, token=token)
        )

    return replace(routing, routes=tuple(map(connect, routing.routes)))


def unreachable(routing: Routing, cause: str) -> Routing:
    """Returns the routing with each route to a bucket reported as rejected for this cause."""
    return replace(
        routing, rejected={**routing.rejected, **{route.id: cause for route in routing.routes if route.bucket}}
    )


def _domain(route: Route, endpoints: Set[tuple[str, str]]) -> str:
    """Returns the domain below which the host names its bucket: that of a wildcard, or HOST for BUCKET.HOST beside an
    S3 endpoint at HOST. Otherwise returns `NO_DOMAIN`."""
    assert route.bucket is not None
    if route.host.startswith("*."):
        return route.host[2:]
    parent = route.host.removeprefix(f"{route.bucket.name}.")
    return parent if parent != route.host and (route.namespace, parent) in endpoints else NO_DOMAIN


def lines(route: Route) -> Iterator[str]:
    """Yields the line that sets the gateway's header. It must follow the middlewares and checkers, which must neither
    see nor change it."""
    if to := route.bucket:
        fixed = f"{to.token} {to.mode} {route.namespace} {to.name} {to.domain}"
        yield f"http-request set-header {HEADER} '{fixed} %[var(txn.scheme)] %[src]'"
