"""Reconciles system workloads: one replica on each matching node.

A replica is bound to its node and never moves. An outdated replica is stopped first and replaced once it is gone, on
`maxUnavailable` nodes at a time (at least one). While the rollout is paused, an empty node gets a replica of the stable
generation, unless a new-generation replica has just failed there.
"""

from collections.abc import Sequence

from cloudless.coordinator.workloads.core.kept_files import leaves_files
from cloudless.coordinator.workloads.core.reconcile.plan_builder import ENTRIES_MAX, PlanBuilder
from cloudless.coordinator.workloads.core.reconcile.replica_groups import (
    Deadlines,
    evicts,
    is_frozen,
    next_attempt,
    owner_evicts,
)
from cloudless.coordinator.workloads.core.reconcile.rollout import RolloutPosition, advance_rollout
from cloudless.coordinator.workloads.core.scheduler.eligibility import eligible_nodes, matching_nodes
from cloudless.coordinator.workloads.core.scheduler.platforms import missing_platforms
from cloudless.core.batch import runs_items_once
from cloudless.core.model import Replica, ReplicaPhase, WorkloadRevision
from cloudless.core.nodes.platforms import platform_of
from cloudless.core.oldest_release import is_outdated

_ENDED = (ReplicaPhase.FAILED, ReplicaPhase.SUCCEEDED)


def plan_system(builder: PlanBuilder, deadlines: Deadlines) -> None:
    """Plans the stops, replacements and placements that leave one replica on each matching node."""
    groups, record = builder.groups, builder.record
    matching = set(matching_nodes(builder.state, record.metadata, record.spec))
    eligible = eligible_nodes(builder.state, record.metadata, record.spec)
    position = _position(builder, deadlines, eligible)
    if position.rolls_back:
        return  # the next plan handles the generation that this plan creates
    for replica in groups.failed:
        builder.stop(replica, "Failed")
    staying: list[Replica] = []
    settled = (
        *groups.current,
        *groups.leaving,
        *groups.outdated,
        *groups.outdated_leaving,
        *groups.away,
        *groups.succeeded,
        *groups.backing_off,
        *groups.outdated_backing_off,
    )
    taken: set[str] = set()
    for replica in sorted(settled, key=lambda r: (r.assigned_at_ms, r.id)):
        node = builder.state.nodes[replica.node_id]
        drains = node.draining and not runs_items_once(record.spec)  # the batch controller knows when those have ended
        if replica.node_id not in matching or drains or evicts(node, record.spec, frozen=is_frozen(record, node)):
            evicted = "Evicted" if owner_evicts(node) else "NoLongerMatches"
            builder.stop(replica, "NodeDraining" if node.draining else evicted)
        elif replica.node_id in taken:
            builder.stop(replica, "Surplus")
        else:
            staying.append(replica)
            taken.add(replica.node_id)
    if not (position.holds or record.spec.rollout.on_delete):
        taken |= _replace_outdated(builder, staying, eligible)
    taken |= {r.node_id for r in groups.stopping if r.status.phase not in _ENDED}
    if leaves_files(builder.state, record.metadata, record.spec):  # a successor gets them once the replica is gone
        taken |= {r.node_id for r in (*groups.stopping, *groups.failed, *groups.given_up)}
    _fill(builder, position, [node_id for node_id in eligible if node_id not in taken])


def _position(builder: PlanBuilder, deadlines: Deadlines, eligible: Sequence[str]) -> RolloutPosition:
    """Advances the rollout and returns its position. The goal is an available new replica on each eligible node."""
    groups = builder.groups
    wanted = set(eligible)
    here = {r.node_id for r in groups.current if r.id in groups.available}
    outdated = (*groups.outdated, *groups.outdated_backing_off, *groups.outdated_pending)
    return advance_rollout(
        builder, deadlines, desired=len(wanted), available=len(here & wanted), outdated=len(outdated)
    )


def _replace_outdated(builder: PlanBuilder, staying: list[Replica], eligible: list[str]) -> set[str]:
    """Stops outdated replicas within the rollout's bounds, and returns their nodes, which stay taken until they are
    gone."""
    groups, rollout = builder.groups, builder.record.spec.rollout
    serving = sum(r.id in (groups.available if _is_current(builder, r) else groups.ready) for r in staying)
    floor = max(len(eligible) - max(1, rollout.max_unavailable), min(rollout.min_available, len(eligible) - 1))
    nodes = set()
    for replica in staying:
        if _is_current(builder, replica):
            continue
        if replica.id in groups.ready:
            device = builder.state.nodes[replica.node_id].device
            if is_outdated(device.agent_version) or platform_of(device) in missing_platforms(builder.record):
                continue  # nothing could replace it
            if serving <= floor:
                continue
            serving -= 1
        elif replica.id in groups.unsettled:
            continue
        builder.stop(replica, "Replaced")
        if replica.status.phase not in _ENDED:
            nodes.add(replica.node_id)
    return nodes


def _is_current(builder: PlanBuilder, replica: Replica) -> bool:
    """Returns whether the replica belongs to the workload's newest generation."""
    return replica.generation == builder.record.generation


def _fill(builder: PlanBuilder, position: RolloutPosition, targets: Sequence[str]) -> None:
    """Places a replica on each target, of the current generation or, while the rollout is held, the stable one."""
    stable = position.stable if position.holds else None
    mine = {r.node_id for r in builder.groups.failed if _is_current(builder, r)}
    newest = [node_id for node_id in targets if stable is None or node_id in mine]
    _fill_with(builder, newest, builder.groups.pending, None)
    held = [r for r in builder.groups.outdated_pending if stable is not None and r.generation == stable.generation]
    for replica in builder.groups.outdated_pending:
        if replica not in held:
            builder.stop(replica, "Replaced")
    _fill_with(builder, [node_id for node_id in targets if stable is not None and node_id not in mine], held, stable)


def _fill_with(
    builder: PlanBuilder, targets: Sequence[str], waiting: Sequence[Replica], revision: WorkloadRevision | None
) -> None:
    """Places the pending replicas first, then new replicas. A failed replica's replacement is always new, because it
    must carry the node's failure count."""
    pending = sorted(waiting, key=lambda r: (r.created_at_ms, r.id))
    generation = builder.record.generation if revision is None else revision.generation
    attempts = {r.node_id: next_attempt(r, builder.record) for r in builder.groups.failed if r.generation == generation}
    for replica in pending[sum(node_id not in attempts for node_id in targets) :]:
        builder.stop(replica, "Surplus")
    if not targets:
        return
    planner = builder.planner_for(revision, ignoring=builder.groups.failed)
    roomy = [node_id for node_id in targets if planner.admits(node_id)]
    cramped = sorted(set(targets).difference(roomy))
    builder.note_full_nodes(generation, cramped)
    unused = iter(pending)
    for node_id in [*roomy, *cramped][:ENTRIES_MAX]:  # if many nodes lack capacity, only some get a pending replica
        decision = planner.place_on(node_id)
        one = None if node_id in attempts else next(unused, None)
        if one is not None:
            builder.place_pending(one, decision)
        else:
            builder.place_new(decision, attempts.get(node_id, 0), generation=generation)
