"""Writes the backend of one route: its protections, limits and servers. Pure."""

import hashlib
from collections.abc import Iterator, Mapping, Sequence
from typing import Final
from urllib.parse import unquote_to_bytes

from cloudless.agent.ingress import buckets, private
from cloudless.agent.ingress.auth import rules as auth
from cloudless.agent.ingress.auth.checks import Checker
from cloudless.agent.ingress.configuration import forwarding, middlewares, passthrough, sleep
from cloudless.agent.ingress.configuration.paths import DOT_SEGMENT
from cloudless.agent.ingress.endpoints import Endpoints
from cloudless.agent.ingress.passwords import Users
from cloudless.agent.ingress.routes import Route
from cloudless.agent.ingress.syntax import literal, network_acl, word
from cloudless.resources.ingress.options import ADDRESSES, CREDENTIALS, IngressStickyCookie

UNUSED: Final = "127.0.0.1:1"  # the address of a spare server, which is disabled
FAILURES_MAX: Final = 10  # wrong passwords from one address in 10 s
_CREDENTIALS_BYTES_MAX: Final = 1024
# Keeping a copy of each request for a retry costs a tenth of the proxy's CPU time. The copy is needed if a replica
# closes an idle connection during its reuse, which is rare on a busy route.
_BUSY_PER_S: Final = 1000
TUNNEL_TIMEOUT_MS: Final = 3_600_000
# With the retries, a request waits for as long as the node holds its connection.
_WAKING: Final = (
    "timeout connect 15s",
    'http-error status 503 content-type text/plain hdr retry-after 30 string "The application did not start, or too '
    'many requests wait for it. Its operator can see the cause with: cloudlessctl doctor\\n"',
)


def slots_for(endpoints: Endpoints) -> int:
    """Returns the number of servers of a backend, including spares, so that a rollout needs no reload."""
    return 2 * len(endpoints.weights) + 2


def lines(
    route: Route, endpoints: Endpoints, *, ports: Mapping[str, int], proxies: Sequence[str], filters: bool
) -> Iterator[str]:
    """Yields the lines of a route's backend. `ports` has the public ports by scheme, and `proxies` the networks that
    the node trusts. `filters` means that this HAProxy has Lua filters."""
    if route.closed:
        yield "http-request deny deny_status 503"
        return
    yield from _timeouts(route.timeout_ms)
    if route.passthrough:
        yield from (*passthrough.BACKEND, *private.checks(route), *_address_checks(route), *_servers(route, endpoints))
        return
    if route.users is not None:  # all namespaces share the limit on failures, so no ingress may choose this address
        yield "http-request set-var(txn.source) src,ipmask(32,64)"
    if route.trusted_proxies:
        yield from forwarding.believe((*proxies, *route.trusted_proxies))
    yield from private.checks(route)
    yield from sleep.recognition(route) if endpoints.wakes else ()
    yield from auth.on_entry(route.check, near_login=route.near_login)
    checks = {ADDRESSES: _address_checks(route), CREDENTIALS: _credential_checks(route)}
    placed = {step.check: checks.pop(step.check) for step in route.middlewares if step.check}
    yield from checks.get(ADDRESSES, ())
    if route.redirect_to_https:
        yield _to_https(ports.get("https", 0))
    yield from checks.get(CREDENTIALS, ())
    if route.max_body_size_bytes:
        yield from _body_limit(route.max_body_size_bytes, filters=filters)
    if prefix := route.strip_prefix.rstrip("/"):
        yield rf"http-request replace-path '^(%..|[^%]){{{len(unquote_to_bytes(prefix))}}}/?(.*)' '/\2'"
        yield f"http-request set-header x-forwarded-prefix {literal(prefix)}"
        yield f"http-request deny deny_status 400 if {{ path {DOT_SEGMENT} }}"
    yield from middlewares.lines(route, placed, ports)
    if not (route.service or route.bucket or route.console) and any(step.redirect for step in route.middlewares):
        yield "http-request deny deny_status 404"
    yield from buckets.lines(route)
    yield from sleep.exemption(route) if endpoints.wakes else ()
    yield f"http-request disable-l7-retry unless {{ method GET HEAD OPTIONS }} {{ be_sess_rate lt {_BUSY_PER_S} }}"
    yield from _servers(route, endpoints)


def ca_file(pem: str) -> str:
    """Returns the file name for a CA certificate, derived from the hash of its PEM text."""
    return f"ca-{hashlib.sha256(pem.encode()).hexdigest()}.pem"


def _timeouts(timeout_ms: int) -> Iterator[str]:
    """Yields the server timeout, and either a longer tunnel timeout or `no option abortonclose`."""
    yield f"timeout server {timeout_ms}ms"
    if timeout_ms > TUNNEL_TIMEOUT_MS:
        yield f"timeout tunnel {timeout_ms}ms"
    else:
        yield "no option abortonclose"  # a client may close its sending side, and wait


def _to_https(port: int) -> str:
    """Returns the rule that redirects plain HTTP to HTTPS, or denies it if `port` is 0 because the node has no
    HTTPS."""
    redirect = f"redirect location https://%[var(txn.host)]{'' if port == 443 else f':{port}'}%[pathq] code 308"
    return f"http-request {redirect if port else 'deny deny_status 503'} unless {{ var(txn.scheme) -m str https }}"


