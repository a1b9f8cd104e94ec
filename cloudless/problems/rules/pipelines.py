"""Finds problems of pipelines: scheduled runs that fail or do not start, stale datasets, and checks that warned."""

from collections.abc import Iterator
from typing import TYPE_CHECKING, Final

from cloudless.problems.model import Facts, Problem, Severity
from cloudless.problems.rules.workloads import BLOCKING_MS_MAX
from cloudless.wording import span

if TYPE_CHECKING:
    from cloudless.api.v1 import trigger_pb2

DELAY_MS_MAX: Final = 60_000


def problems(facts: Facts) -> Iterator[Problem]:
    """Yields warnings about each pipeline's schedule, pool waits, stale datasets and warned checks."""
    for pipeline in facts.pipelines:
        namespace, name = pipeline.namespace, pipeline.workflow
        for reason, cause, step in _of_schedule(pipeline, facts.now_ms):
            yield Problem(Severity.WARNING, "workflow", name, reason, cause, step, namespace)
        for wait in pipeline.pool_waits:
            cause = f"run/{wait.run} has waited {span(facts.now_ms - wait.since_ms)} for a slot of pool {wait.pool}"
            step = f"`cloudlessctl workflow pool {wait.pool} -n {namespace}` shows its use; enlarge it with --slots"
            yield Problem(Severity.WARNING, "workflow", name, "PoolExhausted", cause, step, namespace, wait.pool)
        if pipeline.stale_datasets:
            cause = f"not written within its freshness limit: {', '.join(pipeline.stale_datasets)}"
            step = f"`cloudlessctl lineage -n {namespace}` shows the last writes; run the workflow that writes it"
            yield Problem(Severity.WARNING, "workflow", name, "DatasetStale", cause, step, namespace)
        if pipeline.warned_checks:
            cause = f"a check warned at the last write: {', '.join(pipeline.warned_checks)}"
            step = f"`cloudlessctl lineage DATASET -n {namespace}` shows the run, and the datasets that are affected"
            yield Problem(Severity.WARNING, "workflow", name, "CheckWarned", cause, step, namespace)


def _of_schedule(pipeline: trigger_pb2.Pipeline, now_ms: int) -> Iterator[tuple[str, str, str]]:
    """Yields the reason, cause and next step of each problem of the pipeline's schedule."""
    where = f"-n {pipeline.namespace}"
    if run := pipeline.failed_run:
        how = "triggered" if pipeline.triggered else "scheduled"
        cause = f"its last {how} run, run/{run}, failed: {pipeline.error_code}"
        yield "LastRunFailed", cause, f"`cloudlessctl describe run {run} {where}` shows the cause"
    if (run := pipeline.blocking_run) and (age_ms := now_ms - pipeline.blocking_since_ms) > BLOCKING_MS_MAX:
        cause = f"scheduled runs are skipped, because run/{run} is unfinished after {span(age_ms)}"
        step = f"`cloudlessctl describe run {run} {where}` shows what it waits for; or set schedule.concurrency"
        yield "RunsSkipped", cause, step
    if pipeline.delayed_since_ms and (age_ms := now_ms - pipeline.delayed_since_ms) > DELAY_MS_MAX:
        cause = f"the run that was due {span(age_ms)} ago has not started"
        yield "RunDelayed", cause, f"`cloudlessctl events --type workflow.run_delayed {where}` names the limit"
