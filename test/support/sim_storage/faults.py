"""The faults of `profile.FAULTS`. Each ends by itself."""

from __future__ import annotations

import asyncio
import random
from collections.abc import Coroutine, Sequence
from contextlib import suppress
from typing import Any

from cloudless.coordinator.core import commands
from cloudless.errors import CloudlessError
from cloudless.testing.sim_storage.fabric import Fabric
from cloudless.testing.sim_storage.nodes import SimNode
from cloudless.testing.sim_storage.oracle import Oracle
from cloudless.testing.sim_storage.world import Host


class Faults:
    def __init__(self, fabric: Fabric, oracle: Oracle) -> None:
        self._fabric, self._oracle, self._world = fabric, oracle, fabric.world
        self._rng = random.Random(self._world.rng.getrandbits(64))
        self._losses = self._world.profile.losses
        self._draining = False

    async def run(self, until_s: float) -> None:
        """Returns when every fault has ended."""
        profile = self._world.profile
        async with asyncio.TaskGroup() as group:
            while profile.faults and self._world.loop.time() < until_s:
                await asyncio.sleep(self._rng.expovariate(1 / profile.fault_pause_s))
                name = self._rng.choice(profile.faults)
                self._world.note(f"fault: {name}")
                self._world.counts["faults"] += 1
                fault: Coroutine[Any, Any, None] = getattr(self, f"_{name}")()
                group.create_task(fault)

    def destroy(self, node: SimNode) -> None:
        node.lose_disk()
        self._oracle.destroyed_at_s.append(self._world.loop.time())
        self._world.counts["disks lost"] += 1

    async def _crash_node(self) -> None:
        await self._restart(self._node(), 3.0, power_cut=False)

    async def _sleep_node(self) -> None:
        await self._restart(self._node(), 45.0, power_cut=True)

    async def _freeze_node(self) -> None:
        await self._freeze(self._node(), 40.0)

    async def _isolate_node(self) -> None:
        name = self._node().name
        others = [*self._fabric.nodes, *(each.name for each in self._fabric.coordinators)]
        await self._cut([way for other in others for way in ((name, other), (other, name))], 40.0)

    async def _cut_link(self) -> None:
        hosts: list[Host] = [*self._fabric.members, *self._fabric.coordinators]
        source, target = self._rng.sample(hosts, 2)
        await self._cut([(source.name, target.name)], 20.0)

    async def _fill_disk(self) -> None:
        disk = self._node().disk
        disk.full = True
        disk.trash.clear()
        await self._pause(15.0)
        disk.full = False

    async def _flip_bit(self) -> None:
        disk = self._node().disk
        if disk.files and self._may_lose():
            name = self._rng.choice(list(disk.files))
            data = bytearray(disk.files[name])
            data[self._rng.randrange(len(data))] ^= 1
            disk.files[name] = bytes(data)
            disk.damaged_ever.add(name)
            self._oracle.flips += 1

    async def _lose_disk(self) -> None:
        if self._may_lose():
            self.destroy(node := self._node())
            await self._pause(20.0)
            node.start()

    async def _replace_node(self) -> None:
        if self._may_lose():
            self.destroy(node := self._node())
            node.retired = True
            await self._pause(10.0)
            await self._fabric.add_node()
            await self._world.write(commands.RemoveNode(node.name, force=True))

    async def _drain(self) -> None:
        """One at a time, so that the quorum stays at two."""
        if not self._draining:
            self._draining, name = True, self._node().name
            with suppress(CloudlessError):  # it was removed
                await self._world.write(commands.UpdateNode(name, draining=True))
                await self._pause(20.0)
                await self._world.write(commands.UpdateNode(name, cordoned=False))
            self._draining = False

    async def _crash_coordinator(self) -> None:
        await self._restart(self._coordinator(), 6.0, power_cut=self._rng.random() < 0.5)

    async def _freeze_coordinator(self) -> None:
        await self._freeze(self._coordinator(), 8.0)

    async def _isolate_leader(self) -> None:
        """Nodes still reach it."""
        members, name = self._world.members, self._coordinator().name
        others = [each.name for each in self._fabric.coordinators if each.name != name]
        members.partition((name,), tuple(others))
        await self._pause(15.0)
        for other in others:
            members.heal(name, other)
            members.heal(other, name)

    async def _transfer_leadership(self) -> None:
        host = self._world.leader()
        if host is not None and host.process is not None:
            with suppress(CloudlessError, ConnectionError, TimeoutError):
                await self._world.loop.ask(host.process, self._world.stores[host].membership.transfer, timeout_s=5)

    async def _restart(self, host: Host, within_s: float, *, power_cut: bool) -> None:
        host.end(power_cut=power_cut)
        await self._pause(within_s)
        host.start()

    async def _freeze(self, host: Host, within_s: float) -> None:
        if (process := host.process) is not None:
            process.frozen = True
            await self._pause(within_s)
            self._world.loop.thaw(process)

    async def _cut(self, ways: Sequence[tuple[str, str]], within_s: float) -> None:
        for way in ways:
            self._world.network.cut(*way)
        await self._pause(within_s)
        for way in ways:
            self._world.network.heal(*way)

    async def _pause(self, within_s: float) -> None:
        await asyncio.sleep(within_s * self._rng.random() ** 2)

    def _may_lose(self) -> bool:
        self._losses -= 1
        return self._losses >= 0

    def _node(self) -> SimNode:
        return self._rng.choice(self._fabric.members)

    def _coordinator(self) -> Host:
        """Mostly the leader."""
        leader = self._world.leader()
        return leader if leader and self._rng.random() < 0.7 else self._rng.choice(self._fabric.coordinators)
