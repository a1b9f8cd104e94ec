"""Parses and answers proxy requests: HTTP (RFC 9110, 9.3.6; RFC 9112, 3.2.2) and SOCKS5 (RFC 1928, 1929).

The first byte identifies the protocol. Both require authentication: a request is not processed until `admit` accepts
its credentials.
"""

import asyncio
import base64
import binascii
from collections.abc import Callable
from dataclasses import dataclass
from ipaddress import IPv4Address, IPv6Address
from typing import Final
from urllib.parse import urlsplit

from cloudless.errors import CloudlessError, PermissionDenied

type Admit = Callable[[str, str], bool]  # name and password

HEAD_BYTES_MAX: Final = 64 * 1024
_HTTP_PORT: Final = 80
_SOCKS: Final = 5
_BY_PASSWORD, _NO_METHOD = 2, 0xFF
_CONNECT: Final = 1
_IPV4, _NAME, _IPV6 = 1, 3, 4
_FAILED, _NOT_ALLOWED, _UNREACHABLE, _REFUSED, _NO_COMMAND, _NO_ADDRESS = 1, 2, 4, 5, 7, 8
_CODES: Final = {
    "NobodyReady": _UNREACHABLE,
    "ServiceMissing": _UNREACHABLE,
    "Unreachable": _UNREACHABLE,
    "PortRefused": _REFUSED,
}


class Refused(Exception):
    """The request cannot be served. `answer` is the response to send before closing."""

    def __init__(self, answer: bytes) -> None:
        super().__init__()
        self.answer = answer


@dataclass(frozen=True, slots=True)
class Request:
    """Holds an authenticated request. `accepted` is the response once connected; `first` is sent upstream first."""

    caller: str
    host: str
    port: int
    accepted: bytes
    refused: Callable[[CloudlessError], bytes]
    first: bytes = b""


async def listen(reader: asyncio.StreamReader, writer: asyncio.StreamWriter, admit: Admit) -> Request:
    """Reads and authenticates one HTTP or SOCKS5 request. Raises Refused, OSError, or EOFError if the client leaves."""
    start = await reader.readexactly(1)
    if start[0] == _SOCKS:
        return await _socks(reader, writer, admit)
    try:
        head = start + await reader.readuntil(b"\r\n\r\n")
    except asyncio.LimitOverrunError:
        raise Refused(
            _http_response("431 Request Header Fields Too Large", "the request headers are too long")
        ) from None
    return _http(head, admit)


def _http(head: bytes, admit: Admit) -> Request:
    """Parses and authenticates an HTTP proxy request from its head. Raises Refused."""
    line, *fields = head.decode("latin-1").removesuffix("\r\n\r\n").split("\r\n")
    try:
        method, target, version = line.split(" ")
        parts = urlsplit(f"//{target}" if method == "CONNECT" else target)
        host, port = parts.hostname or "", parts.port or (0 if method == "CONNECT" else _HTTP_PORT)
        if not host or not port or not version.startswith("HTTP/1.") or parts.scheme not in ("", "http"):
            raise ValueError
        if not parts.scheme and method != "CONNECT":
            raise ValueError
    except ValueError:
        raise Refused(
            _http_response("400 Bad Request", "this is a proxy: request http://NAME/ or CONNECT NAME:PORT")
        ) from None
    named = [(field.partition(":")[0].strip().lower(), field) for field in fields]
    shown = next((field.partition(":")[2] for name, field in named if name == "proxy-authorization"), "")
    caller, password = _basic(shown)
    if not admit(caller, password):
        challenge = 'Proxy-Authenticate: Basic realm="cloudless"\r\n'
        text = "proxy authentication required: use the user name and password in the replica's CLOUDLESS_PROXY"
        raise Refused(_http_response("407 Proxy Authentication Required", text, challenge))
    if method == "CONNECT":
        return Request(caller, host, port, b"HTTP/1.1 200 Connection established\r\n\r\n", _http_error)
    # One request per connection, as the next one may be for another host.
    upgrades = any(name == "upgrade" for name, _ in named)
    left_out = {"proxy-authorization", "proxy-connection", *(() if upgrades else ("connection", "keep-alive"))}
    path = f"{parts.path or '/'}{'?' if parts.query else ''}{parts.query}"
    kept = [field for name, field in named if name not in left_out]
    lines = [f"{method} {path} {version}", *kept, *(() if upgrades else ("Connection: close",))]
    return Request(caller, host, port, b"", _http_error, first="\r\n".join([*lines, "", ""]).encode("latin-1"))


def _basic(field: str) -> tuple[str, str]:
    """Returns the name and password of a Basic authorization header, or empty strings if it is malformed."""
    scheme, _, encoded = field.strip().partition(" ")
    if scheme.lower() != "basic":
        return "", ""
    try:
        name, _, password = base64.b64decode(encoded.strip(), validate=True).decode().partition(":")
    except binascii.Error, UnicodeDecodeError:
        return "", ""
    return name, password


def _http_error(error: CloudlessError) -> bytes:
    return _http_response("403 Forbidden" if isinstance(error, PermissionDenied) else "502 Bad Gateway", str(error))


def _http_response(status: str, text: str, fields: str = "") -> bytes:
    """Returns a whole plain-text HTTP response that closes the connection, with extra header fields."""
    body = f"cloudless: {text}\n".encode()
    head = f"HTTP/1.1 {status}\r\n{fields}Content-Type: text/plain; charset=utf-8\r\nContent-Length: {len(body)}\r\n"
    return f"{head}Connection: close\r\n\r\n".encode() + body


async def _socks(reader: asyncio.StreamReader, writer: asyncio.StreamWriter, admit: Admit) -> Request:
    """Returns the request of a SOCKS5 handshake with password authentication, or raises `Refused`."""
    methods = await _read_length_prefixed(reader)
    if _BY_PASSWORD not in methods:
        raise Refused(bytes([_SOCKS, _NO_METHOD]))
    writer.write(bytes([_SOCKS, _BY_PASSWORD]))
    await reader.readexactly(1)  # the version of the authentication exchange
    caller, password = await _read_length_prefixed(reader), await _read_length_prefixed(reader)
    name = caller.decode(errors="replace")
    if not admit(name, password.decode(errors="replace")):
        raise Refused(bytes([1, 1]))
    writer.write(bytes([1, 0]))
    _, command, _, kind = await reader.readexactly(4)
    if kind == _IPV4:
        host = str(IPv4Address(await reader.readexactly(4)))
    elif kind == _IPV6:
        host = str(IPv6Address(await reader.readexactly(16)))
    elif kind == _NAME:
        host = (await _read_length_prefixed(reader)).decode("latin-1")
    else:
        raise Refused(_socks_reply(_NO_ADDRESS))
    port = int.from_bytes(await reader.readexactly(2), "big")
    if command != _CONNECT:
        raise Refused(_socks_reply(_NO_COMMAND))
    return Request(name, host, port, _socks_reply(0), _socks_error)


async def _read_length_prefixed(reader: asyncio.StreamReader) -> bytes:
    (count,) = await reader.readexactly(1)
    return await reader.readexactly(count)


def _socks_error(error: CloudlessError) -> bytes:
    return _socks_reply(_NOT_ALLOWED if isinstance(error, PermissionDenied) else _CODES.get(error.reason, _FAILED))


def _socks_reply(code: int) -> bytes:
    return bytes([_SOCKS, code, 0, _IPV4, 0, 0, 0, 0, 0, 0])
