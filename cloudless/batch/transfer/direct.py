"""Transfers artifacts' parts directly between the client of a batch and its nodes. Every method blocks.

A request is a length of four bytes, a `Request` in JSON, and for a write the part. The answer is an `Answer` byte, a
length, and for a read the part. Each request carries a token from the listener's offer.
"""

from __future__ import annotations

import contextlib
import enum
import hmac
import ipaddress
import secrets
import socket
import struct
import threading
import time
from collections.abc import Callable, Iterable, Sequence
from typing import Final, TypeAlias

import msgspec

from cloudless.api.v1.artifact_pb2 import DirectOffer
from cloudless.batch.core import artifacts
from cloudless.identity import pinned

CONNECTIONS_MAX: Final = 256
SILENCE_S: Final = 10.0
TOKEN_S: Final = 30.0  # so that a node which has left the batch soon has no valid one
_TOKENS_KEPT: Final = 3
_IDLE_S: Final = 120.0
_REQUEST_BYTES_MAX: Final = 16 * 2**10
_SENT_BYTES: Final = 128 * 2**10  # at a time, so that a slow link does not count as silent
_LENGTH: Final = struct.Struct("!I")
_ANSWER: Final = struct.Struct("!BI")


class Answer(enum.IntEnum):
    OK = 0
    NO = 1  # it lacks the part, or does not take it
    SOON = 2  # it is fetching the part itself


class Request(msgspec.Struct, frozen=True):
    """A request reads one part of an artifact, or with `size` writes one. `node` is the sender's unverified name."""

    name: str
    part: int
    size: int = 0
    node: str = ""
    token: str = ""
    question: str = ""  # about the user's files
    is_own: bool = False  # the token is that of the user's own machines; the listener sets it


Handler: TypeAlias = Callable[[Request, bytes], tuple[Answer, bytes]]


def usable(hosts: Iterable[str]) -> list[str]:
    """Returns the IP addresses that may be offered and dialled. A link-local one may be a cloud's metadata service."""
    found = []
    for host in hosts:
        with contextlib.suppress(ValueError):
            address = ipaddress.ip_address(host)
            address = getattr(address, "ipv4_mapped", None) or address
            if not (address.is_link_local or address.is_multicast or address.is_unspecified or "%" in host):
                found.append(str(address))
    return list(dict.fromkeys(found))[: pinned.ADDRESSES_MAX]


def open_listener() -> socket.socket:
    """Listens on a free port of all addresses. Raises OSError."""
    if socket.has_dualstack_ipv6():
        return socket.create_server(("::", 0), family=socket.AF_INET6, dualstack_ipv6=True)
    return socket.create_server(("", 0))


def _new_tokens() -> tuple[str, str]:
    """Returns a token for all nodes, and one for the user's own machines."""
    return secrets.token_hex(16), secrets.token_hex(16)


class Server:
    """Answers requests in threads of its own, until it is closed. It takes ownership of the listening socket."""

    def __init__(self, listener: socket.socket, handle: Handler) -> None:
        """Creates a TLS identity and a token, and starts a thread that accepts connections."""
        self._listener, self._handle, self._port = listener, handle, listener.getsockname()[1]
        self._context, self._certificate = pinned.identity()
        self._tokens, self._renewed_s = [_new_tokens()], time.monotonic()
        self._open: set[socket.socket] = set()
        self._is_closed = False
        threading.Thread(target=self._accept, name="direct-listener", daemon=True).start()

    def offer(self, hosts: Iterable[str]) -> DirectOffer:
        """Returns what a peer needs to connect: the usable hosts, the port, the certificate and the newest token."""
        token, own_token = self._tokens[-1]
        return DirectOffer(
            hosts=usable(hosts), port=self._port, certificate=self._certificate, token=token, own_token=own_token
        )

    def offered(self) -> None:
        """Rotates the token if it is due. Call it when a coordinator has the offer, so that transfers outlast an
        outage."""
        if time.monotonic() - self._renewed_s > TOKEN_S:
            self._tokens, self._renewed_s = [*self._tokens, _new_tokens()][-_TOKENS_KEPT:], time.monotonic()

    def close(self) -> None:
        """Closes the listener and interrupts all open connections."""
        self._is_closed = True
        for connection in (self._listener, *list(self._open)):
            _interrupt(connection)
        self._listener.close()

    def _accept(self) -> None:
        """Accepts TLS connections up to a limit until closed, and serves each in its own thread."""
        while not self._is_closed:
            try:
                plain = self._listener.accept()[0]
                plain.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
                connection = self._context.wrap_socket(plain, server_side=True, do_handshake_on_connect=False)
            except OSError:  # no descriptor is free, or the peer has given up
                time.sleep(0.05)
                continue
            if len(self._open) >= CONNECTIONS_MAX:
                connection.close()
                continue
            self._open.add(connection)
            threading.Thread(target=self._serve, args=(connection,), name="direct-server", daemon=True).start()

    def _serve(self, connection: socket.socket) -> None:
        """Answers the requests on a connection until it ends, fails or idles, and then closes it."""
        with connection, contextlib.suppress(OSError, msgspec.DecodeError):
            connection.settimeout(pinned.HANDSHAKE_S)
            while not self._is_closed and (request := self._request(connection)) is not None:
                connection.settimeout(_IDLE_S)
                answer, data = self._handle(request, pinned.read(connection, request.size))
                connection.sendall(_ANSWER.pack(answer, len(data)))
                connection.sendall(data)
        self._open.discard(connection)

    def _request(self, connection: socket.socket) -> Request | None:
        """Reads the next request, or returns None if it is invalid or unauthorized."""
        if (length := _LENGTH.unpack(pinned.read(connection, _LENGTH.size))[0]) > _REQUEST_BYTES_MAX:
            return None
        request = msgspec.json.decode(pinned.read(connection, length), type=Request)
        is_lent, is_own = (
            any(hmac.compare_digest(request.token.encode(), token.encode()) for token in tokens)
            for tokens in zip(*self._tokens, strict=True)
        )
        is_valid = artifacts.NAME.fullmatch(request.name) and 0 <= request.size <= artifacts.PART_BYTES
        is_valid = is_valid and (is_lent or is_own) and 0 <= request.part < artifacts.PARTS_MAX
        return msgspec.structs.replace(request, is_own=is_own) if is_valid else None


