"""Answers pings at the chunk server's socket while the storage process is stopped.

A TLS session cannot move to another process, so connections are sorted before their handshake, by the server name.
"""

import asyncio
import contextlib
import socket
import ssl
from collections.abc import Callable
from typing import Final

from cloudless.agent.storage.holder import protocol
from cloudless.agent.storage.tls_listener import HANDSHAKE_TIMEOUT_S, TlsListener
from cloudless.aio.waiting import ready

CONNECTIONS_MAX: Final = 32  # a holder has four witnesses; these descriptors and buffers are the agent's
_IDLE_S: Final = 120.0
_HEAD_BYTES_MAX: Final = 2048
_TLS_HANDSHAKE: Final = b"\x16"  # the type of a ClientHello's record
_PING: Final = f"GET {protocol.PING_TARGET} ".encode()
_PONG: Final = b"HTTP/1.1 200 OK\r\nContent-Length: 0\r\n\r\n"
_PAUSE_S: Final = 0.1  # limits what one node can make the agent do


class PingListener(TlsListener):
    """Answers every member of the fabric. Calls `wanted` when a connection needs the storage process."""

    def __init__(self, listener: socket.socket, tls: ssl.SSLContext, wanted: Callable[[], None]) -> None:
        super().__init__(listener, self._connection, tls)
        self._wanted = wanted
        self._unread: list[socket.socket] = []
        self._answering: list[asyncio.StreamWriter] = []

    def hand_over(self) -> list[socket.socket]:
        """Closes the listener. Returns the connections that may be more than pings; the caller must close them."""
        unread, self._unread = self._unread, []
        copies = [connection.dup() for connection in unread]
        for connection in unread:
            self._pending.pop(connection, None)
        self.close()
        for task in self._handshakes:
            task.cancel()
        for writer in self._answering:
            writer.transport.abort()
        return copies

    def adopt(self, connection: socket.socket, client: str = "") -> None:
        """Takes over an accepted connection, and asks for the process if too many are pending."""
        self._unread.append(connection)
        self._pending[connection] = client
        self._handshakes.spawn(self._sort(connection)).add_done_callback(lambda _: self._forget(connection))
        if len(self._pending) >= CONNECTIONS_MAX:  # the process has higher limits
            self._want()

    async def _sort(self, connection: socket.socket) -> None:
        """Answers a new connection if its ClientHello names the ping host, and else asks for the storage process."""
        with contextlib.suppress(OSError):
            async with asyncio.timeout(HANDSHAKE_TIMEOUT_S):
                await ready(connection.fileno())
            hello = connection.recv(_HEAD_BYTES_MAX, socket.MSG_PEEK | socket.MSG_DONTWAIT)
            if protocol.PING_HOST.encode() in hello:
                self._unread.remove(connection)
                await self._shake_hands(connection.dup())
            elif hello.startswith(_TLS_HANDSHAKE):
                self._want()
                await asyncio.Event().wait()  # for `hand_over`

    def _want(self) -> None:
        """Stops accepting connections, and asks for the storage process."""
        self._accepting.cancel()  # further connections wait in the socket's queue
        self._wanted()

    def _forget(self, connection: socket.socket) -> None:
        """Removes the connection from the pending and unread ones, and closes it."""
        self._pending.pop(connection, None)
        if connection in self._unread:
            self._unread.remove(connection)
        connection.close()

    def _connection(self) -> asyncio.Protocol:
        return asyncio.StreamReaderProtocol(asyncio.StreamReader(_HEAD_BYTES_MAX), self._answer)

    async def _answer(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        """Answers pings on the connection until it is idle or sends anything else."""
        self._answering.append(writer)
        for oldest in self._answering[:-CONNECTIONS_MAX]:
            oldest.transport.abort()
        try:
            with contextlib.suppress(OSError, asyncio.IncompleteReadError, asyncio.LimitOverrunError):
                while True:
                    async with asyncio.timeout(_IDLE_S):
                        if not (await reader.readuntil(b"\r\n\r\n")).startswith(_PING):
                            return
                        writer.write(_PONG)
                        await writer.drain()
                    await asyncio.sleep(_PAUSE_S)
        finally:
            self._answering.remove(writer)
            writer.transport.abort()
