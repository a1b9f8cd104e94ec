"""Reconciles stopped workloads: their replicas end after those of their stopped dependents.

Replicas that have exited stay, with their logs and exit codes.
"""

from collections.abc import Callable, Iterable
from typing import Final

from cloudless.coordinator.core.state import State
from cloudless.coordinator.volumes.core.fencing import may_run
from cloudless.coordinator.workloads.core.reconcile.plan_builder import PlanBuilder
from cloudless.coordinator.workloads.core.reconcile.replica_groups import Deadlines
from cloudless.coordinator.workloads.core.records.runs import is_result
from cloudless.coordinator.workloads.core.records.start_order import STOPPED
from cloudless.core.model import ReplicaPhase, WorkloadRecord

_POLL_MS: Final = 200  # changes of a dependent do not mark its dependencies dirty


def plan_stopped(builder: PlanBuilder, deadlines: Deadlines, *, ordered: bool) -> None:
    """Plans the stop of a stopped workload's replicas, which may wait for its running dependents."""
    state, record = builder.state, builder.record
    replicas = state.replicas_of(record.metadata.namespace, record.metadata.name)
    live = [replica for replica in replicas if not replica.stopping and not is_result(replica)]
    waits = ordered and any(map(may_run, live)) and _has_running_dependent(state, record)
    if waits:
        deadlines.passed(deadlines.now_ms + _POLL_MS)
    for replica in live:
        if not (waits and may_run(replica)):
            builder.stop(replica, STOPPED)
    for replica in filter(is_result, replicas):
        if (node := state.nodes.get(replica.node_id)) is not None and node.draining and replica.run:
            builder.stop(replica, "NodeDraining")


def _has_running_dependent(state: State, record: WorkloadRecord) -> bool:
    """Returns whether a stopped workload that depends on this one still runs. It ignores replicas on unreachable nodes
    and dependents in a cycle, which would delay the stop indefinitely."""
    namespace, name = record.metadata.namespace, record.metadata.name
    records = (state.workloads[key] for key in state.near_workloads if key[0] == namespace)
    needs = {
        r.metadata.name: {dependency.workload for dependency in r.spec.depends_on} for r in records if r.stopped_by
    }
    dependents = _reachable(name, lambda one: (other for other in needs if one in needs[other]))
    return any(
        may_run(replica) and replica.status.phase is not ReplicaPhase.LOST and state.is_ready(replica.node_id)
        for other in dependents - _reachable(name, lambda one: needs.get(one, ()))
        for replica in state.replicas_of(namespace, other)
    )


def _reachable(start: str, neighbours: Callable[[str], Iterable[str]]) -> set[str]:
    """Returns every node of the graph that is reachable from the start, including the start."""
    found, unvisited = {start}, [start]
    while unvisited:
        new = set(neighbours(unvisited.pop())) - found
        found |= new
        unvisited += new
    return found
