"""Writes the files of one HAProxy configuration. Pure.

User input is never parsed as syntax. Paths and user names are hexadecimal map keys. Other free text is escaped byte
by byte (`syntax.word`). `routes` has limited the rest to letters, digits and a few harmless signs.
"""

from collections.abc import Collection, Iterable, Iterator, Mapping
from dataclasses import dataclass
from pathlib import Path
from typing import Final

from cloudless.agent.ingress.auth import rules as auth
from cloudless.agent.ingress.configuration import backends, forwarding, frontends, limits, passthrough, scripts, sleep
from cloudless.agent.ingress.configuration.selection import UNROUTED
from cloudless.agent.ingress.endpoints import Endpoints
from cloudless.agent.ingress.listeners import Listener
from cloudless.agent.ingress.routes import Certificate, Routing
from cloudless.agent.ingress.syntax import network_acl, word
from cloudless.resources.ingress.model import TIMEOUT_MS_DEFAULT

MAIN_FILE: Final = "haproxy.cfg"
ADMIN_SOCKET: Final = "admin.sock"
DIRECTORY_VARIABLE: Final = "GENERATION"
LOG_VARIABLE: Final = "ACCESS_LOG_FD"
# Omits headers and the query, which may hold credentials. The time comes first, and the path last.
_LOG_FORMAT: Final = "%ci %b %f %[var(txn.host)] %ST %B %Ta %ts %si:%sp %HM %HPO"
_RESET_FILTER: Final = "filter lua.reset_cut"
_REWRITE_BYTES: Final = 12 * 1024  # of a buffer, for the headers that the proxy adds
_HEADERS_MAX: Final = 500


@dataclass(frozen=True, slots=True)
class Setup:
    """Holds the node's settings for a configuration. `listeners` is by scheme. `jail` is a directory for sockets, and
    the proxy's chroot if it has a `user` of its own."""

    listeners: Mapping[str, Listener]
    jail: Path
    user: int | None
    version: tuple[int, int, int]
    connections_max: int
    trusted_proxies: tuple[str, ...] = ()
    proxy_protocol_from: tuple[str, ...] = ()
    header_bytes: int = 64 * 1024

    @property
    def sockets(self) -> Path:
        """Returns `jail` as the running proxy sees it."""
        return self.jail if self.user is None else Path("/")

    @property
    def has_filters(self) -> bool:
        return self.version >= (2, 6)

    @property
    def resets_cut_streams(self) -> bool:
        """Returns whether HAProxy itself resets an HTTP/2 stream whose response was cut off. Its commit b70921f2c does
        that from 3.2 on. Backports count only for tested releases."""
        return self.version >= (3, 2) or (3, 0, 11) <= self.version < (3, 1)


def files(routing: Routing, endpoints: Mapping[str, Endpoints], setup: Setup) -> dict[str, str]:
    """Returns the contents of HAProxy's working directory, by file name. `endpoints` is by route id."""
    routes = routing.routes
    lists = {users.digest(): users for users in {route.users for route in routes} if users is not None}
    filters = setup.has_filters
    lua = {}
    if filters and any(route.max_body_size_bytes for route in routes):
        lua["body_limit.lua"] = scripts.BODY_LIMIT
    checks = dict.fromkeys(route.check for route in routes if route.check)
    if checks or any(route.near_login for route in routes):
        lua["checks.lua"] = auth.script(checks, setup.sockets, answer_bytes_max=setup.header_bytes)
    if any(users.apache for users in lists.values()):
        lua["passwords.lua"] = scripts.PASSWORDS
    if any(step.rate_limit for route in routes for step in route.middlewares):
        lua[limits.SCRIPT_FILE] = limits.SCRIPT
    if filters and not setup.resets_cut_streams:
        lua["reset_cut.lua"] = scripts.RESET_CUT
    # Without a way to report a cut response, HTTP/2 is only for gRPC, whose clients notice the missing status.
    http2_hosts = None if filters else {route.host for route in routes if route.h2c}
    sections = [
        _section("global", _global(setup, lua)),
        _section("defaults", _defaults(setup, _longest_timeout_ms(routing))),
        *_frontends(routing, setup, body_limits="body_limit.lua" in lua, resets="reset_cut.lua" in lua),
        _section("backend accepted", ["stick-table type binary len 32 size 10k expire 10m"]),
        _section("backend in_flight", [limits.IN_FLIGHT_TABLE]),
        _section("backend failures", ["stick-table type ipv6 size 100k expire 30s store gpc0,gpc0_rate(10s)"]),
        _section(f"backend {UNROUTED}", ["http-request deny deny_status 404"]),
    ]
    for name, users in sorted(lists.items()):
        entries = (f"user {word(user)} password {word(hashed)}" for user, hashed in users.crypt)
        sections.append(_section(f"userlist {name}", entries))
    ports = {scheme: listener.public_port for scheme, listener in setup.listeners.items()}
    for route in routes:
        lines = backends.lines(
            route, endpoints.get(route.id, Endpoints()), ports=ports, proxies=setup.trusted_proxies, filters=filters
        )
        console = auth.console(setup.sockets) if route.console else ()
        sections.append(_section(f"backend {route.backend}", (*lines, *console)))
    sections += _checkers(routing, endpoints, setup) if checks else ()
    apache = sorted((name, *entry) for name, users in lists.items() for entry in users.apache)
    return {
        MAIN_FILE: "".join(sections),
        sleep.CLIENTS_MAP: "",
        "users.map": "".join(f"{user.encode().hex().upper()}:{name} {hashed}\n" for name, user, hashed in apache),
        **frontends.maps(routes, routing.challenges),
        **_certificates(routing.certificates, http2_hosts),
        **{backends.ca_file(tls.ca): tls.ca for route in routes if (tls := route.backend_tls) and tls.ca},
        **lua,
    }


