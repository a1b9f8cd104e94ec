"""Checks a route table. The coordinators have validated it, but may be of another version. Pure.

A route with an option that cannot be honoured stays in its place and answers 503. If it were left out, its requests
would go to a route with a shorter path, which may be unprotected.
"""

import functools
import hashlib
import re
from collections import Counter
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from ipaddress import IPv4Network, IPv6Network, ip_network
from typing import Final

from cloudless.agent.ingress.auth.checks import Check, Checker, Checks
from cloudless.agent.ingress.bucket_backend import BucketBackend, backend_of
from cloudless.agent.ingress.passwords import Users, users_of, within_budget
from cloudless.api.v1 import ingress_table_pb2 as pb
from cloudless.api.v1.convert import from_proto
from cloudless.core.violations import Violation
from cloudless.resources.ingress import model, option_rules, options, strict
from cloudless.resources.ingress.monitors import IngressMonitors, validate_monitors

GUARDED: Final = ":guarded"  # suffix of a protected route's backend name

_HOST: Final = re.compile(r"(?=.{0,253}\Z)((\*\.)?[a-z0-9-]+(\.[a-z0-9-]+)*)?")
_NAME: Final = re.compile(r"[a-z0-9][a-z0-9.-]{0,252}")
_PATH: Final = re.compile(r"/[!-~]{0,1023}")
_REALM: Final = re.compile(r"[ !#-\[\]-~]{0,128}")
_TOKEN: Final = re.compile(r"[A-Za-z0-9_.-]{1,512}")
_PEM: Final = r"-----BEGIN ({kind})-----\s[A-Za-z0-9+/=\s]+-----END \1-----"
_CERTIFICATE: Final = re.compile(_PEM.format(kind="CERTIFICATE"))
_KEY: Final = re.compile(_PEM.format(kind="(?:RSA |EC )?PRIVATE KEY"))
_TIMEOUT_MS_MAX: Final = 2**31 - 1  # HAProxy's limit
_BODY_BYTES_MAX: Final = 2**62
# Routes that are tried in order cost time on the thread that serves every namespace.
_ORDERED_MAX: Final = 1000  # of a namespace
_REGEXES_MAX: Final = 64  # in the conditions of a host
_PASSTHROUGH_FIELDS: Final = frozenset(
    ("id", "namespace", "ingress", "host", "path", "path_type", "service", "port", "protocol", "priority",
     "timeout_ms", "allow_from", "deny_from", "private", "devices_from")
)  # fmt: skip


@dataclass(frozen=True, slots=True)
class Route:
    """Mirrors `IngressRoute`. `users` is None if the route has no authentication."""

    id: str
    namespace: str
    ingress: str
    host: str
    path: str
    path_type: str
    service: str = ""
    port: str = ""
    h2c: bool = False
    passthrough: bool = False
    backend_tls: options.IngressBackendTls | None = None  # None: the replicas do not speak TLS
    when: tuple[options.IngressCondition, ...] = ()
    priority: int = 0
    middlewares: tuple[options.IngressMiddleware, ...] = field(default=(), hash=False)
    sticky_cookie: options.IngressStickyCookie | None = None
    deny_from: tuple[str, ...] = ()
    trusted_proxies: tuple[str, ...] = ()
    strip_prefix: str = ""
    redirect_to_https: bool = False
    max_body_size_bytes: int = 0
    timeout_ms: int = model.TIMEOUT_MS_DEFAULT
    users: Users | None = None
    realm: str = ""
    allow_from: tuple[IPv4Network | IPv6Network, ...] = ()
    private: bool = False
    devices_from: tuple[str, ...] = ()  # if set, the only networks whose devices a private route admits
    device_network: str = ""  # only on a gateway
    devices: tuple[str, ...] = ()  # the addresses in that network that may use the route
    closed: bool = False
    check: Check | None = None
    near_login: bool = False  # see `Checks.is_near_login`
    console: bool = False
    bucket: BucketBackend | None = None
    monitors: IngressMonitors | None = None

    @property
    def backend(self) -> str:
        """Returns the name of its HAProxy backend, which the access log shows."""
        guarded = self.closed or self.check or self.users is not None or self.allow_from
        limited = self.deny_from or any(step.rate_limit or step.in_flight_limit for step in self.middlewares)
        digest = _digest(f"{self.id} {self.host} {self.path} {self.path_type}")
        return f"{self.namespace}:{self.ingress}:{digest}{GUARDED if guarded or limited else ''}"

    @property
    def is_guarded(self) -> bool:
        return self.backend.endswith(GUARDED)

    @property
    def is_ordered(self) -> bool:
        """Returns whether the longest path alone cannot select among the routes of its host."""
        return bool(self.when or self.priority)

    @property
    def rewrites(self) -> bool:
        return bool(self.strip_prefix) or any(step.rewrite for step in self.middlewares)

    @property
    def tests_path(self) -> bool:
        return any(test.type == "path" for test in self.when)

    def takes_scheme(self, scheme: str) -> bool:
        return all((scheme in test.values) != test.negate for test in self.when if test.type == "scheme")

    def shut(self) -> Route:
        """Returns the route closed, without its options and without its conditions, which may be what cannot be
        honoured."""
        return Route(
            self.id,
            self.namespace,
            self.ingress,
            self.host,
            self.path,
            self.path_type,
            priority=self.priority,
            closed=True,
        )


