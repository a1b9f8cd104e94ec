"""Records the metrics of runs, and a span for each attempt. They hold names and numbers, but no value and no message.

The coordinator that commits a change counts it, so sum counters over coordinators. Each has all gauges.
"""

import asyncio
from collections import Counter
from typing import Final

from opentelemetry import trace
from prometheus_client import Gauge

from cloudless.coordinator.workflows.core.records import LiveRun
from cloudless.coordinator.workflows.runs import index, summaries
from cloudless.coordinator.workflows.runs.decoding import graph_of
from cloudless.coordinator.workflows.runs.engine import RunEngine
from cloudless.coordinator.workflows.runs.transaction import PendingRun
from cloudless.observe import tracing
from cloudless.observe.counters import LoopCounter
from cloudless.observe.histograms import LoopHistogram
from cloudless.workflow.engine.model.history import HistoryRecord, Type
from cloudless.workflow.engine.model.run import Origin, Phase
from cloudless.workflow.engine.values import json_values

INTERVAL_S: Final = 5.0  # of the gauges
WORKFLOWS_MAX: Final = 500  # with series of their own; further ones share the labels OTHER
OTHER: Final = ("(other)", "(other)")
_SECONDS: Final = (0.01, 0.05, 0.1, 0.25, 0.5, 1, 2.5, 10, 30, 120, 600, 3600, 21600, 86400)
_WORKFLOW: Final = ("namespace", "workflow")

STARTED = LoopCounter("cloudless_workflow_runs_started_total", "Runs that have started.", _WORKFLOW)
FINISHED = LoopCounter("cloudless_workflow_runs_finished_total", "Runs that have ended.", (*_WORKFLOW, "phase"))
RUN_DURATION = LoopHistogram(
    "cloudless_workflow_run_duration_seconds", "Time from the start of a run to its end.", _WORKFLOW, buckets=_SECONDS
)
ATTEMPTS = LoopCounter("cloudless_workflow_attempts_total", "Attempts that have ended.", ("executor", "result"))
ATTEMPT_DURATION = LoopHistogram(
    "cloudless_workflow_attempt_duration_seconds", "The duration of an attempt.", ("executor",), buckets=_SECONDS
)
CHECKS = LoopCounter("cloudless_workflow_checks_total", "Checks of outputs.", (*_WORKFLOW, "result"))
UNDELIVERED = LoopCounter(
    "cloudless_workflow_undelivered_total", "Notifications and lineage events that were given up.", (*_WORKFLOW, "type")
)
LIVE_RUNS = Gauge("cloudless_workflow_live_runs", "Runs that are queued or running.")
LIVE_BYTES = Gauge("cloudless_workflow_live_bytes", "The size of the live runs.")
TIMER_LAG = Gauge("cloudless_workflow_timer_lag_seconds", "How long the earliest timer has been due.")
INCIDENTS = Gauge("cloudless_workflow_incidents", "Open incidents.", ["namespace"])
TASKS = Gauge(
    "cloudless_workflow_tasks_waiting", "Tasks that wait for a worker or a person.", ["namespace", "executor"]
)
QUEUE_AGE = Gauge(
    "cloudless_workflow_task_queue_age_seconds", "How long the oldest task has waited for a worker.", ["namespace"]
)

tracer = trace.get_tracer("cloudless.workflows")

_ATTEMPT_RESULTS: Final[dict[str, str]] = {
    Type.ATTEMPT_SUCCEEDED: "succeeded",
    Type.ATTEMPT_FAILED: "failed",
    Type.ATTEMPT_LOST: "lost",
}
_RUN_PHASES: Final[dict[str, Phase]] = {
    Type.RUN_SUCCEEDED: Phase.SUCCEEDED,
    Type.RUN_FAILED: Phase.FAILED,
    Type.RUN_CANCELLED: Phase.CANCELLED,
}
_labelled: set[tuple[str, str]] = set()


def _labels(namespace: str, workflow: str) -> tuple[str, str]:
    """Returns a workflow's metric labels, or `OTHER` beyond the limit. A new workflow's series start at zero."""
    if (namespace, workflow) not in _labelled:
        if len(_labelled) >= WORKFLOWS_MAX:
            return OTHER
        _labelled.add((namespace, workflow))
        FINISHED.add(0, namespace, workflow, Phase.FAILED.value)  # so that an alert sees the first failure
        CHECKS.add(0, namespace, workflow, "warned")
        for type_ in ("notify", "lineage"):
            UNDELIVERED.add(0, namespace, workflow, type_)
    return namespace, workflow


