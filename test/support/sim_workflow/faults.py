"""The faults of `profile.FAULTS`. Each ends by itself; `heal` sets the clocks right."""

from __future__ import annotations

import asyncio
import random
from collections.abc import AsyncIterator, Sequence
from contextlib import asynccontextmanager, suppress
from typing import Final

from cloudless.errors import CloudlessError
from cloudless.testing.sim_workflow.coordinators import SimCoordinator
from cloudless.testing.sim_workflow.fabric import Fabric

_JUMP_MS: Final = 3_600_000


class Faults:
    def __init__(self, fabric: Fabric) -> None:
        self._fabric, self._world = fabric, fabric.world
        self._rng = random.Random(self._world.rng.getrandbits(64))

    async def run(self, until_s: float) -> None:
        """Returns when every fault has ended."""
        profile = self._fabric.profile
        async with asyncio.TaskGroup() as group:
            while profile.faults:
                await asyncio.sleep(self._rng.expovariate(1 / profile.fault_pause_s))
                if self._world.loop.time() >= until_s:
                    break
                name, host = self._rng.choice(profile.faults), self._victim()
                self._world.note(f"fault: {name} {host.name}")
                self._world.counts["faults"] += 1
                group.create_task(getattr(self, f"_{name}")(host))

    def heal(self) -> None:
        """After a jump all clocks move past every time that was written, so that no timer is an hour away."""
        for host in self._fabric.coordinators if self._fabric.clock_jumped else ():
            host.clock.skew_ms = 2 * _JUMP_MS

    async def _crash(self, host: SimCoordinator) -> None:
        host.end(power_cut=self._rng.random() < 0.5)
        await self._pause(8.0)
        host.start()

    async def _crash_all(self, _: SimCoordinator) -> None:
        await asyncio.gather(*map(self._crash, self._fabric.coordinators))

    async def _freeze(self, host: SimCoordinator) -> None:
        if (process := host.process) is not None:
            process.frozen = True
            await self._pause(8.0)
            self._world.loop.thaw(process)

    async def _isolate(self, host: SimCoordinator) -> None:
        """Clients still reach it."""
        others = [each.name for each in self._fabric.coordinators if each is not host]
        await self._cut([way for other in others for way in ((host.name, other), (other, host.name))])

    async def _cut_link(self, host: SimCoordinator) -> None:
        other = self._rng.choice(self._fabric.coordinators)
        await self._cut([] if other is host else [(host.name, other.name)])

    async def _cut(self, ways: Sequence[tuple[str, str]]) -> None:
        for way in ways:
            self._world.members.cut(*way)
        await self._pause(15.0)
        for way in ways:
            self._world.members.heal(*way)

    async def _transfer_leadership(self, host: SimCoordinator) -> None:
        if host.process is not None and host in self._world.stores:
            with suppress(CloudlessError, ConnectionError, TimeoutError):
                await self._world.loop.ask(host.process, self._world.stores[host].membership.transfer, timeout_s=5)

    async def _slow_disk(self, host: SimCoordinator) -> None:
        host.disk.sync_delay_s = lambda rng: rng.uniform(0.0, 0.5)
        await self._pause(10.0)
        host.disk.sync_delay_s = None

    async def _full_disk(self, host: SimCoordinator) -> None:
        if not host.disk_faulty:
            async with self._faulty_disk(host):
                host.disk.capacity_bytes = host.disk.used_bytes() + self._rng.choice((0, 500, 4000))

    async def _failing_disk(self, host: SimCoordinator) -> None:
        if not host.disk_faulty:
            async with self._faulty_disk(host):
                host.disk.fail_syncs(1)

    @asynccontextmanager
    async def _faulty_disk(self, host: SimCoordinator) -> AsyncIterator[None]:
        host.disk_faulty = True
        yield
        await self._pause(8.0)
        host.end(power_cut=True)
        host.disk.capacity_bytes, host.disk_faulty = None, False
        host.disk.fail_syncs(0)
        host.start()

    async def _shift_clock(self, host: SimCoordinator) -> None:
        host.clock.skew_ms = self._rng.randint(-5000, 5000)

    async def _jump_clock(self, host: SimCoordinator) -> None:
        self._fabric.clock_jumped = True
        host.clock.skew_ms = self._rng.choice((-_JUMP_MS, _JUMP_MS))
        await self._pause(10.0)
        host.clock.skew_ms = 0

    async def _pause(self, within_s: float) -> None:
        await asyncio.sleep(within_s * self._rng.random() ** 2)

    def _victim(self) -> SimCoordinator:
        """Mostly the leader."""
        leader = self._world.leader()
        if isinstance(leader, SimCoordinator) and self._rng.random() < 0.6:
            return leader
        return self._rng.choice(self._fabric.coordinators)
