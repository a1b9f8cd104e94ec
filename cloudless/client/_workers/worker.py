"""Provides `Worker` and `AsyncWorker`, for programs that do the `worker` steps of workflows."""

from __future__ import annotations

import asyncio
import contextlib
import os
import signal
import socket
import threading
from collections.abc import Callable, Iterator
from functools import partial
from typing import Any, Final, TypeVar

from cloudless.aio.tasks import cancel_all
from cloudless.client._async_client import AsyncClient
from cloudless.client._calls.async_transport import AsyncTransport
from cloudless.client._calls.connection import Connection
from cloudless.client._calls.steps import milliseconds
from cloudless.client._workers.handlers import Handler
from cloudless.client._workers.loop import Consumer, Subscription
from cloudless.errors import DeadlineExceeded, FailedPrecondition, InvalidArgument

H = TypeVar("H", bound=Handler)

_POLL_MARGIN_MS: Final = 10_000  # beyond its wait, before a poll counts as unanswered


class BaseWorker:
    def __init__(
        self,
        client: Connection | None = None,
        *,
        name: str = "",
        concurrency: int = 8,
        lease_s: float = 30,
        grace_s: float = 30,
    ) -> None:
        """The worker opens its own connections, with the credential and namespace of `client`; by default, with those
        of `Client.from_context()` when it starts. `name` appears in the history of runs.

        `concurrency` is the number of tasks of each type that run at once. A task goes to another worker `lease_s`
        after this one last renewed it. After `stop`, running handlers have `grace_s` to finish."""
        self._client = client
        self._name = name or f"{socket.gethostname()}:{os.getpid()}"
        self._concurrency, self._lease_s, self._grace_s = concurrency, lease_s, grace_s
        self._subscriptions: dict[str, Subscription] = {}
        self._stopped = False
        self._wake: Callable[[], object] | None = None  # while it runs

    def handler(self, type: str, *, concurrency: int | None = None, lease_s: float | None = None) -> Callable[[H], H]:
        """Returns a decorator for the function that does the tasks of this type. That takes a `Task`, and returns the
        step's output as a JSON value. An `async` function runs on the event loop, and any other in a thread."""
        if not isinstance(type, str) or not type:
            raise InvalidArgument("the task type is missing", remedy='write @worker.handler("TYPE")')
        slots = self._concurrency if concurrency is None else concurrency
        if slots < 1:
            raise InvalidArgument(f"concurrency is {slots}", remedy="give a number above 0")
        lease_ms = milliseconds(self._lease_s if lease_s is None else lease_s, "lease_s")

        def register(handler: H) -> H:
            """Subscribes the handler to the task type and returns it; refuses a duplicate or a running worker."""
            if type in self._subscriptions:
                raise InvalidArgument(f"the task type {type!r} has a handler already")
            if self._wake is not None:
                raise FailedPrecondition("the worker is running", remedy="add handlers before you start it")
            self._subscriptions[type] = Subscription(type, handler, slots, lease_ms)
            return handler

        return register

    def stop(self) -> None:
        """Takes no more tasks, and lets `run` return when the running ones are reported. Any thread may call it. A
        stopped worker cannot run again."""
        self._stopped = True
        if (wake := self._wake) is not None:
            with contextlib.suppress(RuntimeError):  # its loop has just closed
                wake()

    async def _serve(self) -> None:
        """Opens a client, and runs the handlers' tasks until the worker is stopped."""
        if not self._subscriptions:
            raise InvalidArgument("the worker has no handler", remedy='add one with @worker.handler("TYPE")')
        if self._wake is not None:
            raise FailedPrecondition("the worker is running already")
        given = self._client
        client = (
            AsyncClient.from_context()
            if given is None
            else AsyncClient(given._context, namespace=given.namespace, timeout_s=given._timeout_s)
        )
        async with client:
            await self._consume(partial(_call, client._transport), client.namespace)

    async def _consume(self, call: Callable[[str, Any], Any], namespace: str) -> None:
        """Polls for each task type until stopped, then gives running tasks the grace period."""
        stopping = asyncio.Event()
        self._wake = partial(asyncio.get_running_loop().call_soon_threadsafe, stopping.set)
        if self._stopped:
            self._wake = None
            return
        consumers = [
            Consumer(wanted, call, namespace=namespace, worker=self._name) for wanted in self._subscriptions.values()
        ]
        polls = [asyncio.create_task(consumer.poll()) for consumer in consumers]
        for poll in polls:
            poll.add_done_callback(lambda _: stopping.set())
        try:
            await stopping.wait()
            await cancel_all(polls)
            if slots := [slot for consumer in consumers for slot in consumer.slots]:
                await asyncio.wait(slots, timeout=self._grace_s)
        finally:
            self._wake = None
            await cancel_all([*polls, *(slot for consumer in consumers for slot in consumer.slots)])
        for poll in polls:
            if not poll.cancelled():
                poll.result()


class AsyncWorker(BaseWorker):
    """Is a worker within an asyncio program."""

    async def run(self) -> None:
        """Works until `stop`. Cancelling it skips the grace period. It outlasts any outage of the coordinators, and
        raises CloudlessError if they refuse its credential or its polls."""
        await self._serve()


class Worker(BaseWorker):
    """Is a worker with an event loop of its own."""

    def run(self) -> None:
        """Works until `stop`, or in the main thread until SIGINT or SIGTERM; a second signal skips the grace period. It
        outlasts any outage of the coordinators, and raises CloudlessError if they refuse its credential or polls."""

        async def serve() -> None:
            with contextlib.suppress(asyncio.CancelledError), self._stopped_by_signals():
                await self._serve()

        asyncio.run(serve())

    @contextlib.contextmanager
    def _stopped_by_signals(self) -> Iterator[None]:
        """Makes SIGINT and SIGTERM stop the worker during the block; a second signal cancels it."""
        loop, task = asyncio.get_running_loop(), asyncio.current_task()
        assert task is not None

        def on_signal(*_: object) -> None:
            """Stops the worker gracefully, or cancels it if it is already stopping."""
            if self._stopped:
                loop.call_soon_threadsafe(task.cancel)
            self.stop()

        numbers = (signal.SIGINT, signal.SIGTERM) if threading.current_thread() is threading.main_thread() else ()
        before = {number: signal.signal(number, on_signal) for number in numbers}
        try:
            yield
        finally:
            for number, handler in before.items():
                signal.signal(number, handler)


async def _call(transport: AsyncTransport, method: str, request: Any) -> Any:
    """Calls a Worker RPC; a poll is sent at most once, and its coordinator is avoided if it times out."""
    if method != "PollTasks":
        return await transport.call("Worker", method, request, write=True)
    try:
        # One coordinator at a time: a second poll could lease tasks that nobody then receives.
        timeout_ms = request.wait_ms + _POLL_MARGIN_MS
        return await transport.call("Worker", method, request, at_most_once=True, timeout_ms=timeout_ms)
    except DeadlineExceeded:
        transport._avoid(transport.answering)
        raise
