"""Runs an operation's steps on the blocking transport."""

from __future__ import annotations

import threading
from collections.abc import Callable, Iterator
from typing import Any, Generic, Self, TypeVar

from cloudless.client._calls.routing import closed_error
from cloudless.client._calls.steps import Addresses, Call, Emit, Open, Receive, Sleep, Steps
from cloudless.client._calls.transport import Transport
from cloudless.errors import CloudlessError

T = TypeVar("T")


class Stream(Generic[T]):
    """Iterates over a watch or a log, for one reading thread. It starts with the first `next`. Use it in a `with`
    block, or call `close`."""

    def __init__(self, transport: Transport, steps: Steps[object]) -> None:
        self._transport = transport
        self._steps = steps
        self._closed = threading.Event()
        self._messages: Iterator[Any] = iter(())
        self._cancel: Callable[[], None] = lambda: None

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def __iter__(self) -> Self:
        return self

    def __next__(self) -> T:
        emitted, value = self._advance()
        if not emitted:
            raise StopIteration
        item: T = value
        return item

    def close(self) -> None:
        """Ends the iteration. Any thread may call it, also while another one waits for an item."""
        self._closed.set()
        self._cancel()

    def _advance(self) -> tuple[bool, Any]:
        """Performs steps until it can return (True, the next item), or (False, the operation's result)."""
        result: Any = None
        emitted = False
        try:
            while not self._closed.is_set():
                try:
                    step = self._steps.throw(result) if isinstance(result, CloudlessError) else self._steps.send(result)
                except StopIteration as end:
                    return False, end.value
                if emitted := isinstance(step, Emit):
                    return True, step.item
                try:
                    result = self._perform(step)
                except (CloudlessError, ValueError) as error:  # gRPC raises ValueError on a closed channel
                    if self._transport.closed:
                        raise closed_error() from None
                    if isinstance(error, ValueError):
                        raise
                    result = error
            return False, None
        finally:
            if not emitted:
                self.close()

    def _perform(self, step: object) -> Any:
        """Performs one step on the transport, and returns the response, message or addresses, or None."""
        match step:
            case Call(service, method, request, write, at_most_once):
                return self._transport.call(service, method, request, write=write, at_most_once=at_most_once)
            case Open(service, method, request, timeout_ms):
                self._cancel()
                request = _held_open(request, self._closed) if isinstance(request, list) else request
                self._messages, self._cancel = self._transport.stream(service, method, request, timeout_ms=timeout_ms)
            case Receive():
                return next(self._messages, None)
            case Addresses():
                return self._transport.addresses
            case Sleep(duration_ms):
                self._closed.wait(duration_ms / 1000)
        return None


def run(transport: Transport, steps: Steps[T]) -> T:
    """Runs an operation that emits nothing, and returns its result."""
    result: T = Stream[None](transport, steps)._advance()[1]
    return result


def _held_open(requests: list[object], closed: threading.Event) -> Iterator[Any]:
    """Yields the requests, and then blocks until `closed`, which keeps the stream open."""
    yield from requests
    closed.wait()
