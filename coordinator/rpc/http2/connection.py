"""Moves data between the socket of a client connection and its calls."""

import asyncio
import ssl
import struct
from collections import deque
from collections.abc import Callable, Mapping
from typing import Any, Final, NamedTuple, Protocol, cast

import grpc

from cloudless.coordinator.rpc import failures
from cloudless.coordinator.rpc.connections import request_timeout
from cloudless.coordinator.rpc.connections.sources import peer_name
from cloudless.coordinator.rpc.http2 import metadata, session
from cloudless.coordinator.rpc.http2.call import Method, ServerCall
from cloudless.coordinator.rpc.http2.metadata import Head
from cloudless.coordinator.rpc.http2.partial import PartialMessage, PartialMessages
from cloudless.coordinator.rpc.http2.session import UNARY, Record, Session

CHECK_S: Final = 5.0
# Consecutive checks without received data. After ten seconds the peer is pinged, which also keeps NAT mappings alive; a
# minute later it is dropped. Counting checks instead of time means that a stall of this process drops no peer.
_QUIET_CHECKS: Final = 2
_SILENT_CHECKS: Final = 14
# One TLS record. OpenSSL's output buffer keeps the size of the largest write, for each of thousands of connections.
_WRITE_BYTES_MAX: Final = 16 * 2**10
_UNSENT_BYTES_LOW: Final = 2**16
# Calls started per loop iteration, because starting them blocks all other connections, including other coordinators'.
_CALLS_PER_TURN: Final = 32
_REQUEST_KINDS: Final = (session.REQUEST, UNARY)
_RECORDS_MAX: Final = 4096  # reading pauses while more records are queued
_ANONYMOUS_SLICE_BYTES: Final = 1024
_ANONYMOUS_HEADER_BYTES_MAX: Final = 2**19


class Handlers(Protocol):
    """Looks up handlers. Consecutive calls with the same header fields share one lookup."""

    def service(self, handler_call_details: Any) -> Any: ...


class Limits(NamedTuple):
    """Holds the message size limits in bytes."""

    received: int
    sent: int


class _Details(NamedTuple):
    method: str
    invocation_metadata: metadata.Metadata


