"""The run that a task belongs to, and whether other runs let the task start."""

from __future__ import annotations

import time
from datetime import datetime
from typing import Any

from airflow.sdk.api.datamodels._generated import AssetEventDagRunReference

from . import dates, partitions
from .supervisor import Supervisor


def run_of(given: dict[str, Any], dag: Any) -> Any:
    run = given["run"]
    run_type, date = dates.RUN_TYPES.get(run["cause"], "manual"), datetime.fromisoformat(run["time"])
    run_id = run["key"] or f"{run_type}__{date.isoformat()}_{run['id']}"
    state = {"success": "success", "failure": "failed"}.get(given.get("callback", ""), "running")
    conf = given["conf"] if isinstance(given["conf"], dict) and run["cause"] != "message" else {}
    fields = {"conf": conf, "triggering_user_name": run["actor"], "start_date": given["started"], "end_date": None}
    fields |= partitions.of_run(dag, run_type, date, conf)
    return dates.dag_run(dag, run_id, run_type, date, state=state, **fields)


def hold(own: Supervisor, task: Any) -> dict[str, Any] | None:
    """The step's output, if the task must not start yet."""
    if task.depends_on_past or (own.given.get("producers") and own.run.run_type == "asset_triggered"):
        from . import other_runs

        has_begun = own.wait.saved and "past" not in own.wait.saved
        if task.depends_on_past and not has_begun and not other_runs.past_allows(own):
            own.wait.leave(own.wait.next_look(0), past=True)
            return own.wait.output("depends_on_past: the task has not succeeded in the previous run")
        if not has_begun:
            own.wait.started = time.time()
        own.run.consumed_asset_events = [
            AssetEventDagRunReference(**each) for each in other_runs.triggering_events(own)
        ]
    return None
