"""The DAGs of test_dag_schedules.py."""

from datetime import timedelta

import pendulum
from airflow import sdk
from airflow.providers.standard.operators.empty import EmptyOperator
from airflow.providers.standard.operators.hitl import HITLBranchOperator
from airflow.providers.standard.operators.trigger_dagrun import TriggerDagRunOperator
from airflow.sdk import DAG, task
from airflow.timetables.base import DagRunInfo, DataInterval, Timetable

SALES = sdk.Asset("s3://lake/sales")
MAY = {"start_date": pendulum.datetime(2025, 5, 1), "end_date": pendulum.datetime(2025, 5, 1, 23), "catchup": True}

with DAG("sales", schedule=sdk.CronPartitionTimetable("0 3 * * *", timezone="Asia/Tokyo", run_offset=-1), **MAY):
    EmptyOperator(task_id="load", outlets=[SALES])

with DAG(
    "month", schedule=sdk.PartitionedAssetTimetable(assets=SALES, default_partition_mapper=sdk.StartOfMonthMapper())
):

    @task
    def total(dag_run, triggering_asset_events):
        sources = [each.partition_key for each in triggering_asset_events[SALES]]
        return [dag_run.partition_key, dag_run.partition_date.isoformat(), sources, dag_run.conf]

    total()


class TenDaysLate(Timetable):
    def infer_manual_data_interval(self, run_after):
        return DataInterval.exact(run_after)

    def next_dagrun_info(self, *, last_automated_data_interval, restriction):
        start = last_automated_data_interval.end if last_automated_data_interval else restriction.earliest
        if restriction.latest and start > restriction.latest:
            return None
        return DagRunInfo.interval(start, start.add(days=1))._replace(run_after=start.add(days=10))


with DAG("late", schedule=TenDaysLate(), **MAY):

    @task
    def fail(ti, ds):
        ti.xcom_push("day", ds)
        raise ValueError("no data")

    @task(trigger_rule="all_done")
    def report(ti):
        return ti.xcom_pull("fail", key="day")

    fail() >> report()


def remember(context):
    summary = context["task"].hitl_summary
    context["ti"].xcom_push("answer", [summary["params_input"], summary["responded_by_user"]["name"]])


with DAG("review"):
    route = HITLBranchOperator(
        task_id="route",
        subject="Ship {{ run_id }}?",
        options=["ship", "hold"],
        params={"boxes": sdk.Param(1, type="integer")},
        on_success_callback=remember,
        response_timeout=timedelta(days=1),
    )
    route >> [
        EmptyOperator(task_id="ship"),
        TriggerDagRunOperator(task_id="hold", trigger_dag_id="late", execution_date="{{ ds }}"),
    ]

launch = DAG("launch", schedule=sdk.EventsTimetable([pendulum.datetime(2099, 2, 3)]))