class Client:
    """Pools the connections to one listener, for any number of threads. The methods raise OSError."""

    def __init__(
        self,
        offer: DirectOffer,
        connect: Callable[[tuple[str, int], float], socket.socket] = socket.create_connection,
    ) -> None:
        self._certificate, self._connect = offer.certificate, connect
        self._addresses: Sequence[tuple[str, int]] = [(host, offer.port) for host in usable(offer.hosts)]
        self._idle: list[socket.socket] = []
        self._busy: set[socket.socket] = set()
        self._is_closed = False

    def dial(self) -> None:
        """Finds the address that answers first. Later connections use that one."""
        self._idle.append(self._opened())

    def ask(self, request: Request, data: bytes = b"") -> tuple[Answer, bytes]:
        """Sends a request and returns the answer and data; retries once if a pooled connection broke."""
        with contextlib.suppress(IndexError):
            try:
                return self._ask(self._idle.pop(), request, data)
            except OSError as error:  # the listener closes idle connections
                if isinstance(error, TimeoutError):
                    raise
        return self._ask(self._opened(), request, data)

    def close(self) -> None:
        """Closes all connections, which fails the requests that other threads wait for."""
        self._is_closed = True
        for connection in list(self._busy):
            _interrupt(connection)
        with contextlib.suppress(IndexError):
            while True:
                self._idle.pop().close()

    def _opened(self) -> socket.socket:
        """Opens a TLS connection to the first address that answers, and remembers that address."""
        with contextlib.closing(pinned.connections(() if self._is_closed else self._addresses, self._connect)) as found:
            for plain in found:
                with contextlib.suppress(OSError):
                    plain.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
                    connection = pinned.secured(plain, self._certificate)
                    connection.settimeout(SILENCE_S)
                    self._addresses = [connection.getpeername()[:2]]
                    return connection
        raise ConnectionError("no address answers")

    def _ask(self, connection: socket.socket, request: Request, data: bytes) -> tuple[Answer, bytes]:
        """Exchanges one request and answer, and then pools the connection, or closes it on an error."""
        self._busy.add(connection)
        try:
            head = msgspec.json.encode(request)
            connection.sendall(_LENGTH.pack(len(head)) + head)
            for at in range(0, len(data), _SENT_BYTES):
                connection.sendall(memoryview(data)[at : at + _SENT_BYTES])
            answer, length = _ANSWER.unpack(pinned.read(connection, _ANSWER.size))
            if answer > max(Answer) or length > artifacts.PART_BYTES:
                raise ConnectionError("the answer is not valid")
            found = Answer(answer), pinned.read(connection, length)
        except OSError:
            connection.close()
            raise
        finally:
            self._busy.discard(connection)
        self._idle.append(connection)
        if self._is_closed:
            self.close()
        return found


def _interrupt(connection: socket.socket) -> None:
    """Wakes the thread that uses a socket. `SSLSocket.shutdown` would also take its TLS state from under it."""
    with contextlib.suppress(OSError):
        socket.socket.shutdown(connection, socket.SHUT_RDWR)
