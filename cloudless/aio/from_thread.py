"""Lets a thread call a coroutine function of the event loop."""

from __future__ import annotations

import asyncio
import threading
from collections.abc import Callable, Coroutine, Iterator
from concurrent.futures import CancelledError, Future
from contextlib import contextmanager
from typing import TypeVar

A = TypeVar("A")
R = TypeVar("R")


@contextmanager
def blocking(function: Callable[[A], Coroutine[object, object, R]]) -> Iterator[Callable[[A], R]]:
    """Yields a blocking wrapper of a coroutine function, for other threads. Enter it in the event loop. After its exit,
    every call raises CancelledError: a thread cannot be cancelled, and must not go on writing for a task that was."""
    loop, lock, running, is_open = asyncio.get_running_loop(), threading.Lock(), set[Future[R]](), True

    def call(argument: A) -> R:
        """Runs the coroutine function on the loop and blocks for its result; raises once closed."""
        with lock:
            if not is_open:
                raise CancelledError
            running.add(future := asyncio.run_coroutine_threadsafe(function(argument), loop))
        try:
            return future.result()
        finally:
            with lock:
                running.discard(future)

    try:
        yield call
    finally:
        with lock:
            is_open = False
            for pending in running:
                pending.cancel()
