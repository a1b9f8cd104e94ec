"""A link is one TLS connection that carries many channels of messages. Either end may open a channel.

A worker cannot connect to its caller, and a node forwards only 128 connections, so all of a worker's traffic shares the
one that the caller has opened. Messages travel in parts, so that a heartbeat does not wait for a large result. A link
always reads on; Dask itself limits how much it requests at a time.
"""

from __future__ import annotations

import asyncio
import contextlib
import itertools
import struct
from collections.abc import Callable
from typing import Final

PART_BYTES: Final = 128 * 2**10
_HEADER: Final = struct.Struct("!IBI")  # the channel, the kind, and the length of what follows
_OPEN, _PART, _LAST_PART, _CLOSE = range(4)


class Channel:
    """Carries messages over a link. One task at a time may send, and one may receive. Both raise ConnectionError once
    the channel is closed."""

    def __init__(self, link: Link, number: int) -> None:
        self._link, self._number = link, number
        self._messages: asyncio.Queue[bytearray | None] = asyncio.Queue()
        self._partial = bytearray()
        self.is_closed = False

    async def send(self, message: bytes | bytearray) -> None:
        """Sends the message in parts, and closes the channel if that fails or is cancelled."""
        view = memoryview(message)
        try:
            for start in range(0, max(1, len(view)), PART_BYTES):
                if self.is_closed:
                    raise ConnectionError("the channel is closed")
                kind = _PART if start + PART_BYTES < len(view) else _LAST_PART
                self._link.write(self._number, kind, view[start : start + PART_BYTES])
                await self._link.writer.drain()
        except BaseException:  # the peer may have half of the message
            self.close()
            raise

    async def receive(self) -> bytearray:
        """Returns the next message, also one that came before the channel was closed."""
        if (message := await self._messages.get()) is None:
            self._messages.put_nowait(None)
            raise ConnectionError("the channel is closed")
        return message

    def close(self) -> None:
        """Closes the channel once, wakes its reader, and tells the peer."""
        if not self.is_closed:
            self.is_closed = True
            self._messages.put_nowait(None)
            del self._link.channels[self._number]
            self._link.write(self._number, _CLOSE)

    def add(self, part: bytes, *, is_last: bool) -> None:
        """Appends a received part, and queues the message once it is complete."""
        self._partial += part
        if is_last:
            self._messages.put_nowait(self._partial)
            self._partial = bytearray()


class Link:
    """Multiplexes channels over one connection. Event loop only. `on_open` gets each channel that the peer opens, with
    its destination."""

    def __init__(
        self,
        reader: asyncio.StreamReader,
        writer: asyncio.StreamWriter,
        *,
        is_dialer: bool,
        on_open: Callable[[Channel, str], object],
    ) -> None:
        self._reader, self.writer, self._on_open = reader, writer, on_open
        self._numbers = itertools.count(int(is_dialer), 2)  # so that the two ends never choose the same
        self.channels: dict[int, Channel] = {}
        self._is_closed = False

    def open(self, destination: str) -> Channel:
        """Opens a channel without waiting. The peer closes it if it cannot reach the destination."""
        number = next(self._numbers)
        channel = self.channels[number] = Channel(self, number)
        self.write(number, _OPEN, destination.encode())
        if self._is_closed:
            channel.close()
        return channel

    def write(self, number: int, kind: int, data: bytes | memoryview = b"") -> None:
        """Writes one frame for a channel, unless the link is closed."""
        if not (self._is_closed or self.writer.is_closing()):
            self.writer.write(_HEADER.pack(number, kind, len(data)) + data)

    async def run(self, *, silence_s_max: float | None = None) -> None:
        """Reads until the connection ends or the peer is silent for too long, and then closes all channels."""
        try:
            with contextlib.suppress(OSError, EOFError):
                while True:
                    async with asyncio.timeout(silence_s_max):
                        number, kind, length = _HEADER.unpack(await self._reader.readexactly(_HEADER.size))
                        data = await self._reader.readexactly(length)
                    self._take(number, kind, data)
        finally:
            self.close()

    def _take(self, number: int, kind: int, data: bytes) -> None:
        """Handles one received frame, which opens a channel, closes it, or carries a part of a message."""
        if kind == _OPEN:
            self.channels[number] = Channel(self, number)
            self._on_open(self.channels[number], data.decode())
        elif (channel := self.channels.get(number)) is None:
            return
        elif kind == _CLOSE:
            channel.close()
        else:
            channel.add(data, is_last=kind == _LAST_PART)

    def close(self) -> None:
        """Aborts the connection without flushing it, and closes all of its channels."""
        self._is_closed = True
        self.writer.transport.abort()
        for channel in list(self.channels.values()):
            channel.close()


async def relay(first: Channel, second: Channel) -> None:
    """Passes messages in both directions until either channel is closed."""

    async def forward(source: Channel, destination: Channel) -> None:
        """Forwards messages in one direction until either channel fails, and then closes both."""
        with contextlib.suppress(OSError), contextlib.closing(source), contextlib.closing(destination):
            while True:
                await destination.send(await source.receive())

    await asyncio.gather(forward(first, second), forward(second, first))
