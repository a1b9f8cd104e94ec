"""Runs one seed: random work under random faults, then a fault-free phase in which the fabric must converge."""

from __future__ import annotations

import asyncio
import gc
import logging
import random
import tempfile
from collections import Counter
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Any, Final

import structlog

from cloudless.coordinator.wal import gc_tuning
from cloudless.errors import CloudlessError
from cloudless.testing import simloop
from cloudless.testing.sim import checks
from cloudless.testing.sim.clients import EventReader, Work
from cloudless.testing.sim.faults import Nemesis
from cloudless.testing.sim.operators import People
from cloudless.testing.sim.persistent.app_users import AppUsers
from cloudless.testing.sim.persistent.transfer_users import TransferUsers
from cloudless.testing.sim.persistent.volume_users import VolumeUsers
from cloudless.testing.sim.profile import Profile, draw, widened, with_apps, with_volumes
from cloudless.testing.sim.restores import restore_older_backup
from cloudless.testing.sim.start_order import ChainUsers
from cloudless.testing.sim.world import World
from cloudless.testing.sim_raft.processes import PROCESS, ProcessLoop

LIVENESS_S: Final = 240.0
LIMIT_S: Final = 3_600.0


@dataclass(frozen=True)
class Outcome:
    seed: int
    history: str  # a hash of every step
    state_hash: str
    entries: int
    virtual_s: float
    faults: int
    coordinators: int
    counts: tuple[tuple[str, int], ...]  # statistics for the report


class SimulationFailed(AssertionError):
    """A check failed. The message names the seed that reproduces it."""


def result_of(work: tuple[int, int], *, volumes: bool = False, apps: bool = False) -> tuple[int, Outcome | None, str]:
    """For pool workers. Takes a seed and a coordinator count, and returns the seed, its outcome and any failure.
    Garbage is collected only between runs."""
    gc.disable()  # never enabled again, because the next collection would scan everything that the run still holds
    seed, coordinators = work
    try:
        return seed, run_seed(seed, coordinators=coordinators, volumes=volumes, apps=apps), ""
    except SimulationFailed as error:
        return seed, None, str(error)
    finally:
        gc.collect()


def run_seed(
    seed: int,
    *,
    profile: Profile | None = None,
    coordinators: int = 0,
    volumes: bool = False,
    apps: bool = False,
    trace: Callable[[str], None] | None = None,
) -> Outcome:
    """Runs one seed. A nonzero `coordinators` overrides the number that the seed draws. `volumes` adds persistent
    volumes and ordinals, and `apps` adds app updates. Raises SimulationFailed."""
    if volumes or apps:
        profile = (with_apps if apps else with_volumes)(seed, coordinators=coordinators)
    rng = random.Random(seed)
    drawn = draw(rng, coordinators=coordinators)
    shared = Path("/dev/shm")  # noqa: S108 - journals sync often; nothing secret is in them
    with tempfile.TemporaryDirectory(dir=shared if shared.is_dir() else None) as scratch:
        loop = ProcessLoop(limit_s=LIMIT_S)
        world = World(loop, rng, Path(scratch), profile or widened(drawn, seed), trace)
        with listening(world, logging.INFO if trace else logging.ERROR) as bugs:
            try:
                return loop.run_to_end(_main(world, seed, rng, bugs), at_end=world.close)
            except (AssertionError, CloudlessError, simloop.Deadlock, simloop.TimeLimit) as error:
                raise SimulationFailed(f"seed {seed}: {error} (again: make sim SEED={seed})") from error


