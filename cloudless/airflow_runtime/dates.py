"""A run in Airflow's terms. Its data interval comes from the DAG's own timetable."""

from __future__ import annotations

from typing import Any

import pendulum
from airflow.sdk.api.datamodels._generated import DagRun

from . import timetables

RUN_TYPES = {
    "schedule": "scheduled",
    "backfill": "backfill",
    "call": "operator_triggered",
    "message": "asset_triggered",
    "dataset": "asset_triggered",
}


def dag_run(dag: Any, run_id: str, run_type: str, time: Any, **fields: Any) -> Any:
    """`time` is the run's due time, or the date that its user gave it."""
    start = end = time = pendulum.instance(time)
    timetable = getattr(dag.timetable, "timetable", dag.timetable)
    if timetables.is_listed(timetable):
        start, end = timetables.interval(dag, timetable, time, scheduled=run_type in ("scheduled", "backfill"))
    elif (
        "DataInterval" in type(timetable).__name__
        or getattr(timetable, "interval", None)
        or hasattr(timetable, "_interval")
    ):
        start, end = timetables.core(timetable).infer_manual_data_interval(run_after=time)
    return DagRun(
        dag_id=dag.dag_id,
        run_id=run_id,
        run_type=run_type,
        run_after=time,
        logical_date=start if run_type in ("scheduled", "backfill") else time,
        data_interval_start=start,
        data_interval_end=end,
        consumed_asset_events=[],
        **{"partition_key": None} | fields,
    )
