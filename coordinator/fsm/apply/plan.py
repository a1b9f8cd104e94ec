"""Applies the parts of a reconciler's plan that still fit.

The plan was made on a snapshot. Every reservation is checked again against the current state, so two concurrent plans
can never reserve the same resources.
"""

from typing import Final

from cloudless.coordinator.access.core.quotas.limits import KIND as QUOTA
from cloudless.coordinator.access.core.quotas.placement import Headroom
from cloudless.coordinator.core import versions
from cloudless.coordinator.core.command_type import CommandType
from cloudless.coordinator.core.commands import ApplyPlan, PlannedReplica
from cloudless.coordinator.core.outcome import ApplyResult
from cloudless.coordinator.core.state import WorkloadKey, spec_of_generation
from cloudless.coordinator.core.transition import Transition
from cloudless.coordinator.fsm.apply.rollouts import record_progress, roll_back
from cloudless.coordinator.fsm.apply.runs import check_stops, completed_indexes, expire, may_place, take_runs
from cloudless.coordinator.volumes.core import fencing
from cloudless.coordinator.volumes.core.attachments import attach, attach_obstacle
from cloudless.coordinator.volumes.core.inventory import has_volumes
from cloudless.coordinator.workloads.core import kept_files
from cloudless.coordinator.workloads.core.disruption_budgets import AllowedDisruptions
from cloudless.coordinator.workloads.core.gpu_claims import gpu_obstacle
from cloudless.coordinator.workloads.core.rebalance import may_replace
from cloudless.coordinator.workloads.core.records import resources
from cloudless.coordinator.workloads.core.records.port_sharing import can_share, may_share
from cloudless.coordinator.workloads.core.records.priority import CAPACITY_REDUCED, PREEMPTED, PRIORITY_GAP
from cloudless.coordinator.workloads.core.records.runs import RUN_TYPES, is_result
from cloudless.coordinator.workloads.core.records.start_order import DEPENDENCY
from cloudless.core.model import (
    FilterRejection,
    Node,
    NodeState,
    PlacementDecision,
    Replica,
    ReplicaPhase,
    ReplicaStatus,
    Severity,
    WorkloadRecord,
)
from cloudless.core.ordinals import has_ordinals
from cloudless.core.policy import Policy
from cloudless.core.replacing import replace
from cloudless.core.spec import ResourceAmounts, WorkloadSpec
from cloudless.core.syntax.labels import is_dns_label

# The reason of a pending replica, by the filter that blocks it.
_WAITS: Final = {DEPENDENCY: "WaitingForDependency", fencing.FENCE: "WaitingForPredecessor", QUOTA: "QuotaExceeded"}


def apply_plan(t: Transition, command: ApplyPlan) -> ApplyResult:
    """Marks the plan's lost replicas, and carries out the rest of it unless it is outdated."""
    record = t.workload(command.namespace, command.workload, even_if_deleting=True)
    before = t.state
    for replica_id in command.lost:
        _mark_lost(t, record, replica_id)
    if not _is_outdated(record, command):
        _carry_out(t, record, command)
    return t.outcome(before, revision=record.revision)


def _is_outdated(record: WorkloadRecord, command: ApplyPlan) -> bool:
    """Returns whether a user changed the workload (spec, replica count, pause) after the plan was made. That change has
    triggered a new plan. Workloads without a rollout or runs skip the check, as they do on members of schema 2."""
    known = record.rollout is not None or record.spec.type in RUN_TYPES
    # A wake-up leaves the revision alone, and the stops that were planned before it must not follow it.
    return known and 0 < command.planned_at_index < max(record.revision, record.sleep.epoch if record.sleep else 0)


def _carry_out(t: Transition, record: WorkloadRecord, command: ApplyPlan) -> None:
    """Applies a current plan's rollout progress, runs, stops, preemptions and placements."""
    progress = command.rollout if command.rollout and command.rollout.generation == record.generation else None
    if progress is not None and not record.deleting:
        if command.roll_back:
            roll_back(t, record, progress)
            return  # the rest of the plan was for the abandoned generation
        record = record_progress(t, record, progress)
    if command.expired:
        expire(t, record)
        return
    check_stops(t, record, command)
    record = take_runs(t, record, command)
    anew = _serving_since(t, record, command)
    _stop(t, record, command, anew)
    if record.deleting or record.stopped_by or anew:
        return  # the plan's placements depend on all of its stops
    if command.policies_revision != t.state.epoch(Policy):
        return  # the policies have changed since, which has triggered a new plan
    preempt(t, record, command)
    runs_keep_version = versions.keep_runs(t.state)
    headroom = Headroom(t.state, record)
    has_indexes = any(planned.run and planned.ordinal is not None for planned in command.replicas)
    completed = completed_indexes(t, record) if has_indexes else {}
    for planned in command.replicas:
        if planned.ordinal in completed.get(planned.run, ()):
            continue
        if not may_place(record, planned) or (planned.replaces and not may_replace(t.state, record, planned)):
            continue
        if planned.generation == record.generation:
            _place(t, record, planned, record.spec, headroom)
        elif progress is not None or (planned.run and runs_keep_version):
            spec = spec_of_generation(record, planned.generation)
            if spec is not None:
                _place(t, record, planned, spec, headroom)


