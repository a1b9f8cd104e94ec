"""Turns a node's report on an attempt into an event of its run. Pure. A node is not trusted."""

from typing import Any, Final

from cloudless.coordinator.core.state import State
from cloudless.coordinator.workloads.core.records import retries
from cloudless.coordinator.workloads.core.records.runs import ENDED, ended_by_device
from cloudless.core.model import Replica, ReplicaPhase, ReplicaStatus
from cloudless.core.quick import quick_frozen, replace
from cloudless.core.spec import StepAttempt
from cloudless.errors import FailedPrecondition, InvalidArgument, NotFound
from cloudless.workflow import step_jobs
from cloudless.workflow.engine.model import events
from cloudless.workflow.engine.model.run import Failure
from cloudless.workflow.engine.values import json_values, large

_DETAILS_BYTES_MAX: Final = 16 * 2**10
_RETRY_AFTER_S_MAX: Final = 366 * 86_400
_JOB_FAILED: Final = "JobFailed"


@quick_frozen
class StepResult:
    """Holds a node's report, with the fields of `ReportStepResultRequest`."""

    replica_id: str = ""
    status: ReplicaStatus = ReplicaStatus()
    output: str = ""
    problem: str = ""
    problem_message: str = ""
    files: int = 0
    output_stored: bool = False
    output_items: int = 0


def attempt_on(state: State, node_id: str, replica_id: str) -> tuple[Replica, StepAttempt]:
    """Returns a replica and its attempt. Raises NotFound unless the replica is on this node and runs a step."""
    replica = state.replicas.get(replica_id)
    spec = state.spec_of(replica) if replica is not None and replica.node_id == node_id else None
    if replica is None or spec is None or spec.step is None:
        raise NotFound(f"replica {replica_id[:80]!r} runs no workflow step on this node", reason="StepNotAssigned")
    return replica, spec.step


def require_begun(state: State, replica: Replica) -> None:
    """Raises FailedPrecondition (AttemptNotBegun) for the replica of an early job. Its node asks again until the
    attempt has begun or the job is gone."""
    if retries.is_early(state.workloads.get((replica.namespace, replica.workload))):
        raise FailedPrecondition("the attempt of this job has not begun", reason=step_jobs.NOT_BEGUN)


def event_of(replica: Replica, step: StepAttempt, result: StepResult) -> events.Complete | events.Fail | events.Lose:
    """Returns the event that completes, fails or loses the attempt. Raises InvalidArgument if the replica has not
    ended."""
    status = result.status
    if status.phase not in ENDED:
        raise InvalidArgument("only a replica that has ended has a result", reason="BadReport")
    failed = next(
        (container for container in status.containers if container.exit_code and container.reason == status.reason),
        None,
    )
    facts: dict[str, Any] = {"job": replica.workload, "node": replica.node_id}
    if failed is not None or status.phase is ReplicaPhase.SUCCEEDED:
        facts["exitCode"] = failed.exit_code if failed else 0
    if result.files > 0 and step.bucket:
        facts["files"] = f"s3://{step.bucket}/{step_jobs.files_prefix(step)}"
    info, attempt = json_values.encode(facts), (step.token, step.attempt)
    detail = f": {status.message}" if status.message else ""
    unsaved = ""
    if result.problem == step_jobs.CHECKPOINT_NOT_STORED:
        unsaved, result = f"; its checkpoint was not stored: {result.problem_message}", replace(result, problem="")
    if ended_by_device(status):
        return events.Lose(*attempt, f"node {replica.node_id} stopped it: {status.reason}{detail}{unsaved}", info)
    output, problem = _output(step, result)
    if status.phase is ReplicaPhase.SUCCEEDED and problem is None:
        return events.Complete(*attempt, output, info, host=replica.node_id)
    if status.phase is ReplicaPhase.SUCCEEDED and problem is not None:
        return events.Fail(*attempt, problem, incident=problem.code == step_jobs.OUTPUT_TOO_LARGE, info=info)
    # A program that has outlived its killed child may explain the node's reason in its own terms.
    if (raised := _business_error(output)) is not None and status.reason in ("Error", raised.code):
        info = json_values.encode(facts | _details(output))
        return events.Fail(*attempt, raised, delay_ms=_retry_after_ms(output), payload=output, info=info)
    code = _JOB_FAILED if status.reason in ("", "Error") else status.reason
    exited = f"container {failed.name} exited with status {failed.exit_code}" if failed else "the job failed"
    return events.Fail(
        *attempt,
        Failure(code, (exited if failed and code == _JOB_FAILED else exited + detail) + unsaved),
        info=info,
        host=replica.node_id,
    )


def _output(step: StepAttempt, result: StepResult) -> tuple[str, Failure | None]:
    """Returns the attempt's output as canonical JSON or a reference to it, and the failure if it is unusable."""
    if result.output_stored and step.bucket and result.problem == step_jobs.OUTPUT_TOO_LARGE:
        url, run_uid = f"s3://{step.bucket}/{step_jobs.output_key(step)}", step.key.partition("/")[0]
        return large.Reference(run_uid, max(result.output_items, 0), url=url, bucket=True).text(), None
    if result.problem:
        return json_values.NULL, Failure(result.problem, result.problem_message)
    try:
        return step_jobs.canonical_output(result.output), None
    except InvalidArgument as error:
        return json_values.NULL, Failure(error.reason, error.message)


def _details(output: str) -> dict[str, object]:
    """Returns the `details` of a program's error, to keep with the attempt; empty if they are absent or too large."""
    details = json_values.decode(output)["error"].get("details")
    fits = json_values.size(json_values.encode(details)) <= _DETAILS_BYTES_MAX
    return {"details": details} if fits and details is not None else {}


def _retry_after_ms(output: str) -> int | None:
    """Returns the delay that a sensor's program chose with `retryAfter` (in seconds), or None."""
    seconds = json_values.decode(output)["error"].get("retryAfter")
    return round(min(seconds, _RETRY_AFTER_S_MAX) * 1000) if type(seconds) in (int, float) and seconds > 0 else None


def _business_error(output: str) -> Failure | None:
    """Returns the business error in an output, or None. A program raises one by writing {"error": {"code": ...,
    "message": ...}} and exiting with an error."""
    match json_values.decode(output):
        case {"error": {"code": str(code)} as error} if code:
            message = error.get("message", "")
            return Failure(code, message if isinstance(message, str) else json_values.encode(message), business=True)
    return None
