"""Finds the checker of each route in a route table. Pure."""

import hashlib
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from typing import Final

from cloudless.api.v1.convert import from_proto
from cloudless.api.v1.ingress_table_pb2 import IngressRoute
from cloudless.resources.ingress import authentication, model, strict
from cloudless.resources.ingress.authentication import CheckerUrl, IngressForwardAuth
from cloudless.resources.ingress.hosts import is_private, wildcard_of
from cloudless.resources.ingress.matching import match

IDENTITY_HEADERS: Final = tuple(
    f"{prefix}-{part}" for prefix in ("remote", "x-forwarded") for part in ("user", "email", "groups", "name")
)
NAME_A_SERVICE: Final = "name its service, as in http://SERVICE.NAMESPACE.svc:PORT/PATH"


@dataclass(frozen=True, slots=True)
class Checker:
    """Names a port of a service, or without a service, of the public server `server_name`. That name also selects
    TLS."""

    namespace: str
    service: str
    port: str
    server_name: str = ""
    verify: bool = True
    guest: str = ""  # the namespace that asks, if the service must allow it

    @property
    def backend(self) -> str:
        return f"checker-{_digest(self)}"


@dataclass(frozen=True, slots=True)
class Check:
    """Describes the authentication request for a route. Without a `checker`, this agent answers it for the fabric's
    login."""

    options: IngressForwardAuth
    authority: str
    target: str
    checker: Checker | None = None

    @property
    def id(self) -> str:
        return _digest(self)


def _digest(value: object) -> str:
    return hashlib.sha256(repr(value).encode()).hexdigest()[:32]


class Checks:
    """Finds the checks of a table's routes, which are given in order of precedence."""

    def __init__(self, routes: Sequence[IngressRoute]) -> None:
        """Indexes the routes by host, and notes the hosts and services that have a login."""
        self._by_host: dict[str, list[IngressRoute]] = {}
        for route in routes:
            self._by_host.setdefault(route.host, []).append(route)
        logins = [route for route in routes if route.login]
        self._login_hosts = {route.host: route for route in reversed(logins)}
        self._login_services = {(route.namespace, route.service) for route in logins}

    def login_routes(self) -> Iterator[IngressRoute]:
        """Yields the routes of the login's own paths. They precede all others, because a login may protect only a part
        of its host."""
        for host, route in self._login_hosts.items():
            for path in (authentication.CALLBACK_PATH, authentication.LOGOUT_PATH):
                yield IngressRoute(
                    id=route.id + path,
                    namespace=route.namespace,
                    ingress=route.ingress,
                    host=host,
                    path=path,
                    path_type=model.EXACT,
                    priority=max(other.priority for other in self._by_host[host]),
                    redirect_to_https=route.redirect_to_https,
                    trusted_proxies=route.trusted_proxies,
                    login=True,
                )

    def is_near_login(self, route: IngressRoute) -> bool:
        """Returns whether browsers send a session to this route, or its service trusts the identity headers."""
        return route.host in self._login_hosts or (route.namespace, route.service) in self._login_services

    def of(self, route: IngressRoute) -> Check | None:
        """Returns a route's check, or None if it has none. Raises ValueError."""
        if not route.HasField("forward_auth"):
            return _login(route) if route.login else None
        options = from_proto(route.forward_auth, IngressForwardAuth)
        url = authentication.parse_url(options.url)
        if url is None or route.login or any(authentication.forward_auth_violations(options)):
            raise ValueError("its forwardAuth is not valid for this agent: upgrade the agent")
        checker, target = self._locate(route, url, verify=not options.insecure_skip_verify)
        authority = "$http_host" if options.style == authentication.CADDY else url.authority
        return Check(options, authority, target, checker)

    def _locate(self, route: IngressRoute, url: CheckerUrl, *, verify: bool) -> tuple[Checker, str]:
        """Returns the checker and the request target for a checker's URL. Raises ValueError."""
        if (serving := self._route_to(route, url)) is not None:
            target = url.target.removeprefix(serving.strip_prefix.rstrip("/")).removeprefix("/")
            guest = "" if serving.namespace == route.namespace else route.namespace
            return Checker(serving.namespace, serving.service, serving.port, guest=guest), f"/{target}"
        if (service := url.service(route.namespace)) is not None:
            guest = "" if service[0] == route.namespace else route.namespace
            return Checker(*service, str(url.port), url.host if url.tls else "", verify, guest), url.target
        if not url.tls or not verify or is_private(url.host):
            raise ValueError(
                f"no ingress of the namespace serves its checker at {url.host}, and a checker outside the fabric needs "
                f"a public name and verified HTTPS: {NAME_A_SERVICE}"
            )
        return Checker("", "", str(url.port), url.host), url.target

    def _route_to(self, route: IngressRoute, url: CheckerUrl) -> IngressRoute | None:
        """Returns the route that serves a checker's URL, or None. Any namespace can claim an unused host, so another
        one's route counts only on a host that the two share. Raises ValueError."""
        own_host = url.host == authentication.OWN_HOST
        if not own_host and "." not in url.host:
            return None
        host = route.host if own_host else url.host
        routes = self._by_host.get(host) or self._by_host.get(wildcard_of(host), [])
        usable = (other for other in routes if other.service and all(test.type == "scheme" for test in other.when))
        found = match(usable, host, url.target)
        if found is None or (found.namespace != route.namespace and found.host != route.host):
            return None
        # Else a missing route to the checker would make the application its own checker.
        if found.HasField("forward_auth") or (found.namespace, found.service) == (route.namespace, route.service):
            raise ValueError(f"its checker's URL leads to the protected application: {NAME_A_SERVICE}")
        rewrites = any(step.HasField("rewrite") for step in found.middlewares)
        if rewrites or strict.understood(found).protocol not in ("", model.HTTP):
            raise ValueError(f"the route to its checker has a rewrite or is not plain HTTP: {NAME_A_SERVICE}")
        return found


def _login(route: IngressRoute) -> Check:
    """Returns the check that sends a route's requests to the agent's own login checker."""
    options = IngressForwardAuth(response_headers=IDENTITY_HEADERS, request_headers=("sec-fetch-*",))
    return Check(options, "agent", f"/{route.namespace}/{route.ingress}")
