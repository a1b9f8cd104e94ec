"""Runs one seed: a phase with faults that checks safety, then a phase without faults that checks liveness.

Afterwards all members must hold the same state, with every acknowledged write applied once and no rejected write
applied, and the history of every register must be linearizable.
"""

from __future__ import annotations

import asyncio
import functools
import gc
import logging
import random
import sys
import zlib
from collections import Counter
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass, replace
from typing import Any, Final

import structlog

from cloudless.coordinator.raft.core.step import step
from cloudless.coordinator.wal import gc_tuning
from cloudless.testing.checkers.linearizability import Journal, Register, Undecided, check, narrowed
from cloudless.testing.sim_raft import tables
from cloudless.testing.sim_raft.clients import Client, History
from cloudless.testing.sim_raft.faults import Nemesis
from cloudless.testing.sim_raft.oracle import Oracle, Violation
from cloudless.testing.sim_raft.processes import PROCESS, ProcessLoop
from cloudless.testing.sim_raft.profile import Profile, draw
from cloudless.testing.sim_raft.registers import Registers
from cloudless.testing.sim_raft.world import MACHINE, World


class _QuorumLost(Exception):
    """Faults destroyed a majority of the disks, because an abandoned membership change was committed after a disk was
    lost. No more writes are possible, so the run shows only safety."""


LIVENESS_S: Final = 60.0  # virtual seconds; timeouts that grew on a slow disk need time to shrink
CHECK_STEPS_MAX: Final = 300_000


@dataclass(frozen=True, slots=True)
class Outcome:
    """`violation` describes the violated property, or is empty. Equal seeds have equal digests."""

    seed: int
    digest: int
    virtual_s: float
    counts: Counter[str]
    violation: str = ""
    property: str = ""


def run_seed(
    seed: int, *, profile: Profile | None = None, trace: Callable[[str], None] | None = None, with_tables: bool = False
) -> Outcome:
    """Reports the members' violations in the outcome instead of raising them."""
    rng = random.Random(seed)
    drawn = replace(draw(rng), tables=with_tables)
    loop = ProcessLoop(limit_s=600.0)
    oracle = Oracle(loop.time, lambda state, index, term: MACHINE.encode(state, index=index, term=term), trace)
    with _quiet(), _watched(oracle):
        try:
            loop.run_to_end(_run(loop, rng, profile or drawn, oracle), at_end=oracle.close)
        except (Violation, _QuorumLost):
            pass
        except Exception as error:  # from the simulation, or from a member during a client's call
            if oracle.violation is None:
                oracle.violation = Violation("no errors", repr(error))
                oracle.violation.__cause__ = error
    digest, counts = oracle.result
    whole = (loop.callbacks, round(loop.ended_s * 1e6), sorted(counts.items()))
    found = oracle.violation
    return Outcome(
        seed,
        zlib.crc32(repr(whole).encode(), digest),
        loop.ended_s,
        counts,
        violation=f"{found}" + (f" (from {found.__cause__!r})" if found and found.__cause__ else "") if found else "",
        property=found.name if found else "",
    )


def run_clean(seed: int, *, with_tables: bool = False) -> Outcome:
    """Like `run_seed`, for many runs in one process. Garbage is collected only between runs."""
    gc.disable()  # never enabled again, because the next collection would scan everything that the run still holds
    outcome = run_seed(seed, with_tables=with_tables)
    gc.collect()
    return outcome


async def _run(loop: ProcessLoop, rng: random.Random, profile: Profile, oracle: Oracle) -> None:
    world = World(loop, rng, profile, oracle)
    history = History()
    oracle.note(f"{profile}")
    world.begin()
    nemesis = Nemesis(world, random.Random(rng.getrandbits(64)))
    clients = [Client(world, history, f"c{i}", i, random.Random(rng.getrandbits(64))) for i in range(profile.clients)]
    final = Client(world, history, "final", 99, random.Random(rng.getrandbits(64)))
    tasks = [loop.create_task(client.run()) for client in clients]
    faults = loop.create_task(nemesis.run())
    ends_s = loop.time() + profile.safety_s
    while loop.time() < ends_s:
        await asyncio.sleep(0.1)
        _look(world, tasks)
    world.running = False
    oracle.note("== healed")
    await faults
    await nemesis.heal()
    await _converges(world, final)
    await asyncio.gather(*tasks)
    await _converges(world, final)
    for key in sorted(history.operations):
        if not await final.read(key, attempts=50):
            oracle.fail("liveness", f"{key} cannot be read")
    # A transfer that was requested during the faults may happen only now.
    limit_s = loop.time() + LIVENESS_S
    while (leader := world.leader()) is None or leader.store is None:
        _in_time(world, limit_s, "nobody leads")
        await asyncio.sleep(0.05)
    _look(world, tasks)
    _complete(world, history, leader.store.snapshot.state)
    _linearizable(world, history)
    if profile.tables:
        await _tables_agree(world, leader.store.snapshot.state)


async def _tables_agree(world: World, state: Registers) -> None:
    """Checks that every member's tables match the leader's state."""
    query = functools.partial(tables.difference, state=state)
    for member in world.live():
        assert member.process is not None
        assert member.store is not None
        read = functools.partial(member.store.tables.read, query)
        if difference := await world.loop.ask(member.process, read, timeout_s=LIVENESS_S, cancel=False):
            world.oracle.fail("tables follow from the log", f"{member.name}: {difference}")
        world.oracle.counts["tables compared"] += 1


