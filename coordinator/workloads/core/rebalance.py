"""Tracks the moves of service replicas to better nodes that `reconcile.rebalance` starts.

A move is an additional replica that names its predecessor (`Replica.replaces`). While the new replica is active, the
old one counts as leaving its node, and stops once enough others are available. If the new replica fails or is removed,
the old one stays where it is.
"""

from cloudless.coordinator.core.commands import PlannedReplica
from cloudless.coordinator.core.state import State
from cloudless.core.model import ReplicaPhase, WorkloadRecord
from cloudless.core.spec import WorkloadType

_GONE = (ReplicaPhase.FAILED, ReplicaPhase.SUCCEEDED, ReplicaPhase.LOST)


def may_replace(state: State, record: WorkloadRecord, planned: PlannedReplica) -> bool:
    """Returns whether the planned replica may still replace its predecessor. That must be a live replica of the same
    workload and generation, on another node, with no other replacement."""
    replaced = state.replicas.get(planned.replaces)
    if replaced is None or planned.replica_id in state.replicas or record.spec.type not in (WorkloadType.SERVICE, None):
        return False
    key = (record.metadata.namespace, record.metadata.name)
    return (
        (replaced.namespace, replaced.workload) == key
        and planned.generation == replaced.generation == record.generation
        and planned.placement.node_id not in ("", replaced.node_id)
        and bool(replaced.node_id)
        and not replaced.stopping
        and replaced.status.phase not in _GONE
        and all(other.replaces != replaced.id for other in state.replicas_of(*key))
    )
