"""A plaintext gRPC proxy in front of a coordinator, which records calls and injects faults by method name."""

from __future__ import annotations

import itertools
import threading
from collections import defaultdict, deque
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from typing import Any, Final

import grpc
from google.protobuf import descriptor_pool, message_factory

from cloudless.coordinator.rpc.failures import trailers
from cloudless.errors import CloudlessError

_THREADS: Final = 32

Fault = Callable[[Iterator[Any], Any], Iterator[Any]]  # (the responses, the call's context) -> those that arrive


class FaultProxy(grpc.GenericRpcHandler):  # type: ignore[misc]
    """`upstream` returns the channel to the coordinator, whose credentials every client gets."""

    def __init__(self, upstream: Callable[[], grpc.Channel]) -> None:
        self.address = "127.0.0.1:0"
        self.calls: list[tuple[str, Any, dict[str, Any]]] = []  # method, first request, metadata
        self.answered: list[str] = []  # the method of each response message that was sent
        self._upstream = upstream
        self._lock = threading.Lock()
        self._faults: dict[str, deque[Fault]] = defaultdict(deque)
        self._stalled: dict[str, threading.Event] = {}
        self._changes: dict[str, Callable[[Any], object]] = {}
        self._unimplemented: set[str] = set()
        self._watches: list[Any] = []

    def start(self) -> None:
        """After `stop`, it listens at the same address again."""
        self._pool = ThreadPoolExecutor(_THREADS)
        self._server = grpc.server(self._pool, handlers=[self], options=[("grpc.so_reuseport", 0)])
        self.address = f"127.0.0.1:{self._server.add_insecure_port(self.address)}"
        self._server.start()

    def stop(self) -> None:
        """Breaks every connection, and refuses new ones."""
        stopped = self._server.stop(0)
        for stalled in self._stalled.values():
            stalled.set()
        stopped.wait()
        self._pool.shutdown()

    def requests(self, method: str) -> list[Any]:
        return [request for called, request, _ in self.calls if called == method]

    def fail(self, method: str, error: CloudlessError, *, times: int = 1, after: int = 0) -> None:
        """The next calls fail after `after` responses. With 0, they do not reach the coordinator."""

        def cut(responses: Iterator[Any], context: Any) -> Iterator[Any]:
            yield from itertools.islice(responses, after)
            context.set_trailing_metadata(trailers(error, ""))
            context.abort(grpc.StatusCode[error.grpc_status], error.message)

        self._faults[method] += [cut] * times

    def lose_answer(self, method: str) -> None:
        """The next call takes effect, but its response is lost."""

        def lose(responses: Iterator[Any], context: Any) -> Any:
            list(responses)
            context.abort(grpc.StatusCode.UNAVAILABLE, "Socket closed")

        self._faults[method].append(lose)

    def stall(self, method: str) -> threading.Event:
        """Holds calls back until the event is set."""
        return self._stalled.setdefault(method, threading.Event())

    def alter(self, method: str, change: Callable[[Any], object]) -> None:
        """Changes each response in place. Only for damage in transit, and for values that a test cannot cause, such as
        another release's version or a full disk."""
        self._changes[method] = change

    def unimplement(self, method: str) -> None:
        """Answers as a release without this method does."""
        self._unimplemented.add(method)

    def end_watches(self) -> None:
        """Ends every open watch without an error."""
        for call in list(self._watches):
            call.cancel()

    def service(self, handler_call_details: Any) -> Any:
        path = handler_call_details.method
        method = descriptor_pool.Default().FindMethodByName(path[1:].replace("/", "."))
        if method.name in self._unimplemented:
            return None
        request, response = map(message_factory.GetMessageClass, (method.input_type, method.output_type))
        # On the wire, every kind of call is a pair of streams.
        serve = partial(self._serve, path, response.FromString)
        return grpc.stream_stream_rpc_method_handler(serve, request.FromString, response.SerializeToString)

    def _serve(self, path: str, parse: Any, requests: Iterator[Any], context: Any) -> Iterator[Any]:
        name, first = path.rpartition("/")[2], next(requests, None)
        if first is None:
            return
        with self._lock:
            fault = self._faults[name].popleft() if self._faults[name] else None
            self.calls.append((name, first, dict(context.invocation_metadata())))
        if name in self._stalled:
            self._stalled[name].wait()
        responses = self._forward(path, parse, _serialized(first, requests), context)
        for response in fault(responses, context) if fault else responses:
            if name in self._changes:
                self._changes[name](response)
            yield response
            self.answered.append(name)

    def _forward(self, path: str, parse: Any, requests: Iterator[bytes], context: Any) -> Iterator[Any]:
        invoke = self._upstream().stream_stream(path, response_deserializer=parse)
        call = invoke(requests, metadata=context.invocation_metadata())
        if not context.add_callback(call.cancel):
            call.cancel()
        if "/Watch" in path:
            self._watches.append(call)
        try:
            yield from call
        except grpc.RpcError:
            if call.cancelled():
                return
            context.set_code(call.code())
            context.set_details(call.details())
        context.set_trailing_metadata(call.trailing_metadata())


def _serialized(first: Any, others: Iterator[Any]) -> Iterator[bytes]:
    try:
        for request in itertools.chain([first], others):
            yield request.SerializeToString()
    except grpc.RpcError:  # the client has left
        return
