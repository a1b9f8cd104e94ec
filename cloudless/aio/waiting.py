"""Waits for work that continues when the waiter is cancelled."""

from __future__ import annotations

import asyncio
from typing import Any, TypeVar

T = TypeVar("T")


async def first_done(*work: asyncio.Future[Any]) -> None:
    """Returns once one of them is done; all go on when this is cancelled.

    `asyncio.wait` without a cycle: since Python 3.14 a task that is cancelled while in it stays, with all that its
    frames hold, until the garbage collector runs. What holds a gRPC call must not: it counts as an open stream so long.
    """
    if any(each.done() for each in work):
        return
    woken: asyncio.Future[None] = asyncio.get_running_loop().create_future()

    def wake(_: asyncio.Future[Any]) -> None:
        if not woken.done():
            woken.set_result(None)

    for each in work:
        each.add_done_callback(wake)
    try:
        await woken
    finally:
        for each in work:
            each.remove_done_callback(wake)


async def outcome(work: asyncio.Future[T]) -> T:
    """What `work` gives or raises; it goes on when this is cancelled, and others may wait for it as well.

    `asyncio.shield` without its noise: since Python 3.14 that one reports an error which comes when nobody waits.
    """
    try:
        await first_done(work)
    except asyncio.CancelledError:
        work.add_done_callback(_seen)
        raise
    return work.result()


def _seen(work: asyncio.Future[Any]) -> None:
    """An error that nobody waits for any more is no news."""
    if not work.cancelled():
        work.exception()
