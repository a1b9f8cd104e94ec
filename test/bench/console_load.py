"""A real coordinator with a large fabric that keeps changing, for `bench_console`.

No agent runs. The fabric is the coordinator's first state, and this process proposes the reports that agents would.

    console_load.py DIRECTORY     prints the path of the admin's contexts file, and runs until its input ends
"""

from __future__ import annotations

import asyncio
import itertools
import logging
import random
import sys
from dataclasses import replace
from pathlib import Path
from unittest import mock

import structlog
import uvloop
from bench_scheduler import a_node, record_of

from cloudless.coordinator.core.commands import ReportedReplica, ReportNode, ReportReplicas
from cloudless.coordinator.core.state import State
from cloudless.coordinator.fsm.snapshot_builder import StateBuilder
from cloudless.coordinator.store.store import Store
from cloudless.coordinator.wal.machine import FabricMachine
from cloudless.coordinator.workloads.core.records.resources import fragment_of
from cloudless.coordinator.workloads.core.replica_deletion import deletion_plan
from cloudless.core.model import (
    CandidateScore,
    ContainerStatus,
    NodeState,
    PlacementDecision,
    Replica,
    ReplicaPhase,
    ReplicaStatus,
    ScoreTerm,
)
from cloudless.core.rules import defaults
from cloudless.testing.coordinator import TRUST_DOMAIN, running_coordinator
from cloudless.testing.fakes.fabric_model import START_MS, service

NODES, WORKLOADS, REPLICAS = 5_000, 500, 10_000
TICK_S = 0.1
REPORTS = 10  # of replicas in each tick, beside one of a node and one replaced replica
_HOUR_MS = 3_600_000
_TERMS = tuple(
    ScoreTerm(name, 0.5, 0.2) for name in ("locality", "reliability", "cost", "utilization", "network_penalty")
)


def ready(restarts: int) -> ReplicaStatus:
    container = ContainerStatus(
        "main", "running", restart_count=restarts, ready=True, image_digest="sha256:" + "0" * 64
    )
    return ReplicaStatus(ReplicaPhase.READY, address="10.160.0.2", containers=(container,), restart_count=restarts)


def large_fabric(rng: random.Random) -> State:
    builder = StateBuilder()
    nodes = [replace(a_node(rng, number), state=NodeState.READY, taints=(), cordoned=False) for number in range(NODES)]
    for node in nodes:
        builder.add_node(node)
    for number in range(WORKLOADS):
        name = f"app-{number}"
        _, spec = defaults.apply(record_of(name, service()).metadata, service(replicas=REPLICAS // WORKLOADS))
        builder.add_workload(record_of(name, spec))
        for index, node in enumerate(rng.sample(nodes, spec.replicas)):
            scores = tuple(CandidateScore(each.id, 0.3, _TERMS) for each in (node, *nodes[:4]))
            placement = PlacementDecision(node.id, scores, (), NODES, START_MS, f"placed on {node.id}")
            replica = Replica(f"{name}-r{index:04}", name, "default", 1, node.id, status=ready(0), placement=placement)
            builder.add_replica(replace(replica, fragment=fragment_of(spec), created_at_ms=START_MS))
    return builder.finish(TRUST_DOMAIN)


async def keep_changing(store: Store[State], rng: random.Random) -> None:
    async def replace_replica(replica: Replica) -> None:
        await store.propose(deletion_plan(store.snapshot.state, replica), actor="user/bench")
        gone = ReportedReplica(replica.id, ReplicaStatus(ReplicaPhase.SUCCEEDED), gone=True)
        await store.propose(ReportReplicas(replica.node_id, (gone,)), actor="user/bench")

    loop = asyncio.get_running_loop()
    for tick in itertools.count(1):
        began, state = loop.time(), store.snapshot.state
        placed = [
            replica for replica in state.replicas_of("default", f"app-{rng.randrange(WORKLOADS)}") if replica.node_id
        ]
        replaced, *reporting = rng.sample(placed, REPORTS + 1)
        commands = [ReportReplicas(each.node_id, (ReportedReplica(each.id, ready(tick)),)) for each in reporting]
        node = ReportNode(replaced.node_id, clock_skew_ms=2000 + tick)
        writes = (store.propose(command, actor="user/bench") for command in (*commands, node))
        await asyncio.gather(replace_replica(replaced), *writes)
        await asyncio.sleep(began + TICK_S - loop.time())


async def serve(directory: Path) -> None:
    rng = random.Random(1)
    # With so long an interval, no node is found silent.
    settings = {"session__heartbeat_interval_ms": _HOUR_MS, "session__node_lease_ms": 48 * _HOUR_MS}
    with mock.patch.object(FabricMachine, "empty", return_value=large_fabric(rng)):
        async with running_coordinator(directory, **settings) as running, asyncio.TaskGroup() as tasks:
            changing = tasks.create_task(keep_changing(running.store, rng))
            print(running.admin_context, flush=True)
            await asyncio.to_thread(sys.stdin.read)
            changing.cancel()


if __name__ == "__main__":
    structlog.configure(
        wrapper_class=structlog.make_filtering_bound_logger(logging.ERROR),
        logger_factory=structlog.PrintLoggerFactory(sys.stderr),
    )
    uvloop.run(serve(Path(sys.argv[1])))
