"""Decides how long a run keeps a suspended replica (`records.suspension`), and when a copy may start beside it."""

from collections.abc import Iterable
from typing import Final

from cloudless.coordinator.core.state import State
from cloudless.coordinator.workloads.core.reconcile.plan_builder import PlanBuilder
from cloudless.coordinator.workloads.core.reconcile.replica_groups import Deadlines
from cloudless.coordinator.workloads.core.records import retries, runs, suspension
from cloudless.core import batch
from cloudless.core.model import JobRun, NodeState, Replica, ReplicaPhase, WorkloadRecord
from cloudless.core.replacing import replace
from cloudless.core.spec import AUTO

_PAUSE_GRACE_MS: Final = 10_000  # with `offlineGrace: auto`; a loose charger does not start copies


def may_wake(builder: PlanBuilder, replica: Replica, deadlines: Deadlines) -> bool:
    """Returns whether a replica on a node that is not ready is kept for its return. On a lost node, it must not block a
    drain, a volume's failover, or its own replacement under a quota."""
    record, node = builder.record, builder.state.nodes.get(replica.node_id)
    if node is None or not replica.run or replica.stopping or record.deleting or record.stopped_by:
        return False
    if not suspension.has_progress(replica):
        return False
    if node.state is not NodeState.LOST:
        return True
    if node.draining or replica.volumes or not builder.has_quota_for_copy(replica):
        return False
    return not deadlines.passed(deadlines.since(node.state_since_ms) + suspension.KEPT_MS)


def is_long_frozen(state: State, record: WorkloadRecord, replica: Replica, deadlines: Deadlines) -> bool:
    """Returns whether the replica has been frozen for its `offlineGrace`. Its node is the first to report a thaw."""
    node, grace_ms = state.nodes.get(replica.node_id), record.spec.disruption.offline_grace_ms
    if node is None or replica.status.reason != batch.FROZEN or not batch.freezes(node.device):
        return False
    wait_ms = _PAUSE_GRACE_MS if grace_ms == AUTO else grace_ms
    return deadlines.passed(deadlines.since(replica.phase_since_ms) + wait_ms)


def awake_original(state: State, record: WorkloadRecord) -> Replica | None:
    """Returns the replica of an earlier attempt that runs again and so makes this step's job needless, or None."""
    for name in retries.listed(record, retries.STANDS_IN_FOR):
        for replica in state.replicas_of(record.metadata.namespace, name):
            alive = replica.node_id and not replica.stopping and replica.status.phase is not ReplicaPhase.FAILED
            if alive and not suspension.is_suspended(state, replica):
                return replica
    return None


def timed(state: State, run: JobRun, replicas: Iterable[Replica], deadlines: Deadlines) -> JobRun:
    """Returns the run, updated with the start or the end of a suspension of all its active replicas."""
    active = [replica for replica in replicas if replica.node_id and replica.status.phase not in runs.ENDED]
    suspended = bool(active) and all(suspension.stops_clock(state, replica) for replica in active)
    if suspended == bool(run.suspended_at_ms):
        return run
    if suspended:
        return replace(run, suspended_at_ms=deadlines.now_ms)
    lasted_ms = max(0, deadlines.now_ms - deadlines.since(run.suspended_at_ms, unknown_ms=deadlines.now_ms))
    return replace(run, suspended_at_ms=0, suspended_ms=run.suspended_ms + lasted_ms)
