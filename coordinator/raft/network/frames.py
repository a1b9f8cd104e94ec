"""Frames the messages on a TLS connection between two members: a length (4 bytes, big-endian), then the message.

Writes from one event loop iteration are sent together. Nothing blocks: data is buffered until the peer accepts it.
"""

import asyncio
import ssl
import struct
from collections import deque
from collections.abc import Callable
from typing import Any, Final, cast

HELLO_BYTES_MAX: Final = 4_096  # a small limit, because a peer is unauthenticated until its hello is read
WRITE_BYTES: Final = 256 * 1024  # bytes passed to TLS per write
_LENGTH: Final = struct.Struct(">I")
_LENGTH_BYTES: Final = _LENGTH.size


class FrameError(Exception):
    """The received bytes are not a valid frame."""


class FrameConnection(asyncio.Protocol):
    """Sends and receives frames on one connection. `frame_bytes_max` limits incoming frames, and may be raised later.
    `on_frame` receives every frame; while it is None, frames are buffered for `first_frame`. An exception from
    `on_frame` closes the connection.

    `on_closed` is called once, with the cause, or with None if either side closed the connection gracefully.
    """

    def __init__(self, on_closed: Callable[[BaseException | None], None]) -> None:
        self.frame_bytes_max = HELLO_BYTES_MAX
        self.on_frame: Callable[[bytes], None] | None = None
        self.closed = False
        self._on_closed = on_closed
        self._loop = asyncio.get_running_loop()
        self._transport: asyncio.Transport | None = None
        self._cause: BaseException | None = None
        self._received = bytearray()
        self._first: asyncio.Future[bytes] | None = None
        self._ended: asyncio.Future[None] = self._loop.create_future()
        self._out: deque[bytes] = deque()
        self._out_bytes = 0
        self._flush_due = False
        self._paused = False
        self._finishing = False

    @property
    def secured(self) -> bool:
        """Returns whether the TLS handshake is over."""
        return self._transport is not None

    @property
    def peer_certificate_der(self) -> bytes:
        """Returns the peer's certificate, or b"" until the TLS handshake completes."""
        tls = self._transport.get_extra_info("ssl_object") if self._transport else None
        return (tls.getpeercert(binary_form=True) if isinstance(tls, ssl.SSLObject) else None) or b""

    @property
    def socket(self) -> Any:
        """Returns the socket, for setting options; None until the handshake completes."""
        return self._transport.get_extra_info("socket") if self._transport else None

    @property
    def backlog_bytes(self) -> int:
        """Returns the bytes buffered here and in TLS, excluding the kernel's buffer."""
        # a closing asyncio transport has no buffer to query
        if self._transport is None or self._transport.is_closing():
            return self._out_bytes
        return self._out_bytes + self._transport.get_write_buffer_size()

    def send(self, message: bytes) -> None:
        """Queues a message as a frame, without blocking. Does nothing if the connection is closed or closing."""
        if self.closed or self._finishing:
            return
        size = len(message)
        self._out += (_LENGTH.pack(size), message)
        self._out_bytes += _LENGTH_BYTES + size
        if not self._flush_due and not self._paused:
            self._flush_due = True
            self._loop.call_soon(self._flush_soon)

    def flush(self) -> None:
        """Passes buffered messages to TLS now instead of at the end of the loop iteration."""
        if self._out:
            self._flush()

    async def first_frame(self) -> bytes:
        """Returns the next frame; only valid before `listen`. Raises FrameError, ConnectionError, OSError."""
        self._first = self._loop.create_future()
        self._parse()
        if self.closed and not self._first.done():
            self._first.set_exception(self._cause or ConnectionResetError("closed"))
        try:
            frame = await self._first
        finally:
            self._first = None
        if self._finishing:
            raise self._cause or ConnectionResetError("the connection was closed")
        return frame

    def listen(self, on_frame: Callable[[bytes], None], *, frame_bytes_max: int) -> None:
        """Delivers the buffered frames, and all later ones, to `on_frame`."""
        self.on_frame, self.frame_bytes_max = on_frame, frame_bytes_max
        self._parse()

    def abort(self, cause: BaseException | None = None) -> None:
        """Closes the connection immediately. `on_closed` is called later."""
        self._cause = self._cause or cause
        self._finishing = True
        self._clear()
        if self._transport is not None:
            self._transport.abort()

    async def finish(self, *, timeout_s: float) -> None:
        """Flushes the buffer, then closes. Aborts after `timeout_s`."""
        if self._transport is None or self.closed:
            return
        self._finishing = True
        try:
            async with asyncio.timeout(timeout_s):
                self._flush()
                await asyncio.shield(self._ended)
        except TimeoutError:
            self.abort()
            await self._ended

    async def wait_closed(self) -> None:
        """Waits until the connection has closed. Returns at once if it was never established."""
        if self._transport is not None:
            await self._ended

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        # Not every loop's transports derive from asyncio's.
        self._transport = typed = cast(asyncio.Transport, transport)
        typed.set_write_buffer_limits(high=WRITE_BYTES)
        if self._finishing:  # aborted during the handshake
            typed.abort()

    def data_received(self, data: bytes) -> None:
        """Delivers the complete frames and buffers the rest; aborts on excess data before the handshake."""
        if self._finishing:
            return
        if self._received or self.on_frame is None:
            self._received += data
            self._parse()
            if self.on_frame is None and len(self._received) > _LENGTH_BYTES + self.frame_bytes_max:
                self.abort(FrameError("the peer sent more than one frame before the handshake finished"))
            return
        used = self._frames(data)
        if used < len(data):
            self._received += data[used:]

    def connection_lost(self, exc: BaseException | None) -> None:
        """Drops the buffers, fails a wait for the first frame, and calls the close callback with the cause."""
        self.closed = True
        cause = self._cause or exc
        self._clear()
        self._received.clear()
        if self._first is not None and not self._first.done():
            self._first.set_exception(cause or ConnectionResetError("the connection was closed"))
        if not self._ended.done():
            self._ended.set_result(None)
        # Break the reference cycle with the owner. The cycle would keep both objects and the TLS buffers alive until a
        # full garbage collection, which a coordinator rarely runs.
        on_closed, self._on_closed, self.on_frame = self._on_closed, _nothing, None
        on_closed(cause)

    def pause_writing(self) -> None:
        self._paused = True

    def resume_writing(self) -> None:
        self._paused = False
        self._flush()

    def _parse(self) -> None:
        """Delivers the complete frames in the receive buffer, and removes them from it."""
        received = self._received
        if not received or self._finishing:
            return
        with memoryview(received) as view:
            used = self._frames(view)
        if used:
            del received[:used]

    def _frames(self, data: bytes | memoryview) -> int:
        """Delivers the complete frames at the start of `data`. Returns the number of bytes consumed."""
        at, end = 0, len(data)
        while end - at >= _LENGTH_BYTES and not self._finishing:
            start = at + _LENGTH_BYTES
            (length,) = _LENGTH.unpack_from(data, at)
            if length > self.frame_bytes_max:
                self.abort(FrameError(f"a frame of {length} bytes, more than {self.frame_bytes_max}"))
                break
            if end - start < length:
                break
            if self.on_frame is None:
                if self._first is None or self._first.done():
                    break
                self._first.set_result(bytes(data[start : start + length]))
            else:
                try:
                    self.on_frame(bytes(data[start : start + length]))
                except ValueError as error:
                    self.abort(FrameError(str(error)))
            at = start + length
        return at

    def _flush_soon(self) -> None:
        """Runs a scheduled flush now, if there is output or the connection is finishing."""
        self._flush_due = False
        if self._out or self._finishing:
            self._flush()

    def _flush(self) -> None:
        """Writes queued output until the transport pauses, and closes a finishing connection once drained."""
        transport, out = self._transport, self._out
        if transport is None or self.closed:
            return
        while out and not self._paused:
            if self._out_bytes <= WRITE_BYTES:
                piece = b"".join(out)
                out.clear()
            else:
                some, size = [], 0
                while out and size < WRITE_BYTES:
                    size += len(out[0])
                    some.append(out.popleft())
                piece = b"".join(some)
            self._out_bytes -= len(piece)
            transport.write(piece)
        if self._finishing and not out:
            transport.close()

    def _clear(self) -> None:
        """Discards the queued output."""
        self._out.clear()
        self._out_bytes = 0


def _nothing(cause: BaseException | None) -> None:
    pass
