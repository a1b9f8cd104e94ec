"""Schedules the core's next Tick."""

import asyncio
from collections.abc import Callable

from cloudless.aio.clock import Clock


class Timer:
    """Calls `on_due` at the due time on the monotonic clock, possibly a little early, so the caller must check.
    Postponing the due time is free: the running timer is kept, and set again after it fires."""

    def __init__(self, clock: Clock, *, on_due: Callable[[], None]) -> None:
        self._clock = clock
        self._on_due = on_due
        self._loop = asyncio.get_running_loop()
        self._handle: asyncio.TimerHandle | None = None
        self._due_ms = 0.0
        self._stopped = False

    def set(self, due_ms: float) -> None:
        """Arms the timer for `due_ms`, unless it is already set to fire no later."""
        if self._handle is not None:
            if due_ms >= self._due_ms:
                return
            self._handle.cancel()
        if self._stopped:
            return
        self._due_ms = due_ms
        wait_ms = max(due_ms - self._clock.monotonic_ms(), 1.0)
        self._handle = self._loop.call_at(self._loop.time() + wait_ms / 1000, self._fire)

    def stop(self) -> None:
        self._stopped = True
        if self._handle is not None:
            self._handle.cancel()
            self._handle = None

    def _fire(self) -> None:
        self._handle = None
        if not self._stopped:
            self._on_due()
