"""Builds the views that users read: stored resources with their derived status."""

from collections.abc import Mapping, Sequence

from cloudless.coordinator.core import failing
from cloudless.coordinator.core.state import State
from cloudless.coordinator.workloads.core import preparation, run_views
from cloudless.coordinator.workloads.core.records import resources, rollouts
from cloudless.coordinator.workloads.core.records.runs import RUN_TYPES, is_result
from cloudless.coordinator.workloads.core.records.suspension import describe_frozen
from cloudless.coordinator.workloads.core.scheduler.eligibility import accepting_nodes, eligible_nodes, matching_nodes
from cloudless.coordinator.workloads.core.start_obstacles import missing_configuration
from cloudless.coordinator.workloads.core.steady_replicas import SteadyIndex
from cloudless.coordinator.workloads.core.stops import has_stopped
from cloudless.core.containers.references import volumes_awaited
from cloudless.core.model import (
    Preparation,
    Replica,
    ReplicaPhase,
    RolloutPhase,
    RolloutProgress,
    Workload,
    WorkloadPhase,
    WorkloadRecord,
    WorkloadStatus,
)
from cloudless.core.replacing import replace
from cloudless.core.sleep import SleepPhase
from cloudless.core.spec import ResourceAmounts, WorkloadType

_RUNS = (ReplicaPhase.RUNNING, ReplicaPhase.READY)
_ON_ITS_WAY = (ReplicaPhase.ASSIGNED, ReplicaPhase.PREPARING, ReplicaPhase.STARTING)

_index = SteadyIndex()


def workload_view(state: State, record: WorkloadRecord) -> Workload:
    return Workload(
        metadata=record.metadata,
        spec=record.spec,
        generation=record.generation,
        revision=record.revision,
        created_at_ms=record.created_at_ms,
        updated_at_ms=record.updated_at_ms,
        deleting=record.deleting,
        status=workload_status(state, record),
        rollout=_rollout_view(state, record),
        runs=run_views.runs_view(state, record) if record.runs else (),
        next_run_at_ms=run_views.next_run_at_ms(record) if record.spec.schedule else 0,
        stopped_by=record.stopped_by,
        stopped_containers=record.stopped_containers,
        image_digests=record.history[-1].image_digests if record.history else {},
        preparation=record.preparation,
        warning=record.history[-1].warning if record.history else "",
    )


def _rollout_view(state: State, record: WorkloadRecord) -> RolloutProgress | None:
    """Returns the rollout to show. A generation that cannot start shows as failed, which ends every client's wait."""
    pending = record.preparation
    if pending is None or record.spec.type in RUN_TYPES:
        return record.rollout
    progress = rollouts.progress_of(record, (), now_ms=pending.since_ms)
    phase = RolloutPhase.FAILED if pending.reason else progress.phase
    return replace(progress, phase=phase, message=_describe_preparation(state, record, pending))


def _describe_preparation(state: State, record: WorkloadRecord, pending: Preparation) -> str:
    """Describes the preparation, and whether the previous version runs and could start again."""
    text = pending.message or "prepares its new version"
    if not preparation.is_running(state, record):
        return text
    text += "; the previous version still runs"
    if pending.reason and (serving := rollouts.serving_revision(record)):
        previous = replace(record, spec=replace(serving.spec, volumes=tuple(volumes_awaited(serving.spec))))
        if lack := next(missing_configuration(state, previous, now_ms=pending.since_ms), None):
            text += f", but could not start again: {lack.message}"
    return text


def node_reserved(state: State, node_id: str) -> ResourceAmounts:
    """Returns the sum of the fragments that replicas hold on the node."""
    return state.reserved.get(node_id, resources.NOTHING)


def wanted(state: State, record: WorkloadRecord, *, with_outdated_nodes: bool = False) -> int:
    """Returns the desired replica count: the spec's, or one per matching node that accepts work or has a replica."""
    if record.deleting or record.stopped_by:
        return 0
    if record.spec.type is WorkloadType.SYSTEM:
        namespace, name = record.metadata.namespace, record.metadata.name
        matching = set(matching_nodes(state, record.metadata, record.spec))
        present = {r.node_id for r in state.replicas_of(namespace, name) if not r.stopping and r.node_id in matching}
        open_nodes = accepting_nodes if with_outdated_nodes else eligible_nodes
        return len(present.union(open_nodes(state, record.metadata, record.spec)))
    return record.spec.replicas