@dataclass(frozen=True, slots=True)
class Certificate:
    id: str
    hosts: tuple[str, ...]
    pem: str = field(repr=False)  # the chain, then the key


@dataclass(frozen=True, slots=True)
class Routing:
    """Holds the served state. `challenges` has key authorizations by token, and `rejected` causes by route or
    certificate id."""

    routes: tuple[Route, ...] = ()
    certificates: tuple[Certificate, ...] = ()
    challenges: Mapping[str, str] = field(default_factory=dict)
    rejected: Mapping[str, str] = field(default_factory=dict, compare=False)

    @property
    def checkers(self) -> list[Checker]:
        return list(dict.fromkeys(route.check.checker for route in self.routes if route.check and route.check.checker))


def checked(table: pb.IngressTable) -> Routing:
    """Converts a route table into a `Routing`, with invalid routes closed or left out and listed."""
    lists = {
        listed.id: users_of((user.name, user.password_hash) for user in listed.users) for listed in table.user_lists
    }
    lists = within_budget(lists)
    routes: dict[str, Route] = {}
    certificates, rejected = [], {}
    checks, exempt = Checks(table.routes), _monitors(table)
    for entry in (*checks.login_routes(), *table.routes):
        if not (_HOST.fullmatch(entry.host) and _PATH.fullmatch(entry.path)):
            rejected[entry.id] = "its host or path is not valid"
            continue
        namespace, ingress = (name if _NAME.fullmatch(name) else "invalid" for name in (entry.namespace, entry.ingress))
        base = Route(entry.id, namespace, ingress, entry.host, entry.path, entry.path_type, priority=entry.priority)
        try:
            known = strict.understood(entry)
            base = _with_conditions(base, known)
            route = replace(base, closed=True) if entry.closed else _with_options(base, known, lists)
            check, near_login = checks.of(known), checks.is_near_login(known)
            if check is not None or near_login or known.console:
                route = replace(route, check=check, near_login=near_login, console=known.console)
        except ValueError as error:
            route, rejected[entry.id] = replace(base, closed=True), str(error)
        if route.service and not route.passthrough and (namespace, ingress) in exempt:
            route = replace(route, monitors=exempt[namespace, ingress])
        if route.users is not None and route.users.problem:
            rejected[entry.id] = route.users.problem
        routes.setdefault(route.backend, route)
    for route, why in _conflicts(list(routes.values())):
        routes[route.backend], rejected[route.id] = replace(route.shut(), priority=0), why
    for cert in table.certificates:
        chain, key = [block[0] for block in _CERTIFICATE.finditer(cert.chain_pem)], _KEY.search(cert.key_pem)
        if not chain or key is None:
            rejected[cert.id] = "the certificate or its key is not PEM without a passphrase"
        elif not all(map(_HOST.fullmatch, cert.hosts)):
            rejected[cert.id] = "one of its hosts is not valid"
        elif cert.hosts:
            certificates.append(Certificate(cert.id, tuple(cert.hosts), "\n".join((*chain, key[0], ""))))
    challenges = {
        challenge.token: challenge.key_authorization
        for challenge in table.challenges
        if _TOKEN.fullmatch(challenge.token) and _TOKEN.fullmatch(challenge.key_authorization)
    }
    return Routing(tuple(routes.values()), tuple(certificates), challenges, rejected)


@functools.lru_cache(maxsize=4096)
def _digest(text: str) -> str:
    return hashlib.sha256(text.encode()).hexdigest()[:16]


def _monitors(table: pb.IngressTable) -> dict[tuple[str, str], IngressMonitors]:
    """Returns the exempt monitors by ingress. An invalid list is left out, so its monitors are merely traffic."""
    found = {
        (entry.namespace, entry.ingress): from_proto(entry.monitors, IngressMonitors) for entry in table.exemptions
    }
    return {
        key: value for key, value in found.items() if value != IngressMonitors() and not any(validate_monitors(value))
    }


