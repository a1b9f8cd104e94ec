"""Applies the runs of job and cron workloads.

The reconciler decides when a run starts and how it ended. This module enforces the invariants that must hold whatever
the proposer's state and clock were: a due time is decided once, a run number is assigned once, and a finished run never
changes. A plan that violates them is stale and is rejected as a whole; the next plan uses the current state.
"""

from collections.abc import Iterable
from typing import Final

from cloudless.coordinator.core import versions
from cloudless.coordinator.core.command_type import CommandType
from cloudless.coordinator.core.commands import ApplyPlan, DeleteWorkload, PlannedReplica, StartRun
from cloudless.coordinator.core.outcome import ApplyResult
from cloudless.coordinator.core.transition import Transition
from cloudless.coordinator.fsm.apply.workloads import delete_workload
from cloudless.coordinator.workloads.core.records import indexes, runs
from cloudless.core.model import JobRun, Replica, ReplicaPhase, RunPhase, Severity, WorkloadRecord
from cloudless.core.replacing import replace
from cloudless.core.spec import ConcurrencyPolicy, WorkloadType
from cloudless.errors import Conflict, FailedPrecondition

_SKIP_CAUSES: Final = {
    "Forbidden": "an earlier run has not finished, and the concurrency policy is Forbid",
    "Missed": "its due time was missed, and the schedule does not catch up",
    "TooManyRuns": "too many earlier runs have not finished",
}


def start_run(t: Transition, command: StartRun) -> ApplyResult:
    """Starts a manual run, in addition to the scheduled ones. The result's message is its number.

    The concurrency policy applies as to any run: Forbid refuses it while another is unfinished, and Replace terminates
    the other run.
    """
    record = t.workload(command.namespace, command.name)
    what = f"workload {command.namespace}/{command.name}"
    if record.spec.type not in runs.RUN_TYPES:
        raise FailedPrecondition(
            f"{what} has no runs", reason="NoRuns", remedy="only workloads of type job and cron have runs"
        )
    if record.stopped_by:
        raise FailedPrecondition(f"{what} is stopped", reason="WorkloadStopped", remedy="start it first")
    unfinished = [run for run in record.runs if runs.is_unfinished(run)]
    schedule = record.spec.schedule
    alone = schedule is None or schedule.concurrency in (None, ConcurrencyPolicy.FORBID)
    if unfinished and alone:
        raise FailedPrecondition(
            f"run {unfinished[0].number} of {what} is not finished",
            reason="RunActive",
            remedy="wait for its end, or set schedule.concurrency: Allow" if schedule else "wait for its end",
        )
    if len(unfinished) >= runs.UNFINISHED_MAX:
        raise FailedPrecondition(
            f"{len(unfinished)} runs of {what} are not finished", reason="TooManyRuns", remedy="wait for their end"
        )
    number = record.last_run + 1
    run = JobRun(number, record.generation, phase=RunPhase.RUNNING, manual=True)
    t.put_workload(replace(record, runs=runs.kept(record, (*record.runs, run)), last_run=number))
    _emit(t, record, None, run)
    return replace(t.accepted("created"), message=str(number))


def take_runs(t: Transition, record: WorkloadRecord, command: ApplyPlan) -> WorkloadRecord:
    """Applies the plan's runs and returns the updated record. Raises Conflict if the plan is stale."""
    if record.deleting or not (command.runs or command.scheduled_until_ms):
        return record
    if record.spec.type not in runs.RUN_TYPES:
        raise _outdated(record, "it has no runs any more")
    known = {run.number: run for run in record.runs}
    last = record.last_run
    # Only a plan that is known to be based on these runs may correct their times. Otherwise the start time must stay,
    # because it distinguishes two plans for the same run.
    correct_times = command.planned_at_index > 0 and versions.correct_times(t.state)
    for run in command.runs:
        before = known.get(run.number)
        if before is not None:
            _check_change(record, before, run, correct_times=correct_times)
        else:
            _check_new(record, run, command, number=last + 1)
            last = run.number
        known[run.number] = run
        if before is None or (before.phase, before.started_at_ms > 0) != (run.phase, run.started_at_ms > 0):
            _emit(t, record, before, run)
    until_ms = command.scheduled_until_ms
    after = replace(
        record,
        runs=runs.kept(record, known.values()),
        last_run=last,
        scheduled_until_ms=-until_ms if until_ms < 0 else max(record.scheduled_until_ms, until_ms),
    )
    if after == record:
        return record
    t.put_workload(after)
    return t.state.workloads[record.metadata.namespace, record.metadata.name]


def check_stops(t: Transition, record: WorkloadRecord, command: ApplyPlan) -> None:
    """Raises Conflict if the plan stops a replica that has succeeded since, because the run would repeat its work."""
    if record.deleting or record.spec.type not in runs.RUN_TYPES or not versions.keep_runs(t.state):
        return
    for planned in command.stops:
        replica = t.state.replicas.get(planned.replica_id)
        if replica is not None and _succeeded(replica) and 0 < command.planned_at_index < replica.revision:
            raise _outdated(record, f"replica {replica.id} has succeeded")


def remember_results(t: Transition, replicas: Iterable[Replica]) -> None:
    """Adds the results of these replicas, which are about to be removed, to their unfinished runs."""
    for replica in replicas:
        record = t.state.workloads[replica.namespace, replica.workload]
        run = next((run for run in record.runs if run.number == replica.run), None)
        if run is None or not runs.is_unfinished(run) or not runs.is_result(replica):
            continue
        after = runs.counted(run, (replica,), record.spec)
        t.put_workload(replace(record, runs=tuple(after if other is run else other for other in record.runs)))


