"""DAGs whose tasks depend on dates and on other runs. They run under Airflow and on a fabric."""

from datetime import timedelta

import pendulum
from airflow.providers.standard.operators.empty import EmptyOperator
from airflow.providers.standard.operators.trigger_dagrun import TriggerDagRunOperator
from airflow.providers.standard.sensors.external_task import ExternalTaskSensor
from airflow.sdk import DAG, task
from airflow.sdk.definitions.timetables.interval import CronDataIntervalTimetable, DeltaDataIntervalTimetable
from airflow.sdk.definitions.timetables.trigger import MultipleCronTriggerTimetable

DAY = pendulum.datetime(2025, 3, 10, tz="UTC")
HOUR = timedelta(hours=1)


@task
def dates(ds, logical_date, data_interval_start, data_interval_end, run_id, dag_run):
    times = (logical_date, data_interval_start, data_interval_end)
    return [ds, run_id, dag_run.run_type.value, *(each.timestamp() for each in times)]


@task
def fails_on(day, ds):
    if ds == day:
        raise ValueError(ds)


def days(dag_id, count, schedule=None, **more):
    schedule = schedule or CronDataIntervalTimetable("@daily", timezone="UTC")
    return DAG(dag_id, schedule=schedule, start_date=DAY, end_date=DAY.add(days=count - 1), catchup=True, **more)


def sensor(task_id, **more):
    return ExternalTaskSensor(
        task_id=task_id, external_dag_id="dated_hours", poke_interval=10, timeout=900, mode="reschedule", **more
    )


with DAG(
    "dated_hours", schedule=DeltaDataIntervalTimetable(HOUR), start_date=DAY, end_date=DAY + 2 * HOUR, catchup=True
):
    EmptyOperator(task_id="load")

with days("dated_sensors", 1):
    sensor("same", external_task_id="load")
    sensor("delta", execution_delta=-HOUR)
    sensor("each", external_task_id="load", execution_date_fn=lambda date: [date + at * HOUR for at in range(3)])

with DAG(
    "dated_berlin",
    schedule=CronDataIntervalTimetable("30 2 * * *", timezone="Europe/Berlin"),
    start_date=pendulum.datetime(2025, 3, 29),
    end_date=pendulum.datetime(2025, 3, 30),
    catchup=True,
):
    dates()

with days("dated_listed", 2, MultipleCronTriggerTimetable("0 6 * * *", "0 7 1 1 *", timezone="UTC", interval=HOUR)):
    dates()

with days("dated_past", 3):
    fails_on.override(depends_on_past=True)("2025-03-11")

with days("dated_downstream", 2):
    EmptyOperator(task_id="first", wait_for_downstream=True) >> fails_on("2025-03-10")

with days("dated_late_task", 2):
    EmptyOperator(task_id="old")
    dates.override(depends_on_past=True, start_date=DAY.add(days=1))()

with days("dated_refill", 1):
    fails_on.override(depends_on_past=True)("2025-03-10")

with days("dated_failures", 4, max_active_runs=1, max_consecutive_failed_dag_runs=1):
    fails_on("2025-03-10")

with days("dated_fail_fast", 1, fail_fast=True):
    fails_on("2025-03-10") >> EmptyOperator(task_id="after")

with DAG("dated_child", schedule=CronDataIntervalTimetable("@daily", timezone="UTC"), start_date=DAY, end_date=DAY):
    dates()

with days("dated_parent", 1):
    TriggerDagRunOperator(task_id="start", trigger_dag_id="dated_child", logical_date="{{ logical_date }}")
