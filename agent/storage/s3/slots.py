"""Limits the requests that hold megabytes of memory, and divides them among namespaces."""

import asyncio
import contextlib
from collections import Counter, deque
from collections.abc import AsyncIterator
from typing import Final

from cloudless.agent.storage.s3.errors import S3Error
from cloudless.core import shares

SLOTS: Final = 32
WAIT_S: Final = 30.0


class Slots:
    """Grants slots fairly: a free one goes to the oldest request of the waiting namespace that holds the fewest."""

    def __init__(self, work: str, count: int | None = None) -> None:
        self._work, self._count = work, count or SLOTS
        self._held: Counter[str] = Counter()
        self._waiting: dict[str, deque[asyncio.Future[None]]] = {}  # the most recently served namespace is last

    @contextlib.asynccontextmanager
    async def hold(self, namespace: str) -> AsyncIterator[None]:
        """Holds a slot for the namespace. Raises S3Error if none becomes free in time."""
        granted: asyncio.Future[None] = asyncio.get_running_loop().create_future()
        self._waiting.setdefault(namespace, deque()).append(granted)
        try:
            self._grant()
            if not granted.done() and not (await asyncio.wait([granted], timeout=WAIT_S))[0]:
                raise S3Error("SlowDown", f"this gateway is busy with other {self._work}; use fewer at a time")
            yield
        finally:
            if granted.done():
                self._held -= Counter([namespace])
                self._grant()
            else:
                self._waiting[namespace].remove(granted)
                if not self._waiting[namespace]:
                    del self._waiting[namespace]

    def _grant(self) -> None:
        """Gives free slots to waiters, first to the namespace that holds the fewest."""
        while self._waiting:
            namespace = min(self._waiting, key=self._held.__getitem__)
            if not shares.has_room(self._count, self._held, namespace):
                return
            queue = self._waiting.pop(namespace)
            queue.popleft().set_result(None)
            self._held[namespace] += 1
            if queue:
                self._waiting[namespace] = queue
