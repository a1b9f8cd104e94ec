"""An HTTP/2 connection to a test's server on loopback, for requests that a gRPC client would never leave unfinished."""

from __future__ import annotations

import asyncio
import contextlib
import socket
import ssl
from collections import Counter
from collections.abc import Callable
from typing import Final, Self

from cloudless.testing.network import http2_client as client

_FRAME_BYTES: Final = 16384
_RECEIVE_BUFFER_BYTES: Final = 65536  # fixed, so that an unread response stays in the server's buffer


class RawClient:
    """Acknowledges settings and pings, so the server sees a live peer. Its waits raise ConnectionError once the
    connection is lost."""

    def __init__(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        self.received_bytes: Counter[int] = Counter()  # of DATA, by stream
        self.trailers: dict[int, bytes] = {}  # the encoded block that ended each stream; empty for a reset
        self._reader, self._writer = reader, writer
        self._windows = client.Windows()
        self._pongs = 0
        self._lost = False
        self._changed, self._resumed = asyncio.Event(), asyncio.Event()
        self._resumed.set()
        self.send(client.PREFACE + client.frame(client.SETTINGS))
        self._task = asyncio.create_task(self._read())

    @classmethod
    async def connect(cls, port: int, tls: ssl.SSLContext | None = None) -> Self:
        connection = socket.socket()
        connection.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, _RECEIVE_BUFFER_BYTES)
        connection.connect(("127.0.0.1", port))
        name = None if tls is None else "localhost"
        return cls(*await asyncio.open_connection(sock=connection, ssl=tls, server_hostname=name))

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(self, *_: object) -> None:
        self._writer.transport.abort()
        self._task.cancel()
        await asyncio.wait([self._task])

    def send(self, data: bytes) -> None:
        self._writer.write(data)

    async def send_data(self, stream: int, data: bytes) -> None:
        """Sends as flow control allows, until the server ends the stream. Leaves the stream open."""
        for at in range(0, len(data), _FRAME_BYTES):
            await self._send_frame(stream, data[at : at + _FRAME_BYTES])

    async def _send_frame(self, stream: int, payload: bytes) -> None:
        await self._until(lambda: stream in self.trailers or self._windows.spend(stream, len(payload)))
        if stream not in self.trailers:
            self.send(client.frame(client.DATA, 0, stream, payload))

    def pause(self) -> None:
        """Stops reading after the next frame."""
        self._resumed.clear()

    def resume(self) -> None:
        self._resumed.set()

    async def round_trip(self) -> None:
        """A change of no setting, which the server acknowledges. Unlike pings, these are not rate limited."""
        await self._until(lambda: self._pongs > 0)  # the first settings
        before = self._pongs
        self.send(client.frame(client.SETTINGS))
        await self._until(lambda: self._pongs > before)

    async def ended(self, stream: int) -> bytes:
        """Waits for the end of a stream and returns its entry in `trailers`."""
        await self._until(lambda: stream in self.trailers)
        return self.trailers[stream]

    async def _until(self, condition: Callable[[], bool]) -> None:
        while not condition():
            if self._lost:
                raise ConnectionError("the server closed or reset the connection")
            self._changed.clear()
            await self._changed.wait()

    async def _read(self) -> None:
        with contextlib.suppress(OSError, asyncio.IncompleteReadError):
            while True:
                await self._resumed.wait()
                header = await self._reader.readexactly(9)
                data = header + await self._reader.readexactly(int.from_bytes(header[:3], "big"))
                self._windows.read(data)
                self._handle(next(client.frames(data)))
                self._changed.set()
        self._lost = True
        self._changed.set()

    def _handle(self, frame: client.Frame) -> None:
        if frame.kind in (client.SETTINGS, client.PING) and not frame.flags & client.ACK:
            self.send(client.frame(frame.kind, client.ACK, 0, frame.payload if frame.kind == client.PING else b""))
        elif frame.kind == client.SETTINGS:
            self._pongs += 1
        elif frame.kind == client.DATA:
            self.received_bytes[frame.stream] += len(frame.payload)
        elif frame.kind == client.HEADERS and frame.flags & client.END_STREAM:
            self.trailers[frame.stream] = frame.payload
        elif frame.kind == client.RST_STREAM:
            self.trailers.setdefault(frame.stream, b"")