def workload_status(state: State, record: WorkloadRecord) -> WorkloadStatus:
    """Counts the desired, placed, running and ready replicas. A replica on an unreachable node counts as running but
    not as ready, because its status is unknown."""
    if record.stopped_by and not record.deleting:
        return _stopped_status(state, record)
    status, pending = _active_status(state, record), record.preparation
    if pending is None or record.deleting or status.phase is WorkloadPhase.AVAILABLE:
        return status
    phase = WorkloadPhase.DEGRADED if pending.reason else WorkloadPhase.PROGRESSING
    return replace(status, phase=phase, reason=pending.reason, message=_describe_preparation(state, record, pending))


def _active_status(state: State, record: WorkloadRecord) -> WorkloadStatus:
    """Computes the workload's phase, replica counts and message from its replicas, or from its runs."""
    if record.spec.type in RUN_TYPES:
        return run_views.run_status(state, record)
    desired, key = wanted(state, record), (record.metadata.namespace, record.metadata.name)
    if key not in state.replicas_by_workload:
        if record.deleting:
            return WorkloadStatus(WorkloadPhase.TERMINATING)
        awaited = WorkloadPhase.PROGRESSING if desired else WorkloadPhase.AVAILABLE
        return WorkloadStatus(awaited, desired, message=_rollout(record))
    with _index.partition(state, key, lambda r: _is_steady(state, record, r), terms=record.generation) as found:
        replicas = [replica for replica in found.others if not replica.stopping]
        steady = {phase: count for phase, count in found.phases.items() if count}
    ready = steady.get(ReplicaPhase.READY, 0)
    running, pending, updated = ready + steady.get(ReplicaPhase.RUNNING, 0), 0, sum(steady.values())
    for replica in replicas:
        phase = replica.status.phase
        running += phase in _RUNS
        ready += phase is ReplicaPhase.READY and state.is_ready(replica.node_id)
        pending += phase is ReplicaPhase.PENDING
        updated += replica.generation == record.generation
    finished = [replica for replica in replicas if replica.finished and replica.generation == record.generation]
    failed = [replica for replica in finished if replica.status.phase is ReplicaPhase.FAILED]
    completed = len(finished) - len(failed)
    troubled = [] if record.deleting else failing.failing(state, replicas)
    rollout, why = _rollout(record), failing.describe_failure(troubled[0]) if troubled else _message(state, replicas)
    overall = _phase(record, replicas, steady, desired=desired, ready=ready + completed, updated=updated)
    if overall is WorkloadPhase.AVAILABLE and not why and record.sleep is not None and record.sleep.obstacle:
        why = f"stays awake: {record.sleep.obstacle}"
    if overall is WorkloadPhase.FAILED:
        troubled, why = [], _message(state, replicas)
    return WorkloadStatus(
        phase=WorkloadPhase.DEGRADED if troubled else overall,
        desired=desired,
        ready=ready,
        running=running,
        pending=pending,
        updated=updated,
        message=why if why.endswith(rollout) else "; ".join(words for words in (rollout, why) if words),
        completed=completed,
        failed=len(failed),
        exit_code=_exit_code(failed[0]) if failed else 0,
        reason=failing.failing_reason(troubled[0]) if troubled else "",
    )


def _stopped_status(state: State, record: WorkloadRecord) -> WorkloadStatus:
    """Returns a stopped workload's status. Unless it sleeps, it is Progressing until its last replica has ended."""
    if record.sleep is not None and record.sleep.phase is SleepPhase.ASLEEP:
        if record.sleep.generation != record.generation:
            return WorkloadStatus(WorkloadPhase.PROGRESSING, message="wakes for its new version")
        return WorkloadStatus(WorkloadPhase.SLEEPING)
    by = ", ".join(record.stopped_by)
    if has_stopped(state, record):
        return WorkloadStatus(WorkloadPhase.STOPPED, message=f"stopped by {by}")
    replicas = state.replicas_of(record.metadata.namespace, record.metadata.name)
    away = sorted({r.node_id for r in replicas if r.node_id and not state.is_ready(r.node_id) and not is_result(r)})
    message = f"being stopped by {by}" + (f"; waits for unreachable {', '.join(away[:5])}" if away else "")
    running = sum(r.status.phase in _RUNS for r in replicas)
    return WorkloadStatus(WorkloadPhase.PROGRESSING, running=running, message=message)


