"""One run: clients under faults; repair and collection without faults; then the loss of two nodes at once, or the
restore of an older backup."""

from __future__ import annotations

import asyncio
import gc
import logging
import random
from collections.abc import Awaitable, Callable
from dataclasses import dataclass, replace
from typing import Any, Final, cast

from cloudless.coordinator.storage.repair.state import RequestMaintenance
from cloudless.testing.sim.scenario import listening
from cloudless.testing.sim_raft.processes import ProcessLoop
from cloudless.testing.sim_storage import restores
from cloudless.testing.sim_storage.clients import Clients
from cloudless.testing.sim_storage.fabric import REPLICATION_FACTOR, Fabric
from cloudless.testing.sim_storage.faults import Faults
from cloudless.testing.sim_storage.oracle import Oracle
from cloudless.testing.sim_storage.profile import Profile, draw
from cloudless.testing.sim_storage.world import World

_LIMIT_S: Final = 36_000.0
_SETTLE_S: Final = 300.0
_LOOK_S: Final = 0.5


@dataclass(frozen=True, slots=True)
class Outcome:
    seed: int
    violation: str  # empty: every check held
    virtual_s: float
    callbacks: int  # differs between two runs that are not the same
    counts: tuple[tuple[str, int], ...]


def run_seed(
    seed: int,
    *,
    profile: Profile | None = None,
    trace: Callable[[str], None] | None = None,
    script: Callable[[Fabric], Awaitable[None]] | None = None,
) -> Outcome:
    """`script` takes the place of the three phases."""
    rng, loop = random.Random(seed), ProcessLoop(limit_s=_LIMIT_S)
    world = World(loop, rng, profile or replace(draw(rng), restores=seed % 3 == 1), trace)
    world.note(str(world.profile))
    counts: list[tuple[str, int]] = []

    async def main() -> str:
        fabric = Fabric(world)
        try:
            await fabric.start()
            await (script or _phases)(fabric)
        except Exception as error:
            world.failures.append(error)
        counts.extend(sorted(world.counts.items()))
        return describe(world.failures[0]) if world.failures else ""

    with listening(cast(Any, world), logging.WARNING) as bugs:
        violation = loop.run_to_end(main(), at_end=world.close)
    gc.collect()
    if bugs:  # the controllers survive their own bugs, and only log them
        violation = f"an error was logged: {bugs[0]}"
    return Outcome(seed, violation, loop.ended_s, loop.callbacks, tuple(counts))


async def _phases(fabric: Fabric) -> None:
    world, oracle = fabric.world, Oracle(fabric)
    clients, faults = Clients(fabric, oracle), Faults(fabric, oracle)
    until_s = world.loop.time() + world.profile.fault_phase_s
    async with asyncio.TaskGroup() as group:
        watching = group.create_task(_watch(world, oracle))
        if world.profile.restores:
            older = group.create_task(
                restores.back_up(fabric, after_s=world.rng.uniform(0, world.profile.fault_phase_s))
            )
        world.stalling = True
        await asyncio.gather(faults.run(until_s), *(clients.run(until_s) for _ in range(world.profile.clients)))
        world.stalling = False
        await asyncio.sleep(world.profile.stall_s)
        await _settle(world, oracle)
        watching.cancel()
    readable = [key for key in clients.keys if await _is_readable(fabric, clients, oracle, key)]
    if world.profile.restores:
        oracle.check_histories()
        await restores.restore_older_then_newer(fabric, clients, older.result(), readable)
        return
    for node in world.rng.sample(fabric.members, REPLICATION_FACTOR - 1):
        faults.destroy(node)
    survivor = next(node for node in fabric.members if node.serving)
    for key in readable:
        error = await clients.attempt(survivor, clients.read, key)
        assert not error, f"{key} was repaired, and did not survive the loss of two nodes: {error}"
    oracle.check_histories()


async def _watch(world: World, oracle: Oracle) -> None:
    while not world.failures:
        await asyncio.sleep(_LOOK_S)
        await oracle.check_recorded_copies()
    raise world.failures[0]


async def _settle(world: World, oracle: Oracle) -> None:
    """Requests bring forward what is otherwise due after days: the scrub, and the search for orphans."""
    await world.write(RequestMaintenance(scrub=True))
    deadline_s = world.loop.time() + _SETTLE_S
    while True:
        await world.write(RequestMaintenance(sweep=True))
        await asyncio.sleep(10)
        if not (left := await oracle.unsettled()):
            return
        assert world.loop.time() < deadline_s, f"repair and collection do not finish: {left}"


async def _is_readable(fabric: Fabric, clients: Clients, oracle: Oracle, key: str) -> bool:
    error = await clients.attempt(next(node for node in fabric.members if node.serving), clients.read, key)
    if error:
        value = clients.last_value(key)
        assert value is not None, f"{key} cannot be looked up: {error}"
        assert oracle.may_be_lost(value), f"the acknowledged object {key} is lost: {error}"
        fabric.world.counts["objects lost with all their copies"] += 1
    return not error


def describe(error: BaseException) -> str:
    while isinstance(error, BaseExceptionGroup):
        error = error.exceptions[0]
    return str(error) if isinstance(error, AssertionError) else f"a task failed: {error!r}"
