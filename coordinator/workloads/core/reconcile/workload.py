"""Computes the plan for one workload."""

from collections.abc import Mapping
from dataclasses import dataclass
from typing import Final

from cloudless.coordinator.core.commands import ApplyPlan, Command
from cloudless.coordinator.core.fabric_time import ClockStability
from cloudless.coordinator.core.state import State
from cloudless.coordinator.workloads.core import image_platforms
from cloudless.coordinator.workloads.core.reconcile import replica_groups
from cloudless.coordinator.workloads.core.reconcile.dependencies import waits_for
from cloudless.coordinator.workloads.core.reconcile.image_volumes import amendment
from cloudless.coordinator.workloads.core.reconcile.jobs import plan_runs
from cloudless.coordinator.workloads.core.reconcile.plan_builder import PlanBuilder
from cloudless.coordinator.workloads.core.reconcile.service import plan_service
from cloudless.coordinator.workloads.core.reconcile.stateful import is_stateful, plan_stateful
from cloudless.coordinator.workloads.core.reconcile.stopped import plan_stopped
from cloudless.coordinator.workloads.core.reconcile.suspended import may_wake
from cloudless.coordinator.workloads.core.reconcile.system import plan_system
from cloudless.coordinator.workloads.core.records.rollouts import serving_revision
from cloudless.coordinator.workloads.core.records.runs import is_result
from cloudless.coordinator.workloads.core.scheduler.platforms import missing_platforms
from cloudless.coordinator.workloads.core.scheduler.score import Weights
from cloudless.coordinator.workloads.core.scheduler.volumes import sharers
from cloudless.core.model import NodeUsage, WorkloadRecord
from cloudless.core.replacing import replace
from cloudless.core.spec import WorkloadType

# A replica that waits for a device's memory or disk pressure to end is retried after this fraction (1/n) of its wait so
# far.
_PRESSURE_POLL_DIVISOR: Final = 4
_PRESSURE_POLL_MS_MIN: Final = 5_000
_PRESSURE_POLL_MS_MAX: Final = 60_000
_PREPARING: Final = "waits for the images and snapshots of its new version"
_PLATFORM_POLL_MS: Final = 10_000  # a new node marks only the workloads with pending replicas dirty
_BUDGET_POLL_MS: Final = 1_000  # a budget also counts other workloads, whose changes do not mark this one dirty


@dataclass(frozen=True, slots=True)
class Plan:
    """Holds the commands to propose now, and when to reconcile again even without a change (None: no need).

    The proposer sets `planned_at_index` of each ApplyPlan to the index of the snapshot that it planned on.
    """

    commands: tuple[Command, ...] = ()
    wake_at_ms: int | None = None


