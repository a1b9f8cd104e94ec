"""Decides whether a workload's newest generation must still wait for the workloads in its `dependsOn`.

Only the first start of a generation waits, and the first after a stop. Each dependency is judged by its own newest
generation, so a dependent that is updated together with it waits for the update.
"""

from collections import deque
from collections.abc import Collection, Iterator, Sequence
from typing import Final

from cloudless.coordinator.core.state import State
from cloudless.coordinator.workloads.core.records.rollouts import serving_revision
from cloudless.coordinator.workloads.core.records.runs import RUN_TYPES
from cloudless.coordinator.workloads.core.records.start_order import STOPPED
from cloudless.core.model import NodeState, Replica, ReplicaPhase, RolloutPhase, RunPhase, WorkloadRecord
from cloudless.core.replacing import replace
from cloudless.core.sleep import SLEEP
from cloudless.core.spec import Dependency, DependencyCondition, RestartPolicyKind, WorkloadType

WAITS: Final = "waits for dependency "  # the prefix of every reason
_CYCLE_SHOWN: Final = 8
_VERBS: Final = {
    DependencyCondition.STARTED: "start",
    DependencyCondition.READY: "be ready",
    DependencyCondition.COMPLETED: "complete",
}


def waits_for(state: State, record: WorkloadRecord, *, assume_success: bool = False) -> str:
    """Returns why no replica of the newest generation may be placed yet, or "" if one may.

    With `assume_success`, as in a dry run, only a dependency that cannot be met without user action counts.
    """
    if not record.spec.depends_on or record.deleting or record.stopped_by or has_begun(state, record):
        return ""
    unmet = _unmet(state, record)
    if unmet and (cycle := _cycle(state, record)):
        shown = cycle if len(cycle) <= _CYCLE_SHOWN else [*cycle[: _CYCLE_SHOWN - 2], "...", cycle[-1]]
        return f"{WAITS}{cycle[1]}, in the cycle {' -> '.join(shown)}; remove one of these from dependsOn"
    for dependency in unmet:
        if why := _why_unsatisfiable(state, record, dependency):
            return f"{WAITS}{dependency.workload}, which {why}"
    if not unmet or assume_success:
        return ""
    return f"{WAITS}{unmet[0].workload} to {_VERBS[unmet[0].condition or DependencyCondition.STARTED]}"


def has_begun(state: State, record: WorkloadRecord) -> bool:
    """Returns whether a replica of the newest generation has had a node. A failed or lost replica stays on record until
    a plan replaces it. An unschedulable replacement remembers the failure."""
    progress, generation = record.rollout, record.generation
    if progress is not None and progress.generation == generation and progress.available:
        return True
    if any(run.generation == generation and (run.succeeded or run.failed) for run in record.runs):
        return True
    return any(
        replica.generation == generation and (replica.node_id or replica.attempt) and replica.stop_reason != STOPPED
        for replica in _replicas_of(state, record)
    )


def awaited_after_restart(state: State, record: WorkloadRecord, names: Collection[str]) -> Iterator[tuple[str, str]]:
    """Yields each required dependency that the newest generation waits for if `names` restart together, with why it
    cannot be met, or "" if it may. One that has failed is expected to fail again."""
    progress = record.rollout
    has_served = progress is not None and progress.generation == record.generation and progress.available
    if has_served and not any(needed.workload in names for needed in record.spec.depends_on):
        return
    unmet = _unmet(state, record)
    for dependency in (needed for needed in record.spec.depends_on if not needed.optional):
        other = _target(state, record, dependency)
        starts = (
            other is not None and other.stopped_by and (dependency.workload in names or other.stopped_by == (SLEEP,))
        )
        yield (
            dependency.workload,
            _why_unsatisfiable(state, record, dependency) if dependency in unmet and not starts else "",
        )


def _replicas_of(state: State, record: WorkloadRecord) -> list[Replica]:
    return state.replicas_of(record.metadata.namespace, record.metadata.name)


def _target(state: State, record: WorkloadRecord, dependency: Dependency) -> WorkloadRecord | None:
    """Returns a dependency's workload, at the generation that the dependent waits for, or None if it is gone."""
    found = state.workloads.get((record.metadata.namespace, dependency.workload))
    if found is None or found.deleting:
        return None
    serving = serving_revision(found)
    if serving is not None and record.history[-1].completed_at_ms and not _starts_with_update(state, record, found):
        return replace(found, generation=serving.generation)  # the dependent only starts again, and is not updated
    return found


