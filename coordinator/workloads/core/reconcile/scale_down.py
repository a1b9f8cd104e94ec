"""Selects which replicas of a service stop and when, keeping the required minimum available."""

from collections import Counter
from functools import cached_property
from heapq import heapify, heappop, heappush
from typing import Final

from cloudless.coordinator.core.failing import CRASH_LOOP
from cloudless.coordinator.workloads.core.reconcile.plan_builder import ENTRIES_MAX, PlanBuilder
from cloudless.coordinator.workloads.core.reconcile.rebalance import note_success
from cloudless.coordinator.workloads.core.reconcile.replica_groups import Deadlines, ReplicaGroups, owner_evicts
from cloudless.coordinator.workloads.core.reconcile.rollout import RolloutPosition
from cloudless.coordinator.workloads.core.reconcile.targets import Targets
from cloudless.core.model import Replica, ReplicaPhase
from cloudless.core.replacing import replace
from cloudless.core.spec import ReconnectRule

# How long a drain waits for capacity elsewhere before it stops a replica that has no replacement.
DRAIN_PATIENCE_MS: Final = 10_000
REBALANCED: Final = "Rebalanced"  # the stop reason of a replica that was moved to a better node
_FAILURES_BEFORE: Final = 2  # as many failures as an agent needs to report a crash loop
_CRASHES: Final = (
    "the previous version is crash-looping and holds the needed capacity; it is no longer a rollback target"
)


class AvailableReplicas:
    """Tracks the serving replicas while a plan is built, excluding those that it stops.

    A replica of the current generation counts once it is available, and an outgoing replica counts while it is ready. A
    newly ready replica thus justifies no stop. It does serve, however, so it is itself stopped only if enough others
    are ready.
    """

    def __init__(self, groups: ReplicaGroups) -> None:
        self._groups = groups

    # Most plans stop nothing, and need neither set.

    @cached_property
    def _ids(self) -> set[str]:
        """Returns the ids of the available replicas; departing ones count only while they are ready."""
        going = self._going()
        return (self._groups.available - going) | (self._groups.ready & going)

    @cached_property
    def _only_ready(self) -> set[str]:
        """Returns the ids of the staying replicas that are ready but not yet available."""
        return self._groups.ready - self._groups.available - self._going()

    def _going(self) -> set[str]:
        """Returns the ids of the outgoing replicas: those that are outdated or leave their node."""
        groups = self._groups
        return {r.id for r in (*groups.outdated, *groups.outdated_leaving, *groups.leaving)}

    def __contains__(self, replica: Replica) -> bool:
        return replica.id in self._ids

    def __len__(self) -> int:
        return len(self._ids)

    def may_lose(self, replica: Replica, *, floor: int) -> bool:
        """Returns whether at least `floor` replicas serve without `replica`."""
        if replica.id in self._only_ready:
            return len(self._ids) + len(self._only_ready) - 1 >= floor
        return replica.id not in self._ids or len(self._ids) - 1 >= floor

    def without(self, replica: Replica) -> None:
        """Removes the replica from the serving ones, in place."""
        self._ids.discard(replica.id)
        self._only_ready.discard(replica.id)


def remove_surplus(
    builder: PlanBuilder, serving: AvailableReplicas, held: list[Replica], surplus: int, *, floor: int
) -> None:
    """Stops the least useful replicas first: pending, then terminated, then unready ones. Removes them from `held`.

    The reconnect rule breaks ties if one of them is on a node that has returned. Otherwise the newest replica on the
    fullest node is stopped.
    """
    groups = builder.groups
    pending = sorted(groups.pending, key=lambda r: (r.created_at_ms, r.id), reverse=True)
    for replica in pending[:surplus]:
        builder.stop(replica, "Surplus")
    surplus -= min(surplus, len(pending))
    if surplus == 0:
        return
    if any(r.id in groups.unsettled and builder.state.is_ready(r.node_id) for r in held):
        return  # a replica that has just returned may be the copy to keep, so wait for its report
    on_node = Counter(r.node_id for r in held)
    nodes = builder.state.nodes
    since_ms = {r.id: nodes[r.node_id].state_since_ms if r.node_id else 0 for r in held}
    returned = {r.id for r in held if r.assigned_at_ms < since_ms[r.id]}  # their node went away and came back
    keep_newest = bool(returned) and builder.record.spec.disruption.on_reconnect is ReconnectRule.KEEP_NEWEST

    def usefulness(replica: Replica) -> tuple[int, int, int, int, str]:
        """Returns a sort key that is higher for the replicas that are more worth keeping."""
        if replica.finished and replica.status.phase is ReplicaPhase.SUCCEEDED:
            rank = 4  # a copy that still runs would only repeat its work
        elif replica.status.phase in (ReplicaPhase.FAILED, ReplicaPhase.SUCCEEDED):
            rank = 0
        else:
            rank = 3 if replica.id in groups.available else 2 if replica.id in groups.ready else 1
        age = replica.assigned_at_ms if keep_newest else -replica.assigned_at_ms
        # With KeepNewest, stop the copy that returned last, and never one whose node stayed connected.
        back = -since_ms[replica.id] if keep_newest and replica.id in returned else 0
        return rank, 0 if returned else -on_node[replica.node_id], back, age, replica.id

    # A replica's usefulness only grows as others on its node are stopped, so a stale heap key is only ever too low.
    by_id = {replica.id: replica for replica in held}
    least = [usefulness(replica) for replica in held]
    heapify(least)
    gone: set[str] = set()
    while least and len(gone) < min(surplus, ENTRIES_MAX):  # the next plan stops more
        key = heappop(least)
        victim = by_id[key[-1]]
        now = usefulness(victim)
        if now != key:
            heappush(least, now)
            continue
        if not serving.may_lose(victim, floor=floor):
            break
        gone.add(victim.id)
        on_node[victim.node_id] -= 1
        serving.without(victim)
        builder.stop(victim, "Surplus")
    held[:] = [replica for replica in held if replica.id not in gone]


