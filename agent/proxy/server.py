"""Implements the proxy server: listens on the loopback, authenticates this node's replicas, and relays their
connections."""

import asyncio
import contextlib
import socket
from collections import Counter as Count
from collections.abc import Callable, Mapping
from pathlib import Path
from typing import Final

import structlog
from prometheus_client import Counter, Gauge

from cloudless.agent.core.routing.proxy_routing import ServiceRouter
from cloudless.agent.network.sleep.gate import Gate
from cloudless.agent.proxy import protocol
from cloudless.agent.proxy.credentials import ProxyCredentials
from cloudless.agent.proxy.dialer import Connection, Dialer
from cloudless.agent.runtime.variables import HTTP_PROXY, SOCKS_PROXY
from cloudless.agent.state.descriptors import Descriptors
from cloudless.aio.tasks import cancel_all
from cloudless.errors import CloudlessError, FailedPrecondition, ResourceExhausted

log = structlog.get_logger(__name__)
OPEN = Gauge("cloudless_proxy_connections", "Open replica connections through this node's proxy.")
ASKED = Counter("cloudless_proxy_requests_total", "Replica requests to this node's proxy, by result.", ["result"])

ADDRESS: Final = "127.0.0.1"
PER_REPLICA_MAX: Final = 256
_UNAUTHENTICATED_MAX: Final = 128  # connections that have not authenticated yet
_REQUEST_TIMEOUT_S: Final = 10.0
_DRAIN_TIMEOUT_S: Final = 2.0
_BACKLOG: Final = 256


