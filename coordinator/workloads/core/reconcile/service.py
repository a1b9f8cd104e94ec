"""Reconciles service workloads: a given number of replicas on any nodes that fit.

Outdated replicas and replicas that must leave their node are replaced in the same way: the replacement starts first
(within `maxSurge` for outdated ones), and the old replica stops once enough others are available. A failed replica is
replaced after a delay. A replica whose node is unreachable for longer than `offlineGrace` is replaced immediately; if
the node returns with it still running, `onReconnect` selects the copy that stays.

During a rollout, failed old replicas are recreated in the stable generation until the new generation serves in their
place. A version that never works therefore costs no availability, even with other failures.
"""

from __future__ import annotations

from collections.abc import Iterable

from cloudless.coordinator.workloads.core.reconcile.offline_grace import grace_ms
from cloudless.coordinator.workloads.core.reconcile.plan_builder import Draft
from cloudless.coordinator.workloads.core.reconcile.rebalance import note_failures, rebalance
from cloudless.coordinator.workloads.core.reconcile.replica_groups import Census, Deadlines, next_attempt
from cloudless.coordinator.workloads.core.reconcile.rollout import Course, follow
from cloudless.coordinator.workloads.core.reconcile.scale_down import (
    DRAIN_PATIENCE_MS,
    Serving,
    let_go_of_what_crashes,
    release,
    remove_surplus,
    retire,
    why,
)
from cloudless.coordinator.workloads.core.reconcile.targets import Targets, bounds, targets
from cloudless.core.model import Replica, ReplicaPhase
from cloudless.core.replacing import replace
from cloudless.core.spec import RolloutStrategy

__all__ = ["DRAIN_PATIENCE_MS", "bounds", "plan_service"]


def plan_service(draft: Draft, deadlines: Deadlines, *, rebalancing: bool = True) -> None:
    """With `rebalancing`, replicas of opted-in workloads may be moved to better nodes."""
    census, record = draft.census, draft.record
    course = _course(draft, deadlines)
    if course.rolls_back:
        return  # the next plan handles the generation that this one creates
    kept_finished = [r for r in _of_older(census.succeeded, record.generation) if r.finished and course.holds]
    for replica in (*_of_older(census.succeeded, record.generation), *_of_older(census.away, record.generation)):
        if replica not in kept_finished:  # or a held rollout would run the old version again in its place
            draft.stop(replica, "Replaced")
    for replica in census.failed:
        draft.stop(replica, "Failed")
    note_failures(draft, deadlines)
    if record.spec.rollout.strategy is RolloutStrategy.RECREATE:
        course = _without_hold(course) if not _outdated(census) and not kept_finished else course
        if not course.holds and _recreate(draft):
            return  # never two copies of one replica: the new ones wait until the last old one is gone
    finished = [r for r in census.succeeded if r.generation == record.generation]
    held = [*census.current, *census.backing_off, *finished]
    aim = targets(
        record,
        course,
        held=len(held) + len(census.pending),
        gone=_gone(draft, held),
        old=len(census.outdated) + len(census.outdated_backing_off) + len(census.outdated_pending),
        available=_available(census),
    )
    if completed := census.completed(record.generation):
        aim = replace(aim, floor=max(0, aim.floor - completed))
    serving = Serving(census)
    missing = aim.new - len(held) - len(census.pending)
    if missing < 0:
        remove_surplus(draft, serving, held, -missing, floor=aim.floor)
    old, old_pending = _kept_old(draft, course, aim)
    room = aim.total - len(held) - min(len(census.pending), max(0, aim.new - len(held))) - len(old) - len(old_pending)
    room -= _place_old(draft, course, old_pending, wanted=aim.old - len(old) - len(kept_finished), room=room)
    retried = [next_attempt(r, record) for r in census.failed if r.generation == record.generation]
    if record.spec.rollout.strategy is RolloutStrategy.RECREATE:
        missing -= len(draft.withheld)  # these still run
    fresh = max(0, min(missing, room, draft.room))
    attempts = [*sorted(retried, reverse=True), *([0] * fresh)][:fresh]
    draft.place_all(_kept_pending(draft, aim.new - len(held)), attempts, ignoring=_going(census))
    release(draft, deadlines, aim, serving)
    retire(draft, course, aim, serving, old)
    let_go_of_what_crashes(draft, course)
    if rebalancing:
        rebalance(draft, deadlines)