async def _main(world: World, seed: int, rng: random.Random, bugs: list[str]) -> Outcome:
    loop, profile = world.loop, world.profile
    world.note(f"{profile}")
    await world.start()
    work = Work(world, random.Random(rng.getrandbits(64)))
    reader = EventReader(world, random.Random(rng.getrandbits(64)))
    nemesis = Nemesis(world, random.Random(rng.getrandbits(64)))
    reading = loop.create_task(reader.run())
    writing: asyncio.Future[Any] = loop.create_task(work.run(profile.safety_s))
    breaking = loop.create_task(nemesis.run(profile.safety_s))
    tasks = [reading, writing, breaking]
    kind = AppUsers if profile.apps else TransferUsers if profile.transfers else VolumeUsers
    users = kind(world, random.Random(f"volumes-{seed}"))
    if profile.volumes:
        writing = asyncio.gather(writing, users.run(profile.safety_s))
        tasks.append(writing)

    chain = ChainUsers(world, random.Random(f"chain-{seed}"))
    if profile.start_order:
        writing = asyncio.gather(writing, chain.run(profile.safety_s))
        tasks.append(writing)

    def look() -> None:
        world.raise_failures()
        if profile.start_order and not world.ledger.restored:
            chain.look()
        assert not bugs, f"a bug was logged: {bugs[0]}"
        for task in tasks:
            if task.done():
                task.result()

    async def until(holds: Callable[[], str], seconds: float = LIVENESS_S) -> None:
        deadline = loop.time() + seconds
        while missing := holds():
            look()
            assert loop.time() < deadline, f"not after {seconds:.0f} s of peace: {missing}"
            await asyncio.sleep(0.5)
        look()

    while not breaking.done():
        look()
        await asyncio.sleep(1)
    await nemesis.heal()
    await until(lambda: "" if writing.done() else "the client's last write")
    people = People(world, work, random.Random(rng.getrandbits(64)))
    helping: asyncio.Future[Any] = loop.create_task(people.run())
    if profile.volumes:
        helping = asyncio.gather(helping, users.mend())
    if profile.start_order:
        helping = asyncio.gather(helping, chain.mend())
    tasks.append(helping)

    def missing() -> str:
        found = checks.converged(world, work.wanted, people.drained) or (users.missing() if profile.volumes else "")
        return found or (chain.missing() if profile.start_order else "")

    await until(missing)
    index = -1
    while index != world.ledger.last_index:  # until no write is in flight
        index = world.ledger.last_index
        await asyncio.sleep(2)
        look()
    await until(lambda: missing() or checks.differing(world, index))
    tasks.remove(helping)
    helping.cancel()
    await asyncio.wait([helping])
    newest = world.ledger.events[-1]
    await until(lambda: "" if reader.seen == newest else f"the reader of events is at {reader.seen}, not {newest}")
    index = world.ledger.last_index
    live = world.ledger.hash_of(world.ledger.states[index])
    # After a restart of all coordinators, each must recover the state that it had.
    world.ledger.expect(index)
    for host in (*world.agents, *world.coordinators.values()):
        host.end(silently=True)
    for coordinator in world.coordinators.values():
        coordinator.start()
    await until(lambda: checks.differing(world, index), seconds=10.0)
    # A majority suffices, because a lagging coordinator may get a later snapshot from the leader instead.
    assert world.ledger.counts["states recovered"] > profile.coordinators // 2, "no majority has its log"
    if profile.restores:
        reading.cancel()
        tasks.remove(reading)
        await restore_older_backup(world, random.Random(f"restore-{seed}"), until)
    world.ledger.history.add(live, loop.callbacks)
    counts = Counter(world.ledger.counts)
    counts["readers' moves"] = reader.attachments
    counts["sessions"] = sum(agent.sessions for agent in world.agents)
    return Outcome(
        seed,
        world.ledger.history.digest(),
        live,
        index,
        loop.time(),
        nemesis.count,
        profile.coordinators,
        tuple(sorted(counts.items())),
    )


@contextmanager
def listening(world: World, level: int = logging.ERROR) -> Iterator[list[str]]:
    """Sends log lines only to the trace, and keeps those that indicate a bug. Disables automatic garbage collection,
    and also the store's `gc.freeze`, because frozen objects are never collected."""
    before = structlog.get_config()
    bugs: list[str] = []

    def keep(_: Any, __: str, line: Any) -> Any:
        event = line.pop("event", "")
        if line.get("exc_info"):
            bugs.append(f"{event}: {line}")
        world.note(f"{PROCESS.get()}: {event} " + ", ".join(f"{key} {value}" for key, value in line.items()))
        raise structlog.DropEvent

    structlog.configure(wrapper_class=structlog.make_filtering_bound_logger(level), processors=[keep])
    paused, collecting = gc_tuning.paused, gc.isenabled()
    gc_tuning.paused = _nothing
    gc.disable()
    try:
        yield bugs
    finally:
        structlog.configure(**before)
        gc_tuning.paused = paused
        if collecting:
            gc.enable()


@contextmanager
def _nothing(**_: bool) -> Iterator[None]:
    yield