def _starts_with_update(state: State, record: WorkloadRecord, updated: WorkloadRecord) -> bool:
    """Returns whether one deployment started `record` and updates `updated`, and nothing is known against that update.
    The previous version is then about to stop, which would fail a migration that runs against it."""
    pending, namespace = updated.preparation, record.metadata.namespace
    if pending is None or record.rollout is None or record.rollout.started_at_ms != updated.history[-1].created_at_ms:
        return False
    others = (workload.preparation for key, workload in state.workloads.items() if key[0] == namespace)
    return not any(other is not None and other.id == pending.id and other.reason for other in others)


def _unmet(state: State, record: WorkloadRecord) -> list[Dependency]:
    """Returns the workload's dependencies whose condition is not met yet."""
    found = []
    for dependency in record.spec.depends_on:
        other = _target(state, record, dependency)
        if dependency.optional and (other is None or other.stopped_by or _has_failed(state, other)):
            continue
        if other is None or not _meets(state, other, dependency.condition or DependencyCondition.STARTED):
            found.append(dependency)
    return found


def _newest(state: State, record: WorkloadRecord) -> list[Replica]:
    """Returns the replicas of the workload's newest generation that are not stopping."""
    return [
        replica
        for replica in _replicas_of(state, record)
        if replica.generation == record.generation and not replica.stopping
    ]


def _meets(state: State, record: WorkloadRecord, condition: DependencyCondition) -> bool:
    """Returns whether enough replicas of the workload's newest generation have reached the condition."""
    replicas = _newest(state, record)
    reached = sum(_has_reached(state, replica, condition) for replica in replicas)
    if record.spec.type in RUN_TYPES:
        if any(run.generation == record.generation and run.phase is RunPhase.SUCCEEDED for run in record.runs):
            return True
        return condition is not DependencyCondition.COMPLETED and reached > 0
    return reached >= (max(1, len(replicas)) if record.spec.type is WorkloadType.SYSTEM else record.spec.replicas)


def _has_reached(state: State, replica: Replica, condition: DependencyCondition) -> bool:
    """Returns whether the replica has started, is ready or has completed, as the condition requires."""
    phase = replica.status.phase
    if phase is ReplicaPhase.SUCCEEDED or condition is DependencyCondition.COMPLETED:
        return phase is ReplicaPhase.SUCCEEDED
    if condition is DependencyCondition.READY:
        return phase is ReplicaPhase.READY and state.nodes[replica.node_id].state is NodeState.READY
    if phase in (ReplicaPhase.RUNNING, ReplicaPhase.READY):
        return True
    # Between two reports, a container may have run and exited, or be waiting for its startup probe.
    started = {container.name for container in replica.status.containers if container.started_at_ms}
    spec = state.spec_of(replica)
    return spec is not None and all(container.name in started for container in spec.containers)


def _has_failed(state: State, record: WorkloadRecord) -> bool:
    """Returns whether the newest generation's last run, its rollout or a finished replica has failed."""
    if record.spec.type in RUN_TYPES:
        runs = [run for run in record.runs if run.generation == record.generation and run.phase is not RunPhase.SKIPPED]
        return bool(runs) and runs[-1].phase is RunPhase.FAILED
    progress = record.rollout
    if progress is not None and progress.generation == record.generation and progress.phase is RolloutPhase.FAILED:
        return True
    return any(replica.finished and replica.status.phase is ReplicaPhase.FAILED for replica in _newest(state, record))


def _why_unsatisfiable(state: State, record: WorkloadRecord, dependency: Dependency) -> str:
    """Returns why the dependency cannot be met without intervention, or "" if it still can."""
    other = _target(state, record, dependency)
    if other is None:
        return "does not exist; apply it, or make the dependency optional"
    if other.stopped_by:
        return "is stopped"
    if _has_failed(state, other):
        return "has failed"
    restarts = other.spec.restart_policy.policy in (None, RestartPolicyKind.ALWAYS) and other.spec.type not in RUN_TYPES
    if restarts and dependency.condition is DependencyCondition.COMPLETED:
        return "never completes, because its restart policy is Always"
    return ""


def _cycle(state: State, record: WorkloadRecord) -> Sequence[str]:
    """Returns the shortest dependency cycle of waiting workloads through this workload, or () if there is none."""
    me = record.metadata.name
    came_from: dict[str, str] = {}
    queue = deque([record])
    while queue:
        waiter = queue.popleft()
        for dependency in _unmet(state, waiter):
            if dependency.workload == me:
                chain = [me, waiter.metadata.name]
                while chain[-1] != me:
                    chain.append(came_from[chain[-1]])
                return chain[::-1]
            other = _target(state, waiter, dependency)
            if other is not None and dependency.workload not in came_from:
                came_from[dependency.workload] = waiter.metadata.name
                if other.spec.depends_on and not has_begun(state, other):
                    queue.append(other)
    return ()