def _succeeded(replica: Replica) -> bool:
    return runs.is_result(replica) and replica.status.phase is ReplicaPhase.SUCCEEDED


def may_place(record: WorkloadRecord, planned: PlannedReplica) -> bool:
    """Returns whether a planned replica belongs to an active run, or needs none."""
    if planned.run == 0:
        return record.spec.type not in runs.RUN_TYPES
    return any(run.number == planned.run and runs.is_unfinished(run) and run.started_at_ms for run in record.runs)


def completed_indexes(t: Transition, record: WorkloadRecord) -> dict[int, set[int]]:
    """Returns the indexes that need no replica any more, by run. One may have succeeded since the plan was made."""
    replicas = t.state.replicas_of(record.metadata.namespace, record.metadata.name)
    unfinished = (runs.counted(run, replicas, record.spec) for run in record.runs if runs.is_unfinished(run))
    return {run.number: indexes.parse(run.completed_indexes) for run in unfinished}


def expire(t: Transition, record: WorkloadRecord) -> None:
    """Deletes a finished job whose `ttlAfterFinished` has passed. Raises Conflict if it has not."""
    ttl_ms = runs.completion_of(record.spec).ttl_after_finished_ms
    over = (
        record.spec.type is WorkloadType.JOB
        and ttl_ms > 0
        and record.runs
        and not any(map(runs.is_unfinished, record.runs))
        and max(run.finished_at_ms for run in record.runs) + ttl_ms <= t.now_ms
    )
    if not over:
        raise _outdated(record, "its time is not over")
    if record.deleting:
        return
    t.emit_workload("workload.expired", record.metadata, f"ended {ttl_ms // 1000} s ago: ttlAfterFinished")
    delete_workload(t, DeleteWorkload(record.metadata.namespace, record.metadata.name))


def _check_new(record: WorkloadRecord, run: JobRun, command: ApplyPlan, *, number: int) -> None:
    """Raises Conflict unless a new run is the next one, for a due time or generation that has none yet."""
    if run.number != number or run.manual:
        raise _outdated(record, f"run {run.number} is not the next one")
    if record.spec.type is WorkloadType.CRON:
        if not record.scheduled_until_ms < run.scheduled_at_ms <= command.scheduled_until_ms:
            raise _outdated(record, f"what is due at {run.scheduled_at_ms} is decided already")
    elif run.generation != record.generation or (record.runs and record.runs[-1].generation == run.generation):
        raise _outdated(record, f"generation {run.generation} has its run")


def _check_change(record: WorkloadRecord, before: JobRun, after: JobRun, *, correct_times: bool) -> None:
    """Raises Conflict unless `after` is the same unfinished run as `before`, and has only progressed."""
    if correct_times:
        before = _restamped(before, after)
    if before == after:
        return
    same = replace(
        before,
        started_at_ms=before.started_at_ms or after.started_at_ms,
        finished_at_ms=after.finished_at_ms,
        phase=after.phase,
        succeeded=after.succeeded,
        failed=after.failed,
        reason=after.reason,
        failed_on=after.failed_on,
        suspended_at_ms=after.suspended_at_ms,
        suspended_ms=after.suspended_ms,
        completed_indexes=after.completed_indexes,
        failed_indexes=after.failed_indexes,
        index_failures=after.index_failures,
    )
    forward = before.succeeded <= after.succeeded and before.failed <= after.failed and indexes.follows(before, after)
    if not runs.is_unfinished(before) or same != after or not forward:
        raise _outdated(record, f"run {after.number} is another one or has gone on")


def _restamped(before: JobRun, after: JobRun) -> JobRun:
    """Returns the stored run with the plan's start and end times, which replace times written by a wrong clock."""
    started_ms, finished_ms = before.started_at_ms, before.finished_at_ms
    return replace(
        before,
        started_at_ms=started_ms and (after.started_at_ms or started_ms),
        finished_at_ms=finished_ms and (after.finished_at_ms or finished_ms),
    )


def _outdated(record: WorkloadRecord, why: str) -> Conflict:
    """Returns the Conflict error for a plan that was made on other runs."""
    what = f"workload {record.metadata.namespace}/{record.metadata.name}"
    return Conflict(f"the plan for {what} is of another state: {why}", reason="RunsChanged")


def _emit(t: Transition, record: WorkloadRecord, before: JobRun | None, run: JobRun) -> None:
    """Emits the event for a run that was skipped, has ended or started, or begins to wait."""
    severity, word, text = Severity.INFO, "", ""
    if run.phase is RunPhase.SKIPPED:
        severity, word = Severity.WARNING, "skipped"
        text = versions.reworded(
            t.state,
            f"run {run.number} was skipped: {_SKIP_CAUSES.get(run.reason, run.reason)}",
            formerly=f"run {run.number} is left out: {run.reason}",
        )
    elif run.phase is RunPhase.SUCCEEDED:
        word, text = "succeeded", f"run {run.number} succeeded"
    elif run.phase is RunPhase.FAILED:
        severity, word, text = Severity.ERROR, "failed", f"run {run.number} failed: {run.reason}"
    elif run.started_at_ms and (before is None or not before.started_at_ms):
        word, text = "started", f"run {run.number} starts"
    elif before is None:
        word, text = "waiting", f"run {run.number} waits for its start"
    if word:
        metadata = {"run": str(run.number)} | ({"reason": run.reason} if run.reason else {})
        t.emit_workload(f"run.{word}", record.metadata, text, severity, **metadata)


COMMANDS: Final = (CommandType(StartRun, start_run, since=3),)
