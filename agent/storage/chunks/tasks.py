"""Moves the CPU work of the reader and the writer off the event loop."""

import asyncio
from collections.abc import Callable
from typing import Final

_THREAD_FROM_BYTES: Final = 64 << 10  # for less data, the handover to a thread costs more than the work


async def compute[T](size: int, function: Callable[..., T], *arguments: object) -> T:
    """Runs CPU work on `size` bytes without stalling the event loop."""
    if size < _THREAD_FROM_BYTES:
        return function(*arguments)
    return await asyncio.get_running_loop().run_in_executor(None, function, *arguments)
