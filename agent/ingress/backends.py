"""The backend of one route: its protections, limits and servers. Pure."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final
from urllib.parse import unquote_to_bytes

from cloudless.agent.ingress.endpoints import Endpoints
from cloudless.agent.ingress.frontends import IS_IPV6
from cloudless.agent.ingress.passwords import Users
from cloudless.agent.ingress.routes import Route

UNUSED: Final = "127.0.0.1:1"  # the address of a spare server, which is disabled
FAILURES_MAX: Final = 10  # wrong passwords from one address in 10 s
_CREDENTIALS_BYTES_MAX: Final = 1024
# Keeping a copy of each request for a retry costs a tenth of the proxy's CPU time. The copy is needed if a replica
# closes an idle connection during its reuse, which is rare on a busy route.
_BUSY_PER_S: Final = 1000
_NETWORKS_PER_LINE: Final = 32


def word(text: str) -> str:
    """Quotes any text as one word of HAProxy's configuration, by escaping every byte."""
    return "".join(f"\\x{byte:02x}" for byte in text.encode())


def slots_for(endpoints: Endpoints) -> int:
    """The number of servers of a backend, including spares, so that a rollout needs no reload."""
    return 2 * len(endpoints.weights) + 2


def lines(route: Route, endpoints: Endpoints, *, https_port: int, filters: bool) -> Iterator[str]:
    """`https_port`: the public HTTPS port; 0: none. `filters`: this HAProxy has Lua filters."""
    if route.closed:
        yield "http-request deny deny_status 503"
        return
    yield f"timeout server {route.timeout_ms}ms"
    yield from _address_checks(route)
    if route.redirect_to_https and https_port:
        port = "" if https_port == 443 else f":{https_port}"
        yield f"http-request redirect location https://%[var(txn.host)]{port}%[pathq] code 308 if {{ fe_name http }}"
    elif route.redirect_to_https:
        yield "http-request deny deny_status 503"
    yield from _credential_checks(route)
    if route.max_body_size_bytes:
        yield from _body_limit(route.max_body_size_bytes, filters=filters)
    if prefix := route.strip_prefix.rstrip("/"):
        yield rf"http-request replace-path '^(%..|[^%]){{{len(unquote_to_bytes(prefix))}}}/?(.*)' '/\2'"
        yield f"http-request set-header x-forwarded-prefix {word(prefix.replace('%', '%%'))}"
    yield f"http-request disable-l7-retry unless {{ method GET HEAD OPTIONS }} {{ be_sess_rate lt {_BUSY_PER_S} }}"
    if endpoints.sticky:
        yield "balance source"
        yield "hash-type consistent"
    protocol = " proto h2" if route.h2c else ""
    for slot, (address, weight) in enumerate(endpoints.weights.items()):
        yield f"server s{slot} {address} weight {weight}{protocol}"
    for slot in range(len(endpoints.weights), slots_for(endpoints)):
        yield f"server s{slot} {UNUSED} disabled{protocol}"


def _address_checks(route: Route) -> Iterator[str]:
    if route.allow_from:
        yield from _allow_list(route)


def _credential_checks(route: Route) -> Iterator[str]:
    if route.users is not None:
        yield from _authentication(route.users, route.realm or "Restricted")


def _allow_list(route: Route) -> Iterator[str]:
    for version, family in ((4, f"!{IS_IPV6}"), (6, IS_IPV6)):
        networks = [str(each) for each in route.allow_from if each.version == version]
        for at in range(0, len(networks), _NETWORKS_PER_LINE):
            yield f"acl allowed{version} src {' '.join(networks[at : at + _NETWORKS_PER_LINE])}"
        yield f"http-request deny if {family}{f' !allowed{version}' if networks else ''}"


def _authentication(users: Users, realm: str) -> Iterator[str]:
    """A password is hashed once: accepted credentials are remembered, and failures are limited by address."""
    name, ask = users.digest(), f"http-request auth realm {word(realm)}"
    yield "acl known var(txn.known) -m found"
    yield f"{ask} unless {{ req.fhdr_cnt(authorization) eq 1 }} {{ req.fhdr(authorization) -m len le {_CREDENTIALS_BYTES_MAX} }}"  # noqa: E501
    yield f"http-request set-var(txn.credentials) req.fhdr(authorization),concat({name}),sha2(256)"
    yield "http-request set-var(txn.known) bool(true) if { var(txn.credentials),in_table(accepted) }"
    yield "http-request track-sc1 src,ipmask(32,64) table failures unless known"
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
    yield f"http-request deny deny_status 413 if {{ req.hdr_val(content-length) gt {limit_bytes} }}"
    if filters:
        yield f"filter lua.body_limit {limit_bytes}"
    else:
        yield "http-request deny deny_status 411 if { req.hdr(transfer-encoding) -m found }"
        unknown = "{ req.ver 2.0 } !{ req.hdr(content-length) -m found } !{ method GET HEAD OPTIONS DELETE CONNECT }"
        yield f"http-request deny deny_status 411 if {unknown}"
