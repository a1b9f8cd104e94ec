"""Accepts connections and verifies clients by TLS, one per event loop iteration.

Verifying a client blocks the event loop for about a millisecond, and thousands reconnect at once after a coordinator
outage. Verifying all of them in one iteration would delay heartbeats enough to trigger a leader election.
"""

import asyncio
import socket
import ssl
from collections import deque
from collections.abc import Callable
from typing import Final

import structlog

from cloudless.identity.tls import failure_reason

log = structlog.get_logger(__name__)

_ACCEPTED_PER_TURN: Final = 64
# About two seconds of handshakes. With a longer queue, a client would time out just after its handshake was computed.
_WAITING_MAX: Final = 512
_HANDSHAKE_TIMEOUT_S: Final = 10.0  # timeout for a client's first byte, and again for its handshake
_PAUSE_S: Final = 1.0  # pause after accept fails, as when file descriptors run out


class Listener:
    """Accepts on a bound socket, which it then owns. `tls`: None for plaintext."""

    def __init__(
        self, bound: socket.socket, tls: ssl.SSLContext | None, connect: Callable[[], asyncio.BaseProtocol]
    ) -> None:
        """Makes the bound socket non-blocking, and starts accepting connections on it."""
        self._loop = asyncio.get_running_loop()
        self._bound = bound
        self._tls = tls
        self._connect = connect
        self._idle: dict[socket.socket, asyncio.TimerHandle] = {}
        self._queued: deque[socket.socket] = deque()
        self._handshakes: set[asyncio.Task[None]] = set()
        self._pause: asyncio.TimerHandle | None = None
        bound.setblocking(False)
        self._listen()

    def close(self) -> None:
        """Closes the socket and all connections that are not verified yet. Safe to call twice."""
        if self._pause is not None:
            self._pause.cancel()
        if self._bound.fileno() >= 0:
            self._loop.remove_reader(self._bound)
        self._bound.close()
        for client in list(self._idle):
            self._drop_idle(client)
        while self._queued:
            self._queued.popleft().close()
        for task in self._handshakes:
            task.cancel()

    def _listen(self) -> None:
        """Starts, or resumes, accepting connections on the bound socket."""
        self._loop.add_reader(self._bound, self._accept)

    def _accept(self) -> None:
        """Accepts a batch of connections, and waits for the first bytes of each with a timeout."""
        for _ in range(_ACCEPTED_PER_TURN):
            try:
                client, _ = self._bound.accept()
            except BlockingIOError, InterruptedError, ConnectionAbortedError:
                return
            except OSError as error:
                log.warning("rpc.cannot_accept", error=str(error), again_in_s=_PAUSE_S)
                self._loop.remove_reader(self._bound)
                self._pause = self._loop.call_later(_PAUSE_S, self._listen)
                return
            client.setblocking(False)
            client.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            self._idle[client] = self._loop.call_later(_HANDSHAKE_TIMEOUT_S, self._drop_idle, client)
            self._loop.add_reader(client, self._on_readable, client)

    def _drop_idle(self, client: socket.socket) -> None:
        """Closes an idle client's socket, and removes its timer and its reader."""
        self._idle.pop(client).cancel()
        self._loop.remove_reader(client)
        client.close()

    def _on_readable(self, client: socket.socket) -> None:
        """Queues the client for its handshake, or closes it if the queue is full."""
        self._idle.pop(client).cancel()
        self._loop.remove_reader(client)
        if len(self._queued) >= _WAITING_MAX:
            client.close()
            return
        self._queued.append(client)
        if len(self._queued) == 1:
            self._loop.call_soon(self._start_handshake)

    def _start_handshake(self) -> None:
        """Starts the handshake of the next queued client, and schedules the one after it."""
        if not self._queued:  # closed meanwhile
            return
        task = self._loop.create_task(self._handshake(self._queued.popleft()))
        self._handshakes.add(task)
        task.add_done_callback(self._handshakes.discard)
        if self._queued:
            self._loop.call_soon(self._start_handshake)

    async def _handshake(self, client: socket.socket) -> None:
        """Connects the client to a new protocol, after any TLS handshake; a failure is only logged."""
        timeout_s = None if self._tls is None else _HANDSHAKE_TIMEOUT_S
        try:
            await self._loop.connect_accepted_socket(
                self._connect, client, ssl=self._tls, ssl_handshake_timeout=timeout_s
            )
        except OSError as error:
            log.debug("rpc.stranger", reason=failure_reason(error))
