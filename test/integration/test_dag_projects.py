"""Whole Airflow projects on a real fabric."""

from __future__ import annotations

import json

import pytest

from cloudless.testing.airflow.fabric import result
from cloudless.testing.airflow.server import ENDED

pytestmark = [pytest.mark.containerd, pytest.mark.soak, pytest.mark.xdist_group("dags"), pytest.mark.timeout(900)]

COMPOSE = """
services:
  airflow-scheduler:
    image: apache/airflow:2.9.1
    environment: {STAGE: live}
    volumes: ["./dags:/opt/airflow/dags", "./data:/opt/airflow/data", "./seeds:/srv/seeds"]
"""
LAYOUT = """
import os, pathlib, sys
from airflow.sdk import DAG, task
sys.path.insert(0, "/opt/airflow/scripts")
from cleaning import clean
from src.rates import RATE

with DAG("layout"):
    @task(task_id=open("/opt/airflow/config/name.txt").read())
    def work():
        pathlib.Path("/opt/airflow/data/out.csv").write_text(clean(open("/srv/seeds/a.csv").read()))
        return [
            open("/usr/local/airflow/data/out.csv").read(), RATE, os.getcwd(), os.environ["AIRFLOW_HOME"],
            os.environ["STAGE"], os.path.exists("/app/dags/layout.py"), os.path.exists(".env"), os.getuid(),
        ]
    work()
"""


def write(root, files):
    for name, text in files.items():
        (root / name).parent.mkdir(parents=True, exist_ok=True)
        (root / name).write_text(text)


def xcoms(airflow_fabric, dag_id, run_id):
    fabric, api = airflow_fabric
    api.post(f"/dags/{dag_id}/dagRuns", json={"dag_run_id": run_id}).raise_for_status()
    path = f"/dags/{dag_id}/dagRuns/{run_id}"
    fabric.wait_for(lambda: api.get(path).json()["state"] in ENDED, what="the run to end", timeout_s=400, poll_s=0.5)
    found = result(api, dag_id, run_id)
    assert found["state"] == "success", json.dumps(found)
    return {name: each["xcom"].get("return_value") for name, each in found["tasks"].items()}


def test_the_import_and_the_tasks_find_the_project_where_airflows_images_have_it(airflow_fabric, tmp_path):
    files = {
        "docker-compose.yaml": COMPOSE,
        "dags/layout.py": LAYOUT,
        "config/name.txt": "load",
        "seeds/a.csv": " 1,2 ",
    }
    write(tmp_path, files | {"scripts/cleaning.py": "clean = str.strip", "src/rates.py": "RATE = 7", ".env": "A=b"})
    airflow_fabric[0].ctl("apply", "-f", str(tmp_path))
    expected = ["1,2", 7, "/opt/airflow", "/opt/airflow", "live", True, False, 50000]
    assert xcoms(airflow_fabric, "layout", "first") == {"load[-1]": expected}
