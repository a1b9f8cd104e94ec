"""The frontends of the proxy: normalisation, routing and forwarded headers. Pure.

A request is routed by two map lookups, whatever the number of routes. The first gives the number of the request's host.
The second finds the longest key that begins `NUMBER:PATH.`, with the decoded path in hexadecimal.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from typing import Final
from urllib.parse import unquote_to_bytes

from cloudless.agent.ingress.routes import GUARDED, Route
from cloudless.resources.ingress.model import EXACT, PREFIX

UNROUTED: Final = "unrouted"
IS_IPV6: Final = "{ var(txn.client) -m sub : }"  # as an address, ::1 and 6to4 addresses would match IPv4 networks

_CHALLENGES: Final = "/.well-known/acme-challenge/"
_SLASHES: Final = "regsub('[/\\\\]+',/,g)"
_PARAMETERS: Final = "regsub(';[^/]*',,g)"
# Other ways a server may parse a path: %2F and \ as separators, and ;parameters dropped before or after decoding.
_READINGS: Final = (
    f"url_dec,{_SLASHES}",
    f"{_PARAMETERS},url_dec,{_SLASHES}",
    f"url_dec,{_SLASHES},{_PARAMETERS},{_SLASHES}",
)


def maps(routes: Sequence[Route], challenges: Mapping[str, str]) -> dict[str, str]:
    """Files by name. `routes` are in order of precedence."""
    numbers = {"": 0}
    paths: dict[str, str] = {}
    guarded: dict[str, list[str]] = {}  # paths by host
    for route in routes:
        if route.backend.endswith(GUARDED):
            guarded.setdefault(route.host, []).append(route.path)
    for route in routes:
        start = f"{numbers.setdefault(route.host, len(numbers))}:"
        for key, backend in _entries(route, guarded.get(route.host, ())):
            paths.setdefault(start + key, backend)
    names = {host: number for host, number in numbers.items() if host and not host.startswith("*")}
    wildcards = {host[2:]: number for host, number in numbers.items() if host.startswith("*")}
    return {
        "hosts.map": "".join(f"{host}{dot} {number}:\n" for host, number in names.items() for dot in ("", ".")),
        "wildcards.map": "".join(f"{host}{dot} {number}:\n" for host, number in wildcards.items() for dot in ("", ".")),
        "paths.map": "".join(f"{key} {backend}\n" for key, backend in paths.items()),
        "challenges.map": "".join(f"{_CHALLENGES}{token} {answer}\n" for token, answer in challenges.items()),
    }


def _entries(route: Route, guarded: Sequence[str]) -> Iterator[tuple[str, str]]:
    """Keys and their backends. `guarded`: the paths of the host's protected routes."""
    path = unquote_to_bytes(route.path).hex().upper()
    segments = [(f"{path}.", route.backend), (f"{path}2F", route.backend)]
    if route.path_type == EXACT:
        yield segments[0]
    elif route.path_type == PREFIX and route.path != "/":
        yield from segments
    elif route.path == route.strip_prefix.rstrip("/") and any(each.startswith(f"{route.path}/") for each in guarded):
        yield from segments
        yield path, UNROUTED  # without /app, the replica could not tell /appadmin from /app/admin
    else:
        yield path, route.backend


def rules(scheme: str, *, port: int, challenges: bool, detour: bool) -> Iterator[str]:
    """The lines of a frontend. `port`: its public port. `detour`: HTTP/2 requests other than gRPC enter a second
    time, through the backend for the handover."""
    grpc = "{ req.hdr(content-type) -m beg application/grpc }"
    if detour:
        yield f"http-request set-var(txn.handover) bool(true) if {{ fc_http_major 2 }} !{grpc}"
    # After a reload, the old process forwards later requests on its connections to the new process.
    yield "http-request set-var(txn.handover) bool(true) if { stopping }"
    yield "http-request allow if { var(txn.handover) -m found }"
    yield from _no_tunnels()
    yield from _host()
    if challenges and scheme == "http":
        answer = "path,map_str(challenges.map)"
        yield f"http-request return status 200 content-type text/plain lf-string %[{answer}] if {{ {answer} -m found }}"
    yield from _forwarded(scheme, port)
    yield from _path()
    yield f"use_backend handover-{scheme}-h2 if {{ var(txn.handover) -m found }} {grpc}"
    yield f"use_backend handover-{scheme} if {{ var(txn.handover) -m found }}"
    yield "use_backend %[var(txn.route)]"
    yield f"default_backend {UNROUTED}"


