"""Computes the dates of a run in Airflow's terms."""

from __future__ import annotations

from typing import Any

import pendulum
from airflow.sdk.api.datamodels._generated import DagRun

from . import timetables

RUN_TYPES = {
    "schedule": "scheduled",
    "backfill": "backfill",
    "call": "operator_triggered",
    "task": "operator_triggered",
    "message": "asset_triggered",
    "dataset": "asset_triggered",
}


def dag_run(dag: Any, run_id: str, run_type: str, time: Any, stored: tuple[Any, ...], **fields: Any) -> Any:
    """Returns Airflow's DagRun with its logical date and data interval. `time` is the run's due time, or the date that
    its user gave it. `stored` is its logical date and the ends of its interval; it is empty for a run without a date,
    and for one that release 0.2 has started."""
    time, timetable, scheduled = pendulum.instance(time), timetables.timed(dag), run_type in ("scheduled", "backfill")
    if stored and timetables.is_implicit(dag):
        logical = pendulum.instance(stored[0])
        start, end = logical.subtract(days=1), logical
    elif stored and (scheduled or not timetables.is_listed(timetable)):
        logical, start, end = map(pendulum.instance, stored)
    else:
        start, end = _interval(dag, timetable, time, scheduled=scheduled)
        logical = start if scheduled else time
    return DagRun(
        dag_id=dag.dag_id,
        run_id=run_id,
        run_type=run_type,
        run_after=time,
        logical_date=logical,
        data_interval_start=start,
        data_interval_end=end,
        consumed_asset_events=[],
        **{"partition_key": None} | fields,
    )


def _interval(dag: Any, timetable: Any, time: Any, *, scheduled: bool) -> Any:
    """Returns the data interval of a run at `time`, which is empty if the timetable has no window."""
    if timetables.is_listed(timetable):
        return timetables.interval(dag, timetable, time, scheduled=scheduled)
    has_window = getattr(timetable, "interval", None) or hasattr(timetable, "_interval")
    if "DataInterval" in type(timetable).__name__ or has_window:
        return timetables.core(timetable).infer_manual_data_interval(run_after=time)
    return time, time
