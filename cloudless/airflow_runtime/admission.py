"""Builds the run that a task belongs to, and decides whether other runs let the task start."""

from __future__ import annotations

import time
from datetime import datetime
from typing import Any

import structlog
from airflow.sdk.api.datamodels._generated import AssetEventDagRunReference

from . import dates, partitions
from .task_api.supervisor import Supervisor

_RUNS_SEARCHED = 20  # for an earlier instance of a task


def run_of(given: dict[str, Any], dag: Any) -> Any:
    """Returns Airflow's DagRun for the step's input."""
    run = given["run"]
    run_type, date = dates.RUN_TYPES.get(run["cause"], "manual"), datetime.fromisoformat(run["time"])
    run_id = run["key"] or f"{run_type}__{date.isoformat()}_{run['id']}"
    state = {"success": "success", "failure": "failed"}.get(given.get("callback", ""), "running")
    conf = given["conf"] if isinstance(given["conf"], dict) and run["cause"] != "message" else {}
    fields = {"conf": conf, "triggering_user_name": run["actor"], "start_date": given["started"], "end_date": None}
    fields |= partitions.of_run(dag, run_type, date, conf)
    names = ("logicalDate", "intervalStart", "intervalEnd") if "logicalDate" in run else ()
    stored = tuple(datetime.fromisoformat(run[name]) for name in names)
    return dates.dag_run(dag, run_id, run_type, date, stored, state=state, **fields)


def hold(own: Supervisor, task: Any) -> dict[str, Any] | None:
    """Returns the step's output if `depends_on_past` holds the task. Otherwise loads its triggering asset events, if
    any."""
    depends = task.depends_on_past or task.wait_for_downstream
    if depends or (own.given.get("producers") and own.run.run_type == "asset_triggered"):
        from .task_api import other_runs

        has_begun = own.wait.saved and "past" not in own.wait.saved
        if depends and not has_begun and (obstacle := _past_obstacle(own, task)):
            structlog.get_logger(logger_name="task").info(f"depends_on_past: {obstacle}")
            own.wait.leave(own.wait.next_look(0), past=True)
            return own.wait.output(f"depends_on_past: {obstacle}")
        if not has_begun:
            own.wait.started = time.time()
        own.triggers = other_runs.triggering_events(own)
        own.run.consumed_asset_events = [AssetEventDagRunReference(**other_runs.shown(event)) for event in own.triggers]
    return None


def _past_obstacle(own: Supervisor, task: Any) -> str:
    """Returns why `depends_on_past` holds the task, by the rules of Airflow's PrevDagrunDep. Empty if it may start."""
    from . import fabric
    from .task_api import other_runs

    run, catchup = own.run, own.dag.catchup
    if run.run_type == "backfill" and fabric.milliseconds(run.run_after) in other_runs.dag_of(run).backfill_starts_ms:
        return ""
    types = ("scheduled", "backfill", "operator_triggered", "asset_triggered") if catchup else ()
    if not (before := other_runs.earlier(own, ("run_type", "eq", types))):
        return ""
    last = before[0]
    if catchup and task.start_date and 0 < last.logical_date_ms < fabric.milliseconds(task.start_date):
        return ""
    instances = fabric.instances(last)
    if not any(ti.task_id == task.task_id for ti in instances):
        older = (fabric.instances(past) for past in other_runs.earlier(own, limit=_RUNS_SEARCHED))
        if task.ignore_first_depends_on_past and all(ti.task_id != task.task_id for tis in older for ti in tis):
            return ""
        return f"the run {last.run_id} does not have this task; for a new task, set ignore_first_depends_on_past"
    awaited = {task.task_id, *(task.downstream_task_ids if task.wait_for_downstream else ())}
    pending = (ti for ti in instances if ti.task_id in awaited and ti.state not in ("success", "skipped"))
    return next((f"{ti.task_id} has not succeeded in the run {last.run_id}" for ti in pending), "")
