"""Builds the image of DAG files in the two ways that the gate leaves out: with pip on an archive, which needs a package
index, and with Docker. The DAG has features that Airflow's own examples lack."""

from __future__ import annotations

import pytest

from cloudless.testing.airflow.fabric import base_image, dag_fabric, result
from cloudless.testing.fixtures.docker import program, running_docker

pytestmark = [pytest.mark.containerd, pytest.mark.timeout(1800)]

OLD = """
import sys
from airflow import DAG
from airflow.decorators import task, task_group
from airflow.exceptions import AirflowSkipException
from airflow.models import Variable
from airflow.operators.python_operator import PythonOperator
from airflow.providers.sqlite.operators.sqlite import SqliteOperator
from airflow.utils.dates import days_ago

def day(execution_date, data_interval_start, **_):
    import humanize
    return f"{humanize.ordinal(execution_date.day)} {data_interval_start:%F} {REGION}"

@task
def odd(number):
    if number == 2:
        raise AirflowSkipException
    return number

@task.external_python(python=sys.executable)
def double(number):
    from airflow.sdk import Variable
    return f"{2 * number} {Variable.get('region')}"

REGION = Variable.get("region")
with DAG("old", schedule_interval="0 0 1 1 *", start_date=days_ago(1)):
    PythonOperator(task_id="day", python_callable=day, provide_context=True)
    SqliteOperator(task_id="query", sqlite_conn_id="memory", sql="q.sql", handler=lambda rows: rows.fetchone()[0])
    task_group(group_id="each")(lambda number: double(odd(number))).expand(number=[2, 3])
"""


@pytest.fixture(scope="module")
def running(tmp_path_factory):
    with dag_fabric(tmp_path_factory.mktemp("images"), tag="tdagi") as found:
        yield found


def run(running, dag_id):
    fabric, api = running
    body = {"dag_run_id": "k", "logical_date": "2026-03-02T00:00:00Z"}
    api.post(f"/dags/{dag_id}/dagRuns", json=body).raise_for_status()
    done = fabric.ctl("run", f"workflow/{dag_id}", "--key", "k", "--wait", check=False)
    assert done.returncode == 0, done.stderr
    tasks = result(api, dag_id, "k")["tasks"]
    return {name: each["xcom"].get("return_value", each["state"]) for name, each in tasks.items()}


def test_requirements_are_installed_for_the_import_and_into_the_image(running, tmp_path, monkeypatch):
    fabric, dags = running[0], tmp_path / "dags"
    dags.mkdir()
    for name, text in {"old.py": OLD, "q.sql": "SELECT '{{ ds }}'", "requirements.txt": "humanize"}.items():
        (dags / name).write_text(text)
    monkeypatch.delenv("CLOUDLESS_AIRFLOW_PYTHON")
    monkeypatch.setenv("CLOUDLESS_AIRFLOW_BASE", str(base_image(tmp_path / "python.tar", with_airflow=False)))
    connection = '{"conn_type": "sqlite", "host": "/tmp/a.db"}'
    fabric.ctl("secret", "create", "generic", "airflow-connections", "--from-file", "memory=-", stdin=connection)
    fabric.ctl("configmap", "create", "airflow-variables", "--from-literal", "region=north")
    fabric.ctl("apply", "-f", str(dags))
    assert run(running, "old") == {
        "day[-1]": "2nd 2025-01-01 north",
        "query[-1]": "2026-03-02",
        "each.odd[0]": "skipped",
        "each.odd[1]": 3,
        "each.double[0]": "skipped",
        "each.double[1]": "6 north",
    }


def test_docker_builds_on_a_named_base(running, tmp_path, tmp_path_factory, monkeypatch):
    (tmp_path / "a.py").write_text("from airflow.sdk import DAG, task\nwith DAG('a'): task(lambda: 7, task_id='t')()")
    with running_docker(tmp_path_factory.mktemp("docker")) as docker:
        docker("load", "-i", str(base_image(tmp_path / "base.tar")))
        for name in ("DOCKER_HOST", "DOCKER_BUILDKIT"):
            monkeypatch.setenv(name, docker.environment[name])
        monkeypatch.setenv("CLOUDLESS_BUILDER", program("docker"))
        monkeypatch.setenv("CLOUDLESS_AIRFLOW_BASE", "airflow:3")
        running[0].ctl("apply", "-f", str(tmp_path / "a.py"))
    assert run(running, "a") == {"t[-1]": 7}
