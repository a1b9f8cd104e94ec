"""Both ends of an RPC on a simulated stream, in place of gRPC."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Coroutine, Iterable, Iterator
from concurrent.futures import Future
from contextlib import suppress
from dataclasses import dataclass
from types import GeneratorType, SimpleNamespace
from typing import Any

import grpc
import grpc.aio

from cloudless.coordinator.rpc.pipeline import Pipeline
from cloudless.errors import CloudlessError, Unavailable
from cloudless.identity.channel import ERROR_TRAILER, REASON_TRAILER, REMEDY_TRAILER, error_from_rpc
from cloudless.testing.fakes.simnet import SimStream

Metadata = Iterable[tuple[str, str]]


@dataclass(frozen=True)
class Head:
    """What precedes the messages of a call. `pem` is the client's certificate, if it has one."""

    path: str
    pem: bytes
    metadata: Metadata = ()
    timeout_s: float | None = None


class _Status(grpc.RpcError):  # type: ignore[misc]
    def __init__(self, code: Any = grpc.StatusCode.OK, details: str = "", trailers: Metadata = ()) -> None:
        self._code, self._details, self._trailers = code, details, trailers

    def code(self) -> Any:
        return self._code

    def details(self) -> str:
        return self._details

    def trailing_metadata(self) -> Metadata:
        return self._trailers


class _Context(_Status):
    """The part of `grpc.aio.ServicerContext` that the handlers use."""

    def __init__(self, head: Head, stream: SimStream, handler: Any) -> None:
        super().__init__()
        self._head, self._stream, self._handler = head, stream, handler
        self.inbox: asyncio.Queue[Any] = asyncio.Queue()

    def auth_context(self) -> dict[str, list[bytes]]:
        return {"x509_pem_cert": [self._head.pem]} if self._head.pem else {}

    def invocation_metadata(self) -> Metadata:
        return self._head.metadata

    def peer(self) -> str:
        return "ipv4:192.0.2.1:1"

    def time_remaining(self) -> float | None:
        return self._head.timeout_s

    def set_code(self, code: Any) -> None:
        self._code = code

    def set_details(self, details: str) -> None:
        self._details = details

    def set_trailing_metadata(self, trailers: Metadata) -> None:
        self._trailers = trailers

    async def send_initial_metadata(self, metadata: Metadata) -> None:
        """No simulated client reads it."""

    async def read(self) -> Any:
        message = await self.inbox.get()
        return grpc.aio.EOF if message is None else self._handler.request_deserializer(message)

    async def write(self, message: Any) -> None:
        await self._stream.send(self._handler.response_serializer(message))


async def serve(pipeline: Pipeline, head: Head, stream: SimStream) -> None:
    """The handler is cancelled if the client goes away."""
    handler = pipeline.service(SimpleNamespace(method=head.path))
    context = _Context(head, stream, handler)

    async def answer() -> None:
        with suppress(Unavailable):
            response = await handler.begin(None if handler.request_streaming else await context.read(), context)
            if context.code() is not grpc.StatusCode.OK:
                stream.fail(error_from_rpc(context))
            elif response is not None:
                await context.write(response)
        await stream.close()

    answering = asyncio.create_task(answer())
    try:
        while True:
            context.inbox.put_nowait(await stream.receive())
    except Unavailable:
        answering.cancel()


class ClientStream:
    """A call's client side, as a `MessageStream`. `opening` gives its connection."""

    def __init__(self, opening: Coroutine[Any, Any, SimStream], parse: Callable[[bytes], Any]) -> None:
        self._opening, self._parse = asyncio.ensure_future(opening), parse

    async def send(self, message: Any) -> None:
        await (await self._opening).send(message.SerializeToString())

    async def receive(self) -> Any:
        data = await (await self._opening).receive()
        return None if data is None else self._parse(data)

    async def close(self) -> None:
        with suppress(CloudlessError):
            await (await self._opening).close()


@dataclass(frozen=True)
class BlockingChannel:
    """The part of `grpc.Channel` that the clients use. `run` runs the simulation until a coroutine has ended."""

    run: Callable[[Coroutine[Any, Any, Any]], Any]
    dial: Callable[[Head], Coroutine[Any, Any, SimStream]]
    pem: bytes

    def unary_stream(self, path: str, *, response_deserializer: Any = bytes, **_: Any) -> Callable[..., _BlockingCall]:
        def begin(request: Any, timeout: float | None = None, metadata: Metadata = ()) -> _BlockingCall:
            return _BlockingCall(self, Head(path, self.pem, metadata, timeout), request, response_deserializer)

        return begin

    stream_stream = unary_stream

    def unary_unary(self, path: str, **codecs: Any) -> _UnaryMethod:
        return _UnaryMethod(self.unary_stream(path, **codecs))

    def close(self) -> None:
        """Each call has its own connection."""


class _Answer(Future[Any]):
    def trailing_metadata(self) -> Metadata:
        return ()


@dataclass(frozen=True)
class _UnaryMethod:
    begin: Callable[..., _BlockingCall]

    def __call__(self, request: Any, **options: Any) -> Any:
        (response,) = self.begin(request, **options)
        return response

    def with_call(self, request: Any, **options: Any) -> tuple[Any, _Answer]:
        return self(request, **options), _Answer()

    def future(self, request: Any, **options: Any) -> _Answer:
        """It is done on return, so a client fails over, but never hedges."""
        answer = _Answer()
        try:
            answer.set_result(self(request, **options))
        except _Status as failure:
            answer.set_exception(failure)
        return answer


class _BlockingCall:
    def __init__(self, channel: BlockingChannel, head: Head, request: Any, parse: Callable[[bytes], Any]) -> None:
        self._channel, self._head, self._parse = channel, head, parse
        self._stream: SimStream | None = None
        self._end_s: float | None = None
        # An upload is a generator. The iterator of a download blocks after its start, until it has a receipt to send.
        # So both must stay below the window of flow control.
        if isinstance(request, GeneratorType):
            self._requests = list(request)
        else:
            self._requests = [next(request) if isinstance(request, Iterator) else request]

    def __iter__(self) -> Iterator[Any]:
        try:
            while (data := self._channel.run(self._receive())) is not None:
                yield self._parse(data)
        except TimeoutError:
            raise _Status(grpc.StatusCode.DEADLINE_EXCEEDED, "Deadline Exceeded") from None
        except CloudlessError as error:
            trailers = {ERROR_TRAILER: error.code, REASON_TRAILER: error.reason, REMEDY_TRAILER: error.remedy}
            if isinstance(error, Unavailable) and error.reason in ("Unavailable", "CoordinatorUnreachable"):
                raise _Status(grpc.StatusCode.UNAVAILABLE, error.message) from None
            raise _Status(grpc.StatusCode.UNKNOWN, error.message, trailers.items()) from None
        finally:
            self.cancel()

    def cancel(self) -> None:
        if self._stream is not None:
            self._stream.break_off()

    async def _receive(self) -> Any:
        if self._stream is None:
            if self._head.timeout_s is not None:
                self._end_s = asyncio.get_running_loop().time() + self._head.timeout_s
            self._stream = await self._channel.dial(self._head)
            for request in self._requests:
                await self._stream.send(request if isinstance(request, bytes) else request.SerializeToString())
        async with asyncio.timeout_at(self._end_s):
            return await self._stream.receive()
