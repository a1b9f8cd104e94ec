"""Airflow 2's meanings, each as a task that returns what it sees. Real Airflow 2 runs the same file."""

import importlib
import tempfile
from datetime import datetime

import airflow
from airflow import DAG, configuration
from airflow.decorators import task
from airflow.hooks.base import BaseHook
from airflow.models import Variable
from airflow.operators.bash import BashOperator
from airflow.operators.dummy_operator import DummyOperator
from airflow.operators.python_operator import BranchPythonOperator, PythonOperator, ShortCircuitOperator
from airflow.utils.trigger_rule import TriggerRule

DAYS = ("ds", "next_ds", "prev_ds", "yesterday_ds", "tomorrow_ds_nodash", "ts", "test_mode")
Variable.set("set_at_import", "north")


def push(value, ti, **_):
    ti.xcom_push("rows", value)
    ti.xcom_push(f"only_{ti.task_id}", value)
    return value


def pull(ti, **_):
    return {
        "by key": ti.xcom_pull(key="rows"),
        "by a key of one task": ti.xcom_pull(key="only_z_first"),
        "without arguments": ti.xcom_pull(),
        "absent": [ti.xcom_pull(key="none"), ti.xcom_pull("z_first", key="none", default=7)],
        "of several": list(ti.xcom_pull(task_ids=["a_second", "start", "z_first"], key="rows")),
        "of one instance": list(ti.xcom_pull(task_ids="single")),
        "of any key": ti.xcom_pull(task_ids="z_first", key=None),
    }


def context(execution_date, dag_run, ti, conf, **rest):
    return {
        **{name: str(rest[name]) for name in DAYS[:-1]},
        "has test_mode": DAYS[-1] in rest,
        "dates": [each.isoformat() for each in (execution_date, dag_run.execution_date, ti.execution_date)],
        "interval": [rest[f"data_interval_{end}"].isoformat() for end in ("start", "end")],
        "previous": bool(rest["prev_execution_date_success"]),
        "has events": "triggering_dataset_events" in rest,
        "is external": dag_run.external_trigger,
        "settings": [each.get("core", "default_timezone") for each in (conf, configuration, configuration.conf)],
        "variable": Variable.get("set_at_import"),
        "files": BaseHook.get_connection("fs_default").extra_dejson,
    }


def variables():
    try:
        return Variable.get("absent")
    except KeyError:
        Variable.set("number", 5)
        return [Variable.get("number"), Variable.get("absent", default_var=None), Variable.setdefault("first", "1")]


def database():
    sqlalchemy = importlib.import_module("sqlalchemy")  # the image has it, and the test must install nothing

    with tempfile.TemporaryDirectory() as directory:
        engine = sqlalchemy.create_engine(f"sqlite:///{directory}/shop.db")
        engine.execute("CREATE TABLE t (n int)")
        with engine.connect() as connection:
            connection.execute("SELECT 1")
            connection.execute("INSERT INTO t VALUES (?)", (1,), (2,))
            connection.execute(sqlalchemy.text("INSERT INTO t VALUES (:n)"), n=3)
            connection.execute("SELECT 1")
            transaction = connection.begin()
            connection.execute("INSERT INTO t VALUES (?)", 4)
            transaction.rollback()
        with sqlalchemy.create_engine(engine.url, future=True).connect() as connection:
            connection.execute(sqlalchemy.text("INSERT INTO t VALUES (5)"))
        return [[row[0], row["n"], dict(row)] for row in engine.execute("SELECT n FROM t").fetchall()]


with DAG("meanings_of_2", start_date=datetime(2026, 1, 1), schedule_interval="0 6 1 1 *", catchup=False, concurrency=4):
    start = DummyOperator(task_id="start")
    first, second = (
        PythonOperator(task_id=name, python_callable=push, op_args=[value], provide_context=True)
        for name, value in (("z_first", 1), ("a_second", 2))
    )
    single = task(lambda n: n, task_id="single").expand(n=[9])
    pulling = PythonOperator(task_id="pull", python_callable=pull, trigger_rule="none_failed_or_skipped")
    start >> single >> first >> second >> pulling
    pulling >> PythonOperator(task_id="context", python_callable=context)
    pulling >> PythonOperator(task_id="variables", python_callable=variables)
    shown = "{{ dag_run.run_type }} {{ dag_run.state }} {{ '.' in ti.state | string }}"
    pulling >> BashOperator(task_id="shell", bash_command=f"echo $AIRFLOW_CTX_EXECUTION_DATE {shown}")
    branch = BranchPythonOperator(task_id="branch", python_callable=lambda: "chosen")
    chosen = ShortCircuitOperator(task_id="chosen", python_callable=lambda ti: ti.xcom_pull("branch") != "chosen")
    pulling >> branch >> [chosen, DummyOperator(task_id="other")]
    chosen >> DummyOperator(task_id="cut_off")
    pulling >> PythonOperator(task_id="database", python_callable=database)

with DAG(
    "implicit_of_2",
    "It has no schedule.",
    default_args={"start_date": "2026-01-01", "trigger_rule": TriggerRule.DUMMY},
    catchup=False,
):
    PythonOperator(
        task_id="interval",
        python_callable=lambda *given: list(given),
        op_args=["{{ data_interval_start }}", "{{ data_interval_end }}", airflow.utils.dates.days_ago(1).hour],
    )
