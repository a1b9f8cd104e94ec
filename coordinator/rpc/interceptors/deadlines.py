"""Sets the deadlines of unary calls: applies the default if the client sets none, and caps longer deadlines."""

import asyncio
from collections.abc import Awaitable
from contextvars import Context
from typing import Any

from cloudless.coordinator.rpc.call import Call, Signature
from cloudless.coordinator.rpc.pipeline import Proceed
from cloudless.errors import DeadlineExceeded


class Deadlines:
    """Limits the duration of unary calls. A caller's own shorter deadline is enforced by gRPC, which cancels the
    handler. Streams have no limit: they end when the peer disconnects, at the caller's own deadline, or when the caller
    loses access."""

    def __init__(self, *, default_ms: int = 30_000, max_ms: int = 120_000) -> None:
        self._default = _Limit(default_ms / 1000)
        self._max = _Limit(max_ms / 1000)

    def __call__(self, method: Signature, proceed: Proceed) -> Proceed:
        """Returns a wrapper that enforces the default or maximum deadline; streams are left unwrapped."""

        def limit(call: Call, request: Any) -> Awaitable[Any]:
            """Runs the call under the default deadline if it has none, or the maximum if its own is longer."""
            remaining = call.context.time_remaining()
            if remaining is None:
                return self._default.enforce(call, request, proceed)
            if remaining > self._max.seconds:
                return self._max.enforce(call, request, proceed)
            return proceed(call, request)

        return proceed if method.streaming else limit


class _Limit:
    """Enforces one timeout for many calls. They expire in the order in which they started, so one timer serves all. A
    timer per call would cost as much as its authentication."""

    def __init__(self, seconds: float) -> None:
        self.seconds = seconds
        self._until: dict[asyncio.Task[Any], float] = {}  # deadlines of the calls in progress, by the loop's clock
        self._expired: set[asyncio.Task[Any]] = set()  # cancelled because their deadline passed
        self._timer: asyncio.TimerHandle | None = None
        self._loop: asyncio.AbstractEventLoop | None = None

    async def enforce(self, call: Call, request: object, proceed: Proceed) -> object:
        """Runs the call. Raises DeadlineExceeded if it takes too long."""
        if self._loop is None:  # cached, because each lookup costs a system call
            self._loop = asyncio.get_running_loop()
        loop = self._loop
        task = asyncio.current_task(loop)  # gRPC serves each call in a task of its own
        assert task is not None
        self._until[task] = until = loop.time() + self.seconds
        if self._timer is None:
            self._set_timer(until, loop)
        try:
            return await proceed(call, request)
        except asyncio.CancelledError:
            if not self._uncancel(task):
                raise
            raise DeadlineExceeded(
                f"the call took longer than {self.seconds:g} s",
                remedy="for a write the outcome is unknown: repeat it with the same request id",
            ) from None
        finally:
            if self._until.pop(task, None) is None:
                self._uncancel(task)  # it expired, but the handler finished anyway
            del task  # avoids a reference cycle through this frame

    def _uncancel(self, task: asyncio.Task[object]) -> bool:
        """Undoes the cancellation of an expired call, like `asyncio.timeout`. False if others are pending."""
        if task not in self._expired:
            return False
        self._expired.remove(task)
        return task.uncancel() == 0

    def _set_timer(self, at: float, loop: asyncio.AbstractEventLoop) -> None:
        # Use a fresh context, because a call's context would keep the call alive.
        self._timer = loop.call_at(at, self._expire, loop, context=Context())

    def _expire(self, loop: asyncio.AbstractEventLoop) -> None:
        """Cancels the calls whose deadline has passed, and sets the timer for the next one."""
        self._timer = None
        now = loop.time()
        for task, until in tuple(self._until.items()):
            if until > now:
                self._set_timer(until, loop)
                return
            del self._until[task]
            self._expired.add(task)
            task.cancel()
