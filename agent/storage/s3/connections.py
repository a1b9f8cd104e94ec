"""Limits the number of client connections and the size of request heads."""

import asyncio
import contextlib
import logging
import socket
from collections import Counter
from collections.abc import Iterator
from typing import Any, Final

from aiohttp import web

from cloudless.agent.storage.s3 import metrics
from cloudless.agent.storage.s3.errors import S3Error
from cloudless.core import shares

CONNECTIONS_MAX: Final = 512
HEAD_BYTES_MAX: Final = 64 << 10
IDLE_S: Final = 60.0  # the timeout for a request head, for the next 64 KiB of a body, or for a blocked send
_PIPELINED_MAX: Final = 4
_LINE_BYTES_MAX: Final = 16 << 10

# aiohttp logs each malformed request with its text, which may contain a presigned URL.
_SILENT: Final = logging.Logger(__name__, logging.CRITICAL + 1)


class Connections:
    def __init__(self) -> None:
        self.open: dict[Connection, None] = {}  # oldest first
        self.idle: dict[Connection, None] = {}  # connections without an authenticated request, oldest first
        self.busy: dict[str, set[Connection]] = {}  # all other connections, by namespace

    def add(self, connection: Connection) -> None:
        """Registers a connection, and aborts one if the limit is exceeded."""
        self.open[connection] = self.idle[connection] = None
        if len(self.open) > CONNECTIONS_MAX:
            self._victim().abort()
        metrics.CONNECTIONS.set(len(self.open))

    def remove(self, connection: Connection) -> None:
        self.open.pop(connection, None)
        self.idle.pop(connection, None)
        metrics.CONNECTIONS.set(len(self.open))

    def _victim(self) -> Connection:
        """Picks the connection to abort: the longest idle one, so that idle clients cannot lock others out. If few are
        idle or one address has most connections, picks one of the address with the most, even if busy."""
        [(client, count)] = Counter(connection.client for connection in self.open).most_common(1)
        if count <= CONNECTIONS_MAX // 2 and len(self.idle) > CONNECTIONS_MAX // 8:
            return next(iter(self.idle))
        return next(connection for connection in (*self.idle, *reversed(self.open)) if connection.client == client)


class Connection(web.RequestHandler):
    def __init__(self, server: web.Server, connections: Connections) -> None:
        super().__init__(
            server,
            loop=asyncio.get_running_loop(),
            keepalive_timeout=IDLE_S,
            logger=_SILENT,
            access_log=None,  # type: ignore[arg-type]
            max_line_size=_LINE_BYTES_MAX,
            max_field_size=_LINE_BYTES_MAX,
            max_headers=256,
            read_bufsize=128 << 10,
            auto_decompress=False,  # a gzip upload is stored as it is
        )
        self.client = ""  # the client's address
        self._connections = connections
        self._socket: Any = None  # the transport, which aiohttp forgets before it is closed
        self._last_body: Any = None
        self._head_bytes = 0
        self._stalled: asyncio.TimerHandle | None = None

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        """Records the client's address, sets a TCP user timeout, and registers the connection."""
        super().connection_made(transport)
        self._socket = transport
        self.client = str((transport.get_extra_info("peername") or ("",))[0])
        # Without this timeout, closing would wait forever for a client that stops reading a response.
        with contextlib.suppress(AttributeError, OSError):
            option = (socket.IPPROTO_TCP, socket.TCP_USER_TIMEOUT, int(2000 * IDLE_S))
            transport.get_extra_info("socket").setsockopt(*option)
        self._connections.add(self)

    def connection_lost(self, exc: BaseException | None) -> None:
        """Unregisters the connection, cancels its stall timer, and fails an unfinished request body."""
        self._connections.remove(self)
        if self._stalled:
            self._stalled.cancel()
        if self._last_body is not None and not self._last_body.is_eof():
            self._last_body.set_exception(ConnectionResetError())  # stops aiohttp's wait for a refused body
        super().connection_lost(exc)

    def data_received(self, data: bytes) -> None:
        """Parses the data, and aborts the connection if a head is too large or too many are queued. aiohttp limits each
        line of a head, but not the head's total size, and only loosely the queued heads."""
        queued, in_body = len(self._messages), self._last_body is not None and not self._last_body.is_eof()
        super().data_received(data)
        if len(self._messages) > queued:
            self._last_body, self._head_bytes = self._messages[-1][1], 0
        elif not in_body:
            self._head_bytes += len(data)
        if self._head_bytes > HEAD_BYTES_MAX or len(self._messages) > _PIPELINED_MAX:
            self.abort()

    def pause_writing(self) -> None:
        """Aborts the connection unless writing resumes within twice IDLE_S."""
        super().pause_writing()
        self._stalled = asyncio.get_running_loop().call_later(2 * IDLE_S, self.abort)

    def resume_writing(self) -> None:
        """Resumes writing, and cancels the timer for a stalled client."""
        super().resume_writing()
        if self._stalled:
            self._stalled.cancel()

    @contextlib.contextmanager
    def busy(self, namespace: str) -> Iterator[None]:
        """Marks the connection busy for an authenticated request. Raises S3Error at the namespace's limit."""
        connections = self._connections
        own = connections.busy.get(namespace, set())
        if not shares.room(CONNECTIONS_MAX, used=len(connections.open) - len(connections.idle), own=len(own)):
            message = f"namespace {namespace} has its share of this gateway's connections; send fewer requests at once"
            raise S3Error("SlowDown", message)
        connections.idle.pop(self, None)
        connections.busy.setdefault(namespace, own).add(self)
        try:
            yield
        finally:
            own.discard(self)
            if not own:
                del connections.busy[namespace]
            if self in connections.open:
                connections.idle[self] = None

    def abort(self) -> None:
        self._connections.remove(self)
        self._socket.abort()
