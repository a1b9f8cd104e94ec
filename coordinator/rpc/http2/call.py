"""Implements one gRPC call: the handler's context, and the call's lifecycle from the first message to the trailers."""

import asyncio
import zlib
from collections import deque
from collections.abc import Iterable, Mapping
from typing import Any, Final, NoReturn, Protocol

import grpc
import grpc.aio
import msgspec
import structlog

from cloudless.coordinator.rpc.call import Unread
from cloudless.coordinator.rpc.connections import probation, request_timeout
from cloudless.coordinator.rpc.http2 import metadata
from cloudless.coordinator.rpc.http2.metadata import Head

log = structlog.get_logger(__name__)

_OK: Final = grpc.StatusCode.OK
_INTERNAL: Final[int] = grpc.StatusCode.INTERNAL.value[0]
# Limit on messages that the handler has not read. Above it, flow control stops the peer.
_UNREAD_BYTES_MAX: Final = 2**20
_MESSAGE_BYTES: Final = 64  # memory overhead per message
# Limit on unsent responses. Above it, the handler waits.
_UNSENT_BYTES_MAX: Final = 2**18
_WINDOW_BITS: Final = {"gzip": 16 + zlib.MAX_WBITS, "deflate": zlib.MAX_WBITS}
_NONE: Final[deque[bytes]] = deque()  # sentinel for unary calls


class Link(Protocol):
    """Describes the connection that a call came on."""

    loop: asyncio.AbstractEventLoop
    peer: str
    anonymous: bool  # the connection has presented no credential yet
    identity: Mapping[str, list[bytes]]
    message_bytes_max: int  # limit on a received message, after decompression
    answer_bytes_max: int
    calls: dict[int, ServerCall]  # by stream, until their handlers are done

    def answer(self, stream: int, message: bytes | None, trailers: bytes | None = None) -> int: ...

    async def drained(self, stream: int) -> None: ...

    def hold(self, stream: int, held: bool) -> None: ...


class _Compressed(bytes):
    """Marks a compressed message of an anonymous peer. It is decompressed only when a handler reads it."""


class Method:
    """Holds a pipeline handler in the form that calls need: a coroutine function for all four kinds of call."""

    __slots__ = ("deserialize", "request_streaming", "response_streaming", "serialize", "serve")

    def __init__(self, handler: Any) -> None:
        self.request_streaming: bool = handler.request_streaming
        self.response_streaming: bool = handler.response_streaming
        self.deserialize = handler.request_deserializer
        self.serialize = handler.response_serializer
        function = handler.unary_unary or handler.unary_stream or handler.stream_unary or handler.stream_stream
        self.serve = getattr(handler, "begin", function)


