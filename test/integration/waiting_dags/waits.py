"""The DAGs of test_dag_waits.py."""

import time
from datetime import timedelta

from airflow.providers.standard.operators.trigger_dagrun import TriggerDagRunOperator
from airflow.providers.standard.sensors.python import PythonSensor
from airflow.providers.standard.sensors.time_delta import WaitSensor
from airflow.providers.standard.triggers.temporal import TimeDeltaTrigger
from airflow.sdk import DAG, BaseOperator, BaseSensorOperator, PokeReturnValue, task
from airflow.sdk.bases.sensor import poke_mode_only
from waiting_triggers import Counting, Polling

POKES = []
SOON = timedelta(seconds=25)


def second_poke(ti):
    seen = ti.xcom_pull(ti.task_id, key="seen", map_indexes=ti.map_index)
    ti.xcom_push("seen", True)
    return PokeReturnValue(bool(seen), "ready")


class Counter(BaseSensorOperator):
    pokes = 0

    def poke(self, context):
        self.pokes += 1
        return self.pokes == 2


@poke_mode_only
class Fixed(BaseSensorOperator):
    def poke(self, context):
        return second_poke(context["ti"])


class Submit(BaseOperator):
    def __init__(self, make, limit=None, **kwargs):
        super().__init__(**kwargs)
        self.make, self.limit = make, limit

    def execute(self, context):
        context["ti"].xcom_push("submitted", 1 + (context["ti"].xcom_pull(self.task_id, key="submitted") or 0))
        self.defer(trigger=self.make(), method_name="done", kwargs={"job": 7}, timeout=self.limit)

    def done(self, context, event, job):
        return job


with DAG("pokes", default_args={"poke_interval": 11}):
    PythonSensor.partial(task_id="mapped", python_callable=second_poke).expand(op_args=[[]])
    task.sensor(second_poke, task_id="decorated")()
    never = {"python_callable": lambda: False}
    PythonSensor(task_id="timeout", timeout=10, retries=2, **never)
    PythonSensor(task_id="soft", timeout=10, soft_fail=True, **never)
    PythonSensor(task_id="execution_timeout", execution_timeout=SOON, poke_interval=600, **never)
    PythonSensor(task_id="rescheduled", mode="reschedule", timeout=10, soft_fail=True, **never)
    PythonSensor(task_id="global", python_callable=lambda: POKES.append(1) or len(POKES) == 2)
    Counter(task_id="attribute")
    Fixed(task_id="fixed")

with DAG("deferrals"):
    Submit(task_id="timer", make=lambda: TimeDeltaTrigger(SOON))
    Submit(task_id="late", make=lambda: TimeDeltaTrigger(timedelta(days=1)), limit=SOON)
    Submit(task_id="polling", make=lambda: Polling(time.time() + 45))
    Submit(task_id="counting", make=lambda: Counting(0))
    TriggerDagRunOperator(task_id="parent", trigger_dag_id="child", wait_for_completion=True, poke_interval=30)

with DAG("child"):
    WaitSensor(task_id="wait", time_to_wait=SOON)
