"""Enforces the fencing rule: a replica is not placed while a replica that it succeeds may still run.

With ordinals, a replica succeeds the one that has its number. Otherwise it succeeds each replica of its workload that
shares a volume with it and is stopping or of another generation, and any of them if the workload already has as many
as it asks for. Only the node's report ends that: a replica on an unreachable or lost node may still run.
"""

from typing import Final

from cloudless.coordinator.core.state import State
from cloudless.coordinator.volumes.core.inventory import claims
from cloudless.coordinator.workloads.core.records.runs import ENDED, completion_of, is_result
from cloudless.core.model import FilterRejection, NodeState, PlacementDecision, Replica, WorkloadRecord
from cloudless.core.spec import WorkloadSpec

FENCE: Final = "fence"  # the filter that the placement of a waiting replica names


def may_run(replica: Replica) -> bool:
    """Returns whether the replica's containers may still run, as those of an evicted one do during their grace
    period."""
    if replica.status.phase not in ENDED:
        return bool(replica.node_id)
    states = {container.state for container in replica.status.containers}
    # A waiting one may be about to start. A finished replica stays for its logs, so nothing can await its removal.
    return "running" in states or ("waiting" in states and not is_result(replica))


def predecessor(state: State, record: WorkloadRecord, replica: Replica, spec: WorkloadSpec) -> Replica | None:
    """Returns the replica that must be gone before `replica`, which is not placed yet and runs `spec`, may be
    placed."""
    wanted = {name for _, name in claims(replica.workload, spec, replica.ordinal)}
    peers = []
    for other in filter(may_run, state.replicas_of(replica.namespace, replica.workload)):
        if replica.ordinal is not None and other.ordinal is not None and not replica.run:
            if other.ordinal == replica.ordinal:
                return other
        elif any(held.volume in wanted for held in other.volumes):
            if other.stopping or other.generation != replica.generation:
                return other
            if other.run == replica.run:
                peers.append(other)
    allowed = completion_of(record.spec).parallelism if replica.run else record.spec.replicas
    return peers[0] if peers and len(peers) >= allowed else None


def waiting_for(state: State, other: Replica, *, now_ms: int) -> PlacementDecision:
    """Returns the decision that leaves the successor of `other` pending."""
    node = state.nodes[other.node_id]
    if node.state is NodeState.READY:
        why = f"waits for {other.id} to stop on {node.id}"
    else:
        why = f"waits for {node.id}, where {other.id} may still run; if the device is gone for good, remove the node"
    return PlacementDecision(rejections=(FilterRejection(FENCE, why),), decided_at_ms=now_ms, summary=why)


def is_ordinal_free(state: State, record: WorkloadRecord, ordinal: int) -> bool:
    """Returns whether a new replica, placed or pending, may take this number."""
    replicas = state.replicas_of(record.metadata.namespace, record.metadata.name)
    return all(other.stopping or other.ordinal != ordinal for other in replicas)
