"""A scripted run: a service on stable nodes, some of whose links are then cut, once or repeatedly."""

from __future__ import annotations

import asyncio
import random
from collections.abc import Sequence
from pathlib import Path

from cloudless.coordinator.core.commands import PutWorkload
from cloudless.core.model import Replica, ReplicaPhase
from cloudless.core.rules import defaults
from cloudless.core.spec import Container, Disruption, Metadata, Placement, SpreadConstraint, WorkloadSpec
from cloudless.testing.sim.profile import Profile
from cloudless.testing.sim.scenario import LIMIT_S, listening
from cloudless.testing.sim.world import World
from cloudless.testing.sim_raft.processes import ProcessLoop

NODES = 5
STABLE_S = 120.0


def replacements(
    seed: int, scratch: Path, *, nodes: int, outages: Sequence[tuple[float, float]], offline_grace_ms: int = 0
) -> list[float]:
    """When each replacement was first seen, in seconds since the first cut. The first `nodes` of the `NODES` lose
    their link for each of the `outages`: (seconds down, seconds up afterwards)."""
    loop = ProcessLoop(limit_s=LIMIT_S)
    profile = Profile(coordinators=1, agents=NODES, faults=(), node_lease_ms=300_000)
    world = World(loop, random.Random(seed), scratch, profile)
    spec = WorkloadSpec(
        replicas=NODES,
        containers=(Container("main", image="example.local/app:1", args=("1", "ok", "0")),),
        placement=Placement(spread=(SpreadConstraint("node", 1),)),
        disruption=Disruption(offline_grace_ms=offline_grace_ms),
    )
    with listening(world) as bugs:
        seen_s = loop.run_to_end(_run(world, defaults.spec_of(spec), nodes, outages), at_end=world.close)
    assert not bugs, bugs[0]
    return seen_s


async def _run(world: World, spec: WorkloadSpec, nodes: int, outages: Sequence[tuple[float, float]]) -> list[float]:
    def replicas() -> list[Replica]:
        return list(world.ledger.states[world.ledger.last_index].replicas.values())

    await world.start()
    await asyncio.sleep(10)
    await world.write(PutWorkload(Metadata("web", "default"), spec), request_id="web")
    await asyncio.sleep(STABLE_S + world.rng.random())
    assert len({r.node_id for r in replicas() if r.status.phase is ReplicaPhase.READY}) == NODES
    known, began_s = {r.id for r in replicas()}, world.loop.time()
    seen_s: dict[str, float] = {}
    pairs = [(agent.name, other) for agent in world.agents[:nodes] for other in world.coordinators]
    for down_s, up_s in outages:
        for change, seconds in ((world.network.cut, down_s), (world.network.heal, up_s)):
            for one, other in pairs:
                change(one, other)
                change(other, one)
            until_s = world.loop.time() + seconds
            while world.loop.time() < until_s:
                await asyncio.sleep(0.1)
                world.raise_failures()
                for replica in replicas():
                    if replica.id not in known:
                        seen_s.setdefault(replica.id, world.loop.time() - began_s)
    return list(seen_s.values())
