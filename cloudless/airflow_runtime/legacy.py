"""Accepts the modules, arguments and template variables of Airflow 1 and 2 that Airflow 3 has only renamed."""

from __future__ import annotations

import functools
import importlib
import importlib.util
import sys
from datetime import timedelta
from typing import Any

import pendulum
from airflow.sdk import DAG, BaseOperator
from airflow.sdk.definitions.timetables.interval import CronDataIntervalTimetable, DeltaDataIntervalTimetable

_MOVED = {
    "operators.bash_operator": "standard.operators.bash",
    "operators.python_operator": "standard.operators.python",
    "operators.dummy": "standard.operators.empty",
    "operators.dummy_operator": "standard.operators.empty",
    "operators.branch_operator": "standard.operators.branch",
    "operators.dagrun_operator": "standard.operators.trigger_dagrun",
    "operators.latest_only_operator": "standard.operators.latest_only",
    "operators.email_operator": "smtp.operators.smtp",
    "sensors.external_task_sensor": "standard.sensors.external_task",
    "sensors.time_delta_sensor": "standard.sensors.time_delta",
    "sensors.sql": "common.sql.sensors.sql",
    "sensors.http_sensor": "http.sensors.http",
    "hooks.postgres_hook": "postgres.hooks.postgres",
    "hooks.mysql_hook": "mysql.hooks.mysql",
    "hooks.http_hook": "http.hooks.http",
    "operators.hive_operator": "apache.hive.operators.hive",
    "providers.amazon.aws.sensors.s3_key": "amazon.aws.sensors.s3",
    "contrib.sensors.file_sensor": "standard.sensors.filesystem",
    "hooks.S3_hook": "amazon.aws.hooks.s3",
}
_MODULES = {f"airflow.{old}": f"airflow.providers.{new}" for old, new in _MOVED.items()}
_MODULES |= dict.fromkeys(("airflow.hooks.base_hook", "airflow.sensors.base_sensor_operator"), "airflow.sdk")
_DATABASES = {
    module: database
    for database in ("postgres", "mysql", "sqlite")
    for module in (f"airflow.operators.{database}_operator", f"airflow.providers.{database}.operators.{database}")
}
_PACKAGES = {f"airflow.providers.{database}.operators" for database in _DATABASES.values()}
_PACKAGES |= {"airflow.contrib", "airflow.contrib.sensors"}


class _RemovedModules:
    """An import finder and loader. It is the last one, so it sees only modules that do not exist."""

    def find_spec(self, name: str, path: Any = None, target: Any = None) -> Any:
        if name in _MODULES or name in _DATABASES or name in _PACKAGES:
            return importlib.util.spec_from_loader(name, self, is_package=name in _PACKAGES)  # type: ignore[arg-type]
        return None

    def create_module(self, spec: Any) -> None:
        return None

    def exec_module(self, module: Any) -> None:
        if database := _DATABASES.get(module.__name__):
            operator = _sql_operator(database)
            setattr(module, operator.__name__, operator)
        elif module.__name__ in _MODULES:
            new = importlib.import_module(_MODULES[module.__name__])
            module.__getattr__ = lambda name: getattr(new, "EmptyOperator" if name == "DummyOperator" else name)


def _sql_operator(database: str) -> type:
    from airflow.providers.common.sql.operators.sql import SQLExecuteQueryOperator

    importlib.import_module(f"airflow.providers.{database}")
    old = f"{database}_conn_id"

    class Operator(SQLExecuteQueryOperator):  # type: ignore[misc]
        def __init__(self, **kwargs: Any) -> None:
            default = kwargs["default_args"].get(old, f"{database}_default")
            super().__init__(conn_id=kwargs.pop(old, None) or kwargs.pop("conn_id", default), **kwargs)

    Operator.__name__ = f"{database.title().replace('Mysql', 'MySql')}Operator"
    return Operator


def _days_ago(n: int, hour: int = 0, minute: int = 0, second: int = 0, microsecond: int = 0) -> Any:
    return pendulum.now("UTC").at(hour, minute, second, microsecond) - timedelta(days=n)


def install() -> None:
    sys.meta_path.append(_RemovedModules())
    vars(importlib.import_module("airflow.utils.dates"))["days_ago"] = _days_ago
    dag_init, operator_init = DAG.__init__, BaseOperator.__init__

    @functools.wraps(dag_init)
    def init_dag(dag: Any, *args: Any, **kwargs: Any) -> None:
        has_intervals = "schedule_interval" in kwargs
        renamed = {"schedule_interval": "schedule", "timetable": "schedule", "concurrency": "max_active_tasks"}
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
        operator_init(operator, *args, **kwargs)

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
