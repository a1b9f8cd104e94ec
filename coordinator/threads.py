"""Threads for what would block the event loop.

`loop.run_in_executor` does the same with two futures, three locks and seventy calls of Python, which cost a leader as
much as the sync that they were for. Here it is a queue and one future.
"""

from __future__ import annotations

import asyncio
import contextlib
import threading
from collections.abc import Callable
from queue import SimpleQueue
from typing import Any, TypeAlias

_Job: TypeAlias = tuple[Callable[[], Any], "asyncio.Future[Any]"]


class Threads:
    """Up to `limit` threads, each started when all others are busy. All methods belong to the event loop. The process
    does not wait for them at its end: whoever needs work to be finished awaits it."""

    def __init__(self, limit: int, *, name: str) -> None:
        self._limit = limit
        self._name = name
        self._loop = asyncio.get_running_loop()
        self._jobs: SimpleQueue[_Job | None] = SimpleQueue()  # None ends one thread
        self._started = 0
        self._unfinished = 0
        self._stopped = False

    def run(self, work: Callable[[], Any]) -> asyncio.Future[Any]:
        """An `engine.RunBlocking`: the future gets what `work` returns or raises. Cancelling it drops work that has not
        begun. Raises RuntimeError after `stop`."""
        if self._stopped:
            raise RuntimeError("the threads were stopped")
        if self._started <= self._unfinished and self._started < self._limit:
            threading.Thread(target=self._serve, name=f"{self._name}-{self._started}", daemon=True).start()
            self._started += 1
        self._unfinished += 1
        future = self._loop.create_future()
        self._jobs.put((work, future))
        return future

    def stop(self) -> None:
        """The threads end behind the work that they were given. Does not wait; may be repeated."""
        self._stopped = True
        for _ in range(self._started):
            self._jobs.put(None)

    def _serve(self) -> None:
        while job := self._jobs.get():
            self._do(*job)
            del job  # it may hold a snapshot

    def _do(self, work: Callable[[], Any], future: asyncio.Future[Any]) -> None:
        try:
            result = None if future.cancelled() else work()
        except BaseException as error:
            self._hand_back(future, None, error)
        else:
            self._hand_back(future, result, None)

    def _hand_back(self, future: asyncio.Future[Any], result: Any, error: BaseException | None) -> None:
        with contextlib.suppress(RuntimeError):  # the loop is closed: nobody waits
            self._loop.call_soon_threadsafe(self._finish, future, result, error)

    def _finish(self, future: asyncio.Future[Any], result: Any, error: BaseException | None) -> None:
        self._unfinished -= 1
        if future.cancelled():
            return
        if error is None:
            future.set_result(result)
        else:
            future.set_exception(error)
