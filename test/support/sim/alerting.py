"""Scripted runs of the alert loop: an outage, while leaders are killed and the channel refuses messages."""

from __future__ import annotations

import asyncio
import random
from collections.abc import Awaitable, Callable
from pathlib import Path
from typing import Final

from cloudless.coordinator.core.commands import PutWorkload, UpdateNode
from cloudless.coordinator.core.state import State
from cloudless.coordinator.notifications.alerts.controller import AlertLoop
from cloudless.coordinator.notifications.core.alert import alerts_of
from cloudless.coordinator.notifications.core.channel import Message, NotificationChannel
from cloudless.coordinator.notifications.core.observation import Observation
from cloudless.coordinator.store.store import Store
from cloudless.core.model import ReplicaPhase
from cloudless.core.rules import defaults
from cloudless.core.spec import Container, Metadata, Placement, WorkloadSpec
from cloudless.errors import FailedPrecondition
from cloudless.testing.fakes.alerted_fabric import new_channel, observation
from cloudless.testing.sim.coordinators import SimCoordinator
from cloudless.testing.sim.profile import Profile
from cloudless.testing.sim.scenario import LIMIT_S, listening
from cloudless.testing.sim.world import World
from cloudless.testing.sim_raft.processes import ProcessLoop

DELAY_S: Final = 8.0
WORKLOADS: Final = 10  # of two replicas each


class Run:
    def __init__(self, world: World) -> None:
        self.world = world
        self.accepted: list[Message] = []
        self.refused: list[Message] = []
        self.refusing = False
        world.on_start = self._start_loop

    @property
    def state(self) -> State:
        return self.world.ledger.states[self.world.ledger.last_index]

    def _start_loop(self, coordinator: SimCoordinator, store: Store[State]) -> None:
        async def look() -> Observation:
            return observation(store.snapshot.state, coordinator.clock.now_ms())

        AlertLoop(
            store,
            coordinator.clock,
            coordinator_id=coordinator.name,
            look=look,
            send=self._send,
            delay_ms=round(DELAY_S * 1000),
            console_url=str,
        ).start()

    async def _send(self, _: NotificationChannel, message: Message) -> None:
        await asyncio.sleep(0.3)
        (self.refused if self.refusing else self.accepted).append(message)
        if self.refusing:
            raise FailedPrecondition("the server answered with status 503", reason="NotDelivered")

    async def until(self, holds: Callable[[], object]) -> None:
        deadline_s = self.world.loop.time() + 30 * DELAY_S
        while not holds():
            self.world.raise_failures()
            assert self.world.loop.time() < deadline_s, [message.title for message in self.accepted]
            await asyncio.sleep(0.1)

    async def kill_leader(self) -> None:
        await self.until(self.world.leader)
        if (leader := self.world.leader()) is not None:
            leader.end(silently=True)
            leader.start_later(3.0)


async def lose_a_node(run: Run) -> None:
    """The leader dies once at a random time of each half, and once while a message waits for its retry."""
    world, node = run.world, run.world.agents[0]
    await world.write(UpdateNode(node.name, set_labels={"disk": "big"}), request_id="label")
    spec = WorkloadSpec(
        replicas=2,
        containers=(Container("main", image="example.local/app:1", args=("1", "ok", "0")),),
        placement=Placement(node_selector={"disk": "big"}),
    )
    node.grow()
    for number in range(WORKLOADS):
        await world.write(PutWorkload(Metadata(f"w{number}", "shop"), defaults.spec_of(spec)), request_id=f"w{number}")
    await run.until(lambda: sum(r.status.phase is ReplicaPhase.READY for r in run.state.replicas.values()) == 20)
    await world.write(new_channel("ops"), request_id="channel")
    run.refusing = True
    node.end(silently=True)
    await run.until(lambda: run.refused)
    await run.kill_leader()
    await asyncio.sleep(world.rng.uniform(0, DELAY_S))
    run.refusing = False
    await asyncio.sleep(world.rng.uniform(4, 2 * DELAY_S))
    await run.kill_leader()
    await run.until(lambda: run.accepted)
    await asyncio.sleep(DELAY_S)
    node.start()
    await asyncio.sleep(world.rng.uniform(0, 2 * DELAY_S))
    await run.kill_leader()
    await run.until(lambda: not alerts_of(run.state))


async def lose_the_majority(run: Run) -> None:
    await run.world.write(new_channel("ops"), request_id="channel")
    await asyncio.sleep(2)
    _, *others = run.world.coordinators.values()
    for coordinator in others:
        coordinator.end(silently=True)
    await run.until(lambda: run.accepted)
    await asyncio.sleep(DELAY_S)
    for coordinator in others:
        coordinator.start()
    await run.until(lambda: run.accepted[1:])
    await asyncio.sleep(DELAY_S)


def simulate(script: Callable[[Run], Awaitable[None]], seed: int, scratch: Path) -> Run:
    loop = ProcessLoop(limit_s=LIMIT_S)
    world = World(loop, random.Random(seed), scratch, Profile(agents=2, faults=(), told=3))
    run = Run(world)

    async def main() -> None:
        await world.start()
        await script(run)
        world.raise_failures()

    with listening(world) as bugs:
        loop.run_to_end(main(), at_end=world.close)
    assert not bugs, bugs[0]
    return run
