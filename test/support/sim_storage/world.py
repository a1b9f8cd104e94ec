"""The hosts of one run, and the calls between them."""

from __future__ import annotations

import asyncio
import random
from collections import Counter
from collections.abc import Awaitable, Callable, Coroutine
from typing import Any, Final, TypeVar

from cloudless.coordinator.core.state import State
from cloudless.coordinator.store.store import Store
from cloudless.errors import CloudlessError, Unavailable
from cloudless.testing.fakes.member_network import MemberLinkQuality, MemberNetwork
from cloudless.testing.fakes.simnet import SimNetwork, SimStream
from cloudless.testing.sim_raft.processes import PROCESS, DriftingClock, Process, ProcessLoop, outside
from cloudless.testing.sim_storage.profile import Profile

T = TypeVar("T")

_NO_ANSWER_S: Final = 3.0
_ASK_S: Final = 5.0


class Host:
    """A machine with one process. `process` is None while it is down."""

    def __init__(self, world: World, name: str) -> None:
        self.world, self.name = world, name
        self.rng = random.Random(world.rng.getrandbits(64))
        self.clock = DriftingClock(world.loop, skew_ms=self.rng.randint(-500, 500))
        self.process: Process | None = None
        self.serving = False
        self.off = False  # without power, so that connections time out
        self.retired = False
        self._lives = 0

    async def run(self) -> None:
        """The process. It sets `serving`."""
        raise NotImplementedError

    def start(self) -> None:
        if self.process is None and not self.retired:
            self._lives += 1
            self.process, self.off = Process(self.name, self._lives, self.clock), False
            self.world.network.returned(self.name)
            self.world.note(f"{self.process} starts")
            self.spawn(self.run())

    def end(self, *, power_cut: bool = False) -> None:
        if (process := self.process) is not None:
            self.process, self.serving, self.off = None, False, power_cut
            self.world.note(f"{process} is dead")
            self.world.loop.kill(process)
            (self.world.network.vanish if power_cut else self.world.network.crash)(self.name)

    def spawn(self, work: Coroutine[Any, Any, Any]) -> None:
        """A task of the process. An error in it fails the run."""
        process = self.process
        assert process is not None

        def ended(task: asyncio.Task[Any]) -> None:
            if not task.cancelled() and (error := task.exception()) is not None and process.alive:
                self.world.failures.append(error)

        self.world.loop.create_task(work, context=process.context).add_done_callback(ended, context=outside)

    async def dial(self, there: Host, serve: Callable[[SimStream], Awaitable[None]]) -> SimStream:
        """Opens a stream whose other end `serve` handles, in the process of `there`. Raises Unavailable."""
        near, far = await self.world.network.connect(self.name, there.name)
        if there.process is None or not there.serving:
            near.break_off()
            await asyncio.sleep(_NO_ANSWER_S if there.off else 0)
            raise Unavailable(f"{there.name} refuses the connection")

        async def answer() -> None:
            try:
                await serve(far)
            except CloudlessError as error:
                far.fail(error)
            else:
                await far.close()

        self.world.loop.enter(there.process, lambda: there.spawn(answer()))
        return near

    async def request(
        self, there: Host, handle: Callable[[], Awaitable[T]], *, timeout_s: float, stalls: bool = True
    ) -> T:
        """A unary call. If it `stalls`, it may be carried out after the caller has given up. Raises CloudlessError."""

        async def serve(stream: SimStream) -> None:
            await stream.receive()
            if stalls:
                await self.world.stall()
            await stream.send((await handle(),))

        try:
            async with asyncio.timeout(timeout_s):
                stream = await self.dial(there, serve)
                try:
                    await stream.send("request")
                    answer: tuple[T] = await stream.receive()
                finally:
                    await stream.close()
        except TimeoutError:
            raise Unavailable(f"{there.name} did not answer in time") from None
        return answer[0]


class World:
    """All randomness comes from `rng`, so a seed determines the run."""

    def __init__(
        self, loop: ProcessLoop, rng: random.Random, profile: Profile, trace: Callable[[str], None] | None
    ) -> None:
        self.loop, self.rng, self.profile, self._trace = loop, rng, profile, trace
        self.network = SimNetwork(random.Random(rng.getrandbits(64)), context=outside)
        timers: Any = _Timers(loop)
        self.members = MemberNetwork(random.Random(rng.getrandbits(64)), MemberLinkQuality(), loop=timers)
        self.stores: dict[Host, Store[State]] = {}  # of the coordinators that run
        self.failures: list[BaseException] = []
        self.counts: Counter[str] = Counter()
        self.stalling = False
        loop.set_exception_handler(self._unhandled)

    def note(self, text: str) -> None:
        if self._trace is not None:
            self._trace(f"{self.loop.time():9.3f} {text}")

    def close(self) -> None:
        self._trace = None

    def later(self, delay_s: float, callback: Callable[[], object]) -> None:
        self.loop.call_at(self.loop.time() + delay_s, callback, context=outside)

    async def stall(self) -> None:
        if self.stalling and self.rng.random() < self.profile.stalls:
            await asyncio.sleep(self.rng.uniform(0, self.profile.stall_s))

    def leader(self) -> Host | None:
        leading = [host for host, store in self.stores.items() if store.leading]
        return max(leading, key=lambda host: self.stores[host].term, default=None)

    async def ask(self, work: Callable[[Store[State]], Coroutine[Any, Any, T]]) -> T:
        """Repeats `work` at the leader until it ends without a retryable error. From outside any process."""
        while True:
            if (host := self.leader()) is not None and host.process is not None:
                store = self.stores[host]
                try:
                    return await self.loop.ask(host.process, lambda: work(store), timeout_s=_ASK_S)  # noqa: B023
                except (TimeoutError, ConnectionError):
                    pass
                except CloudlessError as error:
                    if not error.retryable:
                        raise
            await asyncio.sleep(0.2)

    async def write(self, command: Any) -> None:
        request_id = f"{self.rng.getrandbits(64):x}"
        await self.ask(lambda store: store.propose(command, actor="user/admin", request_id=request_id))

    def _unhandled(self, _: asyncio.AbstractEventLoop, context: dict[str, Any]) -> None:
        error, process = context.get("exception"), PROCESS.get()
        # Futures that a dead process had not awaited yet are reported when they are collected, at no fixed time.
        if error is not None and "future" not in context and (process is None or process.alive):
            self.failures.append(error)


class _Timers:
    """The event loop for the member network, whose messages outlive their senders."""

    def __init__(self, loop: ProcessLoop) -> None:
        self._loop, self.time = loop, loop.time

    def call_at(self, when: float, callback: Callable[..., Any], *args: Any) -> asyncio.TimerHandle:
        return self._loop.call_at(when, callback, *args, context=outside)
