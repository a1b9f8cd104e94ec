"""Runs one upgrade under power cuts of nodes and coordinators, then without, and checks each installation."""

from __future__ import annotations

import asyncio
import random
from pathlib import Path
from typing import Final

from cloudless.coordinator.core.state import State
from cloudless.coordinator.releases.core import catalog, starting
from cloudless.coordinator.releases.core.machines import Facts
from cloudless.coordinator.releases.core.upgrade import Upgrade, UpgradePhase, report_of, upgrade_of
from cloudless.coordinator.releases.stored.state import PutRelease
from cloudless.testing.sim.profile import Profile
from cloudless.testing.sim.scenario import listening
from cloudless.testing.sim.world import World
from cloudless.testing.sim_raft.processes import ProcessLoop
from cloudless.testing.sim_upgrade.machines import GOOD, RELEASE, Agent, Coordinator, Updater

NODES: Final = 8
_FAULTS_S: Final = 150
_LIMIT_S: Final = 3_000
_NOTICED_S: Final = 3  # a coordinator that has been down this long is known to be


def run_seed(
    seed: int, scratch: Path, *, coordinators: int = 3, on_coordinators: str = GOOD, on_nodes: str = GOOD
) -> Upgrade:
    """Returns the upgrade at the end. The last two arguments are the release's quality. Raises AssertionError."""
    loop = ProcessLoop(limit_s=2 * _LIMIT_S)
    profile = Profile(
        coordinators=coordinators, agents=NODES, faults=(), node_lease_ms=300_000, heartbeat_ms=500, election_ms=2_000
    )
    world = World(loop, random.Random(seed), scratch, profile)
    run = _Run(world, scratch, on_coordinators=on_coordinators, on_nodes=on_nodes)
    with listening(world) as bugs:
        upgrade = loop.run_to_end(run.main(), at_end=world.close)
    assert not bugs, bugs[0]
    return upgrade


class _Run:
    def __init__(self, world: World, scratch: Path, *, on_coordinators: str, on_nodes: str) -> None:
        self._world, self._rng = world, random.Random(world.rng.getrandbits(64))
        members = [Coordinator(world, name) for name in world.coordinators]
        agents = [Agent(world, each.name, scratch=scratch) for each in world.agents]
        world.coordinators, world.agents = {each.name: each for each in members}, list(agents)
        for member in members:
            member.updater = Updater(member, on_coordinators, self._check_coordinator)
        for agent in agents:
            agent.updater = Updater(agent, on_nodes, self._check_node)
        self._members, self._nodes = [each.updater for each in members], [each.updater for each in agents]
        self._off: dict[str, tuple[float, float]] = {}  # by host: since when, and until when
        self._harmed: set[str] = set()

    @property
    def _state(self) -> State:
        return self._world.ledger.states[self._world.ledger.last_index]

    async def main(self) -> Upgrade:
        world, everyone = self._world, [*self._members, *self._nodes]
        await world.start()
        await world.write(PutRelease(RELEASE), request_id="release")
        while not all(report_of(self._state, name) for name in world.coordinators):  # noqa: ASYNC110
            await asyncio.sleep(1)
        self._cut_power(self._nodes[0], _FAULTS_S)  # it follows
        facts = Facts(self._state, world.ledger.last_index, everyone[0].host.clock.now_ms(), "", frozenset())
        await world.write(starting.start(facts, RELEASE).command(), request_id="start")
        began_s, quiet_s = world.loop.time(), 0
        while quiet_s < 30:  # long enough for a wrong further turn
            now_s = world.loop.time()
            assert now_s < began_s + _LIMIT_S, f"the upgrade does not end: {upgrade_of(self._state)}"
            if now_s < began_s + _FAULTS_S and self._rng.random() < 0.08:
                busy = [each for each in everyone if each.state.installing]
                leader = [each for each in self._members if each.host is world.leader()]
                victim = self._rng.choice(self._rng.choice([everyone, everyone, leader, busy]) or everyone)
                self._cut_power(victim, self._rng.uniform(2, 25))
            await self._step(everyone)
            quiet_s = quiet_s + 1 if not self._off and self._is_over(everyone) else 0
        upgrade = upgrade_of(self._state)
        assert upgrade is not None
        if all(each.state.version != RELEASE.version for each in self._nodes):
            assert catalog.current(self._state) is None, "new devices would install a release that no node kept"
        return upgrade

    async def _step(self, everyone: list[Updater]) -> None:
        await asyncio.sleep(1)
        self._world.raise_failures()
        for each in everyone:
            if each.host.name not in self._off:
                await each.step()
            elif self._world.loop.time() >= self._off[each.host.name][1]:
                del self._off[each.host.name]
                each.host.start()

    def _is_over(self, everyone: list[Updater]) -> bool:
        upgrade = upgrade_of(self._state) or Upgrade()
        done = upgrade.phase is UpgradePhase.COMPLETE and all(e.state.version == RELEASE.version for e in everyone)
        return not upgrade.turns and (done or upgrade.phase is UpgradePhase.STOPPED)

    def _cut_power(self, victim: Updater, seconds: float) -> None:
        if victim.host.name not in self._off:
            now_s = self._world.loop.time()
            self._off[victim.host.name] = now_s, now_s + seconds
            victim.lose_power()

    def _check_coordinator(self, asked: Updater) -> None:
        self._check_any(asked)
        assert self._world.ledger.counts["backups"], "a coordinator installs before the backup"
        for other in (each for each in self._members if each is not asked):
            assert not other.state.installing, f"{asked.host.name} and {other.host.name} install at the same time"
            down_s = self._world.loop.time() - self._off.get(other.host.name, (float("inf"), 0))[0]
            assert down_s < _NOTICED_S, f"{asked.host.name} restarts while {other.host.name} is down"

    def _check_node(self, asked: Updater) -> None:
        self._check_any(asked)
        assert all(each.state.version == RELEASE.version for each in self._members), "a node is ahead of a coordinator"
        proven = any(each.state.version == RELEASE.version for each in self._nodes)
        busy = [each.host.name for each in self._nodes if each.state.installing]
        assert len(busy) <= (NODES // 4 if proven else 1), f"{busy} install at the same time"

    def _check_any(self, asked: Updater) -> None:
        if asked.quality != GOOD:
            self._harmed.add(asked.host.name)
        assert len(self._harmed) <= 1, f"a bad release reached {sorted(self._harmed)}"
