"""Computes a rollout's progress and next step from its record, its replicas and the time.

    Progressing -> Complete                     every replica is of the new generation and available
    Progressing <-> Paused, AwaitingPromotion   `rollout pause`, a canary step's pause, or blue-green before promotion
    Progressing -> Failed -> Progressing        no progress within the deadline; the new generation is still retried
    Progressing -> RolledBack                   the same with autoRollback: the stable spec becomes a new generation

Only a new maximum of available replicas counts as progress, so flapping replicas do not extend the deadline. Time spent
waiting for a user, for a dependency, for a preparation or in a canary step's pause does not count.
"""

from dataclasses import dataclass
from typing import Final

from cloudless.coordinator.workloads.core.reconcile.dependencies import WAITS
from cloudless.coordinator.workloads.core.reconcile.plan_builder import PlanBuilder
from cloudless.coordinator.workloads.core.reconcile.replica_groups import Deadlines
from cloudless.coordinator.workloads.core.records import rollouts
from cloudless.coordinator.workloads.core.records.rollouts import serving_revision
from cloudless.core.model import (
    Preparation,
    ReplicaPhase,
    RolloutPhase,
    RolloutProgress,
    WorkloadRecord,
    WorkloadRevision,
)
from cloudless.core.replacing import replace
from cloudless.core.spec import MANUAL, CanaryStep, Rollout, RolloutStrategy

_NOTED_EVERY_MS: Final = 1_000  # progress is recorded at most this often
_DEPENDENCY, _ON_DELETE, _PREPARING = "Dependency", "OnDelete", "Preparing"  # the reasons for which a rollout waits
_BEFORE_REASONS: Final = {WAITS: _DEPENDENCY, "onDelete: ": _ON_DELETE}
_REASON_MAX: Final = 200  # characters
_WAITING: Final = (RolloutPhase.PAUSED, RolloutPhase.AWAITING_PROMOTION)


@dataclass(frozen=True, slots=True)
class RolloutPosition:
    """Holds a rollout's current position. `stable` is the revision in which replicas of older generations are recreated
    meanwhile, if any. `rolls_back` means that this plan abandons the generation."""

    progress: RolloutProgress
    stable: WorkloadRevision | None = None
    rolls_back: bool = False
    waits: bool = False  # the rollout waits for a dependency or its preparation

    @property
    def holds(self) -> bool:
        """Returns whether the rollout is paused or waits for a dependency, and has a stable revision to keep
        running."""
        return (self.progress.paused or self.waits) and self.stable is not None


def advance_rollout(
    builder: PlanBuilder, deadlines: Deadlines, *, desired: int, available: int, outdated: int
) -> RolloutPosition:
    """Advances the rollout to match the replicas, and records its progress in the builder.

    `desired` is the wanted replica count, `available` the available replicas of the current generation, and `outdated`
    the older replicas that are not stopping yet.
    """
    record = builder.record
    unknown = record.rollout is None
    replicas = builder.state.replicas_of(record.metadata.namespace, record.metadata.name) if unknown else ()
    before = rollouts.progress_of(record, replicas, now_ms=builder.now_ms)
    if unknown and desired == 0 and not replicas:
        return RolloutPosition(before)  # a workload that never ran needs no record
    if record.preparation is not None and desired:
        return _preparing(builder, deadlines, before, record.preparation)
    if builder.waits and desired:
        waiting = _waiting(before, _DEPENDENCY, builder.waits)
        builder.note_rollout(waiting)
        return RolloutPosition(waiting, rollouts.stable_revision(record, waiting), waits=True)
    if record.spec.rollout.on_delete and outdated and not before.paused:  # no deadline: it waits for the user
        told = f"onDelete: {outdated} outdated; `cloudlessctl delete replica` updates one"
        waiting = _waiting(replace(before, phase=RolloutPhase.PAUSED), _ON_DELETE, told)
        builder.note_rollout(waiting)
        return RolloutPosition(waiting, rollouts.stable_revision(record, waiting))
    if not before.paused and (reason := _reason_of(before)):  # the wait is over, and the deadline starts now
        phase = RolloutPhase.PROGRESSING if reason == _ON_DELETE else before.phase
        message = before.message if reason == _PREPARING else ""
        before = replace(before, phase=phase, progressed_at_ms=builder.now_ms, message=message, reason="")
    available += builder.groups.completed(record.generation)
    progress, rolls_back = _advanced(record, before, deadlines, desired=desired, available=available, outdated=outdated)
    if progress.message != before.message and (rolls_back or progress.phase is RolloutPhase.FAILED):
        progress = replace(progress, message=progress.message + _unready_suffix(builder))
    if rolls_back or before is not record.rollout or progress != before:
        builder.note_rollout(progress, roll_back=rolls_back)
    if record.spec.restart_policy.keep_finished and not progress.paused:
        return RolloutPosition(
            progress, None, rolls_back
        )  # restoring the old version would repeat work that it has finished
    return RolloutPosition(progress, rollouts.stable_revision(record, progress), rolls_back)


