"""Wraps grpcio's server with a timeout for unary requests and a shutdown that loses no response."""

import asyncio
from collections.abc import Callable, Sequence
from typing import Any, Final

import grpc
import grpc.aio
from google.protobuf.message import DecodeError

from cloudless.coordinator.rpc import failures
from cloudless.coordinator.rpc.call import Unread
from cloudless.coordinator.rpc.connections import request_timeout
from cloudless.coordinator.rpc.http2.connection import Handlers
from cloudless.identity.channel import Option

_STOPPING: Final = "the coordinator is stopping"


class GrpcioServer(grpc.GenericRpcHandler):  # type: ignore[misc]
    """Serves `handlers`, whose methods are coroutine functions. Create it inside a running event loop.

    grpcio reports complete messages only. A call with a single request therefore gets a limit on the total time, but a
    client stream gets no limit: a stream that stalls within a message looks idle.

    Behind a proxy, `adapt` gives a call's context the client's identity; it returns None if the client has gone.
    """

    def __init__(
        self, handlers: Handlers, options: Sequence[Option], *, adapt: Callable[[object], object] | None = None
    ) -> None:
        self._adapt = adapt
        self._handlers = handlers
        self._server = grpc.aio.server(handlers=[self], options=options)
        self._calls: set[asyncio.Task[Any]] = set()  # each call stays here until its status is written
        self._stopping = False

    def bind(self, address: str, credentials: grpc.ServerCredentials | None) -> int:
        """Binds the address and returns the port. `credentials` is None for plaintext. Raises RuntimeError."""
        if credentials is None:
            return int(self._server.add_insecure_port(address))
        return int(self._server.add_secure_port(address, credentials))

    async def start(self) -> None:
        await self._server.start()

    async def stop(self, grace_s: float | None) -> None:
        """Refuses new calls, gives running ones `grace_s`, then cancels them. Safe to call twice.

        grpcio sends GOAWAY and a PING. Once that is acknowledged, it closes the socket as soon as the last response is
        in the kernel's buffer; the client's next WINDOW_UPDATE then causes a reset, which discards that buffer. So the
        calls are drained first: the PING follows their responses, and its acknowledgement proves that they were read.
        """
        self._stopping = True
        if grace_s and self._calls:
            loop = asyncio.get_running_loop()
            until_s = loop.time() + grace_s
            await asyncio.wait(self._calls, timeout=grace_s)
            grace_s = max(0.0, until_s - loop.time())
        await self._server.stop(grace_s)

    def service(self, handler_call_details: Any) -> Any:
        """Returns the method's handler, wrapped to track its calls and time out unary requests."""
        handler = self._handlers.service(handler_call_details)
        if handler is None:
            return None
        function = handler.unary_unary or handler.unary_stream or handler.stream_unary or handler.stream_stream

        async def serve(request: Any, context: Any) -> object:
            """Tracks the call, reads a unary request with a timeout and runs the handler, unless stopping."""
            if self._stopping:
                return _refuse(context, grpc.StatusCode.UNAVAILABLE, _STOPPING)
            task = asyncio.current_task()
            assert task is not None
            self._calls.add(task)
            task.add_done_callback(self._calls.discard)
            if self._adapt is not None:
                if (adapted := self._adapt(context)) is None:
                    return _refuse(context, grpc.StatusCode.UNAVAILABLE, "the connection is closed")
                context = adapted
                if not handler.request_streaming and not context.auth_context():  # the call's token is checked first
                    return await function(Unread(lambda: request_timeout.read_request(context)), context)
            if not handler.request_streaming and (request := await _request(context)) is None:
                return None
            return await function(request, context)

        # Served as a client stream, the call starts at its headers instead of after its complete request.
        make = grpc.stream_stream_rpc_method_handler
        if not handler.response_streaming:
            make = grpc.stream_unary_rpc_method_handler
        return make(serve, handler.request_deserializer, handler.response_serializer)


async def _request(context: Any) -> object:
    """Reads the only request of a call. Returns None after refusing the call."""
    limit_s = request_timeout.limit_s(context)
    try:
        async with asyncio.timeout(limit_s):
            request = await context.read()
    except TimeoutError:
        error = request_timeout.timed_out(round(limit_s))
        context.set_trailing_metadata(failures.trailers(error, ""))
        return _refuse(context, grpc.StatusCode.DEADLINE_EXCEEDED, error.message)
    except DecodeError:
        return _refuse(context, grpc.StatusCode.INTERNAL, "the message cannot be read")
    if request is grpc.aio.EOF:
        return _refuse(context, grpc.StatusCode.INTERNAL, "the call ended before its request")
    return request


def _refuse(context: Any, code: grpc.StatusCode, details: str) -> Any:
    """Sets the call's status without `context.abort`; `failures.refuse` explains why."""
    context.set_code(code)
    context.set_details(details)