def _place(
    t: Transition, record: WorkloadRecord, planned: PlannedReplica, spec: WorkloadSpec, headroom: Headroom
) -> None:
    """Assigns a planned replica to its node if that still fits, or else leaves it pending or skips it."""
    existing = t.state.replicas.get(planned.replica_id)
    if existing is None:
        if not is_dns_label(planned.replica_id):
            return
    elif not _is_pending_one_of(existing, record):
        return
    ordinal = planned.ordinal if existing is None else existing.ordinal
    if (ordinal is not None) != has_ordinals(spec):
        return
    exclusive = None if planned.run else ordinal  # an index may have a second attempt beside a suspended one
    if existing is None and exclusive is not None and not fencing.is_ordinal_free(t.state, record, exclusive):
        return
    fragment = resources.fragment_of(spec)
    decision = planned.placement
    if decision.node_id:
        key = (record.metadata.namespace, record.metadata.name)
        sharing = key if planned.shares_host_ports and may_share(spec) else None
        obstacle = _obstacle(t, spec, decision.node_id, fragment, sharing) or gpu_obstacle(t.state, spec, decision)
        if obstacle is not None:
            decision = replace(
                decision,
                node_id="",
                candidates=(),
                rejections=(*decision.rejections, obstacle),
                summary=f"node {planned.placement.node_id} was taken meanwhile: {obstacle.reason}",
            )
    replica = existing or Replica(
        id=planned.replica_id,
        workload=record.metadata.name,
        namespace=record.metadata.namespace,
        created_at_ms=t.now_ms,
        attempt=max(0, planned.attempt),
        run=max(0, planned.run),
        replaces=planned.replaces,
        ordinal=ordinal,
    )
    replica = replace(replica, generation=planned.generation)
    if decision.node_id and (exclusive is not None or has_volumes(spec)):
        decision = _fenced(t, record, replica, spec, decision)
    if decision.node_id:
        decision = headroom.admit(spec, decision)
    if decision.node_id:
        _assign(t, attach(t, replica, spec, decision.node_id), decision, fragment)
        kept_files.inherit(t, t.state.replicas[replica.id])
        if planned.replaces:
            _emit_move(t, replica, decision)
    elif planned.replaces:
        return  # the replica to be replaced stays
    elif existing is None or existing.placement.summary != decision.summary:
        _leave_pending(t, replica, decision)


def _fenced(
    t: Transition, record: WorkloadRecord, replica: Replica, spec: WorkloadSpec, decision: PlacementDecision
) -> PlacementDecision:
    """Returns `decision`, without its node if the replica's predecessor or its volumes now forbid the placement."""
    if (before := fencing.predecessor(t.state, record, replica, spec)) is not None:
        return fencing.waiting_for(t.state, before, now_ms=t.now_ms)
    why = attach_obstacle(t.state, replica, spec, decision.node_id)
    return replace(decision, node_id="", candidates=(), summary=why) if why else decision


def _is_pending_one_of(replica: Replica, record: WorkloadRecord) -> bool:
    """Returns whether the replica belongs to the workload and has no node yet."""
    return (
        replica.workload == record.metadata.name
        and replica.namespace == record.metadata.namespace
        and not (replica.node_id or replica.finished)
    )


def _obstacle(
    t: Transition, spec: WorkloadSpec, node_id: str, fragment: ResourceAmounts, sharing: WorkloadKey | None
) -> FilterRejection | None:
    """Returns why the node cannot take a replica now, or None. `sharing` is the workload whose host ports count as
    free, if the node can share them. It must come from the entry alone, so that entries without it apply as on older
    versions."""
    node = t.state.nodes.get(node_id)
    found = _node_obstacle(node)
    if found is None and node is not None:
        used = resources.plus(t.state.reserved.get(node_id, resources.NOTHING), fragment)
        over = resources.exceeded(used, node.device.capacity)
        if over:
            found = over[0].partition("_")[0], f"insufficient {', '.join(name.partition('_')[0] for name in over)}"
        elif wanted := resources.host_ports_of(spec):
            taken = sorted(wanted & t.state.host_ports_on(node_id, sharing=sharing if can_share(node) else None))
            if taken:
                found = "host_ports", f"host port {taken[0][0]}/{taken[0][1]} is taken"
    return None if found is None else FilterRejection(found[0], found[1], (node_id,), 1)


