"""Reconciles service workloads: a given number of replicas on any nodes that fit.

Outdated replicas and replicas that must leave their node are replaced in the same way: the replacement starts first
(within `maxSurge` for outdated ones), and the old replica stops once enough others are available. A failed replica is
replaced after a delay. A replica whose node is unreachable for longer than `offlineGrace` is replaced immediately; if
the node returns with it still running, `onReconnect` selects the copy that stays.

During a rollout, failed old replicas are recreated in the stable generation until the new generation serves in their
place. A version that never works therefore costs no availability, even with other failures.
"""

from collections.abc import Iterable

from cloudless.coordinator.workloads.core.reconcile.gpu_handover import during_handover, hand_over
from cloudless.coordinator.workloads.core.reconcile.offline_grace import grace_ms
from cloudless.coordinator.workloads.core.reconcile.plan_builder import PlanBuilder
from cloudless.coordinator.workloads.core.reconcile.rebalance import note_failures, rebalance
from cloudless.coordinator.workloads.core.reconcile.replica_groups import Deadlines, ReplicaGroups, next_attempt
from cloudless.coordinator.workloads.core.reconcile.rollout import RolloutPosition, advance_rollout
from cloudless.coordinator.workloads.core.reconcile.scale_down import (
    AvailableReplicas,
    abandon_crashing_version,
    release,
    remove_surplus,
    retire,
    stop_reason,
)
from cloudless.coordinator.workloads.core.reconcile.targets import Targets, targets
from cloudless.core.model import Replica, ReplicaPhase
from cloudless.core.replacing import replace
from cloudless.core.spec import RolloutStrategy


def plan_service(builder: PlanBuilder, deadlines: Deadlines, *, rebalancing: bool = True) -> None:
    """Plans a service's stops and placements. With `rebalancing`, it may move opted-in replicas to better nodes."""
    groups, record = builder.groups, builder.record
    position = _position(builder, deadlines)
    if position.rolls_back:
        return  # the next plan handles the generation that this plan creates
    prepares = record.preparation is not None
    exited = _of_other_generations(groups.succeeded, record.generation)
    kept_finished = [r for r in exited if (r.finished or prepares) and position.holds]
    for replica in (
        *_of_other_generations(groups.succeeded, record.generation),
        *_of_other_generations(groups.away, record.generation),
    ):
        if replica not in kept_finished:  # otherwise a held rollout would replace it with the old version
            builder.stop(replica, "Replaced")
    for replica in groups.failed:
        builder.stop(replica, "Failed")
    note_failures(builder, deadlines)
    keeps_old = _outdated(groups) or kept_finished or prepares
    if record.spec.restart_policy.keep_finished and position.waits and not keeps_old:
        position = replace(position, stable=None)  # the old version would repeat its work, before its dependencies
    if record.spec.rollout.strategy is RolloutStrategy.RECREATE:
        if prepares and any(map(_still_runs, groups.stopping)):
            return  # the previous version is restored, but not beside its own replica
        if not keeps_old:  # no old replica is left to keep running
            position = replace(position, stable=None)
        if not position.holds and _recreate(builder):
            return  # never two copies of one replica: the new ones wait until the last old one is gone
    finished = [r for r in groups.succeeded if r.generation == record.generation]
    held = [*groups.current, *groups.backing_off, *finished]
    target = targets(
        record,
        position,
        held=len(held) + len(groups.pending),
        gone=_gone(builder, held),
        old=len(groups.outdated) + len(groups.outdated_backing_off) + len(groups.outdated_pending),
        available=_available(groups),
    )
    if completed := groups.completed(record.generation):
        target = replace(target, floor=max(0, target.floor - completed))
    target = during_handover(builder, position, target)
    serving = AvailableReplicas(groups)
    missing = target.new - len(held) - len(groups.pending)
    if missing < 0:
        remove_surplus(builder, serving, held, -missing, floor=target.floor)
    old, old_pending = _kept_old(builder, position, target)
    room = (
        target.total
        - len(held)
        - min(len(groups.pending), max(0, target.new - len(held)))
        - len(old)
        - len(old_pending)
    )
    room -= _place_old(builder, position, old_pending, wanted=target.old - len(old) - len(kept_finished), room=room)
    retried = [next_attempt(r, record) for r in groups.failed if r.generation == record.generation]
    if record.spec.rollout.strategy is RolloutStrategy.RECREATE:
        missing -= len(builder.withheld)  # withheld replicas still run
    fresh = max(0, min(missing, room, builder.room))
    attempts = [*sorted(retried, reverse=True), *([0] * fresh)][:fresh]
    builder.place_all(_kept_pending(builder, target.new - len(held)), attempts, ignoring=_going(groups))
    release(builder, deadlines, target, serving)
    retire(builder, position, target, serving, old)
    hand_over(builder, position, target, serving)
    abandon_crashing_version(builder, position)
    if rebalancing:
        rebalance(builder, deadlines)


