"""Accepts the arguments and template variables of Airflow 1 and 2 that Airflow 3 has only renamed."""

from __future__ import annotations

import functools
from typing import Any

import pendulum
from airflow.sdk import DAG, BaseOperator
from airflow.sdk.definitions.timetables.interval import CronDataIntervalTimetable, DeltaDataIntervalTimetable
from lazy_object_proxy import Proxy

from . import old_names, timetables

_OF_TASKS = {"task_concurrency": "max_active_tis_per_dag", "xcom_push": "do_xcom_push"}


def install() -> None:
    old_names.install()
    dag_init, operator_init = DAG.__init__, BaseOperator.__init__

    @functools.wraps(dag_init)
    def init_dag(dag: Any, *args: Any, **kwargs: Any) -> None:
        has_intervals = "schedule_interval" in kwargs
        renamed = {"schedule_interval": "schedule", "timetable": "schedule", "concurrency": "max_active_tasks"}
        renamed["fail_stop"] = "fail_fast"
        kept = {
            renamed.get(key, key): each for key, each in kwargs.items() if key not in ("default_view", "orientation")
        }
        dag_init(dag, *args, **kept)
        # The logical date was the start of the interval that has just ended.
        if has_intervals and hasattr(dag.timetable, "expression"):
            dag.timetable = CronDataIntervalTimetable(dag.timetable.expression, dag.timetable.timezone)
        elif has_intervals and hasattr(dag.timetable, "delta"):
            dag.timetable = DeltaDataIntervalTimetable(dag.timetable.delta)

    @functools.wraps(operator_init)
    def init_operator(operator: Any, *args: Any, provide_context: bool = True, **kwargs: Any) -> None:
        operator_init(operator, *args, **{_OF_TASKS.get(key, key): each for key, each in kwargs.items()})

    def create_operator(cls: Any, *args: Any, **kwargs: Any) -> Any:
        if "execution_date" in kwargs and cls.__name__ in ("TriggerDagRunOperator", "ExternalTaskMarker"):
            kwargs |= {"logical_date": date} if (date := kwargs.pop("execution_date")) else {}
        return type.__call__(cls, *args, **kwargs)

    type(BaseOperator).__call__ = create_operator
    DAG.__init__, BaseOperator.__init__ = init_dag, init_operator


def context_of(run: Any, dag: Any) -> dict[str, Any]:
    """A run that was triggered has no neighbours in the schedule, so Airflow 2 gave it its own date for them."""
    date, is_scheduled = pendulum.instance(run.logical_date), run.run_type in ("scheduled", "backfill")
    following = pendulum.instance(run.data_interval_end) if is_scheduled else date

    @functools.cache
    def previous() -> Any:
        """Only on request, because the timetable's class is slow to import."""
        if not is_scheduled:
            return date
        before = getattr(timetables.core(timetables.timed(dag)), "_get_prev", None)
        return before and before(date)

    found: dict[str, Any] = {"execution_date": date, "next_execution_date": following}
    found["prev_execution_date"] = Proxy(previous)
    for suffix, form in (("ds", "%Y-%m-%d"), ("ds_nodash", "%Y%m%d")):
        days = {"next": following, "yesterday": date.subtract(days=1), "tomorrow": date.add(days=1)}
        found |= {f"{name}_{suffix}": day.strftime(form) for name, day in days.items()}
        found[f"prev_{suffix}"] = Proxy(lambda form=form: previous() and previous().strftime(form))
    return found
