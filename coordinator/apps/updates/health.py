"""Judges the workloads of an update: whether they have stopped, and whether they are healthy."""

from collections.abc import Iterable, Mapping, Sequence
from typing import Final, NamedTuple

from cloudless.coordinator.core.failing import CRASH_LOOP, describe_failure
from cloudless.coordinator.core.state import State
from cloudless.coordinator.volumes.core.fencing import may_run
from cloudless.coordinator.workloads.core.views import workload_status
from cloudless.coordinator.workloads.core.waking import is_asleep
from cloudless.core.access.signatures import SIGNATURE_INVALID, SIGNATURE_MISSING
from cloudless.core.model import Replica, ReplicaPhase, RunPhase, WorkloadPhase, WorkloadRecord
from cloudless.core.spec import DependencyCondition, WorkloadType
from cloudless.resources.app.updates import AppUpdateWorkload

RUNNING, COMPLETED, STOPPED = "Running", "Completed", "Stopped"  # the conditions of a workload before an update
AVAILABLE: Final = "Available"  # running or completed


class Unhealthy(NamedTuple):
    """Describes why a workload is not healthy. `final`: waiting does not help. `own`: its image may be the cause."""

    workload: str
    message: str
    final: bool = False
    own: bool = True


def replicas_of(state: State, records: Iterable[WorkloadRecord]) -> list[Replica]:
    return [
        replica for record in records for replica in state.replicas_of(record.metadata.namespace, record.metadata.name)
    ]


def still_running(state: State, records: Iterable[WorkloadRecord]) -> Replica | None:
    """Returns a replica that may still write, or None. One on a lost node counts only if it holds a volume."""
    for replica in replicas_of(state, records):
        if may_run(replica) and (replica.volumes or replica.status.phase is not ReplicaPhase.LOST):
            return replica
    return None


def not_stopped(state: State, replica: Replica) -> str:
    """Returns the message that a replica has not stopped."""
    away = "" if state.is_ready(replica.node_id) else ", which is unreachable"
    return f"{replica.id} has not stopped on node {replica.node_id}{away}"


def condition_of(state: State, record: WorkloadRecord, peers: Iterable[WorkloadRecord]) -> str:
    """Returns RUNNING, COMPLETED or STOPPED, or "" if unhealthy. A cron's runs are not judged, so it counts as
    stopped."""
    if is_asleep(record):  # it was available when it went to sleep, and the update wakes it
        return COMPLETED if any(replica.finished for replica in replicas_of(state, [record])) else RUNNING
    if record.stopped_by or record.spec.type is WorkloadType.CRON:
        return STOPPED
    if finding_of(state, record, "") is not None:
        return ""
    needs = (need for peer in peers for need in peer.spec.depends_on if need.workload == record.metadata.name)
    is_awaited = any(need.condition is DependencyCondition.COMPLETED for need in needs)
    is_one_shot = record.spec.type is WorkloadType.JOB or is_awaited or workload_status(state, record).completed
    return COMPLETED if is_one_shot else RUNNING


def expected_of(record: WorkloadRecord) -> str:
    """Returns the condition to expect of a workload that could not be observed before."""
    return STOPPED if record.spec.type is WorkloadType.CRON else AVAILABLE


def finding_of(state: State, record: WorkloadRecord, condition: str) -> Unhealthy | None:
    """Returns why the workload is not healthy now, or None. A service must keep running, and a one-shot must
    succeed."""
    if is_asleep(record) and record.sleep is not None and record.sleep.generation == record.generation:
        return None  # only an available workload goes to sleep
    name, status = record.metadata.name, workload_status(state, record)
    replicas = [replica for replica in replicas_of(state, [record]) if not replica.stopping]
    current = [replica for replica in replicas if replica.generation == record.generation]
    for replica in current:
        if any(container.reason in (SIGNATURE_MISSING, SIGNATURE_INVALID) for container in replica.status.containers):
            return Unhealthy(name, describe_failure(replica), final=True)
    is_placed = bool(current) and all(state.is_ready(replica.node_id) for replica in current)
    if record.spec.type is WorkloadType.JOB:
        phase = next((run.phase for run in reversed(record.runs) if run.generation == record.generation), None)
        if phase is RunPhase.SUCCEEDED:
            return None
        has_failed = phase is RunPhase.FAILED
        return Unhealthy(name, status.message or "has not completed", has_failed, is_placed or has_failed)
    if status.failed:
        return Unhealthy(name, status.message, final=True)
    if condition == RUNNING and status.completed:
        return Unhealthy(name, "exited with status 0, and kept running before", final=True)
    if status.phase is not WorkloadPhase.AVAILABLE:
        return Unhealthy(name, status.message or "is not ready", own=is_placed)
    return (
        Unhealthy(name, "has not completed") if condition == COMPLETED and status.completed < status.desired else None
    )


def findings(
    state: State, records: Mapping[str, WorkloadRecord], watched: Sequence[AppUpdateWorkload]
) -> list[Unhealthy]:
    """Returns why each watched workload is not healthy, likeliest cause first: one that waits for another is not it."""
    found = []
    for workload in watched:
        record = records.get(workload.name)
        if record is None and workload.condition != RUNNING:
            continue  # a job may delete itself when it has finished
        if record is None or (record.stopped_by and not is_asleep(record)):
            found.append(Unhealthy(workload.name, "was stopped" if record else "was deleted", final=True, own=False))
        elif (finding := finding_of(state, record, workload.condition)) is not None:
            found.append(finding)
    return sorted(found, key=lambda finding: (not finding.final, not finding.own))


def crash_loop(state: State, replicas: Sequence[Replica], *, changed_ms: int, settle_ms: int) -> Unhealthy | None:
    """Returns a finding for a replica that keeps crashing although the others work. Until then, it may only be missing
    its database. One that has started since `changed_ms` without a health check counts as working after `settle_ms`."""
    calm = [replica for replica in replicas if replica.node_id and not replica.status.restart_count]
    if any(replica.status.phase not in (ReplicaPhase.READY, ReplicaPhase.SUCCEEDED) for replica in calm):
        return None
    started = (replica for replica in calm if replica.phase_since_ms >= changed_ms)
    working = (replica.phase_since_ms + (0 if _is_checked(state, replica) else settle_ms) for replica in started)
    after_ms = max(working, default=changed_ms)
    for replica in replicas:
        is_current = replica.generation == state.workloads[replica.namespace, replica.workload].generation
        for container in replica.status.containers if is_current else ():
            began_ms = container.started_at_ms or container.finished_at_ms
            if container.reason == CRASH_LOOP and container.finished_at_ms and began_ms >= after_ms:
                return Unhealthy(replica.workload, describe_failure(replica), final=True)
    return None


def _is_checked(state: State, replica: Replica) -> bool:
    """Returns whether the replica has completed, or is ready only once a check has passed."""
    spec = state.spec_of(replica)
    containers = spec.containers if spec else ()
    return replica.finished or any(
        each.readiness_probe or (each.health_check and each.health_check.command) for each in containers
    )
