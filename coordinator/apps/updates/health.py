"""Judges the workloads of an update: whether they have stopped, and whether they are healthy."""

from __future__ import annotations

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
_CRASHES: Final = 3


class Finding(NamedTuple):
    """Why a workload is not healthy. `final`: waiting does not help. `own`: its image may be the cause."""

    workload: str
    message: str
    final: bool = False
    own: bool = True


def replicas_of(state: State, records: Iterable[WorkloadRecord]) -> list[Replica]:
    return [each for record in records for each in state.replicas_of(record.metadata.namespace, record.metadata.name)]


def still_running(state: State, records: Iterable[WorkloadRecord]) -> Replica | None:
    """A replica that may still write. One on a lost node counts only if it holds a volume."""
    for each in replicas_of(state, records):
        if may_run(each) and (each.volumes or each.status.phase is not ReplicaPhase.LOST):
            return each
    return None


def not_stopped(state: State, replica: Replica) -> str:
    away = "" if state.is_ready(replica.node_id) else ", which is unreachable"
    return f"{replica.id} has not stopped on node {replica.node_id}{away}"


def condition_of(state: State, record: WorkloadRecord, peers: Iterable[WorkloadRecord]) -> str:
    """Empty if it is unhealthy. A cron's runs are not judged, so it counts as stopped."""
    if is_asleep(record):  # it was available when it went to sleep, and the update wakes it
        return COMPLETED if any(each.finished for each in replicas_of(state, [record])) else RUNNING
    if record.stopped_by or record.spec.type is WorkloadType.CRON:
        return STOPPED
    if finding_of(state, record, "") is not None:
        return ""
    needs = (need for each in peers for need in each.spec.depends_on if need.workload == record.metadata.name)
    is_awaited = any(need.condition is DependencyCondition.COMPLETED for need in needs)
    is_one_shot = record.spec.type is WorkloadType.JOB or is_awaited or workload_status(state, record).completed
    return COMPLETED if is_one_shot else RUNNING


def expected_of(record: WorkloadRecord) -> str:
    """The condition of a workload that could not be observed before."""
    return STOPPED if record.spec.type is WorkloadType.CRON else AVAILABLE


def finding_of(state: State, record: WorkloadRecord, condition: str) -> Finding | None:
    """None if the workload is healthy now. A service must keep running, and a one-shot must succeed."""
    name, status = record.metadata.name, workload_status(state, record)
    replicas = [each for each in replicas_of(state, [record]) if not each.stopping]
    current = [each for each in replicas if each.generation == record.generation]
    for replica in current:
        if any(each.reason in (SIGNATURE_MISSING, SIGNATURE_INVALID) for each in replica.status.containers):
            return Finding(name, describe_failure(replica), final=True)
    is_placed = bool(current) and all(state.is_ready(each.node_id) for each in current)
    if record.spec.type is WorkloadType.JOB:
        phase = next((run.phase for run in reversed(record.runs) if run.generation == record.generation), None)
        if phase is RunPhase.SUCCEEDED:
            return None
        has_failed = phase is RunPhase.FAILED
        return Finding(name, status.message or "has not completed", has_failed, is_placed or has_failed)
    if status.failed:
        return Finding(name, status.message, final=True)
    if condition == RUNNING and status.completed:
        return Finding(name, "exited with status 0, and kept running before", final=True)
    if status.phase is not WorkloadPhase.AVAILABLE:
        return Finding(name, status.message or "is not ready", own=is_placed)
    return Finding(name, "has not completed") if condition == COMPLETED and status.completed < status.desired else None


def findings(
    state: State, records: Mapping[str, WorkloadRecord], watched: Sequence[AppUpdateWorkload]
) -> list[Finding]:
    """The most telling one first: a workload that waits for another is not the cause."""
    found = []
    for each in watched:
        record = records.get(each.name)
        if record is None and each.condition != RUNNING:
            continue  # a job may delete itself when it has finished
        if record is None or (record.stopped_by and not is_asleep(record)):
            found.append(Finding(each.name, "was stopped" if record else "was deleted", final=True, own=False))
        elif (finding := finding_of(state, record, each.condition)) is not None:
            found.append(finding)
    return sorted(found, key=lambda each: (not each.final, not each.own))


def crash_loop(replicas: Sequence[Replica], *, since_ms: int, settle_ms: int) -> Finding | None:
    """A replica that still crashes when all others have been ready for `settle_ms`. Before that, it may only be missing
    its database."""
    calm = [each for each in replicas if each.node_id and not each.status.restart_count]
    if any(each.status.phase not in (ReplicaPhase.READY, ReplicaPhase.SUCCEEDED) for each in calm):
        return None
    after_ms = max((since_ms, *(each.phase_since_ms for each in calm))) + settle_ms
    for replica in replicas:
        for each in replica.status.containers:
            if each.reason == CRASH_LOOP and each.restart_count >= _CRASHES and each.finished_at_ms >= after_ms:
                return Finding(replica.workload, describe_failure(replica), final=True)
    return None
