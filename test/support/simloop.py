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


class Deadlock(RuntimeError):
    """Every task waits and no timer is set: nothing can ever happen again."""


class TimeLimit(RuntimeError):
    """The simulation went past its limit of virtual time."""


class _Timer(asyncio.TimerHandle):
    """Stands in the heap behind its time, so that timers themselves are compared only where two times are equal."""

    __slots__ = ()
    __eq__ = object.__eq__
    __hash__ = object.__hash__


class SimLoop(asyncio.BaseEventLoop):
    """`limit_s`: the virtual time at which a run that does not end is stopped.

    It does what the base class does, without what only a real loop needs: no selector, no threads, no debugging.
    """

    get_debug = staticmethod(bool)  # False, without a frame of Python: it is asked for each future and each callback

    def __init__(self, *, limit_s: float = 36_000.0) -> None:
        super().__init__()
        self._virtual_s = 0.0
        self._limit_s = limit_s
        self._ready: deque[asyncio.Handle] = deque()
        self._scheduled: list[tuple[float, _Timer]] = []  # a heap; what is due at the same time comes in any order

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
        """Wakes a loop that waits for another thread, which this one never does. The base class calls it where a
        generator is collected that was not closed."""

    def _run_once(self) -> None:
        """Until the loop is stopped, all in one call."""
        while True:
            self._run_ready(self._next_ready())
            if self._stopping:  # type: ignore[attr-defined]
                return

    def _next_ready(self) -> int:
        """Makes ready what is due, at the next time at which something is, and returns how many callbacks are."""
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
    """Runs one simulation to its end on a fresh loop, and closes whatever it left."""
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
