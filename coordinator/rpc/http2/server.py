"""Implements a gRPC server that runs directly on the event loop.

grpcio's server uses threads that hand each call to the loop and take its response back. Here, calls that arrive
together start in the loop iteration that reads them, and their responses are sent together. A client without a
certificate is on `probation` until it shows a valid token (see docs/adr/0038-http2-server.md).
"""

import asyncio
import contextlib
import errno
import socket
import ssl
from collections.abc import Sequence
from typing import Any, Final

from cloudless.coordinator.rpc.connections.probation import Probation, ProtocolFactory
from cloudless.coordinator.rpc.http2.connection import CHECK_S, Connection, Handlers, Limits
from cloudless.coordinator.rpc.http2.listener import Listener
from cloudless.host import malloc_tuning
from cloudless.identity.channel import MAX_ANSWER_BYTES, MAX_MESSAGE_BYTES

_BACKLOG: Final = 4096
_CLOSE_GRACE_S: Final = 0.5  # time to send the last responses
_LIMITS: Final = Limits(received=MAX_MESSAGE_BYTES, sent=MAX_ANSWER_BYTES)
_MANY_NEW_CONNECTIONS: Final = 50  # between two checks
_NO_IPV6: Final = (errno.EADDRNOTAVAIL, errno.EAFNOSUPPORT)

_Address = tuple[socket.AddressFamily, tuple[Any, ...]]
_EVERYWHERE: Final[list[_Address]] = [(socket.AF_INET6, ("::", 0, 0, 0))]


class Http2Server:
    """Serves gRPC over HTTP/2. `tls` is None for plaintext. `Probation.guard` explains `without_h2`."""

    def __init__(
        self,
        handlers: Handlers,
        tls: ssl.SSLContext | None,
        *,
        limits: Limits = _LIMITS,
        probation: Probation | None = None,
        without_h2: ProtocolFactory | None = None,
    ) -> None:
        self._without_h2 = without_h2
        self._handlers = handlers
        self._tls = tls
        self._limits = limits
        self._probation = probation or Probation()
        self._sockets = Sockets()
        self._listeners: list[Listener] = []
        self._connections: set[Connection] = set()
        self._checking: asyncio.Task[None] | None = None

    def bind(self, host: str, port: int) -> int:
        """Binds a listening socket and returns its port, as `Sockets.bind` does."""
        return self._sockets.bind(host, port)

    async def start(self) -> None:
        """Starts accepting on the bound sockets, and starts the task that checks the connections."""
        connect = self._probation.guard(self._connect, self._without_h2)
        self._listeners = [Listener(bound, self._tls, connect) for bound in self._sockets.take()]
        self._checking = asyncio.create_task(self._check(), name="rpc.check_connections")

    async def stop(self, grace_s: float | None) -> None:
        """Stops accepting calls, gives running calls `grace_s`, then ends them. Safe to call twice."""
        self._sockets.close()
        for listener in self._listeners:
            listener.close()
        self._listeners.clear()
        if self._checking is not None:
            self._checking.cancel()
            with contextlib.suppress(asyncio.CancelledError):
                await self._checking
            self._checking = None
        for connection in tuple(self._connections):
            connection.leave()
        await _wait([connection.done for connection in self._connections], grace_s or 0)
        for connection in tuple(self._connections):
            connection.end("the coordinator is stopping")
        await _wait([connection.done for connection in self._connections], _CLOSE_GRACE_S)
        await _wait([connection.closed for connection in self._connections], _CLOSE_GRACE_S)
        for connection in tuple(self._connections):
            connection.abort()

    def _connect(self) -> Connection:
        return Connection(self._handlers, self._limits, self._begun)

    def _begun(self, connection: Connection) -> None:
        """Tracks the connection until it closes."""
        self._connections.add(connection)
        connection.closed.add_done_callback(lambda _: self._connections.discard(connection))

    async def _check(self) -> None:
        """Checks every connection periodically, and tunes malloc while many clients connect."""
        was_growing = False
        while True:
            before = len(self._connections)
            await asyncio.sleep(CHECK_S)
            # Each TLS connection keeps a buffer of 256 KiB and uses little of it. Mapping such buffers makes large
            # messages slower, so it lasts only while many clients connect.
            is_growing = len(self._connections) - before >= _MANY_NEW_CONNECTIONS
            if is_growing:
                malloc_tuning.map_large_buffers()
            elif was_growing:
                malloc_tuning.reuse_large_buffers()
            was_growing = is_growing
            for connection in tuple(self._connections):
                connection.check()


class Sockets:
    """Holds the listening sockets that no `Listener` has taken yet."""

    def __init__(self) -> None:
        self._sockets: list[socket.socket] = []

    def bind(self, host: str, port: int) -> int:
        """Binds and returns the port; 0 picks a free one. Clients queue there until `start`. Raises OSError."""
        addresses = _addresses(host, port)
        try:
            return self._bind(addresses, port)
        except OSError as error:
            if error.errno not in _NO_IPV6 or addresses != _EVERYWHERE:
                raise
            return self._bind([(socket.AF_INET, ("0.0.0.0", port))], port)  # noqa: S104

    def _bind(self, addresses: Sequence[_Address], port: int) -> int:
        """Listens on the same port at every address, and returns that port."""
        for family, address in addresses:
            bound = socket.socket(family, socket.SOCK_STREAM)
            self._sockets.append(bound)
            bound.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
            if family == socket.AF_INET6:
                bound.setsockopt(socket.IPPROTO_IPV6, socket.IPV6_V6ONLY, addresses != _EVERYWHERE)
            try:
                bound.bind((address[0], port, *address[2:]))
                bound.listen(_BACKLOG)
            except OSError:
                self.close()
                raise
            port = bound.getsockname()[1]
        return port

    def take(self) -> list[socket.socket]:
        """Returns the bound sockets and gives up their ownership."""
        taken, self._sockets = self._sockets, []
        return taken

    def close(self) -> None:
        """Closes the bound sockets that have not been taken yet."""
        for bound in self.take():
            bound.close()


async def _wait(futures: Sequence[asyncio.Future[None]], within_s: float) -> None:
    """Waits until all futures are done or the time is up, without raising or cancelling any."""
    if futures:
        await asyncio.wait(futures, timeout=within_s)


def _addresses(host: str, port: int) -> list[_Address]:
    """Resolves a host to listen addresses. As in gRPC, a wildcard covers both IPv4 and IPv6. Raises OSError."""
    bare = host.removeprefix("[").removesuffix("]")
    if bare in ("0.0.0.0", "::") and socket.has_dualstack_ipv6():  # noqa: S104 (as configured)
        return _EVERYWHERE
    found = socket.getaddrinfo(bare, port, type=socket.SOCK_STREAM, flags=socket.AI_PASSIVE)
    addresses = {(family, address): None for family, _, _, _, address in found}
    return list(addresses)
