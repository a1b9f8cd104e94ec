"""Defines the Grafana dashboard of workflows. Counters are summed over coordinators; each coordinator has every
gauge."""

from typing import Final

from cloudless.testing.generators.panels import Dashboard, Panel, stat
from cloudless.testing.generators.promql import quantiles, rates

_OF: Final = '{namespace=~"$namespace"}'


def _total(metric: str) -> str:
    """Returns a PromQL query that sums a gauge over the selected namespaces, counting each series once."""
    return f"sum(max without (instance) ({metric}{_OF})) or vector(0)"


WORKFLOWS: Final = Dashboard(
    name="workflows",
    title="Workflows",
    variables={"namespace": "cloudless_workflow_runs_finished_total"},
    rows={
        "Summary": [
            stat("Live runs", "max(cloudless_workflow_live_runs)", 80_000),
            stat("Size of live runs", "max(cloudless_workflow_live_bytes)", unit="bytes"),
            stat("Incidents", _total("cloudless_workflow_incidents"), 1),
            stat("Overdue runs", _total("cloudless_workflow_runs_overdue"), 1),
            stat("Stale datasets", _total("cloudless_workflow_datasets_stale"), 1),
            stat("Timer lag", "min(cloudless_workflow_timer_lag_seconds)", 5, 60, unit="s"),
        ],
        "Runs": [
            Panel("Runs started", rates("cloudless_workflow_runs_started_total", "workflow", where=_OF), "ops"),
            Panel("Runs ended", rates("cloudless_workflow_runs_finished_total", "phase", where=_OF), "ops"),
            Panel("Run duration", quantiles("cloudless_workflow_run_duration_seconds", "workflow", where=_OF), "s"),
        ],
        "Steps": [
            Panel("Attempts", rates("cloudless_workflow_attempts_total", "executor", "result"), "ops"),
            Panel("Attempt duration", quantiles("cloudless_workflow_attempt_duration_seconds", "executor"), "s"),
            Panel("Checks", rates("cloudless_workflow_checks_total", "result", where=_OF), "ops"),
            Panel(
                "Waiting tasks",
                {"{{namespace}} {{executor}}": f"max by (namespace, executor) (cloudless_workflow_tasks_waiting{_OF})"},
            ),
            Panel(
                "Longest wait for a worker",
                {"{{namespace}}": f"max by (namespace) (cloudless_workflow_task_queue_age_seconds{_OF})"},
                "s",
            ),
            Panel("Jobs", rates("cloudless_workflow_jobs_total", "result"), "ops"),
        ],
        "Calls and messages": [
            Panel(
                "Built-in worker", rates("cloudless_workflow_builtin_attempts_total", "type", "result"), "ops", width=6
            ),
            Panel("AI tokens", rates("cloudless_workflow_ai_tokens_total", "kind", where=_OF), "ops", width=6),
            Panel("Messages published", rates("cloudless_workflow_messages_total", "outcome"), "ops", width=6),
            Panel("Messages buffered", {"": "max(cloudless_workflow_messages_buffered)"}, width=6),
        ],
    },
)