def _node_obstacle(node: Node | None) -> tuple[str, str] | None:
    """Returns the filter and the reason that keep a node from taking replicas, or None."""
    if node is None:
        return "ready", "the node was removed"
    if node.state is not NodeState.READY:
        return "ready", f"node is {node.state}"
    if node.draining:
        return "cordoned", "draining"
    if node.cordoned:
        return "cordoned", "cordoned"
    return None


def _assign(t: Transition, replica: Replica, decision: PlacementDecision, fragment: ResourceAmounts) -> None:
    """Stores the replica as assigned to the decision's node with its reservation, and emits an event."""
    t.put_replica(
        replace(
            replica,
            node_id=decision.node_id,
            status=ReplicaStatus(phase=ReplicaPhase.ASSIGNED, since_ms=t.now_ms),
            phase_since_ms=t.now_ms,
            placement=decision,
            fragment=fragment,
            assigned_at_ms=t.now_ms,
        )
    )
    t.emit_replica(
        "scheduling.decision",
        replica,
        decision.summary or f"placed on {decision.node_id}",
        node=decision.node_id,
        workload=replica.workload,
    )


def _emit_move(t: Transition, replica: Replica, decision: PlacementDecision) -> None:
    replaced = t.state.replicas[replica.replaces]
    t.emit_replica(
        "scheduling.rebalanced",
        replica,
        f"takes the place of {replaced.id} on {replaced.node_id}: {decision.summary}",
        **{
            "workload": replica.workload,
            "replaces": replaced.id,
            "from": replaced.node_id,
            "to": decision.node_id,
        },
    )


def _leave_pending(t: Transition, replica: Replica, decision: PlacementDecision) -> None:
    """Stores why the replica stays pending, and emits a scheduling event."""
    waits = next((_WAITS[rejection.filter] for rejection in decision.rejections if rejection.filter in _WAITS), "")
    t.put_replica(
        replace(
            replica,
            status=ReplicaStatus(
                phase=ReplicaPhase.PENDING,
                reason=waits or "Unplaceable",
                message=decision.summary,
                since_ms=replica.status.since_ms or t.now_ms,
            ),
            phase_since_ms=replica.phase_since_ms or t.now_ms,
            placement=replace(decision, gpus=()),
        )
    )
    t.emit_replica(
        "scheduling.waiting" if waits else "scheduling.placement_failed",
        replica,
        decision.summary or "no node fits",
        Severity.INFO if waits else Severity.WARNING,
        workload=replica.workload,
    )


def _serving_since(t: Transition, record: WorkloadRecord, command: ApplyPlan) -> frozenset[str]:
    """Returns the replicas that the plan stops, but that became ready, or changed while ready, after it was made.

    The planner stops unready replicas regardless of availability. These replicas may now be needed, so the next plan
    decides again. Workloads without a rollout skip the check, as on members of schema 2.
    """
    if record.rollout is None or record.deleting or command.planned_at_index <= 0:
        return frozenset()
    stopped = (t.state.replicas.get(planned.replica_id) for planned in command.stops)
    return frozenset(
        replica.id
        for replica in stopped
        if replica is not None
        and (replica.namespace, replica.workload) == (record.metadata.namespace, record.metadata.name)
        and replica.status.phase is ReplicaPhase.READY
        and not replica.stopping
        and replica.revision > command.planned_at_index
    )


def _stop(t: Transition, record: WorkloadRecord, command: ApplyPlan, left_out: frozenset[str]) -> None:
    """Applies the plan's stops, except for `left_out` and those that availability or a budget no longer allows."""
    namespace, name = record.metadata.namespace, record.metadata.name
    stale = command.stops and lost_availability_since(t, record, command.planned_at_index)
    allowance = AllowedDisruptions(t.state)
    for planned in command.stops:
        replica = t.state.replicas.get(planned.replica_id)
        if replica is None or (replica.namespace, replica.workload) != (namespace, name) or replica.stopping:
            continue
        if replica.id in left_out:
            continue
        if not replica.node_id:
            t.remove_replica(replica)
            continue
        if stale and replica.status.phase is ReplicaPhase.READY:
            continue  # availability has dropped since the plan was made; the next plan decides again
        if not allowance.take(replica, planned.reason):
            continue  # another workload's plan has used up the budget meanwhile
        t.put_replica(replace(replica, stopping=True, stop_reason=planned.reason))
        t.emit_replica(
            "scheduling.reschedule",
            replica,
            f"stops on {replica.node_id}: {planned.reason}",
            node=replica.node_id,
            reason=planned.reason,
        )


