"""A simulated machine and the process that runs on it."""

from __future__ import annotations

import asyncio
import random
from abc import ABC, abstractmethod
from collections.abc import Coroutine
from typing import TYPE_CHECKING, Any

from cloudless.testing.sim_raft.processes import DriftingClock, Process, outside

if TYPE_CHECKING:
    from cloudless.testing.sim.world import World


class Host(ABC):
    """`process` is None while nothing runs. Call its methods from outside any simulated process, unless noted."""

    def __init__(self, world: World, name: str) -> None:
        self.name = name
        self.process: Process | None = None
        self.off = False  # without power, connection attempts get no answer
        self.rng = random.Random(world.rng.getrandbits(64))
        skew_ms = self.rng.randint(-5_000, 5_000) if world.profile.skewed else 0
        self.clock = DriftingClock(world.loop, skew_ms=world.profile.begins_ms + skew_ms)
        self.awake_since_s = 0.0  # when its process last started or resumed from a stall
        self.world = world
        self._lives = 0
        self._restart: asyncio.TimerHandle | None = None

    @property
    def up(self) -> bool:
        return self.process is not None

    @property
    def responsive(self) -> bool:
        return self.process is not None and not self.process.frozen

    def begin(self) -> Process:
        """Creates a new process on this host."""
        self._lives += 1
        self.off = False
        self.awake_since_s = self.world.loop.time()
        self.process = Process(self.name, self._lives, self.clock)
        self.world.network.returned(self.name)
        self.world.note(f"{self.process} starts")
        return self.process

    @abstractmethod
    def start(self) -> None:
        """Does nothing if it is already running."""

    def start_later(self, after_s: float) -> None:
        self.cancel_start()
        loop = self.world.loop
        self._restart = loop.call_at(loop.time() + after_s, self.start, context=outside)

    def cancel_start(self) -> None:
        if self._restart is not None:
            self._restart.cancel()

    def spawn(self, work: Coroutine[Any, Any, Any], *, may_fail: bool = False) -> None:
        """Starts a task in the process. An error in it fails the run."""
        process = self.process
        assert process is not None
        task = self.world.loop.create_task(work, context=process.context)

        def ended(done: asyncio.Task[Any]) -> None:
            if not done.cancelled() and (error := done.exception()) is not None and not may_fail and process.alive:
                self.world.failures.append(error)

        task.add_done_callback(ended, context=outside)

    def end(self, *, silently: bool = False) -> None:
        """Simulates kill -9. With `silently`, the whole machine dies, so peers are not notified."""
        process, self.process = self.process, None
        if process is None:
            return
        self.off = silently
        self.world.note(f"{process} is dead")
        self.world.loop.kill(process)
        if silently:
            self.world.network.vanish(self.name)
        else:
            self.world.network.crash(self.name)

    def freeze(self) -> None:
        if self.process is not None:
            self.world.note(f"{self.process} stands still")
            self.process.frozen = True

    def thaw(self) -> None:
        if self.process is not None and self.process.frozen:
            self.world.note(f"{self.process} goes on")
            self.awake_since_s = self.world.loop.time()
            self.world.loop.thaw(self.process)
