"""A simulated fabric for blocking clients. Their calls and their sleeps run the simulation, so they take no real time.
The seed determines all choices. Commit ids, keys and request IDs are real, and timing may differ a little."""

from __future__ import annotations

import asyncio
import gc
import logging
import os
import random
import sys
import threading
import time
from collections.abc import Callable, Coroutine, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager
from functools import partial
from pathlib import Path
from types import SimpleNamespace
from typing import Any, Final, TypeVar, cast
from unittest import mock

from cloudless import admin_context
from cloudless.agent.channels import cp
from cloudless.aio.clock import SystemClock
from cloudless.client._calls.steps import Sleep
from cloudless.client._calls.stream import Stream
from cloudless.client._calls.transport import Transport
from cloudless.contexts import Contexts
from cloudless.coordinator.core.commands import PutUser
from cloudless.core.model import Role, RoleBinding, User
from cloudless.ctl.client import watch
from cloudless.ctl.resources.workload.stability import STABLE_VARIABLE
from cloudless.testing.sim import authority
from cloudless.testing.sim.profile import Profile
from cloudless.testing.sim.scenario import listening
from cloudless.testing.sim.served.agent import ServingAgent
from cloudless.testing.sim.served.calls import BlockingChannel
from cloudless.testing.sim.served.coordinator import ServingCoordinator, dial
from cloudless.testing.sim.served.follower import SimFollower
from cloudless.testing.sim.served.images import Registry
from cloudless.testing.sim.served.volume_files import VolumeFiles, copy_inline
from cloudless.testing.sim.world import World
from cloudless.testing.sim_raft.processes import ProcessLoop
from cloudless.testing.simloop import SimClock

T = TypeVar("T")

_DAY_S: Final = 86_400
_PROFILE: Final = Profile(
    agents=2,
    told=3,
    services=0,
    faults=(),
    heartbeat_ms=1_000,
    election_ms=4_000,
    snapshot_entries=1_000,
    segment_bytes=2**20,
    network=True,
    volumes=True,
    transfers=True,
    standbys=True,
)


class _World(World):
    coordinator_type = ServingCoordinator
    agent_type = ServingAgent


class ServedFabric:
    """`context_file` has an admin's context."""

    def __init__(self, seed: int, directory: Path, trace: Callable[[str], None] | None) -> None:
        self.world = world = _World(ProcessLoop(limit_s=_DAY_S), random.Random(seed), directory, _PROFILE, trace)
        self.agents = cast(list[ServingAgent], world.agents)
        self.registry = Registry()
        self.bugs: list[str] = []
        world.volumes = files = VolumeFiles(world, directory / "volumes")
        for agent in self.agents:
            agent.equip(self.registry, files)
        self.context_file = directory / "contexts.yaml"
        admin = admin_context.signed(
            authority.fabric().ca,
            "admin",
            coordinators=[f"{name}.invalid:1" for name in world.coordinators],
            ttl_ms=30_000 * _DAY_S,
        )
        Contexts().merge(admin).save(self.context_file)
        self._follower = SimFollower(self.agents, self.channel, directory / "follower")
        self._running = threading.Lock()

    def run(self, work: Coroutine[Any, Any, T]) -> T:
        with self._running:
            return self.world.loop.run_until_complete(work)

    def sleep(self, seconds: float) -> None:
        """Takes at least half a second, because faster polls would only cost real time."""
        loop = self.world.loop
        end_s = loop.time() + max(seconds, 0.5)
        while (left_s := end_s - loop.time()) > 1e-6:
            self.run(asyncio.sleep(min(left_s, 1.0)))
            self._follower.work(loop.time())

    def at(self, delay_s: float, fault: Callable[[], None]) -> None:
        self.world.loop.call_later(delay_s, fault)

    def check(self) -> None:
        """Raises AssertionError if an invariant of the simulation has failed."""
        self.world.raise_failures()
        assert not self.bugs, f"a bug was logged: {self.bugs[0]}"

    def channel(self, pem: bytes, address: str = "") -> BlockingChannel:
        """Without an address, to any coordinator that runs."""
        target = address.partition(".")[0] or self.world.rng.choice(self.world.up()).name
        return BlockingChannel(self.run, partial(dial, self.world, source="user", target=target), pem)

    async def start(self) -> None:
        await self.world.start()
        await self.world.write(
            PutUser(User(name="admin", bindings=(RoleBinding(Role.ADMIN, "*"),))), request_id="admin"
        )
        await asyncio.sleep(5)


@contextmanager
def served_fabric(seed: int, directory: Path, trace: Callable[[str], None] | None = None) -> Iterator[ServedFabric]:
    """While it runs, every blocking client of this process talks to it."""
    fabric = ServedFabric(seed, directory, trace)
    world = fabric.world
    with listening(world, logging.INFO if trace else logging.ERROR) as fabric.bugs, ExitStack() as stack:
        for patch in _patches(fabric):
            stack.enter_context(patch)
        try:
            fabric.run(fabric.start())
            yield fabric
        finally:
            world.loop.run_to_end(asyncio.sleep(0), at_end=world.close)
            gc.collect()


def _patches(fabric: ServedFabric) -> Iterator[Any]:
    """Replaces the connections, clocks and threads of the clients."""
    loop, owner = fabric.world.loop, threading.current_thread()
    clock, really_sleep, perform = SimClock(loop), time.sleep, Stream._perform

    def sleep(seconds: float) -> None:
        # A wait for a real process, such as a git server, must not move virtual time.
        caller = sys._getframe(1).f_globals["__name__"]
        is_client = (
            threading.current_thread() is owner and caller.startswith("cloudless.") and ".testing." not in caller
        )
        # The coordinator yields the GIL in this way while it writes a snapshot, inside the loop.
        in_loop = asyncio._get_running_loop() is not None
        (fabric.sleep if is_client and not in_loop else really_sleep)(seconds)

    def perform_step(stream: Stream[Any], step: object) -> Any:
        return fabric.sleep(step.duration_ms / 1000) if isinstance(step, Sleep) else perform(stream, step)

    yield mock.patch.object(
        Transport, "_connect", lambda _, address, credentials: fabric.channel(credentials.chain_pem, address)
    )
    yield mock.patch.object(Transport, "locate", return_value=None)
    yield mock.patch.object(time, "sleep", sleep)
    yield mock.patch.object(Stream, "_perform", perform_step)
    for function in (Transport.__init__, watch.follow):
        yield mock.patch.dict(function.__kwdefaults__, sleep=fabric.sleep)
    yield mock.patch.multiple(SystemClock, now_ms=clock.now_ms, monotonic_ms=clock.monotonic_ms)
    yield mock.patch.object(ThreadPoolExecutor, "map", lambda _, *arguments: map(*arguments))
    yield mock.patch.dict(os.environ, {STABLE_VARIABLE: ""})  # as for a user, whatever the test suite sets
    yield mock.patch("cloudless.git_follower.follower.log.disabled", True)
    yield mock.patch.object(cp, "run_as_root", copy_inline)
    yield mock.patch("cloudless.agent.network.sleep.node.time", SimpleNamespace(monotonic=loop.time))
