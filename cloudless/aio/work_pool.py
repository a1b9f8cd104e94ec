"""Runs work caused by user input (parsing, compiling, evaluating) in threads, with fairness between namespaces.

A share is a namespace. Each share uses at most one thread at a time, and shares take turns when all threads are busy.
Short work stays on the event loop: see `compute`.
"""

from __future__ import annotations

import asyncio
import sys
import threading
import weakref
from collections.abc import AsyncIterator, Callable, Iterable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import asynccontextmanager, contextmanager
from dataclasses import dataclass, field
from functools import partial
from typing import Any, Final, TypeVar

from cloudless.core.allowance import Allowance, Exceeded, in_background
from cloudless.errors import ResourceExhausted

T = TypeVar("T")

THREADS: Final = 3  # threads share the GIL with the event loop, so more would only slow the loop
WAITING_MAX: Final = 1024  # waiting requests per share
WAITING_BYTES_MAX: Final = 64 * 2**20  # total input size of a share's waiting requests
# The event loop releases the GIL at each system call, and waits this long to get it back from a busy thread.
_SWITCH_INTERVAL_S: Final = 0.00005


@dataclass(slots=True)
class _Queue:
    lock: asyncio.Lock = field(default_factory=asyncio.Lock)
    count: int = 0
    size_bytes: int = 0


class Turns:
    """Holds a lock for each share, with a bounded queue. Event loop only."""

    def __init__(self, waiting_max: int = WAITING_MAX) -> None:
        self._waiting_max = waiting_max
        self._queues: dict[str, _Queue] = {}

    def __contains__(self, share: str) -> bool:
        return share in self._queues

    @asynccontextmanager
    async def take(self, share: str, size_bytes: int = 0) -> AsyncIterator[None]:
        """Waits for the share's turn, and holds it for the block. Raises ResourceExhausted (SlowDown) if its queue is
        full."""
        queue = self._queues.setdefault(share, _Queue())
        if queue.count and (queue.count >= self._waiting_max or queue.size_bytes + size_bytes > WAITING_BYTES_MAX):
            raise ResourceExhausted(
                f"too many large or expensive requests of {share or 'this caller'} are waiting",
                reason="SlowDown",
                remedy="retry with fewer concurrent requests",
            )
        queue.count, queue.size_bytes = queue.count + 1, queue.size_bytes + size_bytes
        try:
            async with queue.lock:
                yield
        finally:
            queue.count, queue.size_bytes = queue.count - 1, queue.size_bytes - size_bytes
            if not queue.count:
                del self._queues[share]


class _Switching:
    """Shortens the interpreter's switch interval while any thread of a pool works."""

    def __init__(self) -> None:
        self._guard = threading.Lock()
        self._working = 0
        self._usual_s = 0.0

    @contextmanager
    def often(self) -> Iterator[None]:
        """Shortens the interpreter's thread switch interval while any such block is active."""
        with self._guard:
            if not self._working:
                self._usual_s = sys.getswitchinterval()
                sys.setswitchinterval(_SWITCH_INTERVAL_S)
            self._working += 1
        try:
            yield
        finally:
            with self._guard:
                self._working -= 1
                if not self._working:
                    sys.setswitchinterval(self._usual_s + 1e-7)  # the interval is rounded down to microseconds


_SWITCHING: Final = _Switching()


class _Pool:
    def __init__(self) -> None:
        self._turns = Turns()
        self._threads = ThreadPoolExecutor(THREADS, thread_name_prefix="work-pool")
        self._running: dict[str, asyncio.Future[Any]] = {}

    async def run(self, share: str, work: Callable[[], T], size_bytes: int) -> T:
        """Runs `work` in a thread once it is the share's turn, and returns its result."""
        async with self._turns.take(share, size_bytes):
            # A thread cannot be cancelled, so abandoned work still occupies the share.
            if (abandoned := self._running.get(share)) is not None:
                await asyncio.wait([abandoned])
            future = asyncio.get_running_loop().run_in_executor(self._threads, _SWITCHING.often()(in_background), work)
            self._running[share] = future
            future.add_done_callback(partial(self._forget, share))
            return await asyncio.shield(future)

    def _forget(self, share: str, future: asyncio.Future[object]) -> None:
        """Clears the share's running work if it is this future, and marks its exception as retrieved."""
        if self._running.get(share) is future:
            del self._running[share]
        future.exception()  # else asyncio logs the failure of abandoned work


_POOLS: Final[weakref.WeakKeyDictionary[asyncio.AbstractEventLoop, _Pool]] = weakref.WeakKeyDictionary()


def share_of(actor: str, namespaces: Iterable[str]) -> str:
    """Returns the share of a request whose namespace is unknown before parsing: the only namespace of the caller's
    roles, or else the actor."""
    distinct = set(namespaces)
    return distinct.pop() if len(distinct) == 1 and "*" not in distinct else actor


async def run(share: str, function: Callable[..., T], *args: Any, size_bytes: int = 0) -> T:
    """Calls the function in a thread, in the share's turn. `size_bytes`: the memory that the queued arguments hold.

    Raises the function's errors, and ResourceExhausted (SlowDown).
    """
    loop = asyncio.get_running_loop()
    if loop not in _POOLS:
        _POOLS[loop] = _Pool()
    return await _POOLS[loop].run(share, partial(function, *args), size_bytes)


async def compute(share: str, function: Callable[..., T], *args: object, size_bytes: int = 0) -> T:
    """Calls a pure function that reports its cost to `allowance.spend`: inline if it is cheap, or else as `run`
    does."""
    try:
        return Allowance().call(partial(function, *args) if args else function)
    except Exceeded:
        pass
    return await run(share, function, *args, size_bytes=size_bytes)
