"""Builds the table that ingress nodes serve."""

from collections.abc import Collection, Iterator, Mapping
from dataclasses import dataclass
from typing import Any, Final

import structlog

from cloudless.api.v1 import ingress_auth_pb2 as auth_pb
from cloudless.api.v1 import ingress_options_pb2 as options_pb
from cloudless.api.v1 import ingress_table_pb2 as pb
from cloudless.api.v1.convert import to_proto
from cloudless.coordinator.access.secrets.encryption import Envelope
from cloudless.coordinator.core.state import State
from cloudless.coordinator.core.table import Key
from cloudless.coordinator.network.certificates import serving
from cloudless.coordinator.network.core.served import effective_of
from cloudless.coordinator.network.ingress.policies import may_serve_any_host
from cloudless.coordinator.network.ingress.users import UNREADABLE, Users
from cloudless.core import allowance
from cloudless.core.access.certificate import HostCertificate
from cloudless.core.replacing import replace
from cloudless.core.secret import SecretRecord
from cloudless.core.syntax.host_names import parse_network
from cloudless.errors import CloudlessError
from cloudless.resources.ingress import monitors, strict
from cloudless.resources.ingress.hosts import tls_of
from cloudless.resources.ingress.matching import Route, precedence, routes_of
from cloudless.resources.ingress.model import (
    ACME,
    NONE,
    SECRET,
    TIMEOUT_MS_DEFAULT,
    Ingress,
    IngressProblem,
    IngressSpec,
)

log = structlog.get_logger(__name__)

PART_BYTES: Final = 2**20  # a quarter of the transport's message limit
RETRY_MS: Final = 5_000  # after a secret could not be decrypted
_ENTRY_UNITS: Final = 8  # work allowance per route or certificate
_NO_CLIENT: Final = "255.255.255.255/32"  # an allow list that admits nobody; an empty one admits all


@dataclass(frozen=True, slots=True)
class RouteTable:
    table: pb.IngressTable  # without a revision
    stale_at_ms: int | None  # when it must be built again although the state is the same
    locked: bool  # the certificates could not be decrypted


def routes_message(specs: Mapping[Key, IngressSpec]) -> list[pb.IngressRoute]:
    """Returns the routes of some effective specs in order of precedence, as if no host had a certificate."""
    return _ordered([pair for key, spec in specs.items() for pair in _routes(key, spec, (), "")])


def _ordered(routes: list[tuple[Route, pb.IngressRoute]], confined: Collection[Key] = ()) -> list[pb.IngressRoute]:
    """Sorts the routes by precedence, and adds one for unknown hosts if a default backend may serve them. `confined`
    has the ingresses that policies limit to their own hosts."""
    # A client chooses its Host header, so this must not be a way around the protection of another route.
    guarded = {
        entry.namespace for _, entry in routes if entry.user_list or entry.allow_from or entry.deny_from or entry.closed
    }
    guarded |= {entry.namespace for _, entry in routes if entry.login or entry.HasField("forward_auth")}
    fallbacks = [pair for pair in routes if pair[0].fallback and pair[1].namespace not in guarded]
    fallbacks = [pair for pair in fallbacks if (pair[1].namespace, pair[1].ingress) not in confined]
    if fallbacks and all(route.host for route, _ in routes):
        # As in Kubernetes, a default backend also gets unknown hosts. It does not claim them, so any ingress still can.
        route, first = min(fallbacks, key=lambda pair: pair[1].id)
        rest = pb.IngressRoute()
        rest.CopyFrom(first)
        rest.id, rest.host = f"{first.namespace}/{first.ingress}/default-any", ""
        if not first.redirect_to_https:  # no certificate would match
            routes = [*routes, (replace(route, host=""), rest)]
    # Every coordinator breaks ties alike: by ingress, then in the order of its rules.
    routes = sorted(routes, key=lambda pair: (precedence(pair[0]), pair[1].namespace, pair[1].ingress))
    ordered = [message for _, message in routes]
    strict.mark(ordered)
    return ordered


