"""Finds problems of workloads."""

from collections.abc import Iterator, Sequence
from typing import Final

from cloudless.api.v1 import spec_pb2
from cloudless.api.v1 import types_pb2 as pb
from cloudless.problems.model import Facts, Problem, Severity
from cloudless.wording import counted, span

STARTING_MS_MAX: Final = 10 * 60_000  # without progress, after which a workload that is not ready is stuck
BLOCKING_MS_MAX: Final = 3_600_000  # after which a run that makes its schedule skip others may be stuck
WARNED_MS: Final = 86_400_000  # for which a missing snapshot is shown, for whoever did not wait for the change
_RUN_TYPES: Final = (spec_pb2.WORKLOAD_TYPE_JOB, spec_pb2.WORKLOAD_TYPE_CRON)


def problems(facts: Facts) -> Iterator[Problem]:
    """Yields each workload's recent snapshot warning, and its problem unless it is stopped or deleting."""
    for workload in facts.workloads or ():
        namespace, name = workload.metadata.namespace, workload.metadata.name
        if workload.warning and not workload.deleting and facts.now_ms - workload.updated_at_ms < WARNED_MS:
            step = (
                f"check its data, and fix the cause before the next change: `cloudlessctl backup status -n {namespace}`"
            )
            yield Problem(Severity.WARNING, "workload", name, "NoSnapshot", workload.warning, step, namespace)
        if not (workload.deleting or workload.stopped_by) and (found := _of_workload(workload, facts.now_ms)):
            severity, reason, cause, step = found
            yield Problem(severity, "workload", name, reason, cause, step.format(f"{name} -n {namespace}"), namespace)


def _of_workload(workload: pb.Workload, now_ms: int) -> tuple[Severity, str, str, str] | None:
    """Returns the severity, reason, cause and next step of the workload's problem, or None. The step has `{}` for its
    name."""
    status, rollout = workload.status, workload.rollout
    has_runs = workload.spec.type in _RUN_TYPES
    cause = status.message or f"{status.ready} of {counted(status.desired, 'replica')} ready"
    describe, logs = "`cloudlessctl describe workload {}` shows details", "`cloudlessctl logs workload/{}`"
    if status.reason == "CrashLoopBackOff":
        return Severity.ERROR, "CrashLoop", cause, f"read its output: {logs}"
    if status.reason:
        return Severity.ERROR, "Unhealthy" if status.reason == "Unhealthy" else "CannotStart", cause, describe
    if status.phase == pb.WORKLOAD_PHASE_FAILED:
        return Severity.ERROR, "Failed", cause, f"read its output: {logs}"
    rolls = not has_runs and rollout.generation == workload.generation
    if rolls and rollout.phase == pb.ROLLOUT_PHASE_FAILED and status.phase != pb.WORKLOAD_PHASE_AVAILABLE:
        return Severity.ERROR, "RolloutFailed", cause, "correct its spec, or run `cloudlessctl rollout undo {}`"
    if status.phase == pb.WORKLOAD_PHASE_PENDING and status.pending:
        return Severity.WARNING, "Pending", cause, describe
    if status.phase == pb.WORKLOAD_PHASE_DEGRADED:
        return Severity.WARNING, "LastRunFailed" if has_runs else "Degraded", cause, describe
    if rolls and rollout.phase == pb.ROLLOUT_PHASE_ROLLED_BACK:
        cause = f"its last update was rolled back: {rollout.message}"
        return Severity.WARNING, "RolledBack", cause, "correct its spec; `cloudlessctl rollout history {}` lists them"
    if status.phase == pb.WORKLOAD_PHASE_PROGRESSING and not has_runs and status.ready < status.desired:
        # After a finished rollout, nothing explains missing replicas. This is also how a coordinator that reports no
        # `reason` shows a crash loop.
        finished = rolls and rollout.phase == pb.ROLLOUT_PHASE_COMPLETE and status.message
        if finished or now_ms - max(workload.updated_at_ms, rollout.progressed_at_ms) > STARTING_MS_MAX:
            return Severity.WARNING if status.ready else Severity.ERROR, "Degraded", cause, describe
    if workload.spec.type == spec_pb2.WORKLOAD_TYPE_CRON and (found := _of_active_cron(workload.runs, now_ms)):
        return Severity.WARNING, *found, describe
    return None


def _of_active_cron(runs: Sequence[pb.JobRun], now_ms: int) -> tuple[str, str] | None:
    """Returns the reason and cause of a cron's skipped or failed runs, which its phase hides while a run is active."""
    active = next((run for run in runs if run.phase == pb.RUN_PHASE_RUNNING), None)
    if active is not None and runs[-1].reason == "Forbidden" and now_ms - active.started_at_ms > BLOCKING_MS_MAX:
        age = span(now_ms - active.started_at_ms)
        return "RunsSkipped", f"scheduled runs are skipped, because run {active.number} is unfinished after {age}"
    ended = [run for run in runs if run.phase in (pb.RUN_PHASE_SUCCEEDED, pb.RUN_PHASE_FAILED)]
    if ended and ended[-1].phase == pb.RUN_PHASE_FAILED:
        return "LastRunFailed", f"run {ended[-1].number}, the last to finish, failed ({ended[-1].reason})"
    return None
