"""Reconciles services with ordinals or persistent volumes, whose replicas stop before their successors start."""

from cloudless.coordinator.core.state import spec_of_generation
from cloudless.coordinator.volumes.core.inventory import has_volumes
from cloudless.coordinator.workloads.core.reconcile.ordinals import plan_ordinals
from cloudless.coordinator.workloads.core.reconcile.plan_builder import PlanBuilder
from cloudless.coordinator.workloads.core.reconcile.replica_groups import Deadlines
from cloudless.coordinator.workloads.core.reconcile.service import plan_service
from cloudless.core.model import WorkloadRecord
from cloudless.core.replacing import replace
from cloudless.core.spec import RolloutStrategy


def is_stateful(record: WorkloadRecord) -> bool:
    """Returns whether the workload has ordinals or volumes. That includes an update that removes them, in which an
    ordinary rollout could restore old replicas."""
    stable = spec_of_generation(record, record.rollout.stable_generation) if record.rollout else None
    return any(spec and (spec.ordinals is not None or has_volumes(spec)) for spec in (record.spec, stable))


def plan_stateful(builder: PlanBuilder, deadlines: Deadlines) -> None:
    """Plans a service by its ordinals. Without any, it is recreated whatever its strategy, and waits for an unreachable
    node."""
    record, groups = builder.record, builder.groups
    if record.spec.ordinals is not None:
        plan_ordinals(builder, deadlines, record.spec.ordinals)
        return
    for replica in groups.away:
        (groups.current if replica.generation == record.generation else groups.outdated).append(replica)
    groups.away = []
    rollout = replace(record.spec.rollout, strategy=RolloutStrategy.RECREATE, min_available=0, canary=None)
    builder.record = replace(record, spec=replace(record.spec, rollout=rollout))
    plan_service(builder, deadlines, rebalancing=False)