def _routes(
    key: Key, spec: IngressSpec, certified: Collection[str], closed: str
) -> Iterator[tuple[Route, pb.IngressRoute]]:
    """Yields each route of an ingress with its message for the table."""
    namespace, name = key
    sources, auth = tls_of(spec), spec.basic_auth
    networks = [str(network) for text in spec.allow_from if (network := parse_network(text)) is not None]
    if len(networks) != len(spec.allow_from):
        closed = closed or "InvalidSpec"
    middlewares = [to_proto(step, options_pb.IngressMiddleware) for step in spec.middlewares]
    for route in routes_of(spec):
        redirect = spec.redirect_to_https
        if redirect is None and (spec.login or spec.console or spec.git_webhook):  # it needs TLS for a secret
            redirect = sources[route.host].issuer != NONE
        if redirect is None:  # few clients trust the fabric's CA
            redirect = route.host in certified and sources[route.host].issuer in (ACME, SECRET)
        message = pb.IngressRoute(
            id=f"{namespace}/{name}/{route.number}",
            namespace=namespace,
            ingress=name,
            host=route.host,
            path=route.path,
            path_type=route.path_type,
            service=route.service,
            bucket=to_proto(route.bucket, options_pb.IngressBucket) if route.bucket else None,
            port=route.port,
            protocol=route.protocol,
            strip_prefix=route.strip_prefix,
            redirect_to_https=redirect,
            max_body_size_bytes=spec.max_body_size_bytes,
            timeout_ms=spec.timeout_ms or TIMEOUT_MS_DEFAULT,
            allow_from=networks or ([_NO_CLIENT] if spec.private else []),
            private=spec.private,
            devices_from=spec.devices_from if spec.private else (),
            closed=closed,
            forward_auth=to_proto(spec.forward_auth, auth_pb.IngressForwardAuth) if spec.forward_auth else None,
            login=spec.login is not None,
            console=spec.console or spec.git_webhook,
            middlewares=middlewares,
            sticky_cookie=to_proto(spec.sticky_cookie, options_pb.IngressStickyCookie) if spec.sticky_cookie else None,
            backend_tls=to_proto(spec.backend_tls, options_pb.IngressBackendTls) if spec.backend_tls else None,
            deny_from=spec.deny_from,
            trusted_proxies=spec.trusted_proxies,
            when=[to_proto(condition, options_pb.IngressCondition) for condition in route.when],
            priority=route.priority,
        )
        if auth is not None and not closed:
            message.user_list, message.realm = f"{namespace}/{auth.secret}", auth.realm or name
        yield route, message


def build(state: State, envelope: Envelope, users: Users, *, now_ms: int) -> RouteTable:
    """Returns the table of all routes, certificates, challenges and users, with its next rebuild time."""
    rules = sum(len(stored.spec.rules) + 1 + len(stored.spec.allow_from) for stored in state.table(Ingress).values())
    allowance.spend(_ENTRY_UNITS * (rules + len(state.table(HostCertificate))))
    table = pb.IngressTable(enabled=True)
    deadlines: list[int] = []
    locked = False
    try:
        for hosts, chain, private_key in serving.certificates(state, envelope):
            table.certificates.add(id=hosts[0] or "*", hosts=hosts, chain_pem=chain, key_pem=private_key)
    except CloudlessError as error:
        log.warning("ingress.certificates_unreadable", reason=error.reason, cause=error.message)
        deadlines.append(now_ms + RETRY_MS)
        locked = True
    for host, token, key_authorization in serving.challenges(state):
        table.challenges.add(host=host, token=token, key_authorization=key_authorization)
    certified = {host for certificate in table.certificates for host in certificate.hosts}
    routes: list[tuple[Route, pb.IngressRoute]] = []
    lists: dict[Key, Mapping[str, str]] = {}
    for key, ingress in state.table(Ingress).items():
        spec, problem, _ = effective_of(state, ingress)
        closed = problem.reason if problem else ""
        if (auth := spec.basic_auth) is not None:
            found = users.of(state, key, auth.secret, now_ms=now_ms)
            if isinstance(found, IngressProblem):
                closed = found.reason
                deadlines += [now_ms + RETRY_MS] if closed == UNREADABLE else []
            else:
                lists[key[0], auth.secret] = found
                deadlines += filter(None, [state.table(SecretRecord)[key[0], auth.secret].secret.expires_at_ms])
        routes += _routes(key, spec, certified, closed)
        if exempt := monitors.effective(ingress.spec.monitors, known_by_default=ingress.exempts_known_monitors):
            table.exemptions.add(
                namespace=key[0], ingress=key[1], monitors=to_proto(exempt, options_pb.IngressMonitors)
            )
    with_default = (
        (key, stored) for key, stored in state.table(Ingress).items() if stored.spec.default_backend is not None
    )
    confined = {key for key, stored in with_default if not may_serve_any_host(state, stored.metadata)}
    table.routes.extend(_ordered(routes, confined))
    for (namespace, name), hashes in sorted(lists.items()):
        listed = [pb.IngressUser(name=user, password_hash=hashed) for user, hashed in hashes.items()]
        table.user_lists.add(id=f"{namespace}/{name}", users=listed)
    return RouteTable(table, min(deadlines, default=None), locked)


def parts_of(table: pb.IngressTable, revision: int) -> list[pb.IngressTable]:
    """Splits a table into messages of about `PART_BYTES`."""
    parts = [pb.IngressTable(revision=revision, enabled=table.enabled)]
    size = 0
    for field in ("routes", "certificates", "user_lists", "challenges", "exemptions"):
        item: Any
        for item in getattr(table, field):
            if size >= PART_BYTES:
                parts[-1].more, size = True, 0
                parts.append(pb.IngressTable(revision=revision, enabled=table.enabled))
            getattr(parts[-1], field).append(item)
            size += item.ByteSize()
    return parts