def _longest_timeout_ms(routing: Routing) -> int:
    return max([TIMEOUT_MS_DEFAULT, *(route.timeout_ms for route in routing.routes)])


def _section(title: str, lines: Iterable[str]) -> str:
    return "".join((title, "\n", *(f"  {line}\n" for line in lines)))


def _checkers(routing: Routing, endpoints: Mapping[str, Endpoints], setup: Setup) -> Iterator[str]:
    """Yields the configuration sections for the checkers of forward authentication."""
    servers = {
        checker: backends.checker_servers(checker, endpoints.get(checker.backend, Endpoints()))
        for checker in routing.checkers
    }
    for title, lines in auth.sections(servers, jail=setup.jail, sockets=setup.sockets, user=setup.user):
        yield _section(title, lines)


def _global(setup: Setup, lua: Iterable[str]) -> Iterator[str]:
    """Yields the lines of HAProxy's `global` section, including the Lua scripts to load."""
    yield "expose-experimental-directives"  # needed for normalize-uri
    yield "noreuseport"  # avoids sharing a port with another HAProxy
    yield f"maxconn {setup.connections_max}"
    yield f'stats socket "unix@${{{DIRECTORY_VARIABLE}}}/{ADMIN_SOCKET}" mode 600 level admin expose-fd listeners'
    yield "stats timeout 5m"
    yield f'log "fd@${{{LOG_VARIABLE}}}" len 2048 format iso local0 info info'
    yield "ssl-default-bind-options ssl-min-ver TLSv1.2"
    yield "ssl-default-bind-ciphers ECDHE+AESGCM:ECDHE+CHACHA20"
    yield "ssl-load-extra-files none"
    yield f"tune.bufsize {setup.header_bytes + _REWRITE_BYTES + 8 * _HEADERS_MAX}"  # each header has an index entry
    yield f"tune.maxrewrite {_REWRITE_BYTES}"
    yield f"tune.http.maxhdr {_HEADERS_MAX}"
    yield from (f"lua-load{'' if name == limits.SCRIPT_FILE else '-per-thread'} {name}" for name in lua)
    if setup.user is not None:
        yield from (f"uid {setup.user}", f"gid {setup.user}", f"chroot {setup.jail}")


def _defaults(setup: Setup, longest_timeout_ms: int) -> Iterator[str]:
    """Yields the lines of HAProxy's `defaults` section: mode, balancing, retries and timeouts."""
    yield "mode http"
    yield "balance roundrobin"
    yield "http-reuse safe"
    # The timeout and retries together outlast an agent restart, during which the overlay drops packets.
    yield "timeout connect 5s"
    yield "retries 8"
    yield "retry-on conn-failure empty-response"
    yield "option redispatch 1"
    yield "timeout http-request 30s"
    yield "timeout http-keep-alive 75s"
    yield f"timeout client {longest_timeout_ms}ms"  # HAProxy cannot set this per route
    yield f"timeout server {longest_timeout_ms}ms"
    yield "timeout client-fin 30s"
    yield f"timeout tunnel {backends.TUNNEL_TIMEOUT_MS}ms"
    if longest_timeout_ms > backends.TUNNEL_TIMEOUT_MS:
        # No timer would free the request of a peer that is gone. abortonclose works only if the frontend has it too.
        yield from ("option tcpka", "option abortonclose")
    if setup.version >= (2, 6):
        yield "option idle-close-on-response"  # a client may be about to use its idle connection


