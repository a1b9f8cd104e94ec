import os
import signal
import sqlite3
import time
from datetime import timedelta
from pathlib import Path

from airflow.providers.standard.operators.bash import BashOperator
from airflow.providers.standard.operators.empty import EmptyOperator
from airflow.sdk import DAG, Asset, Connection, task

DATA = Path("/opt/airflow/data")


def places():
    home = os.environ["AIRFLOW_HOME"]
    names = ("/tmp/a", "/var/tmp/b", f"{DATA}/c", f"{home}/d", "~/e", "f", "/usr/local/airflow/g")
    return [*(Path(name).expanduser() for name in names), Path(__file__).resolve().with_name("i")]


with DAG("files"):

    @task
    def write():
        for path in places():
            path.write_text(path.name)

    @task
    def part(number):
        Path(f"/tmp/part-{number}").write_text(str(number))

    @task
    def read():
        with sqlite3.connect(DATA / "runs.db") as database:
            database.execute("CREATE TABLE IF NOT EXISTS runs (one)")
            database.execute("INSERT INTO runs VALUES (1)")
            (runs,) = database.execute("SELECT count(*) FROM runs").fetchone()
        found = [*filter(Path.exists, places()), *sorted(Path("/tmp").glob("part-*")), DATA / "seed.txt"]
        return ["".join(path.read_text().strip() for path in found), runs]

    shell = BashOperator(task_id="shell", bash_command="echo 9 > /tmp/part-9")
    [write(), part.expand(number=[1, 2]), shell] >> EmptyOperator(task_id="join") >> read()


with DAG("large"):

    @task
    def make():
        return ["x" * 358_000, "y" * 30_000_000]

    @task
    def cut(text):
        return text[:358_000]

    @task
    def measure(texts):
        return [[text[0], len(text)] for text in texts]

    measure(cut.expand(text=make()))


def note(kind):
    def callback(context):
        with open("/tmp/callbacks", "a") as file:
            print(context["ti"].task_id, kind, context["ti"].try_number, context["exception"], file=file)

    return callback


with DAG("killed", default_args={"on_failure_callback": note("failure"), "on_retry_callback": note("retry")}):

    @task(
        retries=1,
        retry_delay=timedelta(seconds=1),
        executor_config={"cloudless": {"resources": {"limits": {"memory": "256Mi"}}}},
    )
    def hungry():
        return len(b"x" * 2**30)

    @task
    def shot():
        os.kill(os.getpid(), signal.SIGSEGV)

    @task
    def raises():
        raise ValueError("plain")

    @task
    def usual():
        return len(b"x" * 2**30)

    @task(trigger_rule="all_done")
    def told():
        return sorted(Path("/tmp/callbacks").read_text().splitlines())

    [hungry(), shot(), raises(), usual()] >> told()


with DAG("lost"):

    @task(on_retry_callback=note("retry"))
    def waits():
        if not Path("/tmp/begun").exists():
            Path("/tmp/begun").touch()
            print("it has begun")
            time.sleep(3600)
        return [line for line in Path("/tmp/callbacks").read_text().splitlines() if line.startswith("waits")]

    waits()


with DAG("regions"):

    @task
    def export():
        shop = Connection.get("shop")
        return [f"/data/{os.environ['REGION']}/out.csv", shop.password, shop.extra_dejson["api_key"]]

    @task
    def use(found):
        return [len(each) for each in found]

    @task.branch
    def choose():
        return "load_south"

    use(export())
    choose() >> [EmptyOperator(task_id="load_iberia"), EmptyOperator(task_id="load_south")]

    BashOperator(task_id="older", bash_command="echo {{ prev_ds == ds }} {{ next_ds_nodash == ds_nodash }}")

    @task
    def unconnected():
        Connection.get("absent")

    unconnected()


PRICES = Asset("file:///opt/airflow/data/prices.txt")

with DAG("producer"):

    @task(outlets=[PRICES])
    def price(run_id=None):
        (DATA / "prices.txt").write_text(run_id)

    @task
    def check(run_id=None, ti=None):
        (DATA / "rejects.txt").write_text(run_id)
        ti.xcom_push("row", {"order": 1, "customer": 2})
        raise ValueError("bad rows")

    @task(trigger_rule="all_done")
    def report(ti=None):
        return [(DATA / "rejects.txt").read_text(), *ti.xcom_pull("check", key="row")]

    price()
    check() >> report()


with DAG("consumer", schedule=[PRICES]):

    @task
    def publish():
        return (DATA / "prices.txt").read_text()

    EmptyOperator(task_id="start") >> publish()
