"""Reserves the capacity that preemption frees for the workload that preempted.

Otherwise a victim's replacement would take the partly freed capacity. The preempting replica would still not fit, and
would preempt again indefinitely.
"""

from typing import Final

from cloudless.coordinator.core.state import State, WorkloadKey
from cloudless.coordinator.workloads.core.records.priority import PRIORITY_GAP
from cloudless.core.model import WorkloadRecord

CLAIMED: Final = "claimed"  # the filter's name
REASON: Final = "its capacity is being freed for a workload of higher priority"


def claims(state: State, record: WorkloadRecord) -> dict[str, frozenset[WorkloadKey]]:
    """Returns, by node, the higher-priority workloads that may be waiting there until their victims have stopped.

    The log does not record the preempting workload, so every pending candidate counts.
    """
    if not state.making_room:
        return {}
    here = state.workloads.get((record.metadata.namespace, record.metadata.name), record)
    mine = here.spec.priority  # an earlier revision may have another priority
    waiting = {key: state.workloads[key].spec.priority for key in state.pending}
    before = {key: priority for key, priority in waiting.items() if priority > mine}
    found = {}
    for node_id, replica_ids in state.making_room.items() if before else ():
        victims = (state.replicas[replica_id] for replica_id in replica_ids)
        least = min(state.workloads[r.namespace, r.workload].spec.priority for r in victims) + PRIORITY_GAP
        claimants = frozenset(key for key, priority in before.items() if priority >= least)
        if claimants:
            found[node_id] = claimants
    return found
