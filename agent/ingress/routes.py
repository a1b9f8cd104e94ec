"""Checks a route table. The coordinators have validated it, but may be of another version. Pure.

A route with an option that cannot be honoured stays in its place and answers 503. If it were left out, its requests
would go to a route with a shorter path, which may be unprotected.
"""

from __future__ import annotations

import hashlib
import re
from collections.abc import Mapping
from dataclasses import dataclass, field, replace
from ipaddress import IPv4Network, IPv6Network, ip_network
from typing import Final

from cloudless.agent.ingress.passwords import Users, users_of, within_budget
from cloudless.api.v1 import ingress_table_pb2 as pb
from cloudless.resources.ingress import model, strict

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
    strip_prefix: str = ""
    redirect_to_https: bool = False
    max_body_size_bytes: int = 0
    timeout_ms: int = model.TIMEOUT_MS_DEFAULT
    users: Users | None = None
    realm: str = ""
    allow_from: tuple[IPv4Network | IPv6Network, ...] = ()
    closed: bool = False

    @property
    def backend(self) -> str:
        """The name of its HAProxy backend, which the access log shows."""
        guarded = self.closed or self.users is not None or self.allow_from
        digest = hashlib.sha256(f"{self.id} {self.host} {self.path} {self.path_type}".encode()).hexdigest()[:16]
        return f"{self.namespace}:{self.ingress}:{digest}{GUARDED if guarded else ''}"

    def shut(self) -> Route:
        return Route(self.id, self.namespace, self.ingress, self.host, self.path, self.path_type, closed=True)


@dataclass(frozen=True, slots=True)
class Certificate:
    id: str
    hosts: tuple[str, ...]
    pem: str = field(repr=False)  # the chain, then the key


@dataclass(frozen=True, slots=True)
class Routing:
    """The served state. `challenges`: key authorizations by token. `rejected`: by route or certificate id."""

    routes: tuple[Route, ...] = ()
    certificates: tuple[Certificate, ...] = ()
    challenges: Mapping[str, str] = field(default_factory=dict)
    rejected: Mapping[str, str] = field(default_factory=dict, compare=False)


def checked(table: pb.IngressTable) -> Routing:
    lists = {each.id: users_of((user.name, user.password_hash) for user in each.users) for each in table.user_lists}
    lists = within_budget(lists)
    routes: dict[str, Route] = {}
    certificates, rejected = [], {}
    for entry in table.routes:
        if not (_HOST.fullmatch(entry.host) and _PATH.fullmatch(entry.path)):
            rejected[entry.id] = "its host or path is not valid"
            continue
        namespace, ingress = (name if _NAME.fullmatch(name) else "invalid" for name in (entry.namespace, entry.ingress))
        base = Route(entry.id, namespace, ingress, entry.host, entry.path, entry.path_type)
        try:
            route = base.shut() if entry.closed else _with_options(base, strict.understood(entry), lists)
        except ValueError as error:
            route, rejected[entry.id] = base.shut(), str(error)
        if route.users is not None and route.users.problem:
            rejected[entry.id] = route.users.problem
        routes.setdefault(route.backend, route)
    for each in table.certificates:
        chain, key = [found[0] for found in _CERTIFICATE.finditer(each.chain_pem)], _KEY.search(each.key_pem)
        if not chain or key is None:
            rejected[each.id] = "the certificate or its key is not PEM without a passphrase"
        elif not all(map(_HOST.fullmatch, each.hosts)):
            rejected[each.id] = "one of its hosts is not valid"
        elif each.hosts:
            certificates.append(Certificate(each.id, tuple(each.hosts), "\n".join((*chain, key[0], ""))))
    challenges = {
        each.token: each.key_authorization
        for each in table.challenges
        if _TOKEN.fullmatch(each.token) and _TOKEN.fullmatch(each.key_authorization)
    }
    return Routing(tuple(routes.values()), tuple(certificates), challenges, rejected)


def _with_options(base: Route, entry: pb.IngressRoute, lists: Mapping[str, Users]) -> Route:
    """Raises ValueError."""
    known_type = entry.path_type in (model.EXACT, model.PREFIX, model.STRING_PREFIX)
    if not known_type or entry.protocol not in ("", model.HTTP, model.H2C):
        raise ValueError("this agent does not know its path type or protocol: upgrade the agent")
    if not entry.path.startswith(entry.strip_prefix.rstrip("/")):
        raise ValueError("its path does not start with the prefix to strip")
    if not 0 <= entry.max_body_size_bytes <= _BODY_BYTES_MAX or not 0 <= entry.timeout_ms <= _TIMEOUT_MS_MAX:
        raise ValueError("its body size or timeout is out of range")
    if entry.user_list and (entry.user_list not in lists or not _REALM.fullmatch(entry.realm)):
        raise ValueError("its users are missing, or its realm is not valid")
    networks = tuple(ip_network(each, strict=False) for each in entry.allow_from)
    if any("%" in each for each in entry.allow_from):  # Python takes any text as the zone of an IPv6 address
        raise ValueError("a network of its allow list has a zone")
    return replace(
        base,
        service=entry.service,
        port=entry.port,
        h2c=entry.protocol == model.H2C,
        strip_prefix=entry.strip_prefix,
        redirect_to_https=entry.redirect_to_https,
        max_body_size_bytes=entry.max_body_size_bytes,
        timeout_ms=entry.timeout_ms or model.TIMEOUT_MS_DEFAULT,
        users=lists[entry.user_list] if entry.user_list else None,
        realm=entry.realm if entry.user_list else "",
        allow_from=networks,
    )