class Connection(asyncio.Protocol):
    """Serves one client connection. `begun` is called once it is ready for requests."""

    def __init__(self, handlers: Handlers, limits: Limits, begun: Callable[[Connection], None]) -> None:
        self._handlers = handlers
        self.message_bytes_max, self.answer_bytes_max = limits
        self._begun = begun
        self.loop = asyncio.get_running_loop()
        self._session: Session | None = None
        self._transport: asyncio.Transport
        self.calls: dict[int, ServerCall] = {}
        self._records: deque[Record] = deque()  # records that are not processed yet
        self._partial = PartialMessages()
        self._draining: dict[asyncio.Future[None], int] = {}  # future -> stream
        self._scheduled = self._paused = self._leaving = self._reading_paused = False
        self._silent_checks = 0
        self._last: tuple[bytes | None, Head, Any] = (None, Head("", ()), None)  # the last headers and their method
        # `done`: both sides have finished sending. `closed`: the socket is closed, which some clients are slow to do.
        self.done: asyncio.Future[None] = self.loop.create_future()
        self.closed: asyncio.Future[None] = self.loop.create_future()
        self.anonymous = False  # true on TLS without a client certificate, until a call presents a valid token
        self._anonymous_header_bytes = 0
        self.peer = ""
        self.identity: Mapping[str, list[bytes]] = {}

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        """Records the peer's certificate and starts the HTTP/2 session, or aborts if ALPN is not h2."""
        self._transport = cast(asyncio.Transport, transport)
        tls = transport.get_extra_info("ssl_object")
        if tls is not None:
            if tls.selected_alpn_protocol() != "h2":
                self._transport.abort()
                return
            certificate = tls.getpeercert(binary_form=True)
            if certificate:
                self.identity = {"x509_pem_cert": [ssl.DER_cert_to_PEM_cert(certificate).encode()]}
            self.anonymous = not certificate
        self.peer = peer_name(transport.get_extra_info("peername"))
        self._session = session.begin(message_bytes_max=self.message_bytes_max)
        self._flush()
        self._begun(self)

    def data_received(self, data: bytes) -> None:
        """Processes received bytes. With empty `data`, only processes the session's pending records."""
        if self._session is None:
            return
        if data:
            self._silent_checks = 0
        try:
            records = self._receive_bounded(self._session, data) if self.anonymous else self._session.receive(data)
        except session.Broken:
            self._close()
            return
        self._partial.feed(data)
        if len(self._partial.streams) > 2 * session.STREAMS_MAX:
            self._forget_closed(self._session)
        processing = bool(self._records)
        self._records.extend(records)
        if not processing:
            self._process_records()
        if len(self._records) > _RECORDS_MAX and not self._reading_paused:
            self._reading_paused = True
            self._transport.pause_reading()

    def _receive_bounded(self, current: Session, data: bytes) -> list[Record]:
        """Parses an anonymous peer's bytes into records, with a limit on the decoded headers, because HPACK expands a
        few bytes into a whole header block. Raises Broken."""
        records: list[Record] = []
        for at in range(0, max(len(data), 1), _ANONYMOUS_SLICE_BYTES):
            for record in current.receive(data[at : at + _ANONYMOUS_SLICE_BYTES]):
                what, _, payload = record
                if what & session.KIND in _REQUEST_KINDS:
                    self._anonymous_header_bytes += len(payload[0] if what == UNARY else payload)
                records.append(record)
            if self._anonymous_header_bytes > _ANONYMOUS_HEADER_BYTES_MAX:
                raise session.Broken
        return records

    def admitted(self) -> None:
        self.anonymous = False

    def pause_writing(self) -> None:
        self._paused = True

    def resume_writing(self) -> None:
        """Clears the pause when the socket's buffer has drained, and wakes what waits to write."""
        self._paused = False
        self._wake()

    def connection_lost(self, exc: BaseException | None) -> None:
        """Ends the session, cancels all calls, and wakes the writers that wait to drain."""
        ended, self._session = self._session, None
        if ended is None:
            return
        self._close()
        self.closed.set_result(None)
        self._records.clear()
        for call in list(self.calls.values()):
            call.cancel()
        for waiting in self._draining:
            if not waiting.done():
                waiting.set_result(None)

    def _process_records(self) -> None:
        """Dispatches the queued session records to calls, starting a limited number per loop iteration."""
        if self._session is None:
            return
        calls, records, begun = self.calls, self._records, 0
        while records:
            if begun == _CALLS_PER_TURN and records[0][0] & session.KIND in _REQUEST_KINDS:
                self.loop.call_soon(self._process_records)
                break
            what, stream, payload = records.popleft()
            if what == UNARY:
                begun += 1
                headers, message = payload
                self._begin(stream, headers, message)
                continue
            kind = what & session.KIND
            if kind == session.REQUEST:
                begun += 1
                self._begin(stream, payload)
            call = calls.get(stream)
            if call is None:
                continue
            if kind == session.MESSAGE:
                call.received(payload, what & session.COMPRESSED != 0, what & session.LAST != 0)
            elif kind == session.GONE:
                call.cancel()
            elif kind == session.TOO_LARGE:
                (size,) = struct.unpack("=I", payload)
                call.refuse(
                    grpc.StatusCode.RESOURCE_EXHAUSTED,
                    f"Received message larger than max ({size} vs. {self.message_bytes_max})",  # gRPC's wording
                )
            elif kind == session.MALFORMED:
                call.refuse(grpc.StatusCode.INTERNAL, "the message has invalid gRPC framing")
            elif kind == session.END or what & session.LAST:
                call.half_closed()
        if self._reading_paused and not records:
            self._reading_paused = False
            self._transport.resume_reading()
        if not self._scheduled:
            self._flush()  # HTTP/2 control frames; usually there are none

    def _begin(self, stream: int, headers: bytes, message: bytes | None = None) -> None:
        """Starts a call. `message`: its only message, if that came with the headers. An unknown method is refused at
        once."""
        before, head, method = self._last
        if headers is not before:  # the headers usually equal the previous call's
            head = metadata.head(headers)
            handler = None if head.refusal else self._handlers.service(_Details(head.method, head.metadata))
            if handler is None:
                details = head.refusal or "Method not found!"
                self.answer(stream, None, metadata.trailers(grpc.StatusCode.UNIMPLEMENTED.value[0], details))
                return
            method = Method(handler)
            self._last = headers, head, method
        self.calls[stream] = call = ServerCall(self, stream, head, method)
        if head.timeout_s is not None or method.request_streaming:
            call.begin()
        if message is not None:
            call.received(message, False, True)
        elif self.anonymous and not method.request_streaming:
            call.begin_unread()

    def answer(self, stream: int, message: bytes | None, trailers: bytes | None = None) -> int:
        """Queues a response as `Session.answer` does, and schedules its sending."""
        if self._session is None:
            return -1
        waiting = self._session.answer(stream, message, trailers)
        if not self._scheduled:
            if trailers is not None and len(self.calls) == 1:
                self._flush()  # no other response could be batched with it
            else:
                self._wake()
        return waiting

    def hold(self, stream: int, held: bool) -> None:
        """Withholds or releases a stream's flow control window, as `Session.hold` does."""
        if self._session is not None:
            self._session.hold(stream, held)
            self._wake()

    async def drained(self, stream: int) -> None:
        """Waits until the stream's send buffer is low, or the connection is closed."""
        waiting = self.loop.create_future()
        self._draining[waiting] = stream
        try:
            await waiting
        finally:
            del self._draining[waiting]

    def _wake(self) -> None:
        """Schedules a flush for the next loop iteration, so that responses to concurrent calls are sent together."""
        if not self._scheduled:
            self._scheduled = True
            self.loop.call_soon(self._flush)

    def _flush(self) -> None:
        """Writes the session's pending output to the socket, and wakes writers whose streams drained."""
        self._scheduled = False
        while self._session is not None and not self._paused:
            try:
                data = self._session.send()
            except session.Broken:
                self._close()
                break
            if not data:
                break
            for start in range(0, len(data), _WRITE_BYTES_MAX):
                if start and self._transport.is_closing():  # uvloop would log each further write
                    break
                self._transport.write(data[start : start + _WRITE_BYTES_MAX])
        if self._session is None:
            return
        for waiting, stream in self._draining.items():
            if self._session.waiting(stream) <= _UNSENT_BYTES_LOW and not waiting.done():
                waiting.set_result(None)

    def _close(self) -> None:
        """Marks the connection as done, and half-closes a plaintext session or else closes the transport."""
        if not self.done.done():
            self.done.set_result(None)
        if self._session is not None and self._transport.can_write_eof():
            # Plaintext: only half-close, because closing while the peer is still sending would discard data that it has
            # not read. TLS already waits for the peer's close_notify.
            self._transport.write_eof()
        elif not self._transport.is_closing():  # in Python 3.11, a second close of TLS breaks a later abort
            self._transport.close()

    def check(self) -> None:
        """Pings an idle peer, drops a silent peer, times out incomplete requests, and cleans up calls whose streams
        were closed during sending. It is called every `CHECK_S`."""
        if self._session is None:
            return
        self._silent_checks += 1
        if self._silent_checks >= _SILENT_CHECKS:
            self._transport.abort()
            return
        if self._silent_checks == _QUIET_CHECKS:
            self._session.ping()
        self._time_out_requests(self._session)
        self.data_received(b"")

    def _time_out_requests(self, current: Session) -> None:
        """Refuses the calls whose current message stalls or takes too long. A stream idle between messages has no
        limit."""
        partial = self._partial.streams
        for stream, waiting in self.calls.items():
            if waiting.task is None and stream not in partial:  # the call's only request has not started to arrive
                partial[stream] = PartialMessage()
        self._forget_closed(current)
        for stream, message in list(partial.items()):
            call = self.calls.get(stream)
            if message.refused:
                message.age_s += CHECK_S
                if message.age_s > request_timeout.STALL_S:  # only a closed stream frees its buffer
                    self._transport.abort()
                    return
            elif call is not None and not call.held and not self._reading_paused:  # otherwise the peer waits for us
                stalled = message.stalled_s >= request_timeout.STALL_S
                if stalled or message.age_s >= request_timeout.TOTAL_S:
                    error = request_timeout.timed_out(request_timeout.STALL_S if stalled else request_timeout.TOTAL_S)
                    message.refused, message.age_s = True, 0.0
                    call.refuse(grpc.StatusCode.DEADLINE_EXCEEDED, error.message, failures.trailers(error, ""))
                message.stalled_s += CHECK_S
                message.age_s += CHECK_S

    def _forget_closed(self, current: Session) -> None:
        """Drops the partial-message state of the streams that the session has closed."""
        partial = self._partial.streams
        for stream in [stream for stream in partial if current.waiting(stream) < 0]:
            del partial[stream]

    def leave(self) -> None:
        """Stops accepting calls, and closes once the peer has the responses to all running calls."""
        if self._session is not None and not self._leaving:
            self._leaving = True
            self._session.leave()
            self._wake()

    def end(self, details: str) -> None:
        """Ends the calls in progress with Unavailable."""
        for call in list(self.calls.values()):
            call.refuse(grpc.StatusCode.UNAVAILABLE, details)

    def abort(self) -> None:
        self._transport.abort()
