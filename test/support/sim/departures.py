"""Simulates nodes that leave the fabric and return under the same name.

`Departures` acts as the operator: it removes a node and later enrols either the same device or another one under that
name. `RemovalChecker` checks what happens to the device's replicas. `ledger` checks that a removed device receives no
further messages.
"""

from __future__ import annotations

import asyncio
import random
from dataclasses import dataclass
from typing import TYPE_CHECKING, Final

from cloudless.coordinator.core import commands
from cloudless.errors import FailedPrecondition

if TYPE_CHECKING:
    from cloudless.testing.sim.agents import SimAgent
    from cloudless.testing.sim.world import World

# A connected device learns of its removal at once, and then stops its replicas within the longest grace period.
TOLD_S: Final = 4.0


class Departures:
    """Each node name leaves at most once. A departure that has begun always completes, despite any faults."""

    def __init__(self, world: World, rng: random.Random) -> None:
        self._world = world
        self._rng = rng
        self._gone: dict[str, asyncio.Task[None]] = {}

    def begin(self, agent: SimAgent, *, away_s: float) -> None:
        if agent.identity in self._gone or agent.identity in self._world.twins:
            return
        replaced = self._world.profile.successors and self._rng.random() < 0.5
        leaving = self._leave(agent, away_s=away_s, replaced=replaced)
        self._gone[agent.identity] = self._world.loop.create_task(leaving)

    def has_left(self, node_id: str) -> bool:
        """Whether the node has been removed, or is about to be."""
        return node_id in self._gone

    async def end(self) -> None:
        """Waits until every name is a member again. Devices whose names were reused stay removed."""
        if self._gone:
            await asyncio.gather(*self._gone.values())
        for former in self._world.former:
            former.end()
            # Follow the documented remedy: restart the agent that yielded to the duplicate.
            next(agent for agent in self._world.agents if agent.identity == former.identity).end()
        self._world.former.clear()

    async def _leave(self, agent: SimAgent, *, away_s: float, replaced: bool) -> None:
        world, node_id = self._world, agent.identity
        try:
            await world.write(commands.RemoveNode(node_id, force=True), request_id=f"remove-{node_id}")
        except FailedPrecondition:  # it holds volumes
            await world.write(commands.RemoveNode(node_id, True, True), request_id=f"abandon-{node_id}")
        await asyncio.sleep(away_s)
        if replaced:
            successor = world.replace_device(agent)
        else:  # its identity/ directory is removed, and it starts with a new join token
            agent.end()
            agent.enrol_anew()
            successor = agent
        await world.enrol(successor)
        successor.start()


@dataclass(slots=True)
class _Removed:
    """A device that had a session when its node was removed, and its replicas at that time."""

    agent: SimAgent
    process: object
    holder: str
    at_s: float
    held: frozenset[str]


class RemovalChecker:
    """Checks that a device stops its replicas if it is connected when its node is removed, because they restart
    elsewhere. An unreachable device keeps them until their leases expire; see `leases`."""

    def __init__(self, world: World) -> None:
        self._world = world
        self._removed: list[_Removed] = []

    def removed(self, node_id: str) -> None:
        """Called when the removal is committed."""
        world = self._world
        for agent in world.agents:
            if agent.identity != node_id or not agent.responsive:
                continue
            for name in world.majority():
                hub = world.coordinators[name].hub
                session = hub._sessions.get(node_id) if hub is not None else None
                if session is not None and session.instance_id == f"{agent.process}":
                    held = frozenset(agent.running())
                    self._removed.append(_Removed(agent, agent.process, name, world.loop.time(), held))

    def look(self) -> None:
        """Called periodically."""
        waiting = []
        for each in self._removed:
            if not self._reached(each):
                continue
            if self._world.loop.time() - each.at_s < TOLD_S:
                waiting.append(each)
                continue
            self._world.ledger.counts["removed while connected"] += 1
            left = sorted(each.held & set(each.agent.running()))
            assert not left, f"{each.agent.name} was removed, and still runs {left} {TOLD_S:.0f} s later"
        self._removed = waiting

    def _reached(self, removed: _Removed) -> bool:
        """Whether the coordinator has been able to notify the device."""
        world, agent, name = self._world, removed.agent, removed.holder
        return (
            agent.process is removed.process
            and agent.responsive
            and name in world.majority()
            and (store := world.coordinators[name].store) is not None
            and bool(store.leader_id)  # otherwise it may not know of the removal
            and world.coordinators[name].awake_since_s < removed.at_s
            and world.both_ways(agent.name, name)
            and not world.network.quality.loss
        )