def retire(
    builder: PlanBuilder, position: RolloutPosition, target: Targets, serving: AvailableReplicas, old: list[Replica]
) -> None:
    """Stops surplus replicas of older generations. Unready replicas go first, except for as many as would be restored.
    Ready replicas follow, as far as the minimum availability allows."""
    groups = builder.groups
    stable = position.stable.generation if position.stable is not None else 0
    left = len(old)
    # The version that is known to work goes last. Within a version, the newest replica goes first.
    order = sorted(old, key=lambda r: (r.generation == stable, r.generation, -r.assigned_at_ms, r.id))
    for replica in order:
        idle = replica.id not in groups.ready and replica.id not in groups.unsettled
        if idle and left > max(target.keep, target.old):
            builder.stop(replica, "Replaced")
            left -= 1
    left -= sum(replica.id in groups.unsettled for replica in old)  # replicas that may not come back do not count
    for replica in order:
        # Keep replicas that would be restored at once, even while others that are leaving their node still serve.
        enough = left > max(target.keep, target.old)
        if enough and replica.id in groups.ready and serving.may_lose(replica, floor=target.floor):
            builder.stop(replica, "Replaced")
            serving.without(replica)
            left -= 1


def abandon_crashing_version(builder: PlanBuilder, position: RolloutPosition) -> None:
    """Stops treating the old version as stable if it blocks the rollout: it crashes on every node, and holds the
    capacity that the new version needs. Its replicas are then stopped like any unready replica. A rollback is no longer
    possible, but it would only have restored the crashing version."""
    groups = builder.groups
    waits = any(replica.placement.summary for replica in groups.pending)
    if position.stable is None or position.holds or not waits or groups.stopping or builder.acts:
        return
    left = (*groups.outdated, *groups.outdated_leaving, *groups.outdated_backing_off)
    if left and all(_crashes(replica) and replica.id not in groups.unsettled for replica in left):
        builder.note_rollout(replace(position.progress, stable_generation=0, message=_CRASHES))


def _crashes(replica: Replica) -> bool:
    """Returns whether the replica is in a crash loop or, if it never restarts in place, failed like its
    predecessors."""
    ended = replica.status.phase is ReplicaPhase.FAILED
    return replica.attempt >= _FAILURES_BEFORE if ended else replica.status.reason == CRASH_LOOP


def release(builder: PlanBuilder, deadlines: Deadlines, target: Targets, serving: AvailableReplicas) -> None:
    """Stops replicas that leave their node, as far as enough others are available.

    A drain waits for each replica's replacement. If there is no capacity for one, it continues after
    `DRAIN_PATIENCE_MS`, down to `minAvailable`. An owner's eviction does not wait, because the device stops the
    replicas anyway. During a rollout, a drain may reduce availability as far as the rollout may.
    """
    groups, record = builder.groups, builder.record
    desired = record.spec.replicas
    least = min(desired, max(0, record.spec.rollout.min_available))
    # Replicas that keep failing or have finished do not block a drain, but `minAvailable` still applies.
    floor = max(least, desired - len(groups.backing_off) - sum(replica.finished for replica in groups.succeeded))
    if groups.outdated or groups.outdated_leaving:
        floor = min(floor, target.floor)
    nowhere = _unschedulable(builder)
    waited_since_ms = min((deadlines.since(replica.phase_since_ms) for replica in nowhere), default=deadlines.now_ms)
    patient = not nowhere or not deadlines.passed(waited_since_ms + DRAIN_PATIENCE_MS)
    for replica in (*groups.outdated_leaving, *groups.leaving):
        if replica.id in groups.moves:
            continue
        if replica.id not in groups.ready:
            if replica.id not in groups.unsettled:
                builder.stop(replica, stop_reason(builder, replica))  # it is not serving
            continue
        node = builder.state.nodes.get(replica.node_id)
        waits = patient and not (nowhere and node is not None and owner_evicts(node))
        spared = serving.may_lose(replica, floor=floor if waits else min(floor, least))
        if spared and builder.stop(replica, stop_reason(builder, replica)):
            serving.without(replica)
    _release_moved(builder, serving, floor=floor)


def _release_moved(builder: PlanBuilder, serving: AvailableReplicas, *, floor: int) -> None:
    """Stops replicas whose successor on a better node is available. Moves are not urgent, so nothing else stops
    them."""
    groups = builder.groups
    for replica in groups.leaving:
        successor = groups.moves.get(replica.id)
        if successor is None or successor.id not in groups.available or replica.id in groups.unsettled:
            continue
        if serving.may_lose(replica, floor=floor) and builder.stop(replica, stop_reason(builder, replica)):
            serving.without(replica)
            note_success(builder)


def _unschedulable(builder: PlanBuilder) -> list[Replica]:
    """Returns the replacements that the scheduler could not place."""
    waiting = (*builder.groups.pending, *builder.groups.outdated_pending)
    return [replica for replica in waiting if replica.placement.summary]


def stop_reason(builder: PlanBuilder, replica: Replica) -> str:
    """Returns the CamelCase stop reason for an outgoing replica."""
    node = builder.state.nodes.get(replica.node_id)
    if node is not None and node.draining:
        return "NodeDraining"
    if replica.generation != builder.record.generation and replica not in builder.groups.outdated_leaving:
        return "Replaced"
    return REBALANCED if replica.id in builder.groups.moves else "Evicted"
