"""Writes the proxy's frontends: the checks of a request's syntax, and the order of the other modules' rules. Pure."""

from collections.abc import Iterator, Mapping, Sequence
from typing import Final

from cloudless.agent.ingress.configuration import forwarding, passthrough, paths
from cloudless.agent.ingress.configuration.selection import UNROUTED, Selection, site_rules
from cloudless.agent.ingress.routes import Route

_CHALLENGES: Final = "/.well-known/acme-challenge/"


def maps(routes: Sequence[Route], challenges: Mapping[str, str]) -> dict[str, str]:
    """Returns the map files by name. `routes` are in order of precedence."""
    selection = Selection(routes)
    return {
        **selection.maps(),
        "as_sent.map": paths.as_sent_map(selection),
        "passthrough.map": passthrough.sites_map(routes, selection),
        "challenges.map": "".join(f"{_CHALLENGES}{token} {answer}\n" for token, answer in challenges.items()),
    }


def raw_targets(version: tuple[int, int, int]) -> Iterator[str]:
    """Accepts bytes above 127 in a path or query. HAProxy's option also drops two checks, which the rules restore: of
    header names, and that an absolute target names the same host as the Host header."""
    yield f"option accept-{'unsafe-violations-in' if version >= (3, 1) else 'invalid'}-http-request"
    yield r"http-request deny deny_status 400 unless { req.hdr_names(:) -m reg '^[-a-z:0-9!#-\x27*+.^_`|~A-Z]*+\z' }"
    yield "http-request set-var(txn.authority) url,field(3,/),field(1,?),lower unless { url -m beg / }"
    other = "{ var(txn.authority) -m found } !{ req.fhdr(host),lower,strcmp(txn.authority) eq 0 }"
    yield f"http-request deny deny_status 400 if {other}"


def rules(
    scheme: str, routes: Sequence[Route], *, port: int, challenges: bool, detour: bool, proxies: Sequence[str]
) -> Iterator[str]:
    """Yields the lines of a frontend whose public port is `port`. With `detour`, HTTP/2 requests other than gRPC enter
    a second time, through the backend for the handover. `proxies` are the networks that the node trusts."""
    grpc = "{ req.hdr(content-type) -m beg application/grpc }"
    # After a reload, the old process forwards later requests on its connections to the new process.
    yield "http-request allow if { stopping }" + (f" || {{ fc_http_major 2 }} !{grpc}" if detour else "")
    yield from _no_tunnels()
    yield from _host()
    if challenges and scheme == "http":
        answer = "path,map_str(challenges.map)"
        yield f"http-request return status 200 content-type text/plain lf-string %[{answer}] if {{ {answer} -m found }}"
    if proxies or any(route.trusted_proxies for route in routes):
        yield from forwarding.keep_claims()
    yield from forwarding.as_edge(scheme, port)
    if proxies:
        yield from forwarding.believe(proxies)
    yield from paths.rules(Selection(routes))
    yield "use_backend %[var(txn.route)] if { var(txn.route) -m found }"
    left_early = "!{ var(txn.scheme) -m found }"
    yield f"use_backend handover-{scheme}-h2 if {left_early} {grpc}"
    yield f"use_backend handover-{scheme} if {left_early}"
    yield f"default_backend {UNROUTED}"


def _no_tunnels() -> Iterator[str]:
    """Blocks tunnels: the proxy cannot see their requests, which may be for protected paths. A client that offers h2c
    continues with HTTP/1.1."""
    yield "http-request deny deny_status 405 if METH_CONNECT"
    yield "http-request del-header upgrade if { req.hdr(upgrade) -i -m beg h2 }"


def _host() -> Iterator[str]:
    """Yields the rules that refuse an invalid Host header, and set the host and site variables."""
    yield f"http-request deny deny_status 400 unless {{ req.fhdr(host) -m reg '{forwarding.HOST}' }}"
    yield "http-request set-var(txn.host) req.fhdr(host),field(1,:),lower"
    yield from site_rules("http-request")
