"""The DAGs of test_dag_files.py. Each task that runs is a container, so each covers several features."""

from datetime import timedelta

from airflow.operators.dummy import DummyOperator
from airflow.providers.standard.operators.bash import BashOperator
from airflow.sdk import DAG, Asset, Connection, Param, TaskGroup, Variable, task

TOTALS = Asset("s3://lake/totals")

with DAG("Daily_Orders", schedule="0 3 29 2 *", params={"factor": Param(2, type="integer")}, tags=["sales"]):

    @task(retries=1, retry_delay=timedelta(0))
    def extract(ti):
        if ti.try_number == 1:
            raise ConnectionError("the shop is busy")
        ti.xcom_push("source", f"{Variable.get('region')} {Connection.get('shop').host}")
        return [1, 2]

    @task
    def scale(amount, params):
        return amount * params["factor"]

    @task.branch
    def choose(amounts):
        return "report.large" if sum(amounts) == 30 else "report.small"

    with TaskGroup("report") as report:
        command = "echo {{ ds }} {{ ti.xcom_pull('extract', key='source') }}"
        BashOperator(task_id="large", bash_command=command, outlets=[TOTALS])
        BashOperator(task_id="small", bash_command="false")

    done = DummyOperator(task_id="done", trigger_rule="none_failed_min_one_success")
    choose(scale.expand(amount=extract())) >> report >> done


def remember(context):
    Variable.set("failed_task", context["ti"].task_id)


with DAG("audit", schedule=[TOTALS], on_failure_callback=remember):

    @task.sensor(mode="reschedule", poke_interval=1, on_failure_callback=lambda c: print("told of", c["exception"]))
    def check(triggering_asset_events):
        if Variable.get("poked", None):
            raise ValueError(f"totals of {triggering_asset_events[TOTALS][0].source_task_id}")
        Variable.set("poked", "yes")
        return False

    check() >> DummyOperator(task_id="clean").as_teardown()