def _waiting(progress: RolloutProgress, reason: str, message: str) -> RolloutProgress:
    """Returns the progress with the reason and message of a wait, or unchanged if the rollout is paused."""
    return progress if progress.paused else replace(progress, reason=reason, message=message)


def _reason_of(progress: RolloutProgress) -> str:
    """Returns why the rollout waits. For a record from before log schema 18, it infers that from the message."""
    return progress.reason or next((v for k, v in _BEFORE_REASONS.items() if progress.message.startswith(k)), "")


def _preparing(
    builder: PlanBuilder, deadlines: Deadlines, before: RolloutProgress, preparation: Preparation
) -> RolloutPosition:
    """Keeps the rollout waiting for its preparation. With autoRollback, a failed one rolls back at the deadline."""
    record, deadline_ms = builder.record, builder.record.spec.rollout.progress_deadline_ms
    may_return = _rolls_back(record, before) and before.phase is RolloutPhase.PROGRESSING and before is record.rollout
    has_failed = bool(preparation.reason and deadline_ms and may_return)
    rolls_back = has_failed and deadlines.passed(deadlines.since(preparation.since_ms) + deadline_ms)
    waiting = _waiting(before, _PREPARING, preparation.message if rolls_back else before.message)
    builder.note_rollout(waiting, roll_back=rolls_back)
    return RolloutPosition(waiting, serving_revision(record), rolls_back, waits=True)


def _unready_suffix(builder: PlanBuilder) -> str:
    """Returns a message suffix with why one new replica is not ready, because that replica may soon be gone."""
    record = builder.record
    for replica in builder.state.replicas_of(record.metadata.namespace, record.metadata.name):
        status = replica.status
        if replica.generation == record.generation and not replica.stopping and status.phase is not ReplicaPhase.READY:
            said = (status.message or status.reason) if replica.node_id else replica.placement.summary
            if said:
                return f"; {replica.id}: {said[:_REASON_MAX]}"
    return ""


