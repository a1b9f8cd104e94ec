"""Derives the runs of a job or cron from its workload record, for the reconciler, the state machine and views.

An unfinished run has the phase Running; while `started_at_ms` is 0, it waits for an earlier run to be gone. During a
run, `succeeded` and `failed` count only the replicas that are already deleted, and `tally` adds the remaining ones. In
a finished run they count all replicas. The same holds for the indexes of an indexed run, and `counted`.
"""

from collections import Counter
from collections.abc import Iterable
from typing import Final

from cloudless.coordinator.workloads.core.records import indexes
from cloudless.core.model import JobRun, Replica, ReplicaPhase, ReplicaStatus, RunPhase, WorkloadRecord
from cloudless.core.replacing import replace
from cloudless.core.rules.job import RUN_RETRIES
from cloudless.core.spec import Completion, WorkloadSpec, WorkloadType

RUN_TYPES: Final = (WorkloadType.JOB, WorkloadType.CRON)
ENDED: Final = (ReplicaPhase.SUCCEEDED, ReplicaPhase.FAILED)
UNFINISHED_MAX: Final = 100  # limit on one workload's running and waiting runs
HISTORY_KEPT: Final = 3  # finished runs kept for a job, and skipped runs kept for a cron
# How far a leader's clock may be ahead. Due times decided further ahead came from a wrong clock, and a changed schedule
# does not wait for them.
CLOCK_TOLERANCE_MS: Final = 3_600_000
# The reasons of a stop that the device, its owner or an expired lease caused. Such a stop does not count as a failure
# of the replica.
_OF_THE_DEVICE: Final = frozenset(
    {"Evicted", "OwnerTerms", "OwnerTermsUnreadable", "Paused", "OutsideHours", "BatteryLow", "LeaseExpired"}
)
_REBOOTED: Final = "DeviceRebooted"


def completion_of(spec: WorkloadSpec) -> Completion:
    """Returns the spec's completion settings, with defaults for the unset fields."""
    stated = spec.completion or Completion()
    return replace(stated, parallelism=max(1, stated.parallelism), completions=max(1, stated.completions))


def retries_of(spec: WorkloadSpec) -> int:
    """Returns how many failures a run survives."""
    return max(0, spec.restart_policy.max_retries or RUN_RETRIES)


def is_unfinished(run: JobRun) -> bool:
    return run.phase is RunPhase.RUNNING


def is_result(replica: Replica) -> bool:
    """Returns whether a replica has terminated as part of a run, or under `restartPolicy.keepFinished`. It then holds
    no resources, and is kept for its logs."""
    return (replica.run > 0 or replica.finished) and replica.status.phase in ENDED and not replica.stopping


def finishes(spec: WorkloadSpec | None, status: ReplicaStatus) -> bool:
    """Returns whether this status finishes the replica, which is then not replaced. A stop by the device does not."""
    if spec is None or not spec.restart_policy.keep_finished or status.phase not in ENDED:
        return False
    return not ended_by_device(status)


def ended_by_device(status: ReplicaStatus) -> bool:
    """Returns whether the status's reason blames the device, as for a reboot, and not the program."""
    return status.reason in _OF_THE_DEVICE or status.reason == _REBOOTED


def failures_of(replica: Replica) -> int:
    """Counts a replica's failures: its containers' restarts, plus its final failure unless its device caused that."""
    failed = replica.status.phase is ReplicaPhase.FAILED and replica.status.reason not in _OF_THE_DEVICE
    return replica.status.restart_count + failed


def pauses_of(replica: Replica) -> int:
    """Counts the restarts in `failures_of` that a pause caused, as far as the status shows. An older agent stops a job
    that it should freeze. They are kept apart, because the state machine uses `failures_of`."""
    restarted = (status for status in replica.status.containers if status.restart_count and status.state == "running")
    return sum(status.last_reason in _OF_THE_DEVICE for status in restarted)


def tally(run: JobRun, replicas: Iterable[Replica]) -> tuple[int, int]:
    """Returns the run's numbers of successes and failures so far. `replicas` are all replicas of the workload."""
    if not is_unfinished(run):
        return run.succeeded, run.failed
    mine = [r for r in replicas if r.run == run.number and not r.stopping]
    done = [r.ordinal for r in mine if r.status.phase is ReplicaPhase.SUCCEEDED]
    succeeded = done.count(None)
    if new := set(done) - {None}:
        succeeded += len(new - indexes.parse(run.completed_indexes))
    return run.succeeded + succeeded, run.failed + sum(map(failures_of, mine))


def counted(run: JobRun, replicas: Iterable[Replica], spec: WorkloadSpec) -> JobRun:
    """Returns the run with the results of these replicas added: its `tally`, and its indexes."""
    if not is_unfinished(run):
        return run
    mine = [r for r in replicas if r.run == run.number and not r.stopping]
    succeeded, failed = tally(run, mine)
    completed, failures = set(), Counter[int]()
    for replica in mine:
        if replica.ordinal is not None and replica.status.phase is ReplicaPhase.SUCCEEDED:
            completed.add(replica.ordinal)
        elif replica.ordinal is not None and replica.status.phase is ReplicaPhase.FAILED:
            failures[replica.ordinal] += replica.status.reason not in _OF_THE_DEVICE
    run = indexes.with_results(run, completed, +failures, completion_of(spec).max_retries_per_index)
    return replace(run, succeeded=succeeded, failed=failed)


def kept(record: WorkloadRecord, runs: Iterable[JobRun]) -> tuple[JobRun, ...]:
    """Returns the runs that the record keeps, sorted by number: all unfinished ones, and the newest of the others."""
    ordered = sorted(runs, key=lambda run: run.number)
    skipped = [run.number for run in ordered if run.phase is RunPhase.SKIPPED]
    finished = [run.number for run in ordered if run.phase in (RunPhase.SUCCEEDED, RunPhase.FAILED)]
    history = record.spec.schedule.history if record.spec.schedule else 0
    gone = {*skipped[:-HISTORY_KEPT], *finished[: -(history or HISTORY_KEPT)]}
    return tuple(run for run in ordered if run.number not in gone)


def scheduled_from(before: WorkloadRecord | None, after: WorkloadRecord, now_ms: int) -> WorkloadRecord:
    """Adjusts a workload's record after a put. A new, changed or resumed schedule counts from now, and a workload that
    is no longer a job or cron loses its runs."""
    if after.spec.type not in RUN_TYPES and after.runs:
        return replace(after, runs=())
    if after.spec.type is not WorkloadType.CRON:
        return after
    if before is None:
        return replace(after, scheduled_until_ms=now_ms)
    if before.spec.type is WorkloadType.CRON and _same_due_times(before.spec, after.spec):
        return after
    decided_ms = before.scheduled_until_ms
    if decided_ms > now_ms + CLOCK_TOLERANCE_MS:
        decided_ms = 0
    return replace(after, scheduled_until_ms=max(now_ms, decided_ms))


def _same_due_times(left: WorkloadSpec, right: WorkloadSpec) -> bool:
    """Returns whether both specs have the same cron, time zone and suspension, or both no schedule."""
    if left.schedule is None or right.schedule is None:
        return left.schedule is right.schedule
    ours, theirs = left.schedule, right.schedule
    return (ours.cron, ours.time_zone, ours.suspend) == (theirs.cron, theirs.time_zone, theirs.suspend)
