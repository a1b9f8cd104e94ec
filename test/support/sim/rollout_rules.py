"""States the manual's rules for rollouts a second time, so that the simulator does not judge the reconciler by its own
code."""

from __future__ import annotations

import math

from cloudless.core.model import WorkloadRecord, WorkloadRevision
from cloudless.core.spec import RolloutStrategy, WorkloadSpec


def must_stay_available(spec: WorkloadSpec) -> int:
    """Returns how many replicas must stay ready during a rollout."""
    by_max_unavailable = spec.replicas - max(0, spec.rollout.max_unavailable)
    return min(spec.replicas, max(by_max_unavailable, spec.rollout.min_available))


def may_be_added(spec: WorkloadSpec) -> int:
    """Returns the number of replicas by which a rollout may exceed the desired count."""
    surge = max(0, spec.rollout.max_surge)
    if must_stay_available(spec) == spec.replicas:  # it can remove none first, so it must be able to add one
        surge = max(surge, 1)
    return max(surge, spec.replicas) if spec.rollout.strategy is RolloutStrategy.BLUE_GREEN else surge


def revision(record: WorkloadRecord, generation: int) -> WorkloadRevision | None:
    return {kept.generation: kept for kept in record.history}.get(generation)


def serving_generation(record: WorkloadRecord) -> int | None:
    """Returns the generation that keeps running while the images of the newest one are pulled, if there is one."""
    if record.preparation is None or not record.preparation.serves:
        return None
    return record.preparation.previous


def replaces_stable_version(record: WorkloadRecord) -> bool:
    """Returns whether a rollout is under way from a version of the same type that once reached every replica."""
    progress = record.rollout
    if progress is None or progress.generation != record.generation or progress.stable_generation == record.generation:
        return False
    stable = revision(record, progress.stable_generation)
    return stable is not None and stable.spec.type is record.spec.type


def canary_limit(record: WorkloadRecord) -> int | None:
    """Returns how many replicas may be new at the canary's current step, or None if no step limits them."""
    rollout, progress = record.spec.rollout, record.rollout
    if rollout.strategy is not RolloutStrategy.CANARY or rollout.canary is None:
        return None
    if progress is None or progress.promoted or progress.step not in range(len(rollout.canary.steps)):
        return None
    return math.ceil(record.spec.replicas * rollout.canary.steps[progress.step].weight / 100)