def _is_steady(state: State, record: WorkloadRecord, replica: Replica) -> bool:
    """Returns whether the status needs only the replica's phase, because no message mentions the replica."""
    status = replica.status
    if replica.generation != record.generation or replica.stopping or replica.finished:
        return False
    quiet = status.phase is ReplicaPhase.READY or (not status.reason and status.phase is not ReplicaPhase.FAILED)
    return (
        quiet
        and not failing.failing_reason(replica)
        and state.is_ready(replica.node_id)
        and not _drains(state, replica)
    )


def _exit_code(replica: Replica) -> int:
    """Returns the first non-zero exit code of the replica's containers, or 0."""
    return next((container.exit_code for container in replica.status.containers if container.exit_code), 0)


def _rollout(record: WorkloadRecord) -> str:
    """Returns the current rollout's message, which covers anything that the counts do not show, or ""."""
    progress = record.rollout
    if record.deleting or progress is None or progress.generation != record.generation:
        return ""
    return progress.message


def _drains(state: State, replica: Replica) -> bool:
    """Returns whether the replica's node is draining."""
    node = state.nodes.get(replica.node_id)
    return node is not None and node.draining


def _phase(
    record: WorkloadRecord,
    replicas: Sequence[Replica],
    steady: Mapping[ReplicaPhase | None, int],
    *,
    desired: int,
    ready: int,
    updated: int,
) -> WorkloadPhase:
    """Returns the workload's phase. `steady` has the phases of the steady replicas, and `replicas` are the others."""
    phases = {*steady, *(replica.status.phase for replica in replicas)}
    if record.deleting:
        return WorkloadPhase.TERMINATING
    if ready >= desired and updated >= desired and updated == len(replicas) + sum(steady.values()):
        return WorkloadPhase.AVAILABLE
    if replicas and not steady and not any(r.node_id or r.finished for r in replicas):
        return WorkloadPhase.PENDING
    if ReplicaPhase.FAILED in phases:
        return WorkloadPhase.DEGRADED if ready else WorkloadPhase.FAILED
    if ready and ready < desired and updated >= desired and phases.isdisjoint(_ON_ITS_WAY):
        return WorkloadPhase.DEGRADED
    return WorkloadPhase.PROGRESSING


def _message(state: State, replicas: Sequence[Replica]) -> str:
    """Returns the main reason why the workload is not available, or "" if there is none."""
    failed = [r for r in replicas if r.status.phase is ReplicaPhase.FAILED]
    if failed:
        why = failed[0].status.message or failed[0].status.reason or "no reason given"
        code = _exit_code(failed[0]) if failed[0].finished else 0
        return f"{len(failed)} failed{f' with exit code {code}' if code else ''}: {why}"
    if frozen := describe_frozen(state, replicas):
        return frozen
    pending = [r for r in replicas if not (r.node_id or r.finished)]
    if pending:
        leaving = sorted({r.node_id for r in replicas if r.node_id and _drains(state, r)})
        whose = f" to replace replicas on draining {', '.join(leaving[:5])}" if leaving else ""
        return f"{len(pending)} pending{whose}: {pending[0].placement.summary or 'not placed yet'}"
    away = [r for r in replicas if not state.is_ready(r.node_id) and not r.finished]
    if away:
        nodes = sorted({r.node_id for r in away})
        return f"{len(away)} unreachable on {', '.join(nodes[:5])}{' ...' if len(nodes) > 5 else ''}"
    waiting = [r for r in replicas if r.status.reason and r.status.phase is not ReplicaPhase.READY and not r.finished]
    if waiting:
        return f"{waiting[0].id}: {waiting[0].status.message or waiting[0].status.reason}"
    return ""
