"""Runs an operation's steps on the asyncio transport."""

from __future__ import annotations

import asyncio
import contextlib
from typing import Any, Generic, Self, TypeVar

from cloudless.client._calls.async_transport import AsyncTransport, OpenStream
from cloudless.client._calls.routing import closed_error
from cloudless.client._calls.steps import Addresses, Call, Emit, Open, Receive, Sleep, Steps
from cloudless.errors import CloudlessError

T = TypeVar("T")


class AsyncStream(Generic[T]):
    """Iterates asynchronously over a watch or a log, for one reading task. It starts with the first `anext`, and
    cancelling the reader ends it. Use it in an `async with` block, or call `close`."""

    def __init__(self, transport: AsyncTransport, steps: Steps[object]) -> None:
        self._transport = transport
        self._steps = steps
        self._closed = asyncio.Event()
        self._open: OpenStream | None = None

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.close()

    def __aiter__(self) -> Self:
        return self

    async def __anext__(self) -> T:
        emitted, value = await self._advance()
        if not emitted:
            raise StopAsyncIteration
        item: T = value
        return item

    async def close(self) -> None:
        """Ends the iteration, also while another task waits for an item."""
        self._closed.set()
        if self._open is not None:
            self._open.cancel()

    async def _advance(self) -> tuple[bool, Any]:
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
                    result = await self._perform(step)
                except CloudlessError as error:
                    if self._transport.closed:
                        raise closed_error() from None
                    result = error
                except asyncio.CancelledError:
                    # gRPC raises it in the reader of a call that `close` has cancelled, too.
                    task = asyncio.current_task()
                    if task is None or task.cancelling() or not (self._closed.is_set() or self._transport.closed):
                        raise
                    if not self._closed.is_set():
                        raise closed_error() from None
            return False, None
        finally:
            if not emitted:
                await self.close()

    async def _perform(self, step: object) -> Any:
        """Performs one step on the transport, and returns the response, message or addresses, or None."""
        match step:
            case Call(service, method, request, write, at_most_once):
                return await self._transport.call(service, method, request, write=write, at_most_once=at_most_once)
            case Open(service, method, request, timeout_ms):
                if self._open is not None:
                    self._open.cancel()
                self._open = OpenStream(self._transport, service, method, request, timeout_ms=timeout_ms)
            case Receive():
                assert self._open is not None
                return await self._open.receive()
            case Addresses():
                return self._transport.addresses
            case Sleep(duration_ms):
                with contextlib.suppress(TimeoutError):
                    await asyncio.wait_for(self._closed.wait(), duration_ms / 1000)
        return None


async def run(transport: AsyncTransport, steps: Steps[T]) -> T:
    """Runs an operation that emits nothing, and returns its result."""
    result: T = (await AsyncStream[None](transport, steps)._advance())[1]
    return result
