"""Decides whether another node is now clearly better for a replica than its current one."""

from collections.abc import Mapping
from typing import Final

from cloudless.coordinator.core.state import State
from cloudless.coordinator.workloads.core.scheduler import spread
from cloudless.coordinator.workloads.core.scheduler.plan import Planner
from cloudless.coordinator.workloads.core.scheduler.score import Weights
from cloudless.core.model import CandidateScore, NodeUsage, PlacementDecision, Replica, WorkloadRecord
from cloudless.core.replacing import replace

# How much higher another node must score than the replica's own. A move costs a start, the open connections, and
# capacity for two replicas meanwhile, so transient changes must not cause one. For scale: a node that has just
# reconnected scores 0.13 less, a round trip that grows from 1 ms to 25 ms costs 0.09, and a violated preference at
# least 1 (times its weight).
MARGIN: Final = 0.15

# The placement constraints that a replica's node may violate after the placement. The other filters only decide whether
# a node accepts more work (cordoned, under pressure, full), and cause no move.
_PLACEMENT_FILTERS: Final = frozenset({"selector", "node_affinity", "locality", "affinity", "anti_affinity", "spread"})


def better_place(
    state: State,
    record: WorkloadRecord,
    replica: Replica,
    *,
    weights: Weights,
    usage: Mapping[str, NodeUsage],
    now_ms: int,
) -> PlacementDecision | None:
    """Returns a clearly better placement for a replica of the current generation, or None if its node is good enough.

    All nodes are evaluated without the replica. The other node must score higher by `MARGIN` with no greater preference
    penalty, or satisfy a required constraint that the current node violates. A service that only regains
    its spread can move only to a node that has stayed, and that improves the spread.
    """
    without = state.without_replica(replica.id)
    if spread.regains(record):
        improves = spread.improved_by(state, record, replica)
        others = [node for node in state.nodes.values() if node.id != replica.node_id]
        useful = {node.id for node in others if spread.has_stayed(node, now_ms) and improves(node)}
        if not useful:
            return None
        for node in (other for other in others if other.id not in useful):
            without = without.with_node(replace(node, cordoned=True))

    def planner() -> Planner:
        return Planner(without, record, weights=weights, usage=usage, now_ms=now_ms)

    best = planner().place()
    if best.node_id in ("", replica.node_id):
        return None
    there = best.candidates[0]
    here = next((shown for shown in best.candidates if shown.node_id == replica.node_id), None)
    if here is None:
        own = planner().place_on(replica.node_id)
        if not own.node_id:
            broken = [rejected.reason for rejected in own.rejections if rejected.filter in _PLACEMENT_FILTERS]
            if not broken:
                return None
            why = f"may not stay on {replica.node_id}: {broken[0]}; {there.node_id} scores {there.total:.3f}"
            return replace(best, summary=f"{why}, the best of the eligible nodes")
        here = own.candidates[0]
        best = replace(best, candidates=(*best.candidates, here))
    if there.total - here.total < MARGIN or _penalty(there) > _penalty(here):
        return None
    fewer = ", which breaks fewer preferences" if _penalty(there) < _penalty(here) else ""
    told = f"{there.node_id} scores {there.total:.3f} against {here.total:.3f} of {replica.node_id}{fewer}"
    return replace(best, summary=told)


def _penalty(shown: CandidateScore) -> float:
    """Returns the weighted preference penalty within a node's score."""
    return next((term.value * term.weight for term in shown.terms if term.name == "preference"), 0.0)