def _advanced(
    record: WorkloadRecord,
    progress: RolloutProgress,
    deadlines: Deadlines,
    *,
    desired: int,
    available: int,
    outdated: int,
) -> tuple[RolloutProgress, bool]:
    """Returns the rollout's next progress for these replica counts, and whether to roll back."""
    now_ms = deadlines.now_ms
    if rollouts.is_complete(progress):
        return progress, False
    if not outdated and available >= desired:
        return _completed(progress, available=available, now_ms=now_ms), False
    if progress.paused:
        return progress, False
    progress = _restamped(progress, deadlines)
    deadline_ms = record.spec.rollout.progress_deadline_ms
    higher = deadline_ms and available > progress.available
    if higher and deadlines.passed(
        deadlines.since(progress.progressed_at_ms) + min(_NOTED_EVERY_MS, deadline_ms // 10)
    ):
        progress = replace(progress, available=available, progressed_at_ms=now_ms)
        if progress.phase is RolloutPhase.FAILED:
            progress = replace(progress, phase=RolloutPhase.PROGRESSING, message="progressing again after its deadline")
    if stepwise(record, progress):
        progress = _stepped(record, progress, deadlines, desired=desired, available=available)
    elif progress.phase in _WAITING:  # the rollout waits at a step that the spec no longer has
        progress = replace(progress, phase=RolloutPhase.PROGRESSING, progressed_at_ms=now_ms, message="")
    if progress.phase in _WAITING:
        return progress, False
    return _overdue(record, progress, deadlines)


def _restamped(progress: RolloutProgress, deadlines: Deadlines) -> RolloutProgress:
    """Returns the progress with its timestamps adjusted by `Deadlines.restamped`."""
    return replace(
        progress,
        progressed_at_ms=deadlines.restamped(progress.progressed_at_ms),
        step_since_ms=deadlines.restamped(progress.step_since_ms),
    )


def _completed(progress: RolloutProgress, *, available: int, now_ms: int) -> RolloutProgress:
    """Returns the progress with its generation stable, and phase Complete unless it was rolled back."""
    rolled_back = progress.phase is RolloutPhase.ROLLED_BACK
    message = progress.message if rolled_back else ""
    if progress.paused:
        message = "paused: the next version waits"
    return replace(
        progress,
        stable_generation=progress.generation,
        phase=progress.phase if rolled_back else RolloutPhase.COMPLETE,
        progressed_at_ms=now_ms,
        available=max(progress.available, available),
        message=message,
    )


def _overdue(record: WorkloadRecord, progress: RolloutProgress, deadlines: Deadlines) -> tuple[RolloutProgress, bool]:
    """Fails the rollout if its deadline has passed. Returns the progress, and whether to roll back."""
    deadline_ms = record.spec.rollout.progress_deadline_ms
    if not deadline_ms or progress.phase in (RolloutPhase.ROLLED_BACK, RolloutPhase.FAILED):
        back = _rolls_back(record, progress) and progress.phase is RolloutPhase.FAILED
        return progress, back
    if not deadlines.passed(deadlines.since(progress.progressed_at_ms) + deadline_ms):
        return progress, False
    why = f"no new replica became available for {_duration(deadline_ms)}"
    if _rolls_back(record, progress):
        return replace(progress, message=why), True
    told = why if rollouts.stable_revision(record, progress) is None else f"{why}; the previous version keeps serving"
    return replace(progress, phase=RolloutPhase.FAILED, message=told), False


def _rolls_back(record: WorkloadRecord, progress: RolloutProgress) -> bool:
    """Returns whether a failure would roll back: autoRollback is set, and there is a stable revision."""
    return record.spec.rollout.auto_rollback and rollouts.stable_revision(record, progress) is not None


def _duration(ms: int) -> str:
    """Formats the time in the largest of h, m and s that divides it exactly, or else in ms."""
    for unit, size in (("h", 3_600_000), ("m", 60_000), ("s", 1000)):
        if ms >= size and ms % size == 0:
            return f"{ms // size}{unit}"
    return f"{ms} ms"


def stepwise(record: WorkloadRecord, progress: RolloutProgress) -> bool:
    """Returns whether the rollout pauses midway: a canary between its steps, or blue-green before promotion."""
    if progress.promoted or rollouts.stable_revision(record, progress) is None:
        return False
    return (
        record.spec.rollout.strategy is RolloutStrategy.BLUE_GREEN or step_of(record.spec.rollout, progress) is not None
    )


def step_of(rollout: Rollout, progress: RolloutProgress) -> CanaryStep | None:
    """Returns the canary's current step, or None after the last step and for other strategies."""
    steps = rollout.canary.steps if rollout.canary and rollout.strategy is RolloutStrategy.CANARY else ()
    return steps[progress.step] if 0 <= progress.step < len(steps) else None


def canary_replicas(step: CanaryStep, desired: int) -> int:
    """Returns how many of `desired` replicas are new at this step: the step's percentage, rounded up."""
    return -(-step.weight * desired // 100)


def _stepped(
    record: WorkloadRecord, progress: RolloutProgress, deadlines: Deadlines, *, desired: int, available: int
) -> RolloutProgress:
    """Returns the progress after the canary steps that are done, or with a blue-green set awaiting promotion."""
    now_ms = deadlines.now_ms
    while (step := step_of(record.spec.rollout, progress)) is not None:
        reached = available >= canary_replicas(step, desired)
        if not progress.step_since_ms:
            if not reached:
                return progress
            progress = replace(progress, step_since_ms=now_ms, progressed_at_ms=now_ms)
        if step.pause_ms == MANUAL:
            told = f"{step.weight} % updated; waiting for promotion"
            return replace(progress, phase=RolloutPhase.AWAITING_PROMOTION, message=told)
        paused_until_ms = deadlines.since(progress.step_since_ms) + step.pause_ms
        if not deadlines.passed(paused_until_ms):
            return replace(
                progress, phase=RolloutPhase.PAUSED, message=f"{step.weight} % updated; pausing before the next step"
            )
        if not reached:
            # The step's replicas became unavailable again. Continue when they are back; the deadline runs from the end
            # of the pause.
            after_ms = max(progress.progressed_at_ms, paused_until_ms)
            told = f"{step.weight} % updated, but those replicas are no longer available"
            going_on = progress.phase if progress.phase is RolloutPhase.FAILED else RolloutPhase.PROGRESSING
            return replace(progress, phase=going_on, progressed_at_ms=after_ms, message=told)
        following = step_of(record.spec.rollout, replace(progress, step=progress.step + 1))
        progress = replace(
            progress,
            step=progress.step + 1,
            step_since_ms=0,
            progressed_at_ms=now_ms,
            phase=RolloutPhase.PROGRESSING,
            message=f"progressing to {following.weight} %" if following else "progressing to all replicas",
        )
    whole = record.spec.rollout.strategy is RolloutStrategy.BLUE_GREEN and available >= desired
    if whole and progress.phase is not RolloutPhase.AWAITING_PROMOTION:
        told = "the new set is available beside the old one; waiting for promotion"
        progress = replace(progress, phase=RolloutPhase.AWAITING_PROMOTION, step_since_ms=now_ms, message=told)
    return progress