def preempt(t: Transition, record: WorkloadRecord, command: ApplyPlan) -> None:
    """Stops replicas of workloads with clearly lower priority, to free capacity for the planned ones."""
    results_stay = versions.keep_runs(t.state)  # the results of runs reserve nothing
    for planned in command.preemptions:
        victim = t.state.replicas.get(planned.replica_id)
        if victim is None or victim.stopping or not victim.node_id or (results_stay and is_result(victim)):
            continue
        key = victim.namespace, victim.workload
        other = t.state.workloads.get(key)
        if other is None or key == (record.metadata.namespace, record.metadata.name):
            continue
        if record.spec.priority - other.spec.priority < PRIORITY_GAP:
            continue
        ready = victim.status.phase is ReplicaPhase.READY
        changed = versions.recount(t.state) and 0 < command.planned_at_index < victim.revision
        if ready and (changed or lost_availability_since(t, other, command.planned_at_index, whoever_stopped=True)):
            continue  # the disruption may be greater than planned; the next plan decides again
        t.put_replica(replace(victim, stopping=True, stop_reason=PREEMPTED))
        by, node_id = f"{record.metadata.namespace}/{record.metadata.name}", victim.node_id
        verb = versions.reworded(t.state, "preempted", formerly="makes room")
        text = f"{verb} on {node_id} for {by}, whose priority is {record.spec.priority} against {other.spec.priority}"
        t.emit_replica(
            "scheduling.preempted", victim, text, Severity.WARNING, node=node_id, workload=victim.workload, by=by
        )


def lost_availability_since(
    t: Transition, record: WorkloadRecord, index: int, *, whoever_stopped: bool = False
) -> bool:
    """Returns whether a replica of the workload may have become unavailable after a plan's log index. Preemptions and
    capacity evictions count. Stops by the workload's own plans count only with `whoever_stopped`."""
    if index <= 0:
        return False
    taken = (PREEMPTED, CAPACITY_REDUCED) if versions.recount(t.state) else (PREEMPTED,)
    for replica in t.state.replicas_of(record.metadata.namespace, record.metadata.name):
        counts = replica.stopping and (whoever_stopped or replica.stop_reason in taken)
        if counts and index < replica.revision < t.index:
            return True
        if replica.stopping or replica.status.phase in (ReplicaPhase.PENDING, ReplicaPhase.ASSIGNED):
            continue  # this replica was already unavailable
        node = t.state.nodes.get(replica.node_id)
        ready = replica.status.phase is ReplicaPhase.READY
        if index < replica.revision < t.index and not ready:
            return True
        if ready and node is not None and node.state is not NodeState.READY and node.revision > index:
            return True
    return False


def _mark_lost(t: Transition, record: WorkloadRecord, replica_id: str) -> None:
    """Marks a replica on an unreachable node as lost, and frees its reservation. The record stays, so that the node is
    told to stop it if it returns. If the workload is being deleted the record is removed, and the node stops the
    replica as unassigned."""
    replica = t.state.replicas.get(replica_id)
    if (
        replica is None
        or (replica.namespace, replica.workload) != (record.metadata.namespace, record.metadata.name)
        or not replica.node_id
        or (replica.status.phase is ReplicaPhase.LOST and not record.deleting)
    ):
        return
    node = t.state.nodes.get(replica.node_id)
    if node is not None and node.state in (NodeState.READY, NodeState.ENROLLING):
        return
    t.emit_replica(
        "replica.lost",
        replica,
        versions.reworded(
            t.state,
            f"marked as lost: node {replica.node_id} is unreachable",
            formerly=f"given up: node {replica.node_id} is gone",
        ),
        Severity.WARNING,
        node=replica.node_id,
    )
    if record.deleting:
        t.remove_replica(replica)
        return
    t.put_replica(
        replace(
            replica,
            stopping=True,
            stop_reason=replica.stop_reason or "NodeLost",
            fragment=resources.NOTHING,
            status=replace(
                replica.status, phase=ReplicaPhase.LOST, reason="NodeLost", message=f"node {replica.node_id} is gone"
            ),
            phase_since_ms=t.now_ms,
        )
    )


COMMANDS: Final = (CommandType(ApplyPlan, apply_plan, since=1),)
