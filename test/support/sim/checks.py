"""The invariants of a simulation, checked at every step, and the conditions on its final state."""

from __future__ import annotations

import hashlib
from typing import TYPE_CHECKING

from cloudless.agent.runtime_api import ContainerState
from cloudless.config import SchedulerConfig
from cloudless.coordinator.core.state import State
from cloudless.coordinator.workloads.core.image_digests import digests_of_replica
from cloudless.coordinator.workloads.core.records import resources, rollouts, runs
from cloudless.coordinator.workloads.core.scheduler.eligibility import eligible_nodes
from cloudless.coordinator.workloads.core.scheduler.plan import place
from cloudless.coordinator.workloads.core.scheduler.weights import weights_of
from cloudless.core.model import NodeState, ReplicaPhase, WorkloadRecord
from cloudless.core.spec import WorkloadType
from cloudless.testing.sim import workloads
from cloudless.testing.sim.networks import unreachable
from cloudless.testing.sim.workloads import INIT

if TYPE_CHECKING:
    from cloudless.testing.sim.agents import SimAgent
    from cloudless.testing.sim.world import World


class History:
    """A running hash of all decisions. Two runs of one seed must agree at every step."""

    def __init__(self) -> None:
        self._hash = hashlib.sha256()
        self.steps = 0

    def add(self, *words: object) -> None:
        self._hash.update(repr(words).encode())
        self.steps += 1

    def digest(self) -> str:
        return self._hash.hexdigest()[:16]


def always(state: State, *, thoroughly: bool = True) -> None:
    """Checks after each entry that no node is overcommitted, and that every replica has an owner and a spec.
    `thoroughly` also validates the state's own invariants, including its indexes."""
    if thoroughly:
        state.validate()
    for replica in state.replicas.values():
        record = state.workloads.get((replica.namespace, replica.workload))
        assert record is not None, f"{replica.id} belongs to no workload"
        assert state.spec_of(replica) is not None, f"generation {replica.generation} of {replica.id} is not kept"
    for node_id in sorted(state.replicas_by_node):
        capacity, used = state.nodes[node_id].device.capacity, state.reserved.get(node_id, resources.NOTHING)
        # Stopping replicas may exceed the capacity of a device that has shrunk. Active replicas may not.
        if resources.exceeded(used, capacity):
            held = [r for r in state.replicas_on(node_id) if not r.stopping]
            over = resources.exceeded(resources.total(r.fragment for r in held), capacity)
            assert not over, f"{node_id}: more {over} are reserved than it has"


def no_second_copy(world: World) -> None:
    """No replica id runs on two devices, unless one is a copy of the other."""
    seen: dict[str, SimAgent] = {}
    for agent in world.devices():
        for replica_id in agent.running():
            other = seen.setdefault(replica_id, agent)
            second = other is not agent and other.certificate != agent.certificate
            assert not second, f"{replica_id} runs on {other.name} and on {agent.name}"


def converged(world: World, wanted: dict[str, int], drained: str) -> str:
    """Describes how the fabric differs from the desired state; empty if it has converged.

    `wanted` has the replica count of each service. `drained` is the node that must be empty, if any. The conditions:

    - Every node is ready.
    - Every service has its count of ready replicas of the newest generation, and its rollout is complete.
    - A system workload has a replica on each eligible node, and the runs of jobs and crons have finished.
    - A replica may be pending only if the scheduler finds no node for it. An older replica may serve meanwhile.
    - Each device has exactly its assigned replicas, and those that should run are running.
    - Each node knows the ready replicas of every service.
    """
    for coordinator in world.coordinators.values():
        if coordinator.store is None:
            return f"{coordinator.name} is down"
    leader = world.leader()
    if leader is None or leader.store is None:
        return "nobody leads"
    state = leader.store.snapshot.state
    for node_id in sorted(state.nodes):
        if state.nodes[node_id].state is not NodeState.READY:
            return f"{node_id} is {state.nodes[node_id].state}"
    names = {name for namespace, name in state.workloads if namespace == workloads.NAMESPACE}
    kept = {name for name in wanted if workloads.kind_of(name) is not WorkloadType.JOB}  # jobs may have expired
    if not kept <= names <= set(wanted):
        return f"workloads are {sorted(names)}, not {sorted(wanted)}"
    for key in sorted(state.workloads):
        if key[0] != workloads.NAMESPACE:
            continue
        if missing := missing_of(state, state.workloads[key], wanted[key[1]]):
            return f"{key[1]}: {missing}"
    if drained and (left := state.replicas_by_node.get(drained)):
        return f"{drained} is drained and has {sorted(left)}"
    for agent in world.agents:
        if missing := _not_as_told(state, agent):
            return missing
    return unreachable(world, state) if world.profile.network else ""


