"""An asyncio event loop on virtual time: sleeps return immediately, and a run is determined by its seed.

When no callback is ready, time jumps to the next timer. Thread pool work runs inline, so there is one thread and one
order of events. Sockets and subprocesses are not supported, because they do not belong in a simulation.
"""

from __future__ import annotations

import asyncio
from collections import deque
from collections.abc import Callable, Coroutine
from contextvars import Context
from heapq import heappop, heappush
from typing import Any, TypeVar

T = TypeVar("T")
TURNS_PER_INSTANT_MAX = 500_000


class Deadlock(RuntimeError):
    """Every task waits and no timer is set: nothing can ever happen again."""


class Livelock(RuntimeError):
    """Some task is always ready, so virtual time stands still. In real time, it would use a whole core."""


class TimeLimit(RuntimeError):
    """The simulation went past its limit of virtual time."""


class _Timer(asyncio.TimerHandle):
    """Follows its time in a heap entry, so timers are compared only when their times are equal."""

    __slots__ = ()
    __eq__ = object.__eq__
    __hash__ = object.__hash__


class SimLoop(asyncio.BaseEventLoop):
    """An event loop without a selector, threads or debugging. `limit_s`: the virtual time at which a run is aborted."""

    # returns False without a Python frame, because it is called for each future and callback
    get_debug = staticmethod(bool)

    def __init__(self, *, limit_s: float = 36_000.0) -> None:
        super().__init__()
        self._virtual_s = 0.0
        self._limit_s = limit_s
        self._ready: deque[asyncio.Handle] = deque()
        # a heap; timers that are due at the same time fire in any order
        self._scheduled: list[tuple[float, _Timer]] = []

    def time(self) -> float:
        return self._virtual_s

    def advance(self, seconds: float) -> None:
        self._virtual_s += seconds
        if self._virtual_s > self._limit_s:
            raise TimeLimit(f"no end after {self._limit_s:.0f} s of virtual time")

    def call_soon(  # type: ignore[override]
        self, callback: Callable[..., Any], *args: Any, context: Context | None = None
    ) -> asyncio.Handle:
        handle = asyncio.Handle(callback, args, self, context)
        self._ready.append(handle)
        return handle

    def call_at(  # type: ignore[override]
        self, when: float, callback: Callable[..., Any], *args: Any, context: Context | None = None
    ) -> asyncio.TimerHandle:
        timer = _Timer(when, callback, args, self, context)
        heappush(self._scheduled, (when, timer))
        return timer

    def _write_to_self(self) -> None:
        """Does nothing, because this loop never waits for another thread. The base class calls it when an unclosed
        generator is collected."""

    def _run_once(self) -> None:
        """Runs until the loop is stopped, not just one iteration."""
        instant_s, turns = self._virtual_s, 0
        while True:
            self._run_ready(self._next_ready())
            if self._virtual_s != instant_s:
                instant_s, turns = self._virtual_s, 0
            elif (turns := turns + 1) > TURNS_PER_INSTANT_MAX:
                raise Livelock(f"time has not advanced from {instant_s:.3f} s")
            if self._stopping:  # type: ignore[attr-defined]
                return

    def _next_ready(self) -> int:
        """Advances to the next due timer if necessary, queues all due timers, and returns the number of ready
        callbacks."""
        ready, timers = self._ready, self._scheduled
        while timers and timers[0][1]._cancelled:
            heappop(timers)
        if not ready:
            if not timers:
                raise Deadlock(f"nothing is scheduled at {self._virtual_s:.3f} s")
            self.advance(max(0.0, timers[0][0] - self._virtual_s))
        now_s = self._virtual_s
        while timers and timers[0][0] <= now_s:
            ready.append(heappop(timers)[1])
        return len(ready)

    def _run_ready(self, count: int) -> None:
        """Runs the next `count` callbacks."""
        for _ in range(count):
            handle = self._ready.popleft()
            if not handle._cancelled:
                handle._run()

    def run_in_executor(self, executor: Any, func: Callable[..., T], *args: Any) -> asyncio.Future[T]:  # type: ignore[override]
        future: asyncio.Future[T] = self.create_future()
        try:
            future.set_result(func(*args))
        except BaseException as error:
            if isinstance(error, (StopIteration, KeyboardInterrupt)):
                raise
            future.set_exception(error)
        return future


class SimClock:
    """A clock on the running SimLoop. `skew_ms` shifts the wall clock only, and may be changed: a clock jump."""

    EPOCH_MS = 1_800_000_000_000

    def __init__(self, loop: asyncio.AbstractEventLoop, *, skew_ms: int = 0) -> None:
        self._loop = loop
        self.skew_ms = skew_ms

    def now_ms(self) -> int:
        return self.EPOCH_MS + round(self._loop.time() * 1000) + self.skew_ms

    def monotonic_ms(self) -> int:
        return round(self._loop.time() * 1000)


def run(main: Callable[[SimLoop], Coroutine[Any, Any, T]], *, limit_s: float = 36_000.0) -> T:
    """Runs one simulation on a fresh loop, and closes whatever it left open."""
    loop = SimLoop(limit_s=limit_s)
    try:
        asyncio.set_event_loop(loop)
        return loop.run_until_complete(main(loop))
    finally:
        for task in asyncio.all_tasks(loop):
            task.cancel()
        pending = asyncio.all_tasks(loop)
        if pending:
            loop.run_until_complete(asyncio.gather(*pending, return_exceptions=True))
        asyncio.set_event_loop(None)
        loop.close()
