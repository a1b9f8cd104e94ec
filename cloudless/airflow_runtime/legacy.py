"""Accepts the arguments and template variables of Airflow 1 and 2 that Airflow 3 has only renamed."""

from __future__ import annotations

import functools
from typing import Any

import pendulum
from airflow.sdk import DAG, BaseOperator
from airflow.sdk.definitions.timetables.interval import CronDataIntervalTimetable, DeltaDataIntervalTimetable

from . import old_names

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


def context_of(run: Any) -> dict[str, Any]:
    date, end = pendulum.instance(run.logical_date), pendulum.instance(run.data_interval_end)
    found: dict[str, Any] = {"execution_date": date, "next_execution_date": end}
    for name, day in (("next", end), ("yesterday", date.subtract(days=1)), ("tomorrow", date.add(days=1))):
        found |= {f"{name}_ds": day.strftime("%Y-%m-%d"), f"{name}_ds_nodash": day.strftime("%Y%m%d")}
    return found