def _sticky_cookie(cookie: IngressStickyCookie, service: str) -> Iterator[str]:
    """Yields the lines of a sticky cookie. Its value is a hash of the replica's address, so it holds for all routes,
    nodes and reloads."""
    key = hashlib.sha256(service.encode()).hexdigest()
    attributes = {
        "secure": cookie.secure,
        "httponly": cookie.http_only,
        f"attr SameSite={cookie.same_site.title()}": cookie.same_site,
        f"attr Max-Age={-(-cookie.max_age_ms // 1000)}": cookie.max_age_ms,
    }
    wanted = " ".join(text for text, value in attributes.items() if value)
    yield f"cookie {word(cookie.name or f'_{key[:5]}')} insert indirect dynamic {wanted}"
    yield f"dynamic-cookie-key {key}"


def _protocol(route: Route) -> str:
    """Returns the options of a `server` line for HTTP/2 or TLS towards the backend."""
    if (tls := route.backend_tls) is None:
        return " proto h2" if route.h2c else ""
    verify = "none" if tls.insecure_skip_verify else f"required ca-file {ca_file(tls.ca) if tls.ca else '@system-ca'}"
    name = f"str({word(tls.server_name)})" if tls.server_name else "var(txn.host)"
    return f" ssl verify {verify} sni {name} alpn h2,http/1.1"


def _servers(route: Route, endpoints: Endpoints) -> Iterator[str]:
    """Yields a backend's stickiness and wake-up rules and its `server` lines, with spare slots."""
    if route.sticky_cookie is not None:
        yield from _sticky_cookie(route.sticky_cookie, f"{route.namespace}/{route.service}:{route.port}")
    if endpoints.wakes:
        yield from _WAKING[:1] if route.passthrough else _WAKING
    if endpoints.sticky:
        yield "balance source"
        yield "hash-type consistent"
    protocol = _protocol(route)
    for slot, (address, weight) in enumerate(endpoints.weights.items()):
        yield f"server s{slot} {address} weight {weight}{protocol}"
    for slot in range(len(endpoints.weights), slots_for(endpoints)):
        yield f"server s{slot} {UNUSED} disabled{protocol}"
    if endpoints.wakes and route.monitors is not None:
        cookie = f" cookie {sleep.SERVER}" if route.sticky_cookie else ""  # not the value of the replica's own server
        yield sleep.server(endpoints, unused=UNUSED) + protocol + cookie


def _address_checks(route: Route) -> Iterator[str]:
    """Yields the rules that refuse clients outside the route's allow list or in its deny list."""
    refuse = "tcp-request content reject" if route.passthrough else "http-request deny"
    if route.allow_from:
        yield from (*network_acl("allowed", "var(txn.client)", route.allow_from), f"{refuse} unless allowed")
    if route.deny_from:
        yield from (*network_acl("denied", "var(txn.client)", route.deny_from), f"{refuse} if denied")


def _credential_checks(route: Route) -> Iterator[str]:
    """Yields the rules for the route's password authentication and its external checker, if any."""
    if route.users is not None:
        yield from _authentication(route.users, route.realm or "Restricted")
    if route.check is not None:
        yield from auth.checking(route.check)


def checker_servers(checker: Checker, endpoints: Endpoints) -> Iterator[str]:
    """Yields the checker's TLS defaults, a server line per endpoint, and disabled spare slots."""
    if name := checker.server_name:
        verify = f"required verifyhost {name} ca-file @system-ca" if checker.verify else "none"
        yield f"default-server ssl sni str({name}) verify {verify}"
    for slot, (address, weight) in enumerate(endpoints.weights.items()):
        yield f"server s{slot} {address} weight {weight}"
    for slot in range(len(endpoints.weights), slots_for(endpoints)):
        yield f"server s{slot} {UNUSED} disabled"


def _authentication(users: Users, realm: str) -> Iterator[str]:
    """Yields the rules of basic authentication. A password is hashed once: accepted credentials are remembered, and
    failures are limited by address."""
    name, ask = users.digest(), f"http-request auth realm {word(realm)}"
    yield "acl known var(txn.known) -m found"
    yield f"{ask} unless {{ req.fhdr_cnt(authorization) eq 1 }} {{ req.fhdr(authorization) -m len le {_CREDENTIALS_BYTES_MAX} }}"  # noqa: E501
    yield f"http-request set-var(txn.credentials) req.fhdr(authorization),concat({name}),sha2(256)"
    yield "http-request set-var(txn.known) bool(true) if { var(txn.credentials),in_table(accepted) }"
    yield "http-request track-sc1 var(txn.source) table failures unless known"
    yield f"http-request deny deny_status 429 if !known {{ sc1_gpc0_rate ge {FAILURES_MAX} }}"
    if users.crypt:
        yield f"http-request set-var(txn.known) bool(true) if !known {{ http_auth({name}) }}"
    if users.apache:
        yield f"http-request set-var(txn.hash) http_auth_user,hex,concat(:{name}),map_str(users.map) unless known"
        yield "http-request lua.check_password if !known { var(txn.hash) -m found }"
    yield "http-request sc-inc-gpc0(1) unless known"
    yield f"{ask} unless known"
    yield "http-request track-sc0 var(txn.credentials) table accepted"


def _body_limit(limit_bytes: int, *, filters: bool) -> Iterator[str]:
    """Yields the rules that refuse large bodies; without filters, bodies of unknown length get 411."""
    yield f"http-request deny deny_status 413 if {{ req.hdr_val(content-length) gt {limit_bytes} }}"
    if filters:
        yield f"filter lua.body_limit {limit_bytes}"
    else:
        yield "http-request deny deny_status 411 if { req.hdr(transfer-encoding) -m found }"
        unknown = "{ req.ver 2.0 } !{ req.hdr(content-length) -m found } !{ method GET HEAD OPTIONS DELETE CONNECT }"
        yield f"http-request deny deny_status 411 if {unknown}"
