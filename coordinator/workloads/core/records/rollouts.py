"""Reads a rollout's record: its progress, its rollback targets and the effect of a rollback.

A rollout brings a workload's newest generation to all of its replicas. `WorkloadRecord.rollout` stores it between
plans. Only the reconciler (`ApplyPlan.rollout`) and users (`ControlRollout`) change it. Until the reconciler has seen a
new generation, the record still describes the previous one.
"""

from collections.abc import Iterable, Mapping
from typing import Final

from cloudless.coordinator.workloads.core.records import resources
from cloudless.core.model import Replica, ReplicaPhase, RolloutPhase, RolloutProgress, WorkloadRecord, WorkloadRevision
from cloudless.core.replacing import replace
from cloudless.core.spec import WorkloadSpec, WorkloadType

CHANGE_CAUSE: Final = "cloudless.dev/change-cause"  # the annotation that is stored with a revision

# Kinds whose replicas are replaced step by step, and whose rollouts can therefore be paused and promoted.
ROLLED: Final = frozenset({WorkloadType.SERVICE, WorkloadType.SYSTEM, None})


def progress_of(record: WorkloadRecord, replicas: Iterable[Replica], *, now_ms: int) -> RolloutProgress:
    """Returns the newest generation's recorded progress, or else the initial progress of a new rollout.

    A new rollout inherits the previous one's stable generation and pause. If none was ever recorded, the generation
    that is serving counts as stable. `replicas` are the workload's.
    """
    before = record.rollout
    if before is not None and before.generation == record.generation:
        return before
    if before is None:
        serving = [r.generation for r in replicas if r.status.phase is ReplicaPhase.READY and not r.stopping]
        stable, paused = max((g for g in serving if g != record.generation), default=0), False
    else:
        stable, paused = before.stable_generation, before.paused
    return RolloutProgress(
        generation=record.generation,
        stable_generation=stable,
        phase=RolloutPhase.PAUSED if paused else RolloutPhase.PROGRESSING,
        started_at_ms=now_ms,
        progressed_at_ms=now_ms,
        paused=paused,
        message="paused before it began" if paused else "",
    )


def is_complete(progress: RolloutProgress) -> bool:
    """Returns whether the generation has reached every replica, which makes it the target of later rollbacks."""
    return progress.stable_generation == progress.generation


def revision_of(record: WorkloadRecord, generation: int) -> WorkloadRevision | None:
    return next((revision for revision in record.history if revision.generation == generation), None)


def serving_revision(record: WorkloadRecord) -> WorkloadRevision | None:
    """Returns the revision that runs in place of the newest one while that is prepared, or None."""
    pending = record.preparation
    return revision_of(record, pending.previous) if pending is not None and pending.serves else None


def stable_revision(record: WorkloadRecord, progress: RolloutProgress) -> WorkloadRevision | None:
    """Returns the revision that served before this rollout and can serve again; None if there is none, or if the
    workload's type has changed since."""
    if progress.stable_generation in (0, record.generation):
        return None
    found = revision_of(record, progress.stable_generation)
    return found if found is not None and found.spec.type is record.spec.type else None


def images_differ(one: Mapping[str, str], other: Mapping[str, str]) -> bool:
    """Returns whether a tag is known to have different digests in two revisions."""
    return any(other.get(tag, digest) != digest for tag, digest in one.items())


def undo_target(record: WorkloadRecord, progress: RolloutProgress) -> WorkloadRevision | None:
    """Returns the default target of an undo: the last completed revision with a different template or different images
    that has not failed.

    If the history predates the recording of completions, every revision counts as completed.
    """
    template = resources.template_of(record.spec)
    others = [r for r in record.history if r.generation != record.generation and not r.failure]
    digests = record.history[-1].image_digests
    different = [
        r for r in others if resources.template_of(r.spec) != template or images_differ(r.image_digests, digests)
    ]
    completed = [r for r in different if r.completed_at_ms or r.generation == progress.stable_generation]
    noted = any(r.completed_at_ms for r in record.history)
    candidates = completed or ([] if noted else different)
    return candidates[-1] if candidates else None


def spec_as_of(record: WorkloadRecord, revision: WorkloadRevision) -> WorkloadSpec:
    """Returns the revision's template with the workload's current replicas, priority, rollout and disruption."""
    now = record.spec
    ordinals = revision.spec.ordinals and (now.ordinals or revision.spec.ordinals)
    return replace(
        revision.spec,
        ordinals=ordinals,
        replicas=now.replicas,
        priority=now.priority,
        rollout=now.rollout,
        disruption=now.disruption,
    )
