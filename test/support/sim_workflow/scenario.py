"""One seed: users and executors under faults; then a calm phase, in which every run must end; then the checks."""

from __future__ import annotations

import asyncio
import gc
import logging
import random
from collections.abc import Awaitable, Callable
from contextlib import nullcontext
from typing import Any, Final, cast
from unittest import mock

from cloudless.coordinator.workflows.core.records import LiveRun
from cloudless.core import allowance
from cloudless.testing.sim.scenario import listening
from cloudless.testing.sim_raft.processes import ProcessLoop
from cloudless.testing.sim_storage import profile as storage
from cloudless.testing.sim_storage.scenario import Outcome, describe
from cloudless.testing.sim_storage.world import World
from cloudless.testing.sim_workflow import dags, early_starts, neighbours, oracle, pipelines
from cloudless.testing.sim_workflow.executors import Executors
from cloudless.testing.sim_workflow.fabric import Fabric
from cloudless.testing.sim_workflow.faults import Faults
from cloudless.testing.sim_workflow.profile import Profile, draw
from cloudless.testing.sim_workflow.users import Users
from cloudless.workflow.engine import limits

_LIMIT_S: Final = 7200.0
_RECOVERY_S: Final = 15.0  # for an election, and for requests that were under way
_STUCK_S: Final = 60.0  # without a change; longer than any timer of a generated workflow
_LOOK_S: Final = 0.5
# A generated step may publish the message that starts it again. Such a run ends only at the engine's limits, which
# would take hours to reach here.
_TOKENS_MAX: Final = 200
_STEPS_MAX: Final = 5000


def run_seed(
    seed: int,
    *,
    profile: Profile | None = None,
    trace: Callable[[str], None] | None = None,
    script: Callable[[Fabric], Awaitable[None]] | None = None,
) -> Outcome:
    """`script` takes the place of the phases."""
    rng, loop = random.Random(seed), ProcessLoop(limit_s=_LIMIT_S)
    chosen = profile or draw(rng)
    world = World(loop, rng, storage.Profile(stalls=chosen.stalls, stall_s=chosen.stall_s), trace)
    world.note(str(chosen))
    counts: list[tuple[str, int]] = []

    async def main() -> str:
        fabric = Fabric(world, chosen)
        try:
            for coordinator in fabric.coordinators:
                coordinator.start()
            await (script or _phases)(fabric)
        except Exception as error:
            world.failures.append(error)
        counts.extend(sorted(world.counts.items()))
        return describe(world.failures[0]) if world.failures else ""

    turn = mock.patch.object(limits, "MOVES_PER_ADVANCE", 2 if chosen.short_turns else limits.MOVES_PER_ADVANCE)
    allowed = mock.patch.object(allowance, "UNITS", 100 if chosen.short_turns else allowance.UNITS)
    pool = mock.patch.object(
        limits, "LIVE_RUNS_MAX", neighbours.LIVE_RUNS_MAX if chosen.neighbours else limits.LIVE_RUNS_MAX
    )
    loops = nullcontext() if script else mock.patch.multiple(limits, TOKENS_MAX=_TOKENS_MAX, STEPS_MAX=_STEPS_MAX)
    with listening(cast(Any, world), logging.WARNING) as bugs, turn, allowed, pool, loops:
        violation = loop.run_to_end(main(), at_end=world.close)
    gc.collect()
    if bugs:  # the loops survive their own bugs, and only log them
        violation = f"an error was logged: {bugs[0]}"
    return Outcome(seed, violation, loop.ended_s, loop.callbacks, tuple(counts))


class _Finished(Exception):
    """Ends the tasks of the executors."""


async def _phases(fabric: Fabric) -> None:
    world, users, faults = fabric.world, Users(fabric), Faults(fabric)
    await users.deploy_all()
    try:
        async with asyncio.TaskGroup() as group:
            executors = Executors(fabric, group)
            group.create_task(executors.run())
            group.create_task(_watch(fabric))
            until_s, world.stalling = world.loop.time() + fabric.profile.fault_phase_s, True
            others = [neighbours.Neighbours(fabric).run(until_s)] if fabric.profile.neighbours else []
            others += [pipelines.run(fabric, until_s)] if fabric.profile.pipelines else []
            others += [executors.dataflow.run(until_s)] if fabric.profile.dataflow else []
            others += [dags.run(fabric, until_s)] if fabric.profile.dags else []
            others += [early_starts.run(fabric, until_s)] if fabric.profile.early_starts else []
            await asyncio.gather(faults.run(until_s), users.run(until_s), *others)
            fabric.calm, world.stalling = True, False
            await users.deploy_all()  # without triggers
            faults.heal()
            await _drain(fabric, users)
            raise _Finished
    except* _Finished:
        pass
    oracle.check_runs(fabric, users, executors)
    pipelines.check_starts(fabric)
    if fabric.profile.dags:
        dags.check_dates(fabric)
        dags.check_teardowns(fabric)
    await oracle.check_members(fabric)


async def _watch(fabric: Fabric) -> None:
    world, calm_s = fabric.world, 0.0
    while not world.failures:
        await asyncio.sleep(_LOOK_S)
        if fabric.profile.pipelines:
            pipelines.check_pool(fabric)
        if fabric.profile.dags:
            dags.check_limits(fabric)
        calm_s += _LOOK_S * fabric.calm
        if calm_s > _RECOVERY_S or not fabric.profile.faults:
            oracle.check_timers(fabric)
    raise world.failures[0]


async def _drain(fabric: Fabric, users: Users) -> None:
    loop, ledger = fabric.world.loop, fabric.ledger
    earliest_s = loop.time() + fabric.profile.stall_s + 2  # a delayed request may still start a run
    changed_s, records = loop.time(), 0
    while (
        ledger.state.table(LiveRun)
        or ledger.state.workloads
        or loop.time() < earliest_s
        or pipelines.has_unconsumed_write(fabric)
        or dags.is_behind(fabric)
    ):
        await users.help()
        await asyncio.sleep(_LOOK_S)
        if records != (records := sum(map(len, ledger.history.values()))):
            changed_s = loop.time()
        left = [(run.id, token) for run, token, _ in fabric.tokens()][-3:], sorted(ledger.state.workloads)
        assert loop.time() < changed_s + _STUCK_S, f"a run or its job is stuck: {left}"