def _course(draft: Draft, deadlines: Deadlines) -> Course:
    census = draft.census
    outdated = _outdated(census) + len(census.outdated_pending)
    return follow(draft, deadlines, desired=draft.record.spec.replicas, available=_available(census), outdated=outdated)


def _outdated(census: Census) -> int:
    return len(census.outdated) + len(census.outdated_leaving) + len(census.outdated_backing_off)


def _available(census: Census) -> int:
    """The number of available replicas of the current generation."""
    return len(census.available) - sum(r.id in census.available for r in (*census.outdated, *census.outdated_leaving))


def _gone(draft: Draft, held: list[Replica]) -> int:
    """How many replicas of the present generation failed or were lost, and have no replacement yet. An unreachable one
    stays on record, and a replica created since then counts as its replacement."""
    census, record = draft.census, draft.record
    present = record.generation
    gone = sum(r.generation == present and not r.stopping for r in (*census.failed, *census.lost))
    away = [draft.state.nodes[r.node_id] for r in census.away if r.generation == present]
    if not away:
        return gone
    since_ms = min(n.state_since_ms + (grace_ms(record.spec.disruption, n, draft.state.nodes) or 0) for n in away)
    return gone + max(0, len(away) - sum(r.created_at_ms >= since_ms for r in (*held, *census.pending)))


def _going(census: Census) -> list[Replica]:
    """The outgoing replicas, which the scheduler ignores when it places others."""
    return [*census.failed, *census.away, *census.leaving, *census.outdated, *census.outdated_leaving]


def _without_hold(course: Course) -> Course:
    """Drops the stable revision: once Recreate has stopped all old replicas, there is nothing left to keep running."""
    return replace(course, stable=None)


def _recreate(draft: Draft) -> bool:
    """Stops the outgoing replicas. Returns whether any of them still runs."""
    census = draft.census
    going = [*census.outdated, *census.outdated_leaving, *census.outdated_backing_off, *census.leaving]
    for replica in (*census.outdated_pending, *going):
        draft.stop(replica, why(draft, replica))
    return any(replica.id not in draft.withheld for replica in going) or any(map(_still_runs, census.stopping))


def _of_older(replicas: Iterable[Replica], generation: int) -> list[Replica]:
    return [replica for replica in replicas if replica.generation != generation]


def _still_runs(stopping: Replica) -> bool:
    return stopping.status.phase not in (ReplicaPhase.FAILED, ReplicaPhase.SUCCEEDED)


def _kept_pending(draft: Draft, room: int) -> list[Replica]:
    """The oldest `room` pending replicas."""
    pending = sorted(draft.census.pending, key=lambda r: (r.created_at_ms, r.id))
    return pending[: max(0, room)]


def _kept_old(draft: Draft, course: Course, aim: Targets) -> tuple[list[Replica], list[Replica]]:
    """The replicas of older generations to keep, as (placed, pending). Placed ones stay if they serve or still may, and
    pending ones up to the wanted number. Stops the rest: those that are neither serving nor of the stable generation.
    """
    census = draft.census
    stable = course.stable.generation if course.stable is not None else None
    old = []
    for replica in (*census.outdated, *census.outdated_backing_off):
        of_use = replica.id in census.ready or replica.id in census.unsettled
        if of_use or replica.generation == stable or course.holds:
            old.append(replica)
        else:
            draft.stop(replica, "Replaced")
    pending = sorted(census.outdated_pending, key=lambda r: (r.created_at_ms, r.id))
    kept = [r for r in pending if r.generation == stable][: max(0, aim.old - len(old))]
    for replica in pending:
        if replica not in kept:
            draft.stop(replica, "Replaced")
    return old, kept


def _place_old(draft: Draft, course: Course, pending: list[Replica], *, wanted: int, room: int) -> int:
    """Restores replicas of the stable generation. Returns how many new ones it planned."""
    census, stable = draft.census, course.stable
    if stable is None or (not pending and wanted <= 0):
        return 0
    failed = [next_attempt(r, draft.record) for r in census.failed if r.generation == stable.generation]
    fresh = max(0, min(wanted - len(pending), room))
    attempts = [*sorted(failed, reverse=True), *([0] * fresh)][:fresh]
    leaving = (*census.failed, *census.away, *census.leaving, *census.outdated_leaving)
    draft.place_all(pending, attempts, leaving, revision=stable)
    return fresh