def count(pending: PendingRun) -> None:
    """Counts the history records of a committed change in the metrics. It is a hook of `Committer.on_commit`."""
    header, origin = pending.run.header, pending.run.header.origin
    nodes, labels = graph_of(pending.version).nodes, _labels(origin.namespace, origin.workflow)
    for record in pending.history:
        if (result := _ATTEMPT_RESULTS.get(record.type)) is not None:
            work = nodes[record.node].work
            executor, seconds = work.executor.value if work else "", max(0, record.time_ms - record.since_ms) / 1000
            ATTEMPTS.inc(executor, result)
            ATTEMPT_DURATION.series(executor).observe(seconds)
            if tracing.on():
                _span(origin, record, executor, result, seconds)
        elif record.type == Type.RUN_STARTED:
            STARTED.inc(*labels)
        elif record.type in _RUN_PHASES:
            FINISHED.inc(*labels, _RUN_PHASES[record.type].value)
            if header.started_ms:
                RUN_DURATION.series(*labels).observe(max(0, record.time_ms - header.started_ms) / 1000)
        elif record.type == Type.HOOK_FAILED:
            UNDELIVERED.inc(*labels, "notify" if summaries.undelivered_step(record) else "lineage")
        elif record.type == Type.CHECKS_EVALUATED:
            detail = json_values.decode(record.detail)
            for outcome in ("passed", "warned", "failed"):
                CHECKS.add(len(detail[outcome]), *labels, outcome)


def _span(origin: Origin, record: HistoryRecord, executor: str, result: str, seconds: float) -> None:
    """Records a tracing span for a finished attempt, with an error status unless it succeeded."""
    attributes: dict[str, str | int] = {
        "namespace": origin.namespace,
        "workflow": origin.workflow,
        "run": origin.id,
        "step": record.node,
        "attempt": record.attempt,
        "executor": executor,
        "result": result,
    }
    # A run that no call has started is in no trace, so its attempts are sampled one by one.
    parent = origin.traceparent or ("" if origin.cause == "manual" else None)
    with tracing.span(tracer, "workflow.attempt", attributes, parent=parent, took_s=seconds) as span:
        if result != "succeeded":
            span.set_status(trace.StatusCode.ERROR, result)  # a worker chooses the code, which may quote data


class Telemetry:
    def __init__(self, engine: RunEngine) -> None:
        """Registers callbacks for the engine's commits, runs and versions."""
        self._engine = engine
        self._changed = asyncio.Event()
        engine.committer.on_commit.append(count)
        engine.index.on_run.append(lambda *_: self._changed.set())
        engine.index.on_version.append(_labels)

    async def run(self) -> None:
        """Updates the metrics after each change, at most once per interval."""
        while True:
            self._changed.clear()
            await self._engine.index.settle()
            if not self.measure():
                await self._changed.wait()
            await asyncio.sleep(INTERVAL_S)

    def measure(self) -> int:
        """Sets the gauges from a settled index. Returns the number of live runs."""
        engine = self._engine
        state, now_ms = engine.store.snapshot.state, engine.store.now_ms()
        LIVE_RUNS.set(live_runs := len(state.table(LiveRun)))
        LIVE_BYTES.set(state.epoch(LiveRun))
        TIMER_LAG.set(max(0, now_ms - (engine.index.next_timer_ms() or now_ms)) / 1000)
        tasks, ages_ms = Counter[tuple[str, str]](), Counter[str]()
        for bucket in (
            key
            for kind in (index.WORKER, index.BUILTIN, index.BATCH, index.HUMAN)
            for key in engine.index.buckets(kind)
        ):
            members = engine.index.members(bucket)
            tasks[bucket[1], bucket[0]] += len(members)
            namespace, run_id, token = next(iter(members))
            if bucket[0] != index.HUMAN and (live := engine.live(namespace, run_id)) is not None:
                ages_ms[namespace] = max(ages_ms[namespace], now_ms - live[1].tokens[token].attempt_ms)
        for gauge in (INCIDENTS, TASKS, QUEUE_AGE):
            gauge.clear()
        for bucket in engine.index.buckets(index.INCIDENT):
            INCIDENTS.labels(bucket[1]).set(len(engine.index.members(bucket)))
        for labels, number in tasks.items():
            TASKS.labels(*labels).set(number)
        for namespace, age_ms in ages_ms.items():
            QUEUE_AGE.labels(namespace).set(age_ms / 1000)
        return live_runs
