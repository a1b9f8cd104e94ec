"""Runs each call through the interceptors, outermost first.

gRPC's own server interceptors wrap the handler again for every call and differ for each of the four call types. Here a
method's handler is looked up once, and each interceptor wraps it once:

    def __call__(self, method: Signature, proceed: Proceed) -> Proceed

The returned function takes a call and its request, and either raises or continues with `proceed(call, request)`. It
should be a coroutine function only if it has to wait or needs the result, because that costs more. `request` is a
message, or a GrpcMessageStream if the client streams. The response is a message, or None if the server streams.
"""

import inspect
from collections.abc import Awaitable, Callable, Collection, Iterable, Sequence
from contextlib import aclosing
from typing import Any, Final, Protocol

import grpc
import grpc.aio
from google.protobuf.message import DecodeError

from cloudless.coordinator.rpc.call import Call, Signature, enter
from cloudless.coordinator.rpc.streams import GrpcMessageStream
from cloudless.errors import InvalidArgument

UNKNOWN_METHOD = "/unknown"

Proceed = Callable[[Call, Any], Awaitable[Any]]

# gRPC's handler constructors, by whether the request and the response are streams.
HANDLER_OF: Final = {
    (False, False): grpc.unary_unary_rpc_method_handler,
    (False, True): grpc.unary_stream_rpc_method_handler,
    (True, False): grpc.stream_unary_rpc_method_handler,
    (True, True): grpc.stream_stream_rpc_method_handler,
}


class Interceptor(Protocol):
    def __call__(self, method: Signature, proceed: Proceed) -> Proceed: ...


class Pipeline(grpc.GenericRpcHandler):  # type: ignore[misc]
    """Routes calls through the interceptors. It is the only handler that gRPC sees, and services are added to it as to
    a server. Methods outside `known` share one name, because an unauthenticated client can invent any number of them.

    gRPC starts a unary call once its request has arrived. With `early`, it starts at its first byte, so that the
    interceptors' limits also cover callers that never send their request or never read the response.
    """

    def __init__(self, interceptors: Sequence[Interceptor], *, known: Collection[str], early: bool = False) -> None:
        self._interceptors = tuple(interceptors)
        self._known = known
        self._early = early
        self._services: list[grpc.GenericRpcHandler] = []
        self._wrapped: dict[str, Any] = {}  # by method name, for known methods only

    def add_generic_rpc_handlers(self, generic_rpc_handlers: Iterable[grpc.GenericRpcHandler]) -> None:
        """Adds handlers, as on a gRPC server. The first added handler that knows a method serves it."""
        self._services.extend(generic_rpc_handlers)

    def add_registered_method_handlers(self, service_name: str, method_handlers: object) -> None:
        """Does nothing. Generated code calls it with the same handlers as `add_generic_rpc_handlers`."""

    def service(self, handler_call_details: Any) -> Any:
        """Returns the method's handler wrapped in the interceptors, or `None` if no service has it."""
        method = handler_call_details.method
        wrapped = self._wrapped.get(method)
        if wrapped is None:
            handlers = (service.service(handler_call_details) for service in self._services)
            handler = next((handler for handler in handlers if handler is not None), None)
            if handler is None:
                return None  # gRPC answers UNIMPLEMENTED
            if method not in self._known:
                return self._wrap(UNKNOWN_METHOD, handler)
            wrapped = self._wrapped[method] = self._wrap(method, handler)
        return wrapped

    def _wrap(self, name: str, handler: Any) -> object:
        """Returns a gRPC handler that runs the given one inside the chain of interceptors."""
        request_streaming, response_streaming = handler.request_streaming, handler.response_streaming
        early = self._early and not request_streaming and not response_streaming
        method = Signature(name, request_streaming, response_streaming)
        run = _exchange(handler) if early else _innermost(handler)
        for interceptor in reversed(self._interceptors):
            run = interceptor(method, run)

        def begin(request: Any, context: Any) -> Awaitable[Any]:
            """Creates the `Call`, makes it current, and starts the interceptor chain."""
            metadata = dict(context.invocation_metadata() or ())
            call = Call(name, context, request_streaming, response_streaming, metadata)
            enter(call)
            if early:  # gRPC passes an iterator; `_exchange` reads the request, and notes it in the call
                request = None
            return run(call, GrpcMessageStream(context) if request_streaming else request)

        async def serve(request: object, context: object) -> object:
            return await begin(request, context)

        if early:
            return grpc.stream_stream_rpc_method_handler(serve, None, handler.response_serializer)
        make = HANDLER_OF[request_streaming, response_streaming]
        served = make(serve, handler.request_deserializer, handler.response_serializer)
        served.begin = begin  # as `serve`, for a server that accepts a plain function
        return served


def _innermost(handler: Any) -> Proceed:
    """Returns the last step of the pipeline, which calls the handler and writes its streamed responses."""
    function = handler.unary_unary or handler.unary_stream or handler.stream_unary or handler.stream_stream
    if not inspect.isasyncgenfunction(function):
        return lambda call, request: function(request, call.context)

    async def write_all(call: Call, request: object) -> None:
        # Writing here, not in gRPC's own loop, lets a cancelled call close the generator at once.
        async with aclosing(function(request, call.context)) as responses:
            async for response in responses:
                await call.context.write(response)

    return write_all


def _exchange(handler: Any) -> Proceed:
    """Adapts a unary handler to a stream, from which it reads the request and to which it writes the response."""

    async def exchange(call: Call, _requests: Any) -> None:
        """Reads and parses the single request, runs the unary handler, and writes its response."""
        received = await call.context.read()
        if received is grpc.aio.EOF:
            raise InvalidArgument("the call ended before its request", reason="RequestMissing")
        try:
            call.request = request = handler.request_deserializer(received)
        except DecodeError:
            raise InvalidArgument(
                "the request cannot be parsed as this call's request message", reason="BadRequest"
            ) from None
        await call.context.write(await handler.unary_unary(request, call.context))

    return exchange