def missing_of(state: State, record: WorkloadRecord, wanted: int) -> str:
    """Checks the conditions of `converged` for one workload. Empty if they hold."""
    spec = record.spec
    replicas = state.replicas_of(record.metadata.namespace, record.metadata.name)
    if spec.type in runs.RUN_TYPES:
        unfinished = [run.number for run in record.runs if runs.is_unfinished(run)]
        if unfinished or (spec.type is WorkloadType.JOB and not record.runs):
            return f"runs {unfinished} have not ended"
        left = [r.id for r in replicas if not runs.is_result(r)]
        return f"{left} are left over from finished runs" if left else ""
    if spec.type is WorkloadType.SYSTEM:
        wanted = len(eligible_nodes(state, record.metadata, spec))
    elif spec.replicas != wanted:
        return f"{spec.replicas} replicas are asked for, not {wanted}"
    ready = [r for r in replicas if r.status.phase is ReplicaPhase.READY and not r.stopping]
    waiting = [r for r in replicas if not r.node_id]
    # Replicas of the previous version keep serving in place of pending new ones, as far as availability requires.
    newest = sum(r.generation == record.generation for r in replicas)
    instead = bool(waiting) and newest == wanted and len(ready) <= wanted
    if len(ready) + len(waiting) != len(replicas) or (len(replicas) != wanted and not instead):
        return f"wanted {wanted}, has {sorted(str(r.status.phase) for r in replicas)}"
    if waiting:
        return "replicas wait" if _has_place(state, record) else ""
    if any(r.generation != record.generation for r in ready):
        return f"not all replicas are of generation {record.generation}"
    if record.rollout is None or not rollouts.is_complete(record.rollout):
        return "" if not wanted else f"its rollout is {record.rollout.phase if record.rollout else 'unknown'}"
    return ""


def _has_place(state: State, record: WorkloadRecord) -> bool:
    now_ms = max(node.state_since_ms for node in state.nodes.values())
    found = place(state, record, 1, weights=weights_of(SchedulerConfig()), usage={}, now_ms=now_ms)
    return any(decision.node_id for decision in found)


def _not_as_told(state: State, agent: SimAgent) -> str:
    placed = {r.id: r for r in state.replicas_on(agent.identity)}
    held = agent.device.sandboxes
    results = {replica_id for replica_id, replica in placed.items() if runs.is_result(replica)}
    if set(held) - results != set(placed) - results:
        return f"{agent.name} differs from its assignments in {sorted(set(held) ^ set(placed))}"
    for replica_id in sorted(set(held) - results):
        containers = [each for name, each in held[replica_id].containers.items() if name != INIT]
        if not containers or any(c.view.state is not ContainerState.RUNNING for c in containers):
            return f"{replica_id} does not run on {agent.name}"
        pinned = {*digests_of_replica(state, placed[replica_id]).values()} or {""}
        if {c.view.tag_digest for c in containers} != pinned:
            return f"{replica_id} does not run the digest of its generation"
        if (first := held[replica_id].containers.get(INIT)) is not None:
            assert (first.view.state, first.view.exit_code) == (ContainerState.EXITED, 0), (
                f"{replica_id} skipped {INIT}"
            )
    return ""


def differing(world: World, index: int) -> str:
    """Describes the coordinators that have not reached this index; empty if all have. Raises AssertionError if two
    coordinators have different states at the same index."""
    hashes: dict[int, tuple[str, str]] = {}
    for name, coordinator in world.coordinators.items():
        if coordinator.store is None or coordinator.store.snapshot.index < index:
            return f"{name} has not reached entry {index}"
        snapshot = coordinator.store.snapshot
        found = world.ledger.hash_of(snapshot.state)
        other, expected = hashes.setdefault(snapshot.index, (name, found))
        assert found == expected, f"{name} and {other} differ at entry {snapshot.index}"
    return "" if len(hashes) == 1 else f"the coordinators are at {sorted(hashes)}"
