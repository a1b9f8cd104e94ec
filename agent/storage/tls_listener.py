"""Accepts TLS connections, with a limit on unfinished handshakes.

`loop.create_server` has no such limit, and notifies a protocol only after the handshake. So any client could use up the
file descriptors of the process.
"""

import asyncio
import contextlib
import socket
import ssl
from collections import Counter
from collections.abc import Callable
from typing import Final

from cloudless.aio.tasks import TaskSet
from cloudless.aio.waiting import accept

HANDSHAKES_MAX: Final = 512
HANDSHAKE_TIMEOUT_S: Final = 20.0
_ACCEPT_RETRY_S: Final = 0.05


class TlsListener:
    """Accepts TLS connections on `listener`, a listening socket that it owns. Create it in the running loop."""

    def __init__(self, listener: socket.socket, protocol: Callable[[], asyncio.Protocol], tls: ssl.SSLContext) -> None:
        """Starts accepting connections on the listener, which is closed when accepting ends."""
        self._protocol, self._tls = protocol, tls
        self._pending: dict[socket.socket, str] = {}  # client addresses, oldest connection first
        self._handshakes = TaskSet()
        listener.setblocking(False)
        self._accepting = asyncio.create_task(self._accept(listener))
        self._accepting.add_done_callback(lambda _: listener.close())

    def close(self) -> None:
        """Stops accepting, and drops unfinished handshakes. Established connections stay open."""
        self._accepting.cancel()
        for connection in list(self._pending):
            self._drop(connection)

    @property
    def busy(self) -> bool:
        return bool(self._pending)

    def adopt(self, connection: socket.socket, client: str = "") -> None:
        """Takes ownership of an accepted connection from which nothing was read."""
        if len(self._pending) >= HANDSHAKES_MAX:
            [(greediest, _)] = Counter(self._pending.values()).most_common(1)
            self._drop(next(pending for pending, address in self._pending.items() if address == greediest))
        self._pending[connection] = client
        self._handshakes.spawn(self._shake_hands(connection))

    async def _accept(self, listener: socket.socket) -> None:
        """Accepts connections forever and starts their handshakes, pausing after an error."""
        while True:
            try:
                connection, address = await accept(listener)
            except OSError:  # no descriptor is free, or the client has given up
                await asyncio.sleep(_ACCEPT_RETRY_S)
                continue
            self.adopt(connection, address[0])

    async def _shake_hands(self, connection: socket.socket) -> None:
        """Completes the TLS handshake and attaches the protocol, ignoring failures, and frees the slot."""
        try:
            with contextlib.suppress(OSError):  # the transport has closed the socket
                connection.setblocking(False)
                await asyncio.get_running_loop().connect_accepted_socket(
                    self._protocol, connection, ssl=self._tls, ssl_handshake_timeout=HANDSHAKE_TIMEOUT_S
                )
        finally:
            self._pending.pop(connection, None)

    def _drop(self, connection: socket.socket) -> None:
        """Drops a pending connection, which fails its handshake."""
        del self._pending[connection]
        with contextlib.suppress(OSError):
            connection.shutdown(socket.SHUT_RDWR)
