"""Runs one seed. Beside the checks of `machines` and `copies`:

*No more is lost than was reported*: the recovered state has every write that was acknowledged before the copy's time.
*One history remains*: a returned coordinator stops once its successor or a node of its successor reaches it.
*Nodes rejoin*, and no first replica of the unchanged workload stops.
"""

from __future__ import annotations

import asyncio
import itertools
import logging
import random
import tempfile
from collections import Counter
from collections.abc import Callable
from contextlib import suppress
from functools import partial
from pathlib import Path
from typing import Final

from cloudless.backups.control_plane.histories import REVISION_GAP
from cloudless.coordinator.core import commands
from cloudless.coordinator.volumes.persistent.state import PutVolume
from cloudless.core import spec as s
from cloudless.core.model import Role, RoleBinding, User
from cloudless.core.rules import defaults
from cloudless.errors import CloudlessError
from cloudless.resources.volume.model import VolumeSpec
from cloudless.testing.sim.profile import Profile
from cloudless.testing.sim.scenario import listening
from cloudless.testing.sim.world import World
from cloudless.testing.sim_raft.backups import Backup
from cloudless.testing.sim_raft.processes import ProcessLoop
from cloudless.testing.sim_recovery.copies import HOLDERS, Copies
from cloudless.testing.sim_recovery.machines import WRITER, Coordinator, Histories

_PATIENCE_S: Final = 60.0
_HOUR_MS: Final = 3_600_000


def run_seed(seed: int, *, trace: Callable[[str], None] | None = None) -> Counter[str]:
    """Returns statistics. Raises AssertionError."""
    rng, loop = random.Random(seed), ProcessLoop(limit_s=3_600)
    profile = Profile(
        coordinators=rng.choice((1, 1, 3)), agents=4, faults=(), node_lease_ms=600_000, heartbeat_ms=500,
        election_ms=2_000, volumes=True,
    )  # fmt: skip
    with tempfile.TemporaryDirectory(dir="/dev/shm") as scratch:
        world = World(loop, rng, Path(scratch), profile, trace)
        run = _Run(world, rng, Path(scratch))
        with listening(world, logging.INFO if trace else logging.ERROR) as bugs:
            try:
                loop.run_to_end(run.main(), at_end=world.close)
            except (AssertionError, CloudlessError) as error:
                raise AssertionError(f"seed {seed}: {error}") from error
    assert not bugs, f"seed {seed}: {bugs[0]}"
    return world.ledger.counts


