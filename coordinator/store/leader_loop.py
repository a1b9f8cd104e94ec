"""Defines the base class of every loop that acts as the leader.

It owns the term, the wait between two steps, the delay after a failure, and shutdown. A subclass implements `lead`,
and never asks the store about leadership; `test_leader_loop.py` enforces that.
"""

import asyncio
import contextvars
from abc import ABC, abstractmethod
from collections.abc import Awaitable, Callable, Coroutine
from typing import Any, Final

from prometheus_client import Counter

from cloudless.aio.backoff import Backoff
from cloudless.aio.waiting import wait_for_event
from cloudless.coordinator.store.store import Store
from cloudless.errors import CloudlessError

STEPS = Counter(
    "cloudless_leader_loop_steps_total", "Steps of the leader's loops, by result (ok or failed).", ["loop", "result"]
)

LEADERSHIP_LOST: Final = "LeadershipLost"  # the reason for which the log refuses a proposal of an earlier term
_RETRY_S: Final = 1.0


class LeaderLoop(ABC):
    """Repeats `lead` on the leader and `follow` on a follower. A change of role cancels the step in progress, so a
    step must be level-triggered. Event loop only."""

    def __init__(
        self,
        store: Store[Any],
        name: str,
        *,
        period_s: float | None = None,
        first_s: float = 0.0,
        backoff: Backoff | None = None,
        prepare: Callable[[], Awaitable[None]] | None = None,
        woken: asyncio.Event | None = None,
    ) -> None:
        """`name` labels metrics. `period_s` is the default delay between steps, and `first_s` the delay before the
        first. A loop with a period keeps its schedule across terms, so that frequent elections cannot starve it. Other
        loops run a step on each role change. `backoff` sets the delay after a failure (default: the period). `prepare`
        runs before `lead`, and absorbs the wake-ups that it causes. Setting `woken` is the same as `wake`."""
        self.name = name
        self.term: int | None = None  # None on a follower
        self.period_s = period_s
        self.__store, self.__first_s, self.__backoff, self.__prepare = store, first_s, backoff, prepare
        self.__woken = woken or asyncio.Event()
        self.__due_s: float | None = 0.0  # by the event loop's clock; None: only when woken
        self.__tasks: dict[asyncio.Task[None], bool] = {}  # task -> whether it ends with the term
        self.__context = contextvars.copy_context()  # a change of role may be reported within a user's call
        self.__stopped = False
        self.__fatal: asyncio.Queue[Exception] = asyncio.Queue()

    # Methods for a subclass to implement

    @abstractmethod
    async def lead(self, term: int) -> float | None:
        """Runs one step on the leader. Returns the seconds until the next, or None to wait for the period or `wake`."""

    async def follow(self) -> float | None:
        """Runs one step on a follower. Returns as `lead` does."""
        return None

    def begin_term(self) -> None:  # noqa: B027
        """Prepares a new term, before anything else happens in it. The engine calls it, so it must be fast."""

    def end_term(self) -> None:  # noqa: B027
        """Cleans up when leadership is lost or the loop stops. Earlier proposals may still be committed."""

    def on_error(self, error: CloudlessError) -> float | None:
        """Reports a failed step. Returns as `on_bug` does."""
        return self.on_bug(error)

    def on_bug(self, error: Exception) -> float | None:
        """Reports any other exception from a step or a task. Returns the seconds until the next step; None: the
        backoff. By default it raises, which ends `run` and with it the coordinator."""
        raise error

    # Methods for a subclass to call

    @property
    def leading(self) -> bool:
        return self.term is not None

    def wake(self) -> None:
        """Requests a step as soon as the current step, if any, has finished."""
        self.__woken.set()

    def spawn(self, work: Coroutine[object, object, None], *, ends_with_term: bool = True) -> asyncio.Task[None]:
        """Runs `work` beside the steps. It is cancelled when the loop stops, at the latest."""
        task = asyncio.create_task(work, name=self.name)
        self.__tasks[task] = ends_with_term
        task.add_done_callback(self.__task_done)
        return task

    async def run(self) -> None:
        """Runs until cancelled. Propagates any exception from `on_bug`."""
        self.start()
        try:
            raise await self.__fatal.get()
        finally:
            await self.stop()

    def start(self) -> None:
        """Runs in the background until `stop`. For a loop whose `on_bug` does not raise."""
        self.__due_s = asyncio.get_running_loop().time() + self.__first_s
        self.__store.on_leadership(self.set_leading)

    async def stop(self) -> None:
        """Stops permanently, and returns when all tasks have finished. Idempotent."""
        self.__stopped = True
        self.__leave_role()
        if self.__tasks:
            await asyncio.wait(self.__tasks)

    def set_leading(self, leading: bool) -> None:
        """Switches the loop to the leader's or a follower's role. The store calls it at each change."""
        if not self.__stopped:
            self.__context.copy().run(self.__enter_role, leading)

    def __enter_role(self, leading: bool) -> None:
        """Leaves the previous role, begins a term if leading, and starts repeating the step."""
        self.__leave_role()
        if leading:
            self.term = self.__store.term
            self.begin_term()
        if self.period_s is None:
            self.wake()
        self.spawn(self.__repeat(self.term))

    def __leave_role(self) -> None:
        """Cancels the term's tasks, or all of them once stopped, and ends the term if leading."""
        for task, ends_with_term in self.__tasks.items():
            if ends_with_term or self.__stopped:
                task.cancel()
        if self.leading:
            self.term = None
            self.end_term()

    def __task_done(self, task: asyncio.Task[None]) -> None:
        """Forgets the task and passes its exception to `on_bug`, whose own failure is fatal."""
        del self.__tasks[task]
        if not task.cancelled() and isinstance(error := task.exception(), Exception):
            try:
                self.on_bug(error)
            except Exception as fatal:
                self.__fatal.put_nowait(fatal)

    async def __repeat(self, term: int | None) -> None:
        """Runs the step forever, whenever it is woken or its delay has passed."""
        now_s = asyncio.get_running_loop().time
        while True:
            await wait_for_event(self.__woken, None if self.__due_s is None else self.__due_s - now_s())
            try:
                delay_s = await self.__step(term)
            except Exception as error:
                delay_s = self.__failed(error, term)
            delay_s = self.period_s if delay_s is None else delay_s
            self.__due_s = None if delay_s is None else now_s() + delay_s

    async def __step(self, term: int | None) -> float | None:
        """Runs `lead` if this member still leads, or else `follow`, and returns the delay that it asks for."""
        if term is not None and self.__prepare is not None:
            await self.__prepare()
        self.__woken.clear()
        # A store whose lease has expired stops leading before it can call its listeners.
        if term is not None and self.__store.leading:
            delay_s = await self.lead(term)
            STEPS.labels(self.name, "ok").inc()
        else:
            delay_s = await self.follow()
        if self.__backoff is not None:
            self.__backoff.reset()
        return delay_s

    def __failed(self, error: Exception, term: int | None) -> float:
        """Passes the error to `on_error` or `on_bug`, and returns the seconds to wait before a retry."""
        if term is not None:
            STEPS.labels(self.name, "failed").inc()
        delay_s = self.on_error(error) if isinstance(error, CloudlessError) else self.on_bug(error)
        if delay_s is not None:
            return delay_s
        return (self.period_s or _RETRY_S) if self.__backoff is None else self.__backoff.fail()
