"""Waits for futures without cancelling them, for events, for file descriptors and for connections."""

from __future__ import annotations

import asyncio
import contextlib
import socket
from collections.abc import Awaitable, Callable
from typing import Any, TypeVar

from cloudless.aio.tasks import cancel_all

T = TypeVar("T")


async def run_to_completion(work: Awaitable[T]) -> T:
    """Returns the result of `work`. A cancelled caller still waits for it, so that its thread cannot run concurrently
    with the caller's next operation."""
    running = asyncio.ensure_future(work)
    try:
        return await asyncio.shield(running)
    except asyncio.CancelledError:
        await asyncio.wait([running])
        raise


async def first_done(*work: asyncio.Future[Any]) -> None:
    """Returns once one of the futures is done. Cancelling this call does not cancel them.

    Like `asyncio.wait`, but without a reference cycle: since Python 3.14, a task cancelled in `asyncio.wait` stays
    alive with its frames until the garbage collector runs. A gRPC call that those frames hold would count as an open
    stream until then.
    """
    if any(future.done() for future in work):
        return
    woken: asyncio.Future[None] = asyncio.get_running_loop().create_future()

    def wake(_: asyncio.Future[object]) -> None:
        if not woken.done():
            woken.set_result(None)

    for future in work:
        future.add_done_callback(wake)
    try:
        await woken
    finally:
        for future in work:
            future.remove_done_callback(wake)


async def outcome(work: asyncio.Future[T]) -> T:
    """Returns the result of `work`. Cancelling this call does not cancel `work`, and several callers may wait for it.

    Like `asyncio.shield`, which since Python 3.14 logs an error that arrives after the waiter has gone.
    """
    try:
        await first_done(work)
    except asyncio.CancelledError:
        work.add_done_callback(_seen)
        raise
    return work.result()


def _seen(work: asyncio.Future[Any]) -> None:
    """Retrieves the exception, so that asyncio does not log it."""
    if not work.cancelled():
        work.exception()


async def wait_for_event(event: asyncio.Event, timeout_s: float | None) -> None:
    """Waits until the event is set or the time has passed, whichever comes first."""
    with contextlib.suppress(TimeoutError):
        async with asyncio.timeout(timeout_s):
            await event.wait()


async def ready(descriptor: int, *, writing: bool = False) -> None:
    """Waits until a file descriptor is readable, or writable."""
    loop, event = asyncio.get_running_loop(), asyncio.Event()
    add, remove = (loop.add_writer, loop.remove_writer) if writing else (loop.add_reader, loop.remove_reader)
    add(descriptor, event.set)
    try:
        await event.wait()
    finally:
        remove(descriptor)


async def accept(listener: socket.socket) -> tuple[socket.socket, Any]:
    """Returns the next connection and its peer's address. Both sockets are non-blocking. Raises OSError.

    Like `loop.sock_accept`, which can lose a connection that arrives while it is being cancelled.
    """
    while True:
        await ready(listener.fileno())
        with contextlib.suppress(BlockingIOError):
            connection, address = listener.accept()
            connection.setblocking(False)
            return connection, address


async def first_of(*jobs: Callable[[], Awaitable[object]]) -> None:
    """Returns when one of the jobs has ended, and cancels the others."""
    tasks = [asyncio.ensure_future(job()) for job in jobs]
    try:
        done, _ = await asyncio.wait(tasks, return_when=asyncio.FIRST_COMPLETED)
        done.pop().result()
    finally:
        await cancel_all(tasks)
