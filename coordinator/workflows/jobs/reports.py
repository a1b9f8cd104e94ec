"""Applies the reports of nodes about the attempts that they ran."""

import dataclasses
from collections.abc import Sequence
from typing import Final

from prometheus_client import Counter

from cloudless.coordinator.core.state import State
from cloudless.coordinator.workflows.jobs import bucket
from cloudless.coordinator.workflows.jobs.results import StepResult, attempt_on, event_of, require_begun
from cloudless.coordinator.workflows.jobs.state import RecordStepLogs, StepLog
from cloudless.coordinator.workflows.runs.engine import RunEngine
from cloudless.coordinator.workloads.core.records import retries
from cloudless.core.quick import replace
from cloudless.errors import FailedPrecondition, InvalidArgument, NotFound
from cloudless.observe.replica_text import masked_status
from cloudless.workflow import step_jobs
from cloudless.workflow.engine.model import events
from cloudless.workflow.engine.model.run import Failure

JOBS = Counter("cloudless_workflow_jobs_total", "Attempts of job steps that have ended, by result.", ["result"])
_RESULTS: Final = {events.Complete: "succeeded", events.Fail: "failed", events.Lose: "lost"}
_ENDED: Final = ("RunNotLive", "TaskNotFound", "AttemptEnded")


async def report(engine: RunEngine, node_id: str, result: StepResult) -> None:
    """Ends an attempt with the result that its node reports. It may be repeated. Raises NotFound (StepNotAssigned) once
    the job is gone."""
    replica, step = attempt_on(engine.store.snapshot.state, node_id, result.replica_id)
    require_begun(engine.store.snapshot.state, replica)
    spec = engine.store.snapshot.state.spec_of(replica)
    result = replace(result, status=masked_status(replica.id, spec, result.status))
    event = event_of(replica, step, result)
    missing = bucket.absence(engine.store.snapshot.state, replica.namespace, step.bucket)
    if missing and isinstance(event, events.Fail) and event.failure.code == "OutputNotStored":
        failure = Failure(event.failure.code, f"{missing.message}; {missing.remedy}")
        event = dataclasses.replace(event, failure=failure, retries=0)  # a retry would repeat the work in vain
    await end_attempt(engine, replica.namespace, step.run, event)


async def end_attempt(engine: RunEngine, namespace: str, run_id: int, event: events.Event) -> None:
    """Sends the event that ends an attempt, and counts its result. Does nothing if the attempt has already ended."""
    try:
        await engine.send(namespace, run_id, event)
    except (NotFound, FailedPrecondition) as error:
        if error.reason not in _ENDED:
            raise
    else:
        JOBS.labels(_RESULTS[type(event)]).inc()


def logs_entry(state: State, node_id: str, replica_id: str, logs: Sequence[StepLog]) -> RecordStepLogs:
    """Validates a node's log tails, and returns the command that stores them. Raises NotFound (StepNotAssigned) or
    InvalidArgument."""
    replica, step = attempt_on(state, node_id, replica_id)
    if retries.is_early(state.workloads.get((replica.namespace, replica.workload))):  # another step may get its token
        raise NotFound("the attempt of this job has never begun", reason="StepNotAssigned")
    spec = state.spec_of(replica)
    assert spec is not None
    if [log.container for log in logs] != step_jobs.logged_containers(spec):
        raise InvalidArgument("the logs are not those of the replica's containers", reason="BadReport")
    if any(len(log.tail) > step_jobs.tail_bytes(len(logs)) or log.omitted_bytes < 0 for log in logs):
        raise InvalidArgument("the end of a log is longer than the limit", reason="BadReport")

    def located(log: StepLog) -> StepLog:
        """Returns the log with its URL computed here, since the node's is not trusted."""
        stored = log.url and step.bucket
        return replace(log, url=f"s3://{step.bucket}/{step_jobs.log_key(step, log.container)}" if stored else "")

    return RecordStepLogs(step.run, step.token, step.attempt, node_id, replica_id, tuple(map(located, logs)))
