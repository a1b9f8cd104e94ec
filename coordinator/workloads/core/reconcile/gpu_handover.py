"""Lets a rolling update proceed without a spare GPU: one old replica at a time stops before its successor starts."""

from collections.abc import Iterable

from cloudless.coordinator.workloads.core.gpu_claims import GPUS
from cloudless.coordinator.workloads.core.reconcile.plan_builder import PlanBuilder
from cloudless.coordinator.workloads.core.reconcile.rollout import RolloutPosition
from cloudless.coordinator.workloads.core.reconcile.scale_down import AvailableReplicas
from cloudless.coordinator.workloads.core.reconcile.targets import Targets
from cloudless.coordinator.workloads.core.scheduler.plan import Planner
from cloudless.core.model import Replica
from cloudless.core.nodes.gpus import uses_devices
from cloudless.core.replacing import replace
from cloudless.core.spec import RolloutStrategy


def during_handover(builder: PlanBuilder, position: RolloutPosition, target: Targets) -> Targets:
    """Returns the targets without restoring the old replica that gave way, as it would take its GPU back."""
    groups = builder.groups
    if not target.old or not _applies(builder, position):
        return target
    starts = any(replica.placement.gpus and replica.id not in groups.available for replica in groups.current)
    if starts or (_waits(builder) and _fits_without(builder, groups.stopping)):
        return replace(target, old=target.old - 1)
    return target


def hand_over(builder: PlanBuilder, position: RolloutPosition, target: Targets, serving: AvailableReplicas) -> None:
    """Stops an old replica if a new one then fits, and `minAvailable` allows it."""
    groups, spec = builder.groups, builder.record.spec
    if not groups.outdated or not _applies(builder, position) or builder.acts or not _waits(builder):
        return
    if _fits_without(builder, groups.stopping):
        return
    floor = min(target.floor, max(spec.replicas - 1, spec.rollout.min_available))
    for replica in sorted(groups.outdated, key=lambda old: (old in serving, old.id)):
        spared = replica.id not in groups.unsettled and serving.may_lose(replica, floor=floor)
        if spared and _fits_without(builder, (*groups.stopping, replica)):
            builder.stop(replica, "Replaced")
            return


def _applies(builder: PlanBuilder, position: RolloutPosition) -> bool:
    """Returns whether a handover applies: the workload uses devices, and is in a rolling update that does not hold."""
    spec = builder.record.spec
    rolling = spec.rollout.strategy in (RolloutStrategy.ROLLING_UPDATE, None)
    return rolling and not position.holds and uses_devices(spec)


def _waits(builder: PlanBuilder) -> bool:
    """Returns whether a pending replica was rejected because the GPUs are in use."""
    return any(
        rejection.filter == GPUS for replica in builder.groups.pending for rejection in replica.placement.rejections
    )


def _fits_without(builder: PlanBuilder, replicas: Iterable[Replica]) -> bool:
    """Returns whether a new replica could be placed if the given replicas were gone."""
    state, old = builder.state, {outdated.id for outdated in builder.groups.outdated}
    for replica in replicas:
        state = state.without_replica(replica.id)
        old.discard(replica.id)
    planner = Planner(
        state, builder.record, weights=builder.weights, usage=builder.usage, now_ms=builder.now_ms, ignoring=old
    )
    return bool(planner.feasible) and not planner.denied
