"""Scale to zero with real coordinators, agents and gates, while leaders die and an agent restarts.

Connections and their measurement are models. Clients arrive at random, and most often just as the app goes to sleep.
"""

from __future__ import annotations

import asyncio
import random
from collections import Counter
from pathlib import Path
from typing import Final

from cloudless.api.v1.sleep_pb2 import IdleOpen
from cloudless.coordinator.core.commands import PutWorkload
from cloudless.coordinator.core.state import State
from cloudless.coordinator.workloads.core.waking import phase_of
from cloudless.coordinator.workloads.sleep.controller import SleepLoop
from cloudless.coordinator.workloads.sleep.groups import Group
from cloudless.core import spec as s
from cloudless.core.model import ReplicaPhase
from cloudless.core.rules import defaults
from cloudless.core.service import CatalogueService
from cloudless.core.sleep import SLEEP_AFTER, SleepPhase
from cloudless.core.syntax.labels import APP
from cloudless.testing.sim import alerting
from cloudless.testing.sim.agents import SimAgent
from cloudless.testing.sim.networks import services
from cloudless.testing.sim.profile import Profile
from cloudless.testing.sim.scenario import LIMIT_S, listening
from cloudless.testing.sim.workloads import NAMESPACE
from cloudless.testing.sim.world import World
from cloudless.testing.sim_raft.processes import ProcessLoop

WEB: Final = (NAMESPACE, "web")
_ROUNDS: Final = 12


class Run(alerting.Run):
    """Also implements the sleep loop's `Fabric`. `pending_steps`: those of a worker in the app."""

    def __init__(self, world: World) -> None:
        super().__init__(world)
        self.arrivals: Counter[SleepPhase | None] = Counter()
        self.pending_steps = 0
        self._active_s = 0.0
        self._answered = asyncio.Event()  # the leader has just heard that the app is idle
        world.on_start = lambda _, store: SleepLoop(store, self).start()

    @property
    def phase(self) -> SleepPhase | None:
        return phase_of(self.state.workloads[WEB])

    async def idle_ms(self, node_id: str, question: IdleOpen) -> int:
        network = next(each.network for each in self.world.agents if each.name == node_id)
        assert network is not None
        await network.sleep.gate.closed(question)
        idle_ms = round((self.world.loop.time() - self._active_s) * 1000)
        if idle_ms >= 3_000:
            self._answered.set()
        await asyncio.sleep(self.world.rng.uniform(0, 0.3))
        return idle_ms

    async def refuse_erasure(self, group: Group) -> None:
        """The app has no data."""

    def steps(self, group: Group) -> int | None:
        return self.pending_steps

    async def deploy(self) -> None:
        containers = (s.Container("main", image="example.local/app:1", args=("1", "ok", "0")),)
        for agent in self.world.agents:
            agent.grow()
        for name, needs in (("db", ()), ("web", (s.Dependency("db", s.DependencyCondition.READY),))):
            metadata = s.Metadata(name, NAMESPACE, labels={APP: "shop"}, annotations={SLEEP_AFTER: "3s"})
            spec = defaults.spec_of(s.WorkloadSpec(replicas=1, containers=containers, depends_on=needs))
            await self.world.write(PutWorkload(metadata, spec), request_id=name)
        await self.world.write(services(("web",))[0], request_id="service")
        await self.until_asleep()

    async def until_asleep(self) -> None:
        await self.until(lambda: self.phase is SleepPhase.ASLEEP and not self.state.replicas)
        assert not any(each.memory_bytes for each in self.state.reserved.values()), "a sleeping app has a reservation"

    async def round(self) -> None:
        """A request to the sleeping app under a fault, and one that races its next sleep."""
        rng, agent = self.world.rng, self.world.rng.choice(self.world.agents)
        fault = rng.choice(("leader", "agent", ""))
        if fault == "leader":
            await self.kill_leader()
        elif fault == "agent":
            before = agent.network
            agent.end(silently=False)
            agent.start()
            await self.until(lambda: agent.network is not before)
        await self._request(agent)
        self._answered.clear()
        await self._answered.wait()
        await asyncio.sleep(rng.choice((0, rng.uniform(0, 2))))
        await self._request(agent)
        if rng.random() < 0.3:
            await self.until(lambda: self.phase in (SleepPhase.CLOSING, SleepPhase.ASLEEP))
            await self.kill_leader()
        await self.until_asleep()

    async def _request(self, agent: SimAgent) -> None:
        assert agent.network is not None
        self.arrivals[self.phase] += 1
        if WEB in (gate := agent.network.sleep.gate).services:
            assert await gate.wait(WEB, 80, self._accepts), "a wake-up was lost"
        assert _is_ready(self.state, "db"), "the server was reached before its database"
        for _ in range(20):
            self._active_s = self.world.loop.time()
            assert self.phase is not SleepPhase.ASLEEP, "sleep cut a connection"
            await asyncio.sleep(0.1)

    async def _accepts(self, service: CatalogueService) -> bool:
        return all(each.replica_id in self.state.replicas for each in service.endpoints)


def _is_ready(state: State, name: str) -> bool:
    return any(r.status.phase is ReplicaPhase.READY and not r.stopping for r in state.replicas_of(NAMESPACE, name))


def simulate(seed: int, scratch: Path) -> Run:
    loop = ProcessLoop(limit_s=LIMIT_S)
    world = World(loop, random.Random(seed), scratch, Profile(agents=2, faults=(), told=3, network=True))
    run = Run(world)

    async def main() -> None:
        await world.start()
        await run.deploy()
        for _ in range(_ROUNDS):
            await run.round()
        run.pending_steps = 1
        await run.until(lambda: _is_ready(run.state, "web"))
        serving = set(run.state.replicas)
        await asyncio.sleep(10)
        assert set(run.state.replicas) == serving, "a worker slept during its step"
        run.pending_steps = 0
        await run.until_asleep()
        world.raise_failures()

    with listening(world) as bugs:
        loop.run_to_end(main(), at_end=world.close)
    assert not bugs, bugs[0]
    return run
