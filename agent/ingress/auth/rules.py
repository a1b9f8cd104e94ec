"""Writes the proxy's configuration for checks and for the console. Pure."""

import re
from collections.abc import Collection, Iterable, Iterator, Mapping
from pathlib import Path
from typing import Final

from cloudless.agent.ingress.auth.checks import IDENTITY_HEADERS, Check, Checker
from cloudless.agent.ingress.auth.script import SCRIPT
from cloudless.resources.ingress.authentication import NGINX

LOGIN_SOCKET: Final = "login.sock"
CONSOLE_SOCKET: Final = "console.sock"
TIMEOUT_S: Final = 30
_CHECKS_SOCKET: Final = "checks.sock"
_LOGIN_BACKEND: Final = "checker-login"
_CONSOLE_CONNECTIONS_MAX: Final = 256  # each is a stream on the agent's connection, which allows 1024


def on_entry(check: Check | None, *, near_login: bool) -> Iterator[str]:
    """Yields the lines of a route's backend that precede every rewrite."""
    if near_login:
        yield "http-request lua.hide_login"
        yield "http-request deny deny_status 503 unless { var(txn.login_hidden) -m found }"
    if check is not None:
        yield "http-request set-var(txn.asked_host) req.fhdr(host)"
        yield "http-request set-var(txn.asked_target) pathq"


def checking(check: Check) -> Iterator[str]:
    """Yields the lines that ask the checker, and deny a request that it has not admitted."""
    yield f"http-request lua.check_request {check.id}"
    yield "http-request deny deny_status 503 unless { var(txn.admitted) -m found }"
    yield "http-response lua.add_checker_cookies if { var(txn.checker_cookies) -m found }"


def console(sockets: Path) -> Iterator[str]:
    """Yields the last lines of the console's backend. `sockets` is their directory, as the running proxy sees it."""
    yield "http-request deny unless { var(txn.scheme) -m str https }"
    yield "http-request set-header x-real-ip %[var(txn.client)]"
    # Neither idle clients nor slow senders hold one of the few connections.
    yield "option http-server-close"
    yield "option http-buffer-request"
    yield f"server agent unix@{sockets / CONSOLE_SOCKET} maxconn {_CONSOLE_CONNECTIONS_MAX}"


def sections(
    servers: Mapping[Checker, Iterable[str]], *, jail: Path, sockets: Path, user: int | None
) -> Iterator[tuple[str, list[str]]]:
    """Yields the titles and lines of the inner frontend and of the checkers' backends."""
    bind = f"bind unix@{jail / _CHECKS_SOCKET} mode 600{'' if user is None else f' uid {user}'}"
    yield "frontend checks", [bind, "use_backend %[req.hdr(x-cloudless-checker)]"]
    common = [f"timeout server {TIMEOUT_S + 5}s", "retries 2", "http-reuse always"]  # the script gives up first
    common += ["http-request del-header x-cloudless-checker", "http-request del-header connection"]
    yield f"backend {_LOGIN_BACKEND}", [*common, f"server agent unix@{sockets / LOGIN_SOCKET}"]
    for checker, lines in servers.items():
        yield f"backend {checker.backend}", [*common, *lines]


def script(checks: Collection[Check], sockets: Path, *, answer_bytes_max: int) -> str:
    """Returns the Lua script with its constants and checks. `answer_bytes_max` limits a refusal, which must fit into
    one of the proxy's buffers."""
    constants = (
        f"{_lua(f'unix@{sockets / _CHECKS_SOCKET}')}, {TIMEOUT_S}, {answer_bytes_max}, {_lua(IDENTITY_HEADERS)}, {{}}"
    )
    entries = "".join(f'CHECKS["{check.id}"] = {_entry(check)}\n' for check in checks)
    return f"local SOCKET, TIMEOUT_S, ANSWER_BYTES_MAX, IDENTITY, CHECKS = {constants}\n{entries}{SCRIPT}"


def _entry(check: Check) -> str:
    """Returns a check's settings as a Lua table literal."""
    options, nginx = check.options, check.options.style == NGINX
    sign_in_url = options.sign_in_url
    if nginx and sign_in_url and not re.search(r"[?&]rd=|request_uri", sign_in_url):
        sign_in_url += f"{'&' if '?' in sign_in_url else '?'}rd=$scheme://$http_host$escaped_request_uri"
    fields: dict[str, str | tuple[str, ...]] = {
        "backend": check.checker.backend if check.checker else _LOGIN_BACKEND,
        "style": options.style if check.checker else "login",
        "authority": check.authority,
        "target": check.target,
        "method": options.method or "GET",
        "sign_in_url": sign_in_url,
        "request_headers": _canonical(options.request_headers) or ("*",),
        "response_headers": _canonical(options.response_headers),
        "cookies": options.cookies or (("*",) if nginx else ()),
    }
    return f"{{{', '.join(f'{name} = {_lua(value)}' for name, value in fields.items())}}}"


def _canonical(headers: Iterable[str]) -> tuple[str, ...]:
    """Returns the header names in lower case, with underscores and dots turned into hyphens."""
    return tuple(re.sub("[_.]", "-", name.lower()) for name in headers)


def _lua(value: str | tuple[str, ...]) -> str:
    """Returns a Lua literal in which every byte is escaped."""
    if isinstance(value, tuple):
        return f"{{{', '.join(map(_lua, value))}}}"
    return '"' + "".join(f"\\x{byte:02x}" for byte in value.encode()) + '"'