def _position(builder: PlanBuilder, deadlines: Deadlines) -> RolloutPosition:
    """Advances the rollout by the service's replica counts, and returns its position."""
    groups = builder.groups
    outdated = _outdated(groups) + len(groups.outdated_pending)
    return advance_rollout(
        builder, deadlines, desired=builder.record.spec.replicas, available=_available(groups), outdated=outdated
    )


def _outdated(groups: ReplicaGroups) -> int:
    """Counts the placed replicas of older generations."""
    return len(groups.outdated) + len(groups.outdated_leaving) + len(groups.outdated_backing_off)


def _available(groups: ReplicaGroups) -> int:
    """Counts the available replicas of the current generation."""
    return len(groups.available) - sum(r.id in groups.available for r in (*groups.outdated, *groups.outdated_leaving))


def _gone(builder: PlanBuilder, held: list[Replica]) -> int:
    """Counts the replicas of the present generation that failed or were lost, and have no replacement yet. An
    unreachable replica stays on record, and any newer replica counts as its replacement."""
    groups, record = builder.groups, builder.record
    present = record.generation
    gone = sum(r.generation == present and not r.stopping for r in (*groups.failed, *groups.lost))
    away = [builder.state.nodes[r.node_id] for r in groups.away if r.generation == present]
    if not away:
        return gone
    since_ms = min(n.state_since_ms + (grace_ms(record.spec.disruption, n, builder.state.nodes) or 0) for n in away)
    return gone + max(0, len(away) - sum(r.created_at_ms >= since_ms for r in (*held, *groups.pending)))


def _going(groups: ReplicaGroups) -> list[Replica]:
    """Returns the outgoing replicas, which the scheduler ignores when it places others."""
    return [*groups.failed, *groups.away, *groups.leaving, *groups.outdated, *groups.outdated_leaving]


def _recreate(builder: PlanBuilder) -> bool:
    """Stops the outgoing replicas. Returns whether any of them still runs."""
    groups = builder.groups
    going = [*groups.outdated, *groups.outdated_leaving, *groups.outdated_backing_off, *groups.leaving]
    for replica in (*groups.outdated_pending, *going):
        builder.stop(replica, stop_reason(builder, replica))
    return any(replica.id not in builder.withheld for replica in going) or any(map(_still_runs, groups.stopping))


def _of_other_generations(replicas: Iterable[Replica], generation: int) -> list[Replica]:
    return [replica for replica in replicas if replica.generation != generation]


def _still_runs(stopping: Replica) -> bool:
    """Returns whether the stopping replica has neither failed nor succeeded yet."""
    return stopping.status.phase not in (ReplicaPhase.FAILED, ReplicaPhase.SUCCEEDED)


def _kept_pending(builder: PlanBuilder, room: int) -> list[Replica]:
    """Returns the oldest pending replicas, at most `room` of them."""
    pending = sorted(builder.groups.pending, key=lambda r: (r.created_at_ms, r.id))
    return pending[: max(0, room)]


def _kept_old(builder: PlanBuilder, position: RolloutPosition, target: Targets) -> tuple[list[Replica], list[Replica]]:
    """Returns the replicas of older generations to keep, as (placed, pending), and stops those that are neither serving
    nor of the stable generation. Placed replicas stay if they serve or still may, and pending replicas stay up to the
    wanted number."""
    groups = builder.groups
    stable = position.stable.generation if position.stable is not None else None
    old = []
    for replica in (*groups.outdated, *groups.outdated_backing_off):
        of_use = replica.id in groups.ready or replica.id in groups.unsettled
        if of_use or replica.generation == stable or position.holds:
            old.append(replica)
        else:
            builder.stop(replica, "Replaced")
    pending = sorted(groups.outdated_pending, key=lambda r: (r.created_at_ms, r.id))
    kept = [r for r in pending if r.generation == stable][: max(0, target.old - len(old))]
    for replica in pending:
        if replica not in kept:
            builder.stop(replica, "Replaced")
    return old, kept


def _place_old(
    builder: PlanBuilder, position: RolloutPosition, pending: list[Replica], *, wanted: int, room: int
) -> int:
    """Restores replicas of the stable generation. Returns how many new ones it planned."""
    groups, stable = builder.groups, position.stable
    if stable is None or (not pending and wanted <= 0):
        return 0
    failed = [next_attempt(r, builder.record) for r in groups.failed if r.generation == stable.generation]
    fresh = max(0, min(wanted - len(pending), room))
    attempts = [*sorted(failed, reverse=True), *([0] * fresh)][:fresh]
    leaving = (*groups.failed, *groups.away, *groups.leaving, *groups.outdated_leaving)
    builder.place_all(pending, attempts, leaving, revision=stable)
    return fresh
