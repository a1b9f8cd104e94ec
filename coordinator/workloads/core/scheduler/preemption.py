"""Selects the lower-priority replicas to preempt for an unschedulable replica, with the least disruption.

Nodes are examined in order of least missing capacity until there are enough candidates. The choice among them avoids
violating `minAvailable` if possible, then prefers the fewest victims, the lowest priority and the youngest replicas.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping
from itertools import islice

from cloudless.coordinator.core.state import State
from cloudless.coordinator.workloads.core.scheduler.preemption_search import Preemption, Search
from cloudless.coordinator.workloads.core.scheduler.score import Weights
from cloudless.core.model import NodeUsage, WorkloadRecord

__all__ = ["Preemption", "preemptions", "room_to_come", "victims"]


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
    """What to stop so that one replica of the workload's present spec, which fits nowhere, has room.

    Only replicas of workloads whose priority is lower by `PRIORITY_GAP` or more, and only where everything but room and
    host ports is as the spec asks. None when not even all of them would be enough; and when what is stopping already
    will leave room for it, so that nothing is stopped twice for one replica: `room_to_come` says where. `stopping` are
    ids of replicas that are to stop beside those that do so in the state, `ahead` is how many replicas of the workload
    will have been given room before this one. `ignoring` as for `plan.place`. Stopping a victim is up to the caller.
    """
    search = Search(state, record, weights, usage, now_ms, ignoring, stopping, ordinal)
    return None if search.room_to_come(ahead + 1) else search.least_harm()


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
    """As `victims`, for `count` replicas. With `only_on` one is wanted on each of these nodes and belongs nowhere else:
    then `count` is for how many of them something stops, those first that lack the least; the nodes where nothing would
    help, or room is to come, do not count."""
    if count <= 0:
        return []
    search = Search(state, record, weights, usage, now_ms, ignoring, stopping, ordinal)
    return list(islice(search.for_several(count) if only_on is None else search.for_nodes(only_on), count))


def room_to_come(
    state: State,
    record: WorkloadRecord,
    *,
    weights: Weights,
    usage: Mapping[str, NodeUsage],
    now_ms: int,
    ignoring: Collection[str] = (),
    stopping: Collection[str] = (),
    ahead: int = 0,
) -> str:
    """In words, where a replica that fits nowhere now will fit once what is stopping has stopped; empty: nowhere."""
    search = Search(state, record, weights, usage, now_ms, ignoring, stopping)
    nodes = search.room_to_come(ahead + 1)
    return f"waits for replicas that are stopping on {', '.join(nodes)}" if nodes else ""