def _no_tunnels() -> Iterator[str]:
    """Blocks tunnels: the proxy cannot see their requests, which may be for protected paths. A client that offers h2c
    continues with HTTP/1.1."""
    yield "http-request deny deny_status 405 if METH_CONNECT"
    yield "http-request del-header upgrade if { req.hdr(upgrade) -i -m beg h2 }"


def _host() -> Iterator[str]:
    valid = r"^([[:alnum:]_-][[:alnum:]._-]{0,253}|\[[[:xdigit:]:.]{2,45}\])(:[0-9]{0,5})?$"
    yield f"http-request deny deny_status 400 unless {{ req.fhdr(host) -m reg '{valid}' }}"
    yield "http-request set-var(txn.host) req.fhdr(host),field(1,:),lower"
    yield "http-request set-var(txn.site) var(txn.host),map_str(hosts.map)"
    wildcard = "var(txn.host),field(2,.,0),map_str(wildcards.map,0:)"
    yield f"http-request set-var(txn.site) {wildcard} unless {{ var(txn.site) -m found }}"


def _path() -> Iterator[str]:
    """The replica gets the normalised path, so it serves the path that was matched. These are the last rules, and a
    plain path leaves them early."""
    lookup = "var(txn.site),concat(,txn.path,.),map_beg(paths.map)"
    yield "http-request set-var(txn.path) path,hex"
    yield f"http-request set-var(txn.route) {lookup}"
    yield r"http-request allow unless { path -m reg '[%;\\#]|/[./]' }"
    yield "http-request unset-var(txn.route)"
    yield "http-request deny deny_status 400 if { path -m sub %00 '#' }"
    yield "http-request set-var(txn.query) query"  # saved, as the normalisers would change it too
    yield "http-request set-pathq %[path]"
    for step in ("percent-decode-unreserved strict", "path-merge-slashes", "path-strip-dot", "path-strip-dotdot full"):
        yield f"http-request normalize-uri {step}"
    yield "http-request set-pathq %[path]?%[var(txn.query)] if { var(txn.query) -m found }"
    yield "http-request set-var(txn.path) path,regsub(%2F,%252F,gi),url_dec,hex"
    yield f"http-request set-var(txn.route) {lookup}"
    # No alternative parsing may escape its directory, or match another route that is protected.
    for reading in _READINGS:
        yield rf"""http-request deny deny_status 400 if {{ "path,{_quoted(reading)}" -m reg '/\.\.?(/|$)' }}"""
        yield f'http-request set-var(txn.path) "path,{_quoted(reading)},hex"'
        guarded = f"{{ {lookup} -m end {GUARDED} }}"
        yield f"http-request deny deny_status 400 if {guarded} !{{ {lookup},strcmp(txn.route) eq 0 }}"


def _quoted(expression: str) -> str:
    return expression.replace("\\", "\\\\")


def _forwarded(scheme: str, port: int) -> Iterator[str]:
    """This is the edge proxy, so a client's own forwarding headers are removed, also in their CGI spelling."""
    yield "http-request set-var(txn.client) src,lower"  # converted to text once, because that is costly
    yield "http-request del-header x-forwarded -m beg"
    yield "http-request del-header x_forwarded -m beg"
    yield "http-request del-header x_real -m beg"
    yield "http-request del-header x-real_ip"
    yield "http-request set-header x-real-ip %[var(txn.client)]"
    yield "http-request add-header x-forwarded-for %[var(txn.client)]"
    yield f"http-request add-header x-forwarded-proto {scheme}"
    yield "http-request add-header x-forwarded-host %[req.fhdr(host)]"
    yield f"http-request add-header x-forwarded-port {port}"
    rest = f'host="%[req.fhdr(host)]";proto={scheme}'
    yield f"http-request set-header forwarded 'for=%[var(txn.client)];{rest}'"
    yield f"""http-request set-header forwarded 'for="[%[var(txn.client)]]";{rest}' if {IS_IPV6}"""
