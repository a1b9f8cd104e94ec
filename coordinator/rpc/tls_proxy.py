"""Serves the API with grpcio's server, behind a proxy that terminates TLS.

grpcio either requires a client certificate or never asks for one, so it cannot serve certificates and tokens on one
port. The proxy relays each connection to a Unix socket in a private directory. The proxy's end has a unique name, which
a call uses to look up the client's address and certificate.
"""

import asyncio
import itertools
import socket
import ssl
import tempfile
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Any, cast

import structlog

from cloudless.coordinator.rpc.connections.probation import Probation, ProtocolFactory
from cloudless.coordinator.rpc.connections.sources import peer_name
from cloudless.coordinator.rpc.grpcio_server import GrpcioServer
from cloudless.coordinator.rpc.http2.connection import Handlers
from cloudless.coordinator.rpc.http2.listener import Listener
from cloudless.coordinator.rpc.http2.server import Sockets
from cloudless.identity.channel import Option

log = structlog.get_logger(__name__)

_CLOSE_GRACE_S = 1.0  # time for the last responses to pass through the proxy


class ProxiedServer:
    """Runs grpcio's server behind the TLS proxy, with the interface of `Http2Server`."""

    def __init__(
        self,
        handlers: Handlers,
        options: Sequence[Option],
        tls: ssl.SSLContext,
        probation: Probation,
        without_h2: ProtocolFactory | None = None,
    ) -> None:
        self._without_h2 = without_h2
        self._server = GrpcioServer(handlers, options, adapt=self._context)
        self._tls = tls
        self._probation = probation
        self._sockets = Sockets()
        self._listeners: list[Listener] = []
        self._directory: tempfile.TemporaryDirectory[str] | None = None
        self._numbers = itertools.count()
        self._clients: dict[str, _Client] = {}  # by the peer that grpcio sees

    def bind(self, host: str, port: int) -> int:
        return self._sockets.bind(host, port)

    async def start(self) -> None:
        """Starts grpcio's server on a private Unix socket, and the TLS listeners that forward to it."""
        self._directory = tempfile.TemporaryDirectory(prefix="cloudless-")  # mode 0700
        directory = Path(self._directory.name)
        self._server.bind(f"unix:{directory / 'api'}", None)
        await self._server.start()
        connect = self._probation.guard(
            lambda: _Client(directory / str(next(self._numbers)), self._clients), self._without_h2
        )
        self._listeners = [Listener(bound, self._tls, connect) for bound in self._sockets.take()]

    async def stop(self, grace_s: float | None) -> None:
        """Closes the listeners, stops the server after the grace period, and aborts the remaining clients."""
        self._sockets.close()
        while self._listeners:
            self._listeners.pop().close()
        await self._server.stop(grace_s)
        if self._clients:
            await asyncio.wait([client.closed for client in self._clients.values()], timeout=_CLOSE_GRACE_S)
        for client in tuple(self._clients.values()):
            client.transport.abort()
        if self._directory is not None:
            self._directory.cleanup()

    def _context(self, context: Any) -> _Context | None:
        """Returns the call's context with its TLS client attached, or `None` if that has disconnected."""
        client = self._clients.get(context.peer())
        return None if client is None else _Context(context, client)


class _Context:
    """Wraps grpcio's context, with the client's identity in place of the proxy's."""

    def __init__(self, context: object, client: _Client) -> None:
        self._context = context
        self._client = client

    def peer(self) -> str:
        return self._client.peer

    def auth_context(self) -> Mapping[str, list[bytes]]:
        return self._client.identity

    def __getattr__(self, name: str) -> object:
        return getattr(self._context, name)


class _End(asyncio.Protocol):
    """Relays one side of a connection. It stops reading while the other side cannot write."""

    transport: asyncio.Transport

    def __init__(self, other: _End | None = None) -> None:
        self.other = other

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self.transport = cast(asyncio.Transport, transport)

    def data_received(self, data: bytes) -> None:
        """Writes the data to the other end of the relay."""
        if self.other is not None and not self.other.transport.is_closing():
            self.other.transport.write(data)

    def pause_writing(self) -> None:
        """Pauses reading at the other end of the relay."""
        if self.other is not None and not self.other.transport.is_closing():
            self.other.transport.pause_reading()

    def resume_writing(self) -> None:
        """Resumes reading at the other end of the relay."""
        if self.other is not None and not self.other.transport.is_closing():
            self.other.transport.resume_reading()

    def connection_lost(self, exc: Exception | None) -> None:
        """Closes the transport of the proxied connection's other end."""
        if self.other is not None:
            self.other.transport.close()
            self.other = None


class _Client(_End):
    def __init__(self, name: Path, clients: dict[str, _Client]) -> None:
        super().__init__()
        self._name = name
        self._clients = clients
        self._early = b""  # received before the server's side was connected
        self._connecting: asyncio.Task[None]
        self.closed: asyncio.Future[None] = asyncio.get_running_loop().create_future()
        self.peer = ""
        self.identity: Mapping[str, list[bytes]] = {}

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        """Records the client's address and certificate, and starts connecting to grpcio's socket."""
        super().connection_made(transport)
        self.peer = peer_name(transport.get_extra_info("peername"))
        if certificate := transport.get_extra_info("ssl_object").getpeercert(binary_form=True):
            self.identity = {"x509_pem_cert": [ssl.DER_cert_to_PEM_cert(certificate).encode()]}
        self._clients[f"unix:{self._name}"] = self
        self._connecting = asyncio.create_task(self._connect(), name="rpc.proxy_connect")

    async def _connect(self) -> None:
        """Connects to grpcio's Unix socket, and forwards the data that has already arrived."""
        server = _End(self)
        try:
            _, self.other = await asyncio.get_running_loop().create_unix_connection(lambda: server, sock=self._dial())
        except OSError as error:
            log.warning("rpc.cannot_relay", error=str(error))
            self.transport.abort()
            return
        if self._early:
            self.transport.resume_reading()
            server.transport.write(self._early)
            self._early = b""

    def _dial(self) -> socket.socket:
        """Connects to grpcio's Unix socket from a uniquely named one. It does not block: that succeeds at once, or
        fails."""
        link = socket.socket(socket.AF_UNIX)
        try:
            link.setblocking(False)
            link.bind(str(self._name))
            self._name.unlink()
            link.connect(str(self._name.with_name("api")))
        except OSError:
            link.close()
            raise
        return link

    def data_received(self, data: bytes) -> None:
        """Forwards the data, or buffers it and pauses reading until the server end is connected."""
        if self.other is None:
            self._early += data
            self.transport.pause_reading()
        else:
            super().data_received(data)

    def connection_lost(self, exc: Exception | None) -> None:
        """Cancels the upstream connect, unregisters the client, marks it closed, and closes the other end."""
        self._connecting.cancel()
        del self._clients[f"unix:{self._name}"]
        self.closed.set_result(None)
        super().connection_lost(exc)
