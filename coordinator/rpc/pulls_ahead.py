"""Keeps a pull going between the calls of a client that waits for it.

A node cancels a pull when its channel closes. A download would resume, but a long unpack would never end, and a slow
failure would never be seen.
"""

import asyncio
from collections.abc import Callable, Coroutine, Hashable
from dataclasses import dataclass, field
from typing import Any, Final

from cloudless.aio.tasks import TaskSet, cancel_all

type Fetch[T] = Callable[[Callable[[str], None]], Coroutine[Any, Any, T]]  # its argument gets the progress

_ABANDONED_S: Final = 150.0  # longer than any pause between the calls of a git follower or a build job
_PULLS_MAX: Final = 1024


@dataclass(slots=True)
class _Pull:
    task: asyncio.Task[Any] = field(init=False)
    expiry: asyncio.TimerHandle | None = None
    progress: str = ""


class PullsAhead:
    """Runs the pulls. Event loop only. A pull and its result stay until they are released, or nobody has asked for a
    while."""

    def __init__(self) -> None:
        self._pulls: dict[Hashable, _Pull] = {}
        self._tasks = TaskSet()

    async def wait[T](self, key: Hashable, fetch: Fetch[T], *, timeout_s: float) -> T | str:
        """Starts or joins the pull. Returns its result, or else its progress, which may be empty."""
        pull = self._pulls.get(key) or self._start(key, fetch)
        if pull.expiry is not None:
            pull.expiry.cancel()
        pull.expiry = asyncio.get_running_loop().call_later(_ABANDONED_S, self.release, key)
        await asyncio.wait([pull.task], timeout=timeout_s)
        if not pull.task.done() or pull.task.cancelled():  # another caller has released it; the next call starts anew
            return pull.progress
        if pull.task.exception() is not None:
            self.release(key)
        result: T = pull.task.result()
        return result

    def release(self, key: Hashable) -> None:
        """Forgets the pull, and cancels its task and expiry timer."""
        if (pull := self._pulls.pop(key, None)) is not None:
            pull.task.cancel()
            if pull.expiry is not None:
                pull.expiry.cancel()

    async def close(self) -> None:
        """Releases all pulls, and cancels their tasks."""
        for key in list(self._pulls):
            self.release(key)
        await cancel_all(self._tasks)

    def _start(self, key: Hashable, fetch: Fetch[object]) -> _Pull:
        """Starts and registers a pull, cancelling the oldest one if the limit is reached."""

        def tell(progress: str) -> None:
            pull.progress = progress

        if len(self._pulls) >= _PULLS_MAX:
            self.release(next(iter(self._pulls)))
        pull = self._pulls[key] = _Pull()
        pull.task = self._tasks.spawn(fetch(tell))
        return pull
