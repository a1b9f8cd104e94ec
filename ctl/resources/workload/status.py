"""Describes a workload's status."""

from typing import TYPE_CHECKING, Any, Final

from cloudless.client._workload_status import can_complete as can_complete
from cloudless.client._workload_status import failure as failure
from cloudless.client._workload_status import has_runs as has_runs
from cloudless.client._workload_status import is_available as is_available
from cloudless.client._workload_status import is_complete as is_complete
from cloudless.client._workload_status import is_stopped
from cloudless.client._workload_status import newest_run as newest_run
from cloudless.ctl.output.formats import field_word

if TYPE_CHECKING:
    from cloudless.api.v1 import types_pb2
    from cloudless.problems.model import Problem

RUN_TYPES: Final = ("job", "cron")


def pending_command(workload: types_pb2.Workload) -> str:
    """Returns the `cloudlessctl` command that the rollout is waiting for; empty if there is none."""
    name, progress = workload.metadata.name, workload.rollout
    if progress.generation != workload.generation or has_runs(workload):
        return ""
    if progress.paused:
        return f"cloudlessctl rollout resume {name}"
    return f"cloudlessctl rollout promote {name}" if field_word(progress, "phase") == "AwaitingPromotion" else ""


def problem(workload: Any, now_ms: int) -> Problem | None:
    """Returns the first problem that the problem rules find in the workload, or None."""
    from cloudless.problems.find import find_problems  # its rules load the messages of every kind
    from cloudless.problems.model import Facts

    return next(iter(find_problems(Facts(now_ms, workloads=[workload]))), None)


def rollout_phase(workload: types_pb2.Workload) -> str:
    """Returns the rollout's phase, but `Degraded` instead of complete or progressing while a replica keeps failing."""
    phase = field_word(workload.rollout, "phase")
    return "Degraded" if workload.status.reason and phase in ("Complete", "Progressing") else phase


def status(workload: types_pb2.Workload) -> str:
    """Returns the workload's phase in a word or a few, adapted for jobs and crons."""
    phase = field_word(workload.status, "phase")
    kind = field_word(workload.spec, "type")
    if is_stopped(workload) and not workload.deleting:
        return "Stopped" if phase == "Stopped" else "Stopping"
    if kind not in RUN_TYPES:
        if phase == "Failed" and workload.status.exit_code:
            return f"Failed (exit code {workload.status.exit_code})"
        return "Completed" if is_complete(workload) else phase
    if workload.status.reason:
        return "Degraded"
    if phase == "Progressing":
        return "Running"
    if kind == "cron" and phase in ("Available", "Degraded"):
        where = "Suspended" if workload.spec.schedule.suspend else "Scheduled"
        return where if phase == "Available" else f"{where},LastFailed"
    return "Complete" if phase == "Available" else phase


def ready(workload: types_pb2.Workload) -> str:
    """Formats ready and desired replicas, as in `2/3`; for a job or cron, the newest run's successes and required
    completions."""
    if not has_runs(workload):
        return f"{workload.status.ready}/{workload.status.desired}"
    run = newest_run(workload)
    wanted = max(1, workload.spec.completion.completions)
    return "-" if run is None else f"{run.succeeded}/{wanted}"
