"""Bounds what a connection without a client certificate can cost, until one of its calls has a valid token."""

import asyncio
from collections.abc import Callable
from typing import Final, cast

from cloudless.coordinator.rpc.connections.sources import peer_name, source_of

type ProtocolFactory = Callable[[], asyncio.Protocol]

BYTES_MAX: Final = 64 * 1024  # reading pauses after this many bytes
PAUSED_S: Final = 5.0  # enough to verify the token in the headers that were read
LIFETIME_S: Final = 30.0
GOODBYE_S: Final = 10.0  # a protocol's `leave` method, if any, is called this long before LIFETIME_S ends
CONNECTIONS_MAX: Final = 512
CONNECTIONS_PER_SOURCE_MAX: Final = 128
_READ_BYTES: Final = 256 * 1024


class Probation:
    """Tracks the unauthenticated connections of one server. At a limit the oldest connection is closed, not the newest,
    so idle connections cannot keep a valid client out. A protocol with limits of its own has an `admitted` method."""

    def __init__(self) -> None:
        self._waiting: dict[str, _Guard] = {}  # by peer, oldest first
        # All connections read into this buffer in turn. Otherwise each read of TLS allocates one of its size.
        self.read_buffer = memoryview(bytearray(_READ_BYTES))

    def guard(
        self, protocol: ProtocolFactory, without_h2: ProtocolFactory | None = None
    ) -> Callable[[], asyncio.BufferedProtocol]:
        """Wraps the protocol factory of a TLS listener. `without_h2` serves clients that did not negotiate HTTP/2."""
        return lambda: _Guard(self, protocol(), without_h2)

    def admit(self, peer: str) -> None:
        """Lifts the limits of this peer's connection."""
        if (guard := self._waiting.pop(peer, None)) is not None:
            guard.admit()

    def enter(self, guard: _Guard) -> None:
        """Registers a new unauthenticated connection, and closes an older one if a limit is reached."""
        same_source = [other for other in self._waiting.values() if other.source == guard.source]
        if guard.peer in self._waiting:  # the same client port, connected to another listener
            self._waiting[guard.peer].close()
        elif len(same_source) >= CONNECTIONS_PER_SOURCE_MAX:
            same_source[0].close()
        elif len(self._waiting) >= CONNECTIONS_MAX:
            next(iter(self._waiting.values())).close()
        self._waiting[guard.peer] = guard

    def forget(self, guard: _Guard) -> None:
        """Removes the guard from the connections on probation."""
        if self._waiting.get(guard.peer) is guard:
            del self._waiting[guard.peer]


class _Guard(asyncio.BufferedProtocol):
    def __init__(self, probation: Probation, inner: asyncio.Protocol, without_h2: ProtocolFactory | None) -> None:
        self._without_h2 = without_h2
        self._probation = probation
        self._inner = inner
        self._transport: asyncio.Transport
        self._left_bytes: int | None = None  # None: no limit
        self._held = b""
        self._timers: list[asyncio.TimerHandle] = []
        self.peer = self.source = ""

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        """Starts the inner protocol, and puts a TLS connection without a certificate on probation."""
        self._transport = cast(asyncio.Transport, transport)
        tls = transport.get_extra_info("ssl_object")
        if tls is not None and self._without_h2 is not None and tls.selected_alpn_protocol() != "h2":
            self._inner = self._without_h2()
        if tls is not None and not tls.getpeercert(binary_form=True):
            self.peer = peer_name(transport.get_extra_info("peername"))
            self.source = source_of(self.peer)
            self._left_bytes = BYTES_MAX
            self._after(LIFETIME_S, self.close)
            if leave := getattr(self._inner, "leave", None):
                self._after(LIFETIME_S - GOODBYE_S, leave)
            self._probation.enter(self)
        self._inner.connection_made(transport)

    def get_buffer(self, sizehint: int) -> memoryview:
        return self._probation.read_buffer

    def buffer_updated(self, nbytes: int) -> None:
        """Passes received bytes on, and holds those beyond the probation limit with reading paused."""
        data = self._probation.read_buffer[:nbytes].tobytes()
        if self._left_bytes is None:
            self._inner.data_received(data)
            return
        data, excess = data[: self._left_bytes], data[self._left_bytes :]
        self._left_bytes -= len(data)
        if excess:
            if not self._held:
                self._after(PAUSED_S, self.close)
            self._held += excess
            self._transport.pause_reading()
        if data:
            self._inner.data_received(data)

    def admit(self) -> None:
        """Ends probation: cancels the timers, lifts the byte limit and delivers the held data."""
        self._cancel_timers()
        held, self._held, self._left_bytes = self._held, b"", None
        if admitted := getattr(self._inner, "admitted", None):
            admitted()
        if held:
            self._inner.data_received(held)
            self._transport.resume_reading()

    def close(self) -> None:
        """Takes the connection off probation, and aborts it without flushing."""
        self._probation.forget(self)
        self._transport.abort()

    def eof_received(self) -> bool | None:
        return self._inner.eof_received()

    def pause_writing(self) -> None:
        self._inner.pause_writing()

    def resume_writing(self) -> None:
        self._inner.resume_writing()

    def connection_lost(self, exc: Exception | None) -> None:
        """Cancels the timers, takes the connection off probation, and tells the wrapped protocol."""
        self._cancel_timers()
        self._probation.forget(self)
        self._inner.connection_lost(exc)

    def _after(self, delay_s: float, action: Callable[[], object]) -> None:
        self._timers.append(asyncio.get_running_loop().call_later(delay_s, action))

    def _cancel_timers(self) -> None:
        while self._timers:
            self._timers.pop().cancel()