class _Run:
    def __init__(self, world: World, rng: random.Random, scratch: Path) -> None:
        self._world, self._rng, self._scratch = world, rng, scratch
        self._hosts = [Coordinator(world, name) for name in world.coordinators]
        world.coordinators = {each.name: each for each in self._hosts}
        self._checks = world.ledger = world.volumes = Histories(world)  # type: ignore[assignment]
        self._clocks_ms = [0, rng.choice((0, -_HOUR_MS)), 0]
        self._copies = Copies(world, self._checks, rng, self._clocks_ms)
        self._acknowledged: list[tuple[int, int, str]] = []  # history, its time, user
        self._numbers = itertools.count()

    async def main(self) -> None:
        world, rng = self._world, self._rng
        await world.start()
        await asyncio.sleep(5)  # a volume needs a coordinator that has announced its schema
        for wish in (PutVolume(s.Metadata(WRITER, "default"), VolumeSpec()), workload(WRITER, 0), workload("web", 0)):
            await world.write(wish, request_id=f"first-{next(self._numbers)}")
        await self._until(lambda: sum(1 for agent in world.agents for _ in agent.running()) == 4, "the replicas run")
        first = {each for agent in world.agents for each in agent.running() if each.startswith("web")}
        await self._live(4, faults=False)
        await self._live(rng.randint(4, 10), faults=True)
        for history in range(1, rng.choice((2, 3))):
            latest = await self._recover(history)
        await self._meet(latest)
        restarted = sorted(first & self._checks.stopped)
        assert not restarted, f"{restarted} were stopped"

    async def _recover(self, history: int) -> Coordinator:
        world, rng = self._world, self._rng
        for host in self._hosts:
            host.end(silently=True)
        world.network.heal()
        await asyncio.sleep(rng.uniform(15, 30))
        if history == 1 and rng.random() < 0.7:
            self._copies.spoil()
        reached = {agent.name for agent in world.agents} - {rng.choice((*HOLDERS, ""))}
        if history == 2 and any(self._checks.followed[name] == 1 for name in reached & set(HOLDERS)):
            self._clocks_ms[2] = rng.choice((0, -2 * _HOUR_MS))  # a witness makes up for a wrong clock
        state, record, source = self._copies.recover(history, reached, self._scratch / f"recovery-{history}")
        world.note(f"== recovered from history {source}: {record}")
        ours = [(at_ms, user) for number, at_ms, user in self._acknowledged if number == source]
        lost = [user for at_ms, user in ours if at_ms < record.at_ms and user not in state.users]
        assert not lost, f"more is lost than was reported: {lost}"
        self._checks.counts["recoveries"] += 1
        self._checks.counts["writes lost as reported"] += sum(user not in state.users for _, user in ours)
        former = list(self._hosts)
        host = world.coordinators[f"r{history}"] = Coordinator(world, f"r{history}")
        host.history, host.recovered = history, record
        self._hosts.append(host)
        for each in former:
            if rng.random() < 0.5:
                self._cut(host.name, each.name)
            each.start_later(rng.uniform(0, 12))
        host.restore(Backup(state, record.first_index - REVISION_GAP))
        await self._until(lambda: host.leading, "the recovered coordinator leads")
        for name in record.former:
            await self._propose(host, commands.RemoveCoordinator(name))
        for agent in world.agents:  # it is called, and keeps the address in its settings
            agent.hints = (host.name, *agent.hints) if agent.hints else (host.name, "c1")
        await self._live(rng.randint(7, 14), faults=True)
        return host

    async def _meet(self, latest: Coordinator) -> None:
        """Each former coordinator meets a witness: its successor, or a node that follows it."""
        world, witness = self._world, self._world.agents[-1]
        former = [each for each in self._hosts if each is not latest]
        assert latest.recovered is not None
        called = [each for each in former if each.name in latest.recovered.former]
        if self._rng.random() < 0.5:
            world.network.heal()
            for each in former:
                each.start()
            await self._until(lambda: not any(each.up for each in called), "its successor has stopped each coordinator")
        for each in former:
            each.cancel_start()
            each.end(silently=True)
        world.network.heal()
        await self._until(partial(self._all_follow, latest), "all nodes have rejoined")
        for name in (witness.name, *(each.name for each in former)):
            self._cut(name, latest.name)
        witness.hints = tuple(world.coordinators)
        witness.end()
        witness.start()
        for each in former:
            each.start()
        # The last of three has no quorum, and so accepts no write.
        await self._until(lambda: not self._has_quorum(former), "a node has stopped each former history")
        world.network.heal()
        await self._until(partial(self._all_follow, latest), "all nodes have rejoined")
        assert await self._propose(latest, workload(WRITER, next(self._numbers)))
        await self._live(5, faults=False)

    def _has_quorum(self, hosts: list[Coordinator]) -> bool:
        running = Counter(each.history for each in hosts if each.up)
        return any(2 * running[number] > size for number, size in Counter(each.history for each in hosts).items())

    def _all_follow(self, host: Coordinator) -> bool:
        checks = self._checks
        return all(
            (checks.session_of(a), checks.followed[a.name]) == (host.name, host.history) for a in self._world.agents
        )

    async def _live(self, seconds: int, *, faults: bool) -> None:
        """Users write to every leader, since they cannot tell the histories apart."""
        world, rng = self._world, self._rng
        for _ in range(seconds):
            for host in (each for each in self._hosts if each.leading):
                name = f"u{next(self._numbers)}"
                if await self._propose(host, commands.PutUser(User(name, (RoleBinding(Role.VIEWER, "n"),)))):
                    self._acknowledged.append((host.history, self._copies.now_ms(host.history), name))
                if faults and rng.random() < 0.2:
                    await self._propose(host, workload(WRITER, next(self._numbers)))
                if host.leading and (not faults or rng.random() < 0.6):
                    await self._copies.ship(host)
            agent, host, choice = rng.choice(world.agents), rng.choice(self._hosts), rng.random() if faults else 1
            if choice < 0.25:
                for name in world.coordinators:
                    self._cut(agent.name, name)
            elif choice < 0.35:
                for name in world.coordinators:
                    world.network.heal(agent.name, name)
                    world.network.heal(name, agent.name)
            elif choice < 0.5:
                agent.end()
                agent.start()
            elif choice < 0.55 and host.up:
                host.end(silently=True)
                host.start()
            await asyncio.sleep(1)
            world.raise_failures()

    async def _propose(self, host: Coordinator, command: commands.Command) -> bool:
        if host.store is not None and host.process is not None:
            propose = partial(host.store.propose, command, actor="user/sim", request_id=f"w{next(self._numbers)}")
            with suppress(CloudlessError, TimeoutError, ConnectionError):
                await self._world.loop.ask(host.process, propose, timeout_s=3)
                return True
        return False

    def _cut(self, one: str, other: str) -> None:
        self._world.network.cut(one, other)
        self._world.network.cut(other, one)

    async def _until(self, holds: Callable[[], bool], what: str) -> None:
        deadline_s = self._world.loop.time() + _PATIENCE_S
        while not holds():
            self._world.raise_failures()
            assert self._world.loop.time() < deadline_s, f"not after {_PATIENCE_S:g} s: {what}"
            await asyncio.sleep(0.5)


def workload(name: str, version: int) -> commands.PutWorkload:
    volumes = (s.Volume(name, persistent=s.PersistentVolumeSource(name)),) if name == WRITER else ()
    container = s.Container(
        name="main",
        image="example.local/app:1",
        args=(str(version), "lingers", "1500"),
        volume_mounts=tuple(s.VolumeMount(each.name, "/data") for each in volumes),
    )
    spec = s.WorkloadSpec(replicas=1 if volumes else 3, containers=(container,), volumes=volumes)
    return commands.PutWorkload(*defaults.apply(s.Metadata(name, "default"), spec))