def reconcile(
    state: State,
    namespace: str,
    name: str,
    *,
    now_ms: int,
    weights: Weights,
    usage: Mapping[str, NodeUsage],
    id_seed: int,
    rebalancing: bool = True,
    dry_run: bool = False,
    clock_stability: ClockStability = ClockStability(),  # noqa: B008 (frozen)
) -> Plan:
    """Plans the next step towards the workload's desired state. The plan is empty if there is nothing to do.

    `now_ms` is wall clock time, as in log entries, and `clock_stability` describes that clock. `usage` is the nodes'
    live usage, where known. `id_seed` names new replicas; use a fresh random number for each call, so that ids are not
    reused. Without `rebalancing`, no move to a better node is started or waited for. A `dry_run` assumes that
    preparations and dependencies succeed, and does not poll disruption budgets.

    A plan's size is bounded. If more remains to do, its changes trigger the next plan.
    """
    record = state.workloads.get((namespace, name))
    if record is None:
        return Plan()
    deadlines = replica_groups.Deadlines(now_ms, clock_stability)
    groups = replica_groups.group_replicas(state, record, deadlines)
    placed = (*groups.current, *groups.leaving)
    if (amended := amendment(state, record, groups.without_volumes)) is not None:
        return Plan((amended,))
    if not dry_run and (corrected := image_platforms.correction(state, record, placed)) is not None:
        return Plan((corrected,))
    if missing_platforms(record) and any(image_platforms.lacking_image(record.spec, replica) for replica in placed):
        deadlines.passed(now_ms + _PLATFORM_POLL_MS)
    if dry_run and record.preparation is not None:
        record = replace(record, preparation=None)
    waits = _PREPARING if record.preparation is not None else waits_for(state, record, assume_success=dry_run)
    if not (waits or dry_run) and _awaits_platforms(state, record, groups, deadlines):
        waits = image_platforms.WAITS
    builder = PlanBuilder(
        state, record, groups, weights=weights, usage=usage, now_ms=now_ms, id_seed=id_seed, waits=waits
    )
    builder.mark_lost(r for r in groups.lost if not is_result(r) and not may_wake(builder, r, deadlines))
    if record.deleting:
        builder.mark_lost(groups.given_up)
    elif record.stopped_by:
        plan_stopped(builder, deadlines, ordered=not dry_run)
    elif _awaits_other_shape(record):
        pass
    elif record.spec.type is WorkloadType.SYSTEM:
        plan_system(builder, deadlines)
    elif record.spec.type in (WorkloadType.SERVICE, None) and is_stateful(record):
        plan_stateful(builder, deadlines)
    elif record.spec.type in (WorkloadType.SERVICE, None):
        plan_service(builder, deadlines, rebalancing=rebalancing)
    else:
        plan_runs(builder, deadlines)
    builder.preempt()
    _poll_pressure(groups, deadlines)
    if builder.withheld and not dry_run:
        deadlines.passed(now_ms + _BUDGET_POLL_MS)
    command = builder.command()
    empty = ApplyPlan(namespace=namespace, workload=name)
    return Plan(() if command == empty else (command,), deadlines.earliest_ms)


def _awaits_platforms(
    state: State, record: WorkloadRecord, groups: replica_groups.ReplicaGroups, deadlines: replica_groups.Deadlines
) -> bool:
    """Returns whether the first placement still waits for nodes to check the platforms of the workload's images, or of
    those of the workloads that must follow it to its volumes' node."""
    if groups.current or not image_platforms.is_mixed(state):
        return False
    others = (
        sharer
        for sharer in sharers(state, record)
        if (sharer.metadata.namespace, sharer.metadata.name) in state.pending
    )
    if not any(image_platforms.is_unchecked(state, workload) for workload in (record, *others)):
        return False
    if any(revision.completed_at_ms for revision in record.history):
        return False
    since_ms = min((deadlines.since(replica.created_at_ms) for replica in groups.pending), default=deadlines.now_ms)
    deadlines.passed(deadlines.now_ms + _BUDGET_POLL_MS)  # the others' answers do not mark it dirty
    return not deadlines.passed(since_ms + image_platforms.WAIT_MS)


def _awaits_other_shape(record: WorkloadRecord) -> bool:
    """Returns whether a prepared update changes the type or the use of ordinals. The running replicas must then stay,
    although the planner of the new type could only stop them."""
    serving = serving_revision(record)
    if serving is None:
        return False
    return (serving.spec.type, serving.spec.ordinals is None) != (record.spec.type, record.spec.ordinals is None)


def _poll_pressure(groups: replica_groups.ReplicaGroups, deadlines: replica_groups.Deadlines) -> None:
    """Polls for replicas that are blocked by node pressure. Unlike all other placement inputs, pressure is not in the
    log, so its end triggers no reconcile."""
    waiting = (*groups.pending, *groups.outdated_pending)
    kept_out = [r for r in waiting if any(rejection.filter == "pressure" for rejection in r.placement.rejections)]
    if kept_out:
        waited_ms = deadlines.now_ms - max(replica.created_at_ms for replica in kept_out)
        deadlines.passed(
            deadlines.now_ms
            + min(max(waited_ms // _PRESSURE_POLL_DIVISOR, _PRESSURE_POLL_MS_MIN), _PRESSURE_POLL_MS_MAX)
        )
