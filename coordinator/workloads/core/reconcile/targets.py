"""Computes a service's desired replica count per generation at the current step of its rollout."""

from dataclasses import dataclass

from cloudless.coordinator.workloads.core.reconcile.rollout import RolloutPosition, canary_replicas, step_of, stepwise
from cloudless.core.model import WorkloadRecord
from cloudless.core.spec import Rollout, RolloutStrategy


@dataclass(frozen=True, slots=True)
class Targets:
    """Holds a service's target replica counts. `new`: the maximum for the current generation. `old`: older generations
    are restored up to this count. `keep`: this many older replicas stay even if availability does not need them.
    `total`: the overall maximum, excluding replicas that leave their node. `floor`: the minimum that stays
    available."""

    new: int
    old: int
    keep: int
    total: int
    floor: int


def bounds(rollout: Rollout, desired: int) -> tuple[int, int]:
    """Returns how many replicas a rollout may add, and how many must stay available.

    A rollout that may neither add nor remove a replica would stall, so it may add one.
    """
    floor = min(desired, max(desired - max(0, rollout.max_unavailable), rollout.min_available))
    surge = max(0, rollout.max_surge)
    if surge == 0 and floor >= desired:
        surge = 1
    return surge, floor


def targets(
    record: WorkloadRecord, position: RolloutPosition, *, held: int, gone: int, old: int, available: int
) -> Targets:
    """Returns the target replica counts for the rollout's position. The arguments are replica counts. For the current
    generation, `held` are placed, pending or awaiting a retry, `gone` are lost and not replaced yet, and `available`
    have served for long enough. `old` are of older generations."""
    rollout, desired = record.spec.rollout, record.spec.replicas
    surge, floor = bounds(rollout, desired)
    stable = position.stable
    if stable is None or desired == 0:
        return Targets(new=desired, old=0, keep=0, total=desired + surge, floor=floor)
    # Restore lost replicas in the stable version until the new version serves in their place. The stable version's own
    # count is the limit: a rollout that also scales up adds only new replicas.
    restored = max(0, min(floor, stable.spec.replicas) - available)
    colours = rollout.strategy is RolloutStrategy.BLUE_GREEN
    total = desired + surge
    if colours:
        total = max(total, 2 * desired)
    if position.holds:
        # Replace each failed replica in its own generation, without increasing the number of new replicas. In
        # blue-green, each set is complete on its own, and the old set is not restored after promotion.
        new = min(held + gone, desired) if colours else min(max(held, min(held + gone, desired - old)), desired)
        kept = desired if colours and not position.progress.promoted else desired - new
        return Targets(new=new, old=kept, keep=max(0, total - new), total=total, floor=floor)
    step = step_of(rollout, position.progress)
    if stepwise(record, position.progress) and step is not None:
        new = canary_replicas(step, desired)
        return Targets(new=new, old=max(desired - new, restored), keep=desired - new, total=total, floor=floor)
    if colours and not position.progress.promoted:
        return Targets(new=desired, old=desired, keep=desired, total=total, floor=floor)
    if colours and available < desired:
        return Targets(new=desired, old=restored, keep=desired, total=total, floor=floor)
    return Targets(new=desired, old=restored, keep=0, total=total, floor=floor)
