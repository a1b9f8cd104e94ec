"""Interprets a workload message's status: whether it is available, complete or failed."""

from __future__ import annotations

from typing import Any

from cloudless.api.v1 import spec_pb2, types_pb2
from cloudless.core.syntax.labels import APP
from cloudless.errors import CloudlessError, FailedPrecondition


def has_runs(workload: types_pb2.Workload) -> bool:
    """Returns whether the workload is of type job or cron."""
    return workload.spec.type in (spec_pb2.WORKLOAD_TYPE_JOB, spec_pb2.WORKLOAD_TYPE_CRON)


def can_complete(workload: types_pb2.Workload) -> bool:
    """Returns whether the workload is a job or cron, or keeps its finished replicas."""
    return has_runs(workload) or workload.spec.restart_policy.keep_finished


def newest_run(workload: types_pb2.Workload) -> Any | None:
    """Returns the newest run that was not skipped."""
    return next((run for run in reversed(workload.runs) if run.phase != types_pb2.RUN_PHASE_SKIPPED), None)


def is_sleeping(workload: types_pb2.Workload) -> bool:
    return bool(workload.status.phase == types_pb2.WORKLOAD_PHASE_SLEEPING)


def is_stopped(workload: types_pb2.Workload) -> bool:
    """Returns whether the workload is stopped for a reason that no connection lifts."""
    return any(reason != "sleep" for reason in workload.stopped_by)


def is_available(workload: types_pb2.Workload) -> bool:
    """Returns whether exactly the desired replicas exist, all ready and of the current generation. A job is available
    when its run has succeeded, and a cron or a sleeping workload always.

    This relies on the coordinator's phase: the counts mix generations, so they could take a ready old replica for a
    new one.
    """
    if workload.deleting or workload.stopped_by:
        return is_sleeping(workload)
    if workload.spec.type == spec_pb2.WORKLOAD_TYPE_CRON:
        return True
    surplus = not has_runs(workload) and workload.status.ready > workload.status.desired
    return workload.status.phase == types_pb2.WORKLOAD_PHASE_AVAILABLE and not surplus


def is_complete(workload: types_pb2.Workload) -> bool:
    """Returns whether a job's or cron's newest run succeeded and none is active, or every replica exited with 0."""
    if not has_runs(workload):
        return 0 < workload.status.desired <= workload.status.completed and is_available(workload)
    run = newest_run(workload)
    return run is not None and run.phase == types_pb2.RUN_PHASE_SUCCEEDED and _is_settled(workload)


def _is_settled(workload: types_pb2.Workload) -> bool:
    """Returns whether no run of the latest generation is active or pending."""
    return workload.status.phase not in (
        types_pb2.WORKLOAD_PHASE_PENDING,
        types_pb2.WORKLOAD_PHASE_PROGRESSING,
        types_pb2.WORKLOAD_PHASE_TERMINATING,
    )


def failure(workload: types_pb2.Workload, *, since_generation: int = 0, of_runs: bool = False) -> CloudlessError | None:
    """Returns the error that ends a wait for the workload, or None if the wait can continue.

    `since_generation` is the generation when the wait began, so that a later automatic rollback counts as a failure.
    With `of_runs`, so does a failed run of a cron.
    """
    name = workload.metadata.name
    if "user" in workload.stopped_by:  # other stops end without a user
        remedy = "start it with `cloudlessctl compose start`, or with the API's StartWorkloads"
        return FailedPrecondition(f"workload/{name} is stopped", reason="WorkloadStopped", remedy=remedy)
    if has_runs(workload):
        run = newest_run(workload)
        counts = of_runs or workload.spec.type == spec_pb2.WORKLOAD_TYPE_JOB
        if run is not None and counts and run.phase == types_pb2.RUN_PHASE_FAILED and _is_settled(workload):
            return FailedPrecondition(
                f"workload/{name} failed: {workload.status.message or f'run {run.number} failed'}",
                reason="RunFailed",
                remedy=f"`cloudlessctl logs workload/{name}` shows its output; `cloudlessctl run {name}` tries it "
                "again",
            )
        return None
    if workload.status.failed and not workload.deleting:
        return FailedPrecondition(
            f"workload/{name} failed: {workload.status.message}",
            reason="RunFailed",
            remedy=f"`cloudlessctl logs workload/{name}` shows its output; `cloudlessctl rollout restart {name}` runs "
            "it again",
        )
    return _rollout_failure(workload, since_generation)


def _rollout_failure(workload: types_pb2.Workload, since_generation: int) -> CloudlessError | None:
    name, progress = workload.metadata.name, workload.rollout
    if progress.generation != workload.generation:
        return None  # the status is still that of an earlier generation
    why = f": {progress.message}" if progress.message else ""
    if progress.phase == types_pb2.ROLLOUT_PHASE_FAILED:
        app = workload.metadata.labels.get(APP)
        return FailedPrecondition(
            f"the rollout of workload/{name} failed{why}",
            reason="RolloutFailed",
            remedy=f"`cloudlessctl describe workload {name}` shows details; "
            f"`cloudlessctl rollout undo {name}` rolls it back"
            + (f", and `cloudlessctl app rollback {app}` the app's ports and routes too" if app else ""),
        )
    in_progress = progress.stable_generation != progress.generation
    later = bool(since_generation) and workload.generation > since_generation
    if progress.phase == types_pb2.ROLLOUT_PHASE_ROLLED_BACK and (in_progress or later):
        return FailedPrecondition(
            f"workload/{name} was rolled back{why}",
            reason="RolledBack",
            remedy=f"`cloudlessctl rollout history {name}` lists its generations",
        )
    return None
