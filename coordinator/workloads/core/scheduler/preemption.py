"""Selects the lower-priority replicas to preempt for an unschedulable replica, with the least disruption.

Nodes are examined in order of least missing capacity until there are enough candidates. The choice among them avoids
violating `minAvailable` and stopping replicas with volumes alike, then prefers the fewest victims, the lowest priority
and the youngest replicas.
"""

from collections.abc import Collection, Mapping
from itertools import islice

from cloudless.coordinator.core.state import State
from cloudless.coordinator.workloads.core.scheduler.preemption_search import Preemption, PreemptionSearch
from cloudless.coordinator.workloads.core.scheduler.score import Weights
from cloudless.core.model import NodeUsage, WorkloadRecord


def victims(
    state: State,
    record: WorkloadRecord,
    *,
    weights: Weights,
    usage: Mapping[str, NodeUsage],
    now_ms: int,
    ignoring: Collection[str] = (),
    stopping: Collection[str] = (),
    ahead: int = 0,
    ordinal: int | None = None,
) -> Preemption | None:
    """Selects the replicas to preempt so that one unschedulable replica of the current spec fits. The caller stops
    them.

    Victims have a priority that is lower by at least `PRIORITY_GAP`, and are on a node that lacks only capacity or host
    ports. Returns None if preempting all of them would not be enough. Also returns None if stopping replicas will free
    enough capacity, so that one replica never preempts twice.

    `stopping`: ids of replicas that will stop in addition to those that the state shows. `ahead`: how many of the
    workload's replicas get freed capacity before this one. `ignoring`: as for `plan.place`.
    """
    search = PreemptionSearch(state, record, weights, usage, now_ms, ignoring, stopping, ordinal)
    return None if search.capacity_being_freed(ahead + 1) else search.least_disruptive()


def preemptions(
    state: State,
    record: WorkloadRecord,
    count: int,
    *,
    only_on: Collection[str] | None = None,
    weights: Weights,
    usage: Mapping[str, NodeUsage],
    now_ms: int,
    ignoring: Collection[str] = (),
    stopping: Collection[str] = (),
    ordinal: int | None = None,
) -> list[Preemption]:
    """Selects the replicas to preempt for `count` unschedulable replicas, like `victims`. With `only_on`, each of those
    nodes needs its own replica, and `count` limits the nodes on which to preempt, starting with the nodes that lack the
    least. Nodes where preemption would not help, or where capacity is already being freed, do not count."""
    if count <= 0:
        return []
    search = PreemptionSearch(state, record, weights, usage, now_ms, ignoring, stopping, ordinal)
    return list(islice(search.for_several(count) if only_on is None else search.for_nodes(only_on), count))