class ServerCall(msgspec.Struct, eq=False):
    """Implements the subset of `grpc.aio.ServicerContext` that our handlers and gRPC's own packages use.

    It is a msgspec struct because that is the fastest to construct with this many fields.
    """

    __repr__ = object.__repr__  # keeps metadata out of the repr

    _link: Link
    _stream: int
    _head: Head
    _method: Method
    _code: grpc.StatusCode = _OK
    _details: str = ""
    _trailers: Iterable[tuple[str, str | bytes]] = ()
    _messages: deque[bytes] = _NONE  # messages that were received but not read yet
    _unread_bytes: int = 0
    _held: bool = False
    _ended: bool = False
    _running: bool = False
    _over: bool = False
    _expired: bool = False
    _reader: asyncio.Future[None] | None = None
    _until_s: float | None = None
    _timer: asyncio.TimerHandle | None = None
    task: asyncio.Task[None] | None = None  # set from the request until the call ends

    def begin(self) -> None:
        """Starts the deadline timer, and the handler of a client stream. Other calls need neither."""
        if self._head.timeout_s is not None:
            loop = self._link.loop
            self._until_s = loop.time() + self._head.timeout_s
            self._timer = loop.call_at(self._until_s, self._expire)
        if self._method.request_streaming:
            self._messages = deque()
            self.task = asyncio.Task(self._serve(None), loop=self._link.loop, name=self._head.method)

    def begin_unread(self) -> None:
        """Starts a call with a single request at its headers, so that its token is checked before the request is
        received."""
        self._messages = deque()
        request = Unread(lambda: request_timeout.read_request(self))
        self.task = asyncio.Task(self._serve(request), loop=self._link.loop, name=self._head.method)

    def peer(self) -> str:
        return self._link.peer

    def auth_context(self) -> Mapping[str, list[bytes]]:
        return self._link.identity

    def invocation_metadata(self) -> metadata.Metadata:
        return self._head.metadata

    def time_remaining(self) -> float | None:
        """Returns the seconds until the caller's deadline; None if there is no deadline."""
        if self._until_s is None:
            return None
        return max(0.0, self._until_s - self._link.loop.time())

    def set_code(self, code: grpc.StatusCode) -> None:
        self._code = code

    def code(self) -> grpc.StatusCode:
        return self._code

    def set_details(self, details: str) -> None:
        self._details = details

    def details(self) -> str:
        return self._details

    def set_trailing_metadata(self, trailing: Iterable[tuple[str, str | bytes]]) -> None:
        self._trailers = trailing

    async def send_initial_metadata(self, _metadata: object = ()) -> None:
        """Sends the response headers. Custom metadata is ignored, because no handler uses any."""
        self._link.answer(self._stream, None)

    async def abort(
        self, code: grpc.StatusCode, details: str = "", trailing_metadata: Iterable[tuple[str, str | bytes]] = ()
    ) -> NoReturn:
        """Sets the call's status and trailers, and raises AbortError."""
        self._code, self._details, self._trailers = code, details, trailing_metadata
        raise grpc.aio.AbortError("the call was aborted")

    async def write(self, message: Any) -> None:
        """Sends a response, and waits while too much is unsent. Raises asyncio.InvalidStateError if the call has
        ended."""
        data = self._serialized(message)
        waiting = self._link.answer(self._stream, data)
        if waiting < 0:
            raise asyncio.InvalidStateError("the call has ended")
        if waiting > _UNSENT_BYTES_MAX:
            await self._link.drained(self._stream)

    async def read(self) -> Any:
        """Returns the next message, or grpc.aio.EOF. Raises asyncio.InvalidStateError if the call has ended first."""
        while not self._messages:
            if self._ended:
                return grpc.aio.EOF
            if self._over:
                raise asyncio.InvalidStateError("the call has ended")
            self._reader = self._link.loop.create_future()
            try:
                await self._reader
            finally:
                self._reader = None
        data = self._messages.popleft()
        self._unread_bytes -= len(data) + _MESSAGE_BYTES
        if self._held and self._unread_bytes <= _UNREAD_BYTES_MAX // 2:
            self._held = False
            self._link.hold(self._stream, False)
        if type(data) is _Compressed:
            if (decompressed := self._decompressed(data)) is None:
                await asyncio.sleep(0)  # the refusal has cancelled this task
                raise asyncio.InvalidStateError("the call has ended")
            data = decompressed
        deserialize = self._method.deserialize
        return deserialize(data) if deserialize else data

    def received(self, data: bytes, compressed: bool, last: bool) -> None:
        """Starts the handler with a message or queues it; `last` means that the peer closed its side."""
        if compressed and self._link.anonymous and self._messages is not _NONE:
            data = _Compressed(data)
        elif compressed:
            decompressed = self._decompressed(data)
            if decompressed is None:
                return
            data = decompressed
        self._ended = last
        if self._messages is _NONE:
            if self.task is None:
                self.task = asyncio.Task(self._serve(data), loop=self._link.loop, name=self._head.method)
            return
        self._messages.append(data)
        self._unread_bytes += len(data) + _MESSAGE_BYTES
        if self._unread_bytes > _UNREAD_BYTES_MAX and not self._held:
            self._held = True
            self._link.hold(self._stream, True)
        self._wake_reader()

    def half_closed(self) -> None:
        """Marks the end of the request stream, and refuses the call if no request has arrived."""
        self._ended = True
        self._wake_reader()
        if self.task is None:
            self.refuse(grpc.StatusCode.INTERNAL, "the call ended before its request")

    @property
    def held(self) -> bool:
        """Returns whether flow control stops the peer until the handler has read more."""
        return self._held

    def refuse(self, code: grpc.StatusCode, details: str, trailers: Iterable[tuple[str, str | bytes]] = ()) -> None:
        """Ends the call, whatever its handler does."""
        self._code, self._details, self._trailers = code, details, trailers
        self._finish(None)
        self.cancel()

    def cancel(self) -> None:
        """Cancels the handler, only once: a second cancellation would interrupt its cleanup."""
        if self._over:
            return
        self._over = True
        if self.task is not None:
            self.task.cancel()
        self._wake_reader()
        if not self._running:  # a task that is cancelled before it starts never runs
            self._end()

    async def _serve(self, request: object) -> None:
        """Runs the method's handler, and sends its response or its error status."""
        self._running = True
        method = self._method
        try:
            if type(request) is bytes and method.deserialize:
                request = method.deserialize(request)
            answer = await method.serve(request, self)
            if self._code is not _OK or method.response_streaming:
                self._finish(None)
            elif self._trailers:
                self._finish(self._serialized(answer))
            else:
                self._link.answer(self._stream, self._serialized(answer), metadata.OK)
        except grpc.aio.AbortError:
            self._finish(None)
        except asyncio.CancelledError:
            late = grpc.StatusCode.DEADLINE_EXCEEDED, "Deadline Exceeded"
            self._code, self._details = late if self._expired else (grpc.StatusCode.CANCELLED, "the call was cancelled")
            self._finish(None)
        except Exception as error:
            # The pipeline handles its handlers' errors, so this is an invalid request or response message.
            log.info("rpc.unreadable", method=self._head.method, error=type(error).__name__)
            self._code, self._details, self._trailers = grpc.StatusCode.INTERNAL, "the message cannot be parsed", ()
            self._finish(None)
        finally:
            self._end()

    def _finish(self, message: bytes | None) -> None:
        """Sends the last message, if there is one, and the trailers with the call's status."""
        if self._code is _OK and not self._trailers:
            self._link.answer(self._stream, message, metadata.OK)
            return
        number: int = self._code.value[0]
        try:
            end = metadata.trailers(number, self._details, self._trailers)
        except ValueError as error:
            log.error("rpc.unsendable", method=self._head.method, error=str(error))
            message, end = None, metadata.trailers(_INTERNAL, "the response metadata cannot be sent")
        self._link.answer(self._stream, message, end)

    def _end(self) -> None:
        """Releases the call's timer and task, and removes it from its connection."""
        if self._timer is not None:
            self._timer.cancel()
            self._timer = None
        self._over = True
        if self._reader is not None:
            self._wake_reader()
        self.task = None  # the task's context variables reference the call
        self._link.calls.pop(self._stream, None)

    def _expire(self) -> None:
        """Ends the call at its deadline: cancels a running handler, or else refuses the call."""
        self._timer = None
        if self._running:
            self._expired = True
            self.cancel()
        else:
            self.refuse(grpc.StatusCode.DEADLINE_EXCEEDED, "Deadline Exceeded")

    def _wake_reader(self) -> None:
        if self._reader is not None and not self._reader.done():
            self._reader.set_result(None)

    def _serialized(self, message: Any) -> bytes:
        """Returns the serialized response, or aborts the call if it exceeds the size limit."""
        serialize = self._method.serialize
        data: bytes = serialize(message) if serialize else message
        if len(data) > self._link.answer_bytes_max:
            self._code, self._trailers = grpc.StatusCode.RESOURCE_EXHAUSTED, ()
            self._details = f"the response has {len(data)} bytes; at most {self._link.answer_bytes_max} can be sent"
            self._finish(None)  # send the status now: the handler may treat the error as a broken stream
            raise grpc.aio.AbortError(self._details)
        return data

    def _decompressed(self, data: bytes) -> bytes | None:
        """Decompresses a message. Returns None after refusing the call."""
        bits = _WINDOW_BITS.get(self._head.encoding)
        if bits is None:
            self.refuse(grpc.StatusCode.UNIMPLEMENTED, f"compression {self._head.encoding[:50]!r} is not supported")
            return None
        decompressor = zlib.decompressobj(bits)
        bytes_max = probation.BYTES_MAX if self._link.anonymous else self._link.message_bytes_max
        try:
            decompressed = decompressor.decompress(data, bytes_max + 1)
        except zlib.error:
            self.refuse(grpc.StatusCode.INTERNAL, "the message cannot be decompressed")
            return None
        if len(decompressed) > bytes_max:
            self.refuse(grpc.StatusCode.RESOURCE_EXHAUSTED, f"a message can have at most {bytes_max} bytes")
            return None
        if not decompressor.eof:
            self.refuse(grpc.StatusCode.INTERNAL, "the message cannot be decompressed: it is truncated")
            return None
        return decompressed