class ServiceProxy:
    """Serves the proxy. Call `open` before any replica starts; connections queue until `serve`. Event loop only."""

    def __init__(self, path: Path) -> None:
        """Creates the proxy. `path` is the file that stores the key and the port."""
        self._credentials = ProxyCredentials(path)
        self._listening: socket.socket | None = None
        self._tasks: set[asyncio.Task[None]] = set()
        self._unauthenticated = 0
        self._open: Count[str] = Count()  # connections by replica
        self._turns: Count[tuple[tuple[str, str], int]] = Count()  # by service and port

    def open(self, descriptors: Descriptors | None = None) -> None:
        """Opens the listener, on the port that replicas were given. Raises FailedPrecondition (`NoLoopback`).

        If that port is in use, another is chosen, and running replicas lose access to the proxy.
        """
        self._credentials.load()
        self._listening = self._listen() if descriptors is None else descriptors.socket("proxy", "", self._listen)
        self._credentials.keep(self._listening.getsockname()[1])

    def _listen(self) -> socket.socket:
        """Returns a listening socket on the saved port, or on a free one if that is taken."""
        try:
            return socket.create_server((ADDRESS, self._credentials.port), backlog=_BACKLOG)
        except OSError as error:
            log.warning("proxy.port_taken", port=self._credentials.port, cause=error.strerror)
            try:
                return socket.create_server((ADDRESS, 0), backlog=_BACKLOG)
            except OSError as without:
                raise FailedPrecondition(f"cannot listen on {ADDRESS}: {without}", reason="NoLoopback") from None

    def environment(self, replica_id: str) -> Mapping[str, str]:
        """Returns the replica's HTTP and SOCKS proxy variables, which include its password."""
        place = f"{replica_id}:{self._credentials.password(replica_id)}@{ADDRESS}:{self._credentials.port}"
        return {HTTP_PROXY: f"http://{place}", SOCKS_PROXY: f"socks5h://{place}"}

    async def serve(
        self, *, home: Callable[[str], str], reach: ServiceRouter, dialer: Dialer, gate: Gate | None = None
    ) -> None:
        """Accepts and relays connections until cancelled.

        `home` returns the namespace of a replica of this node, and "" for others. `gate` makes connections to sleeping
        services wait.
        """
        assert self._listening is not None
        self._home, self._reach, self._dialer, self._gate = home, reach, dialer, gate
        server = await asyncio.start_server(self._connection, sock=self._listening, limit=protocol.HEAD_BYTES_MAX)
        try:
            await asyncio.Event().wait()
        finally:
            server.close()
            await cancel_all(self._tasks)

    def close(self) -> None:
        """Closes the listening socket, without ending the open connections."""
        if self._listening is not None:
            self._listening.close()

    async def _connection(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        """Serves one client connection as a tracked task, and closes or aborts it afterwards."""
        task = asyncio.current_task()
        assert task is not None
        self._tasks.add(task)
        try:
            await self._handle(reader, writer)
            writer.close()
        except OSError, EOFError, TimeoutError, CloudlessError:
            return  # the client disconnected, or was cut off
        finally:
            self._tasks.discard(task)
            if not writer.is_closing():
                writer.transport.abort()

    async def _handle(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        """Reads a proxy request, dials its target, and relays both ways, or sends a refusal."""
        request = await self._request(reader, writer)
        if request is None:
            return
        self._open[request.caller] += 1
        try:
            with OPEN.track_inprogress():
                try:
                    upstream = await self._dial(request)
                except CloudlessError as error:
                    ASKED.labels(error.reason).inc()
                    await _refuse(reader, writer, request.refused(error))
                    return
                ASKED.labels("connected").inc()
                try:
                    writer.write(request.accepted)
                    await upstream.join(reader, writer, request.first)
                finally:
                    await upstream.close()
        finally:
            self._open[request.caller] -= 1
            if not self._open[request.caller]:
                del self._open[request.caller]

    async def _request(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> protocol.Request | None:
        """Reads and authenticates a request, or refuses it and returns None."""
        if self._unauthenticated >= _UNAUTHENTICATED_MAX:
            writer.transport.abort()
            return None
        self._unauthenticated += 1
        try:
            async with asyncio.timeout(_REQUEST_TIMEOUT_S):
                return await protocol.listen(reader, writer, self._admits)
        except protocol.Refused as refused:
            ASKED.labels("refused").inc()
            await _refuse(reader, writer, refused.answer)
            return None
        finally:
            self._unauthenticated -= 1

    def _admits(self, replica_id: str, password: str) -> bool:
        """Returns whether the password is the replica's, and the replica is known on this node."""
        return self._credentials.fits(replica_id, password) and bool(self._home(replica_id))

    async def _dial(self, request: protocol.Request) -> Connection:
        """Connects upstream, after checking the caller's connection limit and waiting for a sleeping service."""
        if self._open[request.caller] > PER_REPLICA_MAX:
            raise ResourceExhausted(
                f"{request.caller} is at its limit of {PER_REPLICA_MAX} connections through the proxy",
                reason="TooManyConnections",
            )
        namespace = self._home(request.caller)
        if self._gate is not None and self._gate.services and (key := self._reach.sleeping(namespace, request.host)):
            await self._gate.wait(key, request.port, lambda _: self._is_settled(namespace, request))
        return await self._connect(namespace, request)

    async def _is_settled(self, namespace: str, request: protocol.Request) -> bool:
        """Returns whether a waking service accepts the connection, or waiting would not help."""
        try:
            await (await self._connect(namespace, request)).close()
        except CloudlessError as error:
            return error.reason in ("PortMissing", "NetworkPolicyDenied")
        return True

    async def _connect(self, namespace: str, request: protocol.Request) -> Connection:
        """Connects to an endpoint of the service, sticky or round robin, or else to an external host."""
        ways = self._reach.find(namespace, request.host, request.port)
        if ways is None:
            return await self._dialer.outside(self._reach.outside(namespace, request.host), request.port)
        if ways.sticky:
            return await self._dialer.to_service(namespace, ways.for_client(request.caller))
        turn = (ways.service, request.port)
        self._turns[turn] += 1
        return await self._dialer.to_service(namespace, ways.beginning_with(self._turns[turn] - 1))


async def _refuse(reader: asyncio.StreamReader, writer: asyncio.StreamWriter, answer: bytes) -> None:
    """Sends the response, then drains the input: closing with unread data would reset the connection and lose the
    response."""
    writer.write(answer)
    writer.write_eof()
    with contextlib.suppress(TimeoutError):
        async with asyncio.timeout(_DRAIN_TIMEOUT_S):
            while await reader.read(protocol.HEAD_BYTES_MAX):
                pass