def _conflicts(routes: Sequence[Route]) -> Iterator[tuple[Route, str]]:
    """Yields the routes that cannot be served beside the others, and why."""
    decrypted = {route.host for route in routes if not route.passthrough and route.takes_scheme("https")}
    ordered = {route.host for route in routes if route.is_ordered}
    tried = Counter(route.namespace for route in routes if route.host in ordered)
    regexes = Counter(route.host for route in routes for test in route.when if test.regex)
    crowded = ordered & {route.host for route in routes if tried[route.namespace] > _ORDERED_MAX}
    for route in routes:
        if route.passthrough and route.host in decrypted:
            yield route, "passthrough would bypass the other rules of its host: limit those to the scheme http"
        elif regexes[route.host] > _REGEXES_MAX:
            yield route, f"the conditions of its host have more than {_REGEXES_MAX} regular expressions"
        elif route.host in crowded:
            yield route, f"a namespace may have {_ORDERED_MAX} rules on hosts with conditions or priorities"


def _require(violations: Iterable[Violation]) -> None:
    """Raises ValueError for the first violation, if there is one."""
    for violation in violations:
        raise ValueError(f"{violation.path}: {violation.message}")


def _with_conditions(base: Route, entry: pb.IngressRoute) -> Route:
    """Returns the route with the entry's validated conditions. Raises ValueError."""
    when = tuple(from_proto(test, options.IngressCondition) for test in entry.when)
    _require(option_rules.validate_conditions(when, "when"))
    return replace(base, when=when) if when else base


def _with_middlewares(base: Route, entry: pb.IngressRoute) -> Route:
    """Returns the route with the entry's middlewares, and the other options that `option_rules` covers. Raises
    ValueError."""
    sticky, tls = entry.HasField("sticky_cookie"), entry.protocol == model.HTTPS
    route = replace(
        base,
        passthrough=entry.protocol == model.PASSTHROUGH,
        middlewares=tuple(from_proto(step, options.IngressMiddleware) for step in entry.middlewares),
        sticky_cookie=from_proto(entry.sticky_cookie, options.IngressStickyCookie) if sticky else None,
        backend_tls=from_proto(entry.backend_tls, options.IngressBackendTls) if tls else None,
        deny_from=tuple(entry.deny_from),
        trusted_proxies=tuple(entry.trusted_proxies),
    )
    _require(option_rules.validate_options(route))
    _require(option_rules.validate_networks(entry.devices_from, "devicesFrom"))
    if any(step.use for step in route.middlewares):
        raise ValueError("one of its middlewares is only a name")
    if route.passthrough and (
        others := {descriptor.name for descriptor, _ in entry.ListFields()} - _PASSTHROUGH_FIELDS
    ):
        raise ValueError(f"passthrough cannot honour {min(others)}")
    return route


def _with_options(base: Route, entry: pb.IngressRoute, lists: Mapping[str, Users]) -> Route:
    """Returns the route with all of the entry's validated options. Raises ValueError."""
    known_type = entry.path_type in (model.EXACT, model.PREFIX, model.STRING_PREFIX)
    if not known_type or entry.protocol not in ("", *model.PROTOCOLS):
        raise ValueError("this agent does not know its path type or protocol: upgrade the agent")
    if not entry.path.startswith(entry.strip_prefix.rstrip("/")):
        raise ValueError("its path does not start with the prefix to strip")
    if not 0 <= entry.max_body_size_bytes <= _BODY_BYTES_MAX or not 0 <= entry.timeout_ms <= _TIMEOUT_MS_MAX:
        raise ValueError("its body size or timeout is out of range")
    if entry.user_list and (entry.user_list not in lists or not _REALM.fullmatch(entry.realm)):
        raise ValueError("its users are missing, or its realm is not valid")
    networks = tuple(ip_network(cidr, strict=False) for cidr in entry.allow_from)
    if any("%" in cidr for cidr in entry.allow_from):  # Python takes any text as the zone of an IPv6 address
        raise ValueError("a network of its allow list has a zone")
    return replace(
        _with_middlewares(base, entry),
        service=entry.service,
        bucket=backend_of(entry),
        port=entry.port,
        h2c=entry.protocol == model.H2C,
        strip_prefix=entry.strip_prefix,
        redirect_to_https=entry.redirect_to_https,
        max_body_size_bytes=entry.max_body_size_bytes,
        timeout_ms=entry.timeout_ms or model.TIMEOUT_MS_DEFAULT,
        users=lists[entry.user_list] if entry.user_list else None,
        realm=entry.realm if entry.user_list else "",
        allow_from=networks,
        private=entry.private,
        devices_from=tuple(entry.devices_from),
    )
