"""Serves this node's chunks to the clients of the storage map."""

import asyncio
import contextlib
import re
import socket
import ssl
from collections import Counter as Count
from collections.abc import Awaitable, Callable
from typing import Any, Final

from aiohttp import web
from prometheus_client import Counter

from cloudless.agent.storage.activity import Activity
from cloudless.agent.storage.holder import protocol
from cloudless.agent.storage.holder.chunk_file import CHUNK_BYTES_MAX
from cloudless.agent.storage.interfaces import ChunkStore
from cloudless.agent.storage.tls_listener import TlsListener
from cloudless.errors import CloudlessError, InvalidArgument, PermissionDenied, ResourceExhausted, Unavailable

REQUESTS = Counter("cloudless_storage_holder_requests_total", "Chunk requests from other nodes, by result.", ["result"])

CONNECTIONS_MAX: Final = 2048
CONNECTIONS_PER_CLIENT_MAX: Final = 96  # per key; any member of the fabric may connect
REQUESTS_PER_CLIENT_MAX: Final = 48  # above `peer.CONNECTIONS_MAX`: abandoned requests take a while to end
_AT_ONCE: Final = 128  # requests that hold a chunk in memory
_REQUEST_TIMEOUT_S: Final = 120.0
_CLOSE_TIMEOUT_S: Final = 1.0
_IDLE_S: Final = 120.0
_TARGET: Final = re.compile(r"/v1/(?:chunks/([0-9a-f]{64})|(confirm|ping))(?:\?ticket=([0-9]{1,19}))?")
_STATUS: Final = {"invalid_argument": 400, "permission_denied": 403, "not_found": 404, "disk_full": 507}


class _Connection(web.RequestHandler):
    key = ""  # the client's key hash
    by_key: dict[str, list[asyncio.Transport]]  # all connections of the server, oldest first

    def connection_made(self, transport: Any) -> None:
        """Registers the connection by client key, and aborts that client's oldest if it has too many."""
        self.key, self._own = protocol.peer_key(transport), transport
        same = self.by_key.setdefault(self.key, [])
        same.append(transport)
        if len(same) > CONNECTIONS_PER_CLIENT_MAX:
            same.pop(0).abort()  # the oldest connection may date from before the client slept
        super().connection_made(transport)

    def connection_lost(self, exc: BaseException | None) -> None:
        """Removes this connection from those that are counted for its peer's key."""
        if others := [other for other in self.by_key.pop(self.key, ()) if other is not self._own]:
            self.by_key[self.key] = others
        super().connection_lost(exc)


class ChunkServer:
    """Serves chunks over HTTP. `client_of` returns the node that has a public key, or "" if that node is not a
    client."""

    def __init__(self, store: ChunkStore, client_of: Callable[[str], Awaitable[str]], activity: Activity) -> None:
        self._store, self._client_of, self._activity = store, client_of, activity
        self._http = web.Server(self._handle)
        self._slots = asyncio.Semaphore(_AT_ONCE)
        self._requests: Count[str] = Count()
        self._by_key: dict[str, list[asyncio.Transport]] = {}

    @property
    def connections(self) -> int:
        return len(self._http.connections)

    async def close(self) -> None:
        self._http.pre_shutdown()
        await self._http.shutdown(_CLOSE_TIMEOUT_S)

    async def listen(self, listener: socket.socket, tls: ssl.SSLContext) -> TlsListener:
        """Returns a TLS listener on the socket, which refuses connections beyond the limit."""
        loop = asyncio.get_running_loop()

        def connection() -> asyncio.Protocol:
            """Returns the protocol for a new connection, which refuses it if there are too many."""
            if self.connections >= CONNECTIONS_MAX:
                return _Refused()
            made = _Connection(
                self._http,
                loop=loop,
                access_log=None,  # type: ignore[arg-type]
                auto_decompress=False,
                keepalive_timeout=_IDLE_S,
                read_bufsize=CHUNK_BYTES_MAX,
                max_line_size=1024,
                max_field_size=1024,
                max_headers=16,
            )
            made.by_key = self._by_key
            return made

        return TlsListener(listener, connection, tls)

    async def _handle(self, request: web.BaseRequest) -> web.StreamResponse:
        """Serves and counts one request, with errors as JSON responses; all but pings count as activity."""
        # The pings of an older node count as work, because each of them would start the process again.
        is_ping = (request.raw_path, request.headers.get("Host")) == (protocol.PING_TARGET, protocol.PING_HOST)
        try:
            with contextlib.nullcontext() if is_ping else self._activity:
                response = await self._admit(request)
        except CloudlessError as error:
            REQUESTS.labels(error.code).inc()
            response = web.Response(status=_STATUS.get(error.code, 503), body=protocol.encode_error(error))
            if isinstance(error, PermissionDenied):
                response.force_close()
            return response
        REQUESTS.labels("ok").inc()
        return response

    async def _admit(self, request: web.BaseRequest) -> web.StreamResponse:
        """Checks the client and its limit of requests, and then answers the request within the time limit."""
        connection: Any = request.protocol
        client = await self._client_of(connection.key)
        if not client:
            raise PermissionDenied("it does not know this node as a storage client", reason="UnknownClient")
        if self._requests[client] >= REQUESTS_PER_CLIENT_MAX:
            raise ResourceExhausted("this node has too many requests in progress there", reason="TooManyRequests")
        self._requests[client] += 1
        response = web.Response()
        try:
            async with asyncio.timeout(_REQUEST_TIMEOUT_S), self._slots:
                response.body = await self._answer(request)
                await response.prepare(request)
                await response.write_eof()
        except TimeoutError, ConnectionError, asyncio.IncompleteReadError:
            if request.transport is not None:
                request.transport.abort()
            raise Unavailable("the transfer did not finish", reason="TransferStalled") from None
        finally:
            self._requests[client] -= 1
            if not self._requests[client]:
                del self._requests[client]
        return response

    async def _answer(self, request: web.BaseRequest) -> bytes:
        """Performs a chunk request (get, put, confirm or ping), and returns the response body."""
        target = _TARGET.fullmatch(request.raw_path)
        name, action, ticket = target.groups() if target else (None, None, None)
        if request.method == "GET" and name:
            return await self._store.get(bytes.fromhex(name))
        if request.method == "GET" and action == "ping":
            return b""
        if request.method == "PUT" and name and ticket:
            await self._store.put(bytes.fromhex(name), await _body(request, CHUNK_BYTES_MAX), int(ticket))
            return b""
        if request.method == "POST" and action == "confirm" and ticket:
            names = protocol.split_names(await _body(request, protocol.CONFIRM_NAMES_MAX * protocol.NAME_BYTES))
            return b"".join(await self._store.confirm(names, int(ticket)))
        raise InvalidArgument("the request is not part of the chunk protocol", reason="UnknownRequest")


async def _body(request: web.BaseRequest, limit: int) -> bytes:
    """Reads the whole request body, and raises unless its Content-Length is within the limit."""
    size = request.content_length
    if size is None or size > limit:
        raise InvalidArgument(f"the request needs a Content-Length of at most {limit}", reason="BodyTooLarge")
    return await request.content.readexactly(size)


class _Refused(asyncio.Protocol):
    def connection_made(self, transport: Any) -> None:
        transport.abort()