def _frontends(routing: Routing, setup: Setup, *, body_limits: bool, resets: bool) -> Iterator[str]:
    """Yields each listener's frontend section, with its handover backends and any TLS passthrough."""
    for scheme, listener in setup.listeners.items():
        tls = ""
        if scheme == "https":
            default = any("" in cert.hosts for cert in routing.certificates)
            tls = f" ssl crt-list certificates.list{'' if default else ' strict-sni'} alpn h2,http/1.1"
        binds = list(_public_binds(listener, setup, tls))
        if scheme == "https" and any(route.passthrough for route in routing.routes):
            yield from _passthrough(listener, routing, setup)
            binds = [_inner_bind(passthrough.SOCKET, setup) + tls]
        # A filter slows every request of its section. Without TLS, HTTP/2 is rare, so it takes a detour to the filter.
        detour = resets and scheme == "http"
        lines = [
            *binds,
            _inner_bind(f"{scheme}.sock", setup),
            "log global",
            f"log-format '{_LOG_FORMAT}'",
            "option http-ignore-probes",
            *forwarding.peer(setup.version),
            *frontends.raw_targets(setup.version),
            *frontends.rules(
                scheme,
                routing.routes,
                port=listener.public_port,
                challenges=bool(routing.challenges),
                detour=detour,
                proxies=setup.trusted_proxies,
            ),
        ]
        if resets and not detour:
            lines.append(_RESET_FILTER)
        if body_limits:
            lines.append("http-after-response set-status 413 if { var(txn.too_large) -m found }")
        yield _section(f"frontend {scheme}", lines)
        server = _inner_server(f"{scheme}.sock", setup)
        for name, protocol in ((scheme, ""), (f"{scheme}-h2", " proto h2")):
            silent = "http-request set-log-level silent"  # the new process logs the request
            reset = [_RESET_FILTER] if detour and not protocol else []
            yield _section(f"backend handover-{name}", [silent, *reset, "http-reuse never", server + protocol])


def _passthrough(listener: Listener, routing: Routing, setup: Setup) -> Iterator[str]:
    """Yields the sections of the TCP frontend for passthrough and of the backend that terminates TLS."""
    yield _section("frontend tls", [*_public_binds(listener, setup), *passthrough.frontend(setup.connections_max)])
    timeout = f"timeout tunnel {max(backends.TUNNEL_TIMEOUT_MS, _longest_timeout_ms(routing))}ms"
    yield _section("backend terminate", [*passthrough.BACKEND, timeout, _inner_server(passthrough.SOCKET, setup)])


def _public_binds(listener: Listener, setup: Setup, tls: str = "") -> Iterator[str]:
    """Yields the listener's `bind` lines, and rules that expect the PROXY protocol from balancers."""
    yield from (f"bind {host}:{listener.port}{' v6only' if ':' in host else ''}{tls}" for host in listener.hosts)
    if setup.proxy_protocol_from:
        yield from network_acl("balancer", "src,lower", setup.proxy_protocol_from)
        yield "tcp-request connection expect-proxy layer4 if balancer"


def _inner_bind(socket: str, setup: Setup) -> str:
    """Returns the `bind` line of a Unix socket in the jail that accepts the PROXY protocol."""
    return f"bind unix@{setup.jail / socket} accept-proxy mode 600{'' if setup.user is None else f' uid {setup.user}'}"


def _inner_server(socket: str, setup: Setup) -> str:
    """Returns the `server` line that forwards to a Unix socket in the jail with the PROXY protocol."""
    return f"server next unix@{setup.jail / socket if setup.user is None else f'/{socket}'} send-proxy-v2"


def _certificates(certificates: Iterable[Certificate], http2_hosts: Collection[str] | None) -> dict[str, str]:
    """Returns the PEM files and their list. Each certificate is presented only for its `hosts`, regardless of its own
    names, and the first line is the default. `http2_hosts` are the hosts whose routes need HTTP/2; with None, all hosts
    offer it."""
    found, lines = {}, []
    for number, certificate in enumerate(certificates):
        found[f"{number}.pem"] = certificate.pem
        for host in certificate.hosts:
            http2 = http2_hosts is None or host in http2_hosts or (not host and bool(http2_hosts))
            lines.append(
                (bool(host), f"{number}.pem {'' if http2 else '[alpn http/1.1] '}{host or 'default.invalid'}\n")
            )
    return {**found, "certificates.list": "".join(line for _, line in sorted(lines))}
