"""Computes the status of job and cron workloads: the progress of their runs, and the next due time.

The phase is Pending until the first replica of a run is placed, and Progressing during a run. It is Available when a
job's newest run has succeeded or a cron waits for its next run. After a failed newest run, a job is Failed and a cron
is Degraded. A job whose replica keeps failing is Degraded too.
"""

from collections.abc import Sequence

from cloudless.coordinator.core import failing
from cloudless.coordinator.core.state import State
from cloudless.coordinator.workloads.core.records import indexes, runs
from cloudless.coordinator.workloads.core.records.suspension import describe_frozen
from cloudless.core.model import (
    JobRun,
    Replica,
    ReplicaPhase,
    RunPhase,
    WorkloadPhase,
    WorkloadRecord,
    WorkloadStatus,
)
from cloudless.core.spec import WorkloadType
from cloudless.core.syntax.cron import in_words, next_due

_GO_ON = (ReplicaPhase.RUNNING, ReplicaPhase.READY)
_RANGES_SHOWN = 10


def runs_view(state: State, record: WorkloadRecord) -> tuple[JobRun, ...]:
    """Returns the retained runs, oldest first, including their replicas' results so far."""
    if not any(map(runs.is_unfinished, record.runs)):
        return record.runs
    replicas = _replicas(state, record)
    return tuple(runs.counted(run, replicas, record.spec) for run in record.runs)


def next_run_at_ms(record: WorkloadRecord) -> int:
    """Returns a cron's next due time, or 0 if it is suspended, stopped or not a cron."""
    schedule = None if record.stopped_by else record.spec.schedule
    if record.deleting or record.spec.type is not WorkloadType.CRON or schedule is None or schedule.suspend:
        return 0
    return next_due(schedule, record.scheduled_until_ms or record.created_at_ms) or 0


def run_status(state: State, record: WorkloadRecord) -> WorkloadStatus:
    """Returns the status of a job or cron, counted over its active runs. Terminated replicas count only in their
    run."""
    kept = [r for r in _replicas(state, record) if not r.stopping and not runs.is_result(r)]
    shown = runs_view(state, record)
    active = [run for run in shown if runs.is_unfinished(run) and run.started_at_ms]
    completion = runs.completion_of(record.spec)
    left = (completion.completions - run.succeeded - len(indexes.parse(run.failed_indexes)) for run in active)
    wanted = sum(min(completion.parallelism, max(0, remaining)) for remaining in left)
    phase, troubled = _phase(record, shown, kept), [] if record.deleting else failing.failing(state, kept)[:1]
    # For a cron, clients take Degraded to mean that its last run has ended.
    degraded = troubled and record.spec.type is WorkloadType.JOB
    return WorkloadStatus(
        phase=WorkloadPhase.DEGRADED if degraded else phase,
        desired=0 if record.deleting else wanted,
        ready=sum(r.status.phase is ReplicaPhase.READY and state.is_ready(r.node_id) for r in kept),
        running=sum(r.status.phase in _GO_ON for r in kept),
        pending=sum(not r.node_id for r in kept),
        updated=sum(r.generation == record.generation for r in kept),
        message="; ".join(
            filter(None, (_message(state, record, shown, kept), *map(failing.describe_failure, troubled)))
        ),
        reason=failing.failing_reason(troubled[0]) if troubled else "",
    )


def _replicas(state: State, record: WorkloadRecord) -> list[Replica]:
    return state.replicas_of(record.metadata.namespace, record.metadata.name)


def _newest(shown: Sequence[JobRun]) -> JobRun | None:
    """Returns the newest run that was not skipped."""
    return next((run for run in reversed(shown) if run.phase is not RunPhase.SKIPPED), None)


def _phase(record: WorkloadRecord, shown: Sequence[JobRun], kept: Sequence[Replica]) -> WorkloadPhase:
    """Derives a job's or cron's phase from its unfinished runs, or else from its newest run."""
    if record.deleting:
        return WorkloadPhase.TERMINATING
    newest, is_cron = _newest(shown), record.spec.type is WorkloadType.CRON
    if any(map(runs.is_unfinished, shown)):
        placed = not kept or any(r.node_id for r in kept)
        return WorkloadPhase.PROGRESSING if placed else WorkloadPhase.PENDING
    if newest is None or (not is_cron and newest.generation != record.generation):
        return WorkloadPhase.AVAILABLE if is_cron else WorkloadPhase.PENDING
    if newest.phase is RunPhase.FAILED:
        return WorkloadPhase.DEGRADED if is_cron else WorkloadPhase.FAILED
    return WorkloadPhase.AVAILABLE


def _message(state: State, record: WorkloadRecord, shown: Sequence[JobRun], kept: Sequence[Replica]) -> str:
    """Describes the newest run's progress and obstacles, and the next due time."""
    parts = []
    if newest := _newest(shown):
        parts.append(_run_in_words(newest, runs.completion_of(record.spec).completions))
    if frozen := describe_frozen(state, kept):
        parts.append(frozen)
    pending = [r for r in kept if not r.node_id]
    if pending:
        parts.append(f"{len(pending)} pending: {pending[0].placement.summary or 'not placed yet'}")
    schedule = record.spec.schedule
    if record.spec.type is WorkloadType.CRON and schedule is not None and not record.deleting:
        due_ms = next_run_at_ms(record)
        parts.append(f"next run at {in_words(schedule, due_ms)}" if due_ms else "suspended")
    return "; ".join(parts)


def _run_in_words(run: JobRun, completions: int) -> str:
    if run.phase is RunPhase.SUCCEEDED:
        return f"run {run.number} succeeded"
    failures = f", {run.failed} failed" if run.failed else ""
    how_far = f"{run.succeeded} of {completions} completed{failures}"
    if run.failed_indexes:
        how_far += f" (failed indexes: {_abridged(run.failed_indexes)})"
    if run.phase is RunPhase.FAILED:
        return f"run {run.number} failed ({run.reason}): {how_far}"
    return f"run {run.number}: {how_far}" if run.started_at_ms else f"run {run.number} is waiting for the previous run"


def _abridged(text: str) -> str:
    """Shortens a comma-separated list to its first entries, followed by `...`."""
    parts = text.split(",")
    return text if len(parts) <= _RANGES_SHOWN else ",".join([*parts[:_RANGES_SHOWN], "..."])
