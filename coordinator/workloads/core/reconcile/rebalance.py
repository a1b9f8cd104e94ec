"""Moves the replicas of opted-in services to better nodes, slowly and one at a time.

A workload opts in with the annotation `cloudless.dev/rebalance: "true"`. While it is fully available and otherwise
idle, one replica is examined per minute, in rotation. If another node is clearly better (`scheduler.rebalance`), a
replacement starts there (`workloads.core.rebalance`). A moved replica stays for an hour, so that affinity and
anti-affinity cannot make two workloads chase each other.

Without the annotation, a service is moved only to regain its spread (`scheduler.spread`).
"""

from typing import Final
from zlib import crc32

from cloudless.aio.backoff import exponential_delay
from cloudless.coordinator.workloads.core.reconcile.plan_builder import PlanBuilder
from cloudless.coordinator.workloads.core.reconcile.replica_groups import Deadlines, ReplicaGroups
from cloudless.coordinator.workloads.core.reconcile.targets import bounds
from cloudless.coordinator.workloads.core.records import rollouts
from cloudless.coordinator.workloads.core.scheduler import spread
from cloudless.core.model import RolloutProgress, WorkloadRecord
from cloudless.core.replacing import replace
from cloudless.core.rules.annotation import rebalances
from cloudless.core.spec import RolloutStrategy

LOOK_EVERY_MS: Final = 60_000
QUIET_MS: Final = 60_000  # how long all replicas must have been unchanged
STAYS_MS: Final = 3_600_000  # how long a moved replica is not moved again
DEADLINE_MS: Final = 10 * 60_000  # time for the new replica to become ready, unless the rollout sets a deadline
# A check is due at the start of the workload's own minute, and reconciles later in that minute skip it. This allows one
# check per minute without storing the time of the last check.
_LOOK_WITHIN_MS: Final = 10_000
_FAILURES_MAX: Final = 6  # further failures do not lengthen the backoff
_PAUSE_MS_MAX: Final = 3_600_000  # maximum backoff after failed moves


def rebalance(builder: PlanBuilder, deadlines: Deadlines) -> None:
    """Starts a move if one is due and worthwhile. Call it with a builder that plans nothing else."""
    record = builder.record
    progress = _progress(record)
    if progress is None or not _may_move(builder, progress):
        return
    now_ms = deadlines.now_ms
    shifted_ms = now_ms + crc32("/".join((record.metadata.namespace, record.metadata.name)).encode()) % LOOK_EVERY_MS
    look, into_ms = divmod(shifted_ms, LOOK_EVERY_MS)
    deadlines.passed(now_ms - into_ms + LOOK_EVERY_MS)
    settled = sorted(builder.groups.current, key=lambda r: r.id)
    changed_ms = max(max(deadlines.since(r.assigned_at_ms), deadlines.since(r.phase_since_ms)) for r in settled)
    if into_ms >= _LOOK_WITHIN_MS or now_ms < max(changed_ms + QUIET_MS, _retry_at_ms(progress, deadlines)):
        return
    replica = settled[look % len(settled)]
    if not replica.replaces or now_ms >= deadlines.since(replica.assigned_at_ms) + STAYS_MS:
        builder.move_if_better(replica)


def note_failures(builder: PlanBuilder, deadlines: Deadlines) -> None:
    """Counts failed moves, and aborts a move whose new replica does not become ready in time."""
    groups = builder.groups
    failed = [r for r in groups.failed if r.replaces and r.generation == builder.record.generation]
    if failed:
        there = {replica.id for replica in groups.current}
        failed = [replica for replica in failed if replica.replaces in there]
    limit_ms = builder.record.spec.rollout.progress_deadline_ms or DEADLINE_MS
    overdue = [
        successor
        for successor in groups.moves.values()
        if successor.id not in groups.ready
        and successor.id not in groups.unsettled
        and deadlines.passed(deadlines.since(successor.assigned_at_ms) + limit_ms)
    ]
    for replica in overdue:
        builder.stop(replica, "NotReadyInTime")
    progress = _progress(builder.record)
    if progress is not None and (failed or overdue):
        count = min(progress.moves_failed + 1, _FAILURES_MAX)
        builder.note_rollout(replace(progress, moves_failed=count, move_failed_at_ms=builder.now_ms))


def note_success(builder: PlanBuilder) -> None:
    """Resets the failure count after a successful move."""
    progress = _progress(builder.record)
    if progress is not None and progress.moves_failed:
        builder.note_rollout(replace(progress, moves_failed=0, move_failed_at_ms=0))


def _progress(record: WorkloadRecord) -> RolloutProgress | None:
    """Returns the current generation's rollout if it is complete, or else None, and nothing is moved or recorded."""
    progress = record.rollout
    if progress is None or progress.generation != record.generation or not rollouts.is_complete(progress):
        return None
    return progress


def _retry_at_ms(progress: RolloutProgress, deadlines: Deadlines) -> int:
    """Returns when a move may be tried again after failures, or 0 if none has failed."""
    if not progress.moves_failed:
        return 0
    pause_ms = exponential_delay(progress.moves_failed, first=LOOK_EVERY_MS, limit=_PAUSE_MS_MAX)
    return deadlines.since(progress.move_failed_at_ms) + pause_ms


def _may_move(builder: PlanBuilder, progress: RolloutProgress) -> bool:
    """Returns whether the service allows rebalancing and a surge replica, is unpaused and is settled."""
    record = builder.record
    if not (rebalances(record.metadata) or spread.regains(record)) or progress.paused:
        return False
    rollout = record.spec.rollout
    if rollout.strategy is RolloutStrategy.RECREATE or not bounds(rollout, record.spec.replicas)[0]:
        return False  # the rollout settings allow no surge replica
    return _is_settled(builder, builder.groups)


def _is_settled(builder: PlanBuilder, groups: ReplicaGroups) -> bool:
    """Returns whether exactly the desired replicas exist, and all are available and staying on their nodes."""
    others = (
        *(groups.lost, groups.stopping, groups.pending, groups.outdated_pending, groups.failed, groups.backing_off),
        *(groups.succeeded, groups.away, groups.leaving, groups.outdated, groups.outdated_leaving),
        *(groups.outdated_backing_off, groups.unsettled),
    )
    wanted = builder.record.spec.replicas
    if wanted == 0 or any(others) or len(groups.current) != wanted:
        return False
    return all(r.id in groups.available and builder.state.is_ready(r.node_id) for r in groups.current)
