"""Finds the workloads that must be reconciled after a change."""

from collections.abc import Iterable

from cloudless.coordinator.access.core.policy import grants
from cloudless.coordinator.access.core.quotas import limits
from cloudless.coordinator.core.outcome import Change
from cloudless.coordinator.core.state import State, WorkloadKey
from cloudless.coordinator.network.core import policies
from cloudless.coordinator.volumes.core.transfers import workloads_on_draining
from cloudless.coordinator.workloads.core.reconcile.dependencies import has_begun
from cloudless.coordinator.workloads.core.records.runs import is_result
from cloudless.coordinator.workloads.core.scheduler.relations import label_sets, selects
from cloudless.core.model import ReplicaPhase
from cloudless.core.rules.annotation import rebalances


def dirty_keys(changes: Iterable[Change], state: State) -> set[WorkloadKey]:
    """Returns the (namespace, name) of each workload for which `reconcile` may now plan something different.

    `state` is the state after the changes. A change marks these workloads:

    - a workload or one of its replicas: that workload;
    - a node: the workloads of its replicas, all system workloads, and all pending ones;
    - a replica that frees its fragment, a volume, or a lowered priority: the pending ones;
    - a placed replica: the pending ones with affinity to it;
    - a policy or a host grant: all that it may cover;
    - only labels or annotations: the workload if it is pending or rebalances, and the pending ones with affinity to it.

    The cost depends on the size of the result, not on the number of workloads.
    """
    keys: set[WorkloadKey] = set()
    room = False  # whether capacity may have become free
    there: set[WorkloadKey] = set()  # workloads to which a pending workload may have affinity
    for change in changes:
        if change.kind == "workload":
            key = (change.namespace, change.key)
            room = room or change.priority_fell
            there.add(key)
            if not change.metadata_only or key in state.pending or _rebalances(state, key):
                keys.add(key)
        elif change.kind == "replica":
            keys.add((change.namespace, change.workload))
            replica = state.replicas.get(change.key)
            room = room or replica is None or replica.status.phase is ReplicaPhase.LOST or is_result(replica)
            if replica is not None and replica.status.phase is ReplicaPhase.ASSIGNED:
                there.add((change.namespace, change.workload))
        elif change.kind == "node":
            room = True
            keys.update(state.system_workloads)
            for replica_id in state.replicas_by_node.get(change.key, ()):
                held = state.replicas[replica_id]
                keys.add((held.namespace, held.workload))
        elif change.kind in ("volume", policies.KIND, limits.KIND):
            room = True
            if change.kind == "volume":
                keys.update(workloads_on_draining(state, (change.namespace, change.key)))
        elif change.kind in ("policy", grants.KIND):
            keys.update(key for key in state.workloads if change.namespace in ("", key[0]))
    if room:
        keys.update(state.pending)
    elif there and state.near_workloads:
        keys.update(key for key in state.near_workloads if key in state.pending and _waits_for(state, key, there))
    if keys and not room and limits.any_quota(state):  # a workload's change may have freed some of a quota
        namespaces = {namespace for namespace, _ in keys}
        keys.update(key for key in state.pending if key[0] in namespaces)
    if keys and state.near_workloads:
        keys.update([key for key in state.near_workloads if _depends_on(state, key, keys)])
    return {key for key in keys if key in state.workloads} if keys else keys


def _depends_on(state: State, key: WorkloadKey, changed: set[WorkloadKey]) -> bool:
    """Returns whether the workload may be waiting for a `changed` workload to start, be ready or complete."""
    record = state.workloads[key]
    return any((key[0], need.workload) in changed for need in record.spec.depends_on) and not has_begun(state, record)


def _rebalances(state: State, key: WorkloadKey) -> bool:
    """Returns whether the workload exists, and opts in to rebalancing or regains its spread."""
    record = state.workloads.get(key)
    return record is not None and (rebalances(record.metadata) or record.regains_spread)


def _waits_for(state: State, key: WorkloadKey, there: Iterable[WorkloadKey]) -> bool:
    """Returns whether the workload has required affinity to a workload in `there`."""
    near = [term for term in state.workloads[key].spec.placement.affinity if term.required]
    others = [(name, state.workloads.get((namespace, name))) for namespace, name in there if namespace == key[0]]
    return any(
        selects(term, owner=key[1], name=name, labels=labels)
        for name, record in others
        if record is not None
        for labels in label_sets(record)
        for term in near
    )


def in_order(keys: Iterable[WorkloadKey], state: State) -> list[WorkloadKey]:
    """Sorts workloads for reconciling by descending priority, so freed capacity goes to the one that preempted."""

    def rank(key: WorkloadKey) -> tuple[int, WorkloadKey]:
        """Returns a sort key that puts workloads of higher priority first."""
        record = state.workloads.get(key)
        return 0 if record is None else -record.spec.priority, key

    return sorted(keys, key=rank)