def _look(world: World, tasks: list[asyncio.Task[None]]) -> None:
    """Raises any violation recorded so far."""
    if world.oracle.violation is not None:
        raise world.oracle.violation
    for error in world.errors:
        world.oracle.violation = Violation("no errors", repr(error))
        raise world.oracle.violation from error
    for task in tasks:
        if task.done() and not task.cancelled() and (failed := task.exception()) is not None:
            raise failed


async def _converges(world: World, client: Client) -> None:
    """Checks that a leader is elected, that writes succeed, and that all its members reach the same state."""
    limit_s = world.loop.time() + LIVENESS_S
    began_s = world.loop.time()
    while not await client.write("append", "list1", attempts=1):
        _look(world, [])
        _in_time(world, limit_s, "no write is taken")
        await asyncio.sleep(0.05)
    while not _equal(world):
        _look(world, [])
        _in_time(world, limit_s, "the members do not come to the same state")
        await asyncio.sleep(0.05)
    world.oracle.note(f"== converged after {world.loop.time() - began_s:.3f} s")


def _in_time(world: World, limit_s: float, what: str) -> None:
    if world.loop.time() > limit_s:
        if not world.survives_without():
            world.oracle.counts["quorum lost with its disks"] += 1
            raise _QuorumLost
        stand = [
            f"{member.name} {'gone' if member.gone else 'up' if member.up else 'down'}"
            + (f" {member.store.status()}" if member.store else "")
            for member in world.members.values()
        ]
        world.oracle.fail("liveness", f"{what} within {LIVENESS_S} s: " + "; ".join(stand))


def _equal(world: World) -> bool:
    leader = world.leader()
    if leader is None or leader.store is None:
        return False
    status = leader.store.status()
    snapshot = leader.store.snapshot
    if snapshot.index != status.last_index:
        return False
    for named in status.members:
        member = world.members[named.id]
        if member.gone:
            continue
        if member.store is None or member.store.snapshot.index != snapshot.index:
            return False
        if MACHINE.state_hash(member.store.snapshot.state) != MACHINE.state_hash(snapshot.state):
            world.oracle.fail("state machine safety", f"{member.name} and {leader.name} differ at {snapshot.index}")
    return True


def _complete(world: World, history: History, state: Registers) -> None:
    """Checks that the leader's `state` has each acknowledged write once, and no rejected write."""
    oracle = world.oracle
    for request_id, put in history.acknowledged.items():
        if request_id not in state.answers:
            oracle.fail("acknowledged writes are present", f"{request_id} {put} is lost")
    for request_id, put in history.refused.items():
        if request_id in state.answers:
            oracle.fail("refused writes are absent", f"{request_id} {put} was applied")
    for key, value in state.values.items():
        if isinstance(value, tuple) and len(set(value)) != len(value):
            oracle.fail("each write is present once", f"{key}: {value}")
    for request_id, put in history.acknowledged.items():
        value = state.values.get(put.key)
        if put.kind == "append" and not (isinstance(value, tuple) and put.value in value):
            oracle.fail("acknowledged writes are present", f"{request_id} {put} is not in {value}")
    oracle.mix(int(MACHINE.state_hash(state), 16))


def _linearizable(world: World, history: History) -> None:
    oracle = world.oracle
    for key, operations in sorted(history.operations.items()):
        try:
            if key.startswith("list"):
                verdict = check(Journal(operations[-1].result or ()), operations, steps_max=CHECK_STEPS_MAX)
            else:
                verdict = check(Register(), narrowed(operations), steps_max=CHECK_STEPS_MAX)
        except Undecided:
            oracle.counts["histories undecided"] += 1
            continue
        oracle.counts["histories"] += 1
        if not verdict.linearizable:
            for operation in operations:
                oracle.note(f"{key}: {operation}")
            oracle.fail("linearizability", f"{key}: no place for {verdict.stuck_at} in {len(operations)} operations")


def _drop(*_: Any) -> Any:
    raise structlog.DropEvent


@contextmanager
def _quiet() -> Iterator[None]:
    """Disables logging and automatic garbage collection, which would cost more than the simulation. Also disables the
    store's `gc.freeze`, because frozen objects are never collected."""
    before = structlog.get_config()
    structlog.configure(wrapper_class=structlog.make_filtering_bound_logger(logging.CRITICAL), processors=[_drop])
    paused, collecting = gc_tuning.paused, gc.isenabled()
    gc_tuning.paused = _nothing
    gc.disable()
    try:
        yield
    finally:
        gc_tuning.paused = paused
        structlog.configure(**before)
        if collecting:
            gc.enable()


@contextmanager
def _nothing(**_: bool) -> Iterator[None]:
    yield


@contextmanager
def _watched(oracle: Oracle) -> Iterator[None]:
    """Reports every step of every core to the oracle."""

    def watched(state: Any, event: Any, *, now_ms: float, jitter: float) -> Any:
        after, effects = step(state, event, now_ms=now_ms, jitter=jitter)
        process = PROCESS.get()
        if process is not None and process.alive:
            oracle.stepped(process, state, event, after, effects)
        return after, effects

    users = [
        module
        for name, module in sys.modules.items()
        if name.startswith("cloudless.coordinator.raft.")
        and ".core" not in name
        and getattr(module, "step", None) is step
    ]
    assert users, "nobody steps the core"
    for module in users:
        module.step = watched  # type: ignore[attr-defined]
    try:
        yield
    finally:
        for module in users:
            module.step = step  # type: ignore[attr-defined]
