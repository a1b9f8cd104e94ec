"""DAGs that the last release has stored, and their live runs, across an upgrade and a new apply."""

from __future__ import annotations

import re
import sys
from functools import partial
from pathlib import Path

import pytest

from cloudless import __version__
from cloudless.dev.fabric import AgentPlan
from cloudless.testing import waiting
from cloudless.testing.airflow.fabric import base_image, require_airflow
from cloudless.testing.airflow.server import PYTHON
from cloudless.testing.fabric import require_containerd, running_fabric
from cloudless.testing.last_release import V0_2, V0_3

pytestmark = [pytest.mark.containerd, pytest.mark.soak, pytest.mark.timeout(1500)]

NODE = AgentPlan("n1", 1)
DAGS = """
from datetime import datetime

from airflow import DAG
from airflow.operators.bash import BashOperator
from airflow.sensors.external_task import ExternalTaskSensor

def daily(dag_id, day, catchup):
    date = datetime(2025, 3, day)
    dates = {"start_date": date, "end_date": date} if catchup else {"start_date": date, "is_paused_upon_creation": True}
    return DAG(dag_id, schedule_interval="@daily", catchup=catchup, **dates)

with daily("sales", 1, False):
    BashOperator(task_id="load", bash_command="echo day={{ ds }}")

with daily("report", 10, True):
    wait = ExternalTaskSensor(task_id="wait", external_dag_id="sales", poke_interval=30, mode="reschedule")
    wait >> BashOperator(task_id="load", bash_command="echo day={{ ds }}")

with DAG("setup", schedule="@once"):
    BashOperator(task_id="load", bash_command="true")
"""
BACKFILL = ("workflow", "backfill", "sales", "--from", "2025-03-10", "--to", "2025-03-10", "--wait")

until = partial(waiting.until, timeout_s=400, poll_s=2)


def runs(fabric, workflow):
    return sorted((each for each in fabric.get("runs") if each["workflow"] == workflow), key=lambda x: int(x["id"]))


def days(fabric, workflow):
    logs = (fabric.ctl("logs", f"run/{each['id']}", "load").stdout for each in runs(fabric, workflow))
    return [re.findall(r"day=([0-9-]{10})", each)[-1] for each in logs]


def upgrade(fabric):
    fabric.programs = Path(sys.executable).parent
    (name,) = fabric.coordinators()
    fabric.stop_coordinator(name)
    fabric.start_coordinator(name)
    fabric.wait_coordinator(name)
    fabric.stop(f"agent-{NODE.name}")
    fabric.start_agent(NODE)
    until(lambda: fabric.get("nodes")[0]["node"]["device"]["agentVersion"].startswith(__version__))
    until(fabric.ready_nodes)


def test_a_backfill_of_the_wrong_day_is_found_and_repaired_while_an_old_sensor_waits(tmp_path, monkeypatch):
    require_containerd()
    require_airflow()
    monkeypatch.setenv("CLOUDLESS_AIRFLOW_PYTHON", str(PYTHON))
    monkeypatch.setenv("CLOUDLESS_AIRFLOW_BASE", str(base_image(tmp_path / "base.tar")))
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path))
    dags, old = tmp_path / "project/dags", V0_2.programs()
    dags.mkdir(parents=True)
    (dags / "sales.py").write_text(DAGS)
    with running_fabric(tmp_path / "f", tag="tdagup", agents=[NODE], programs=old) as fabric:
        fabric.ctl("apply", "-f", str(dags))
        fabric.ctl(*BACKFILL)
        assert days(fabric, "sales") == ["2025-03-09"]

        upgrade(fabric)
        assert "apply its file again" in fabric.ctl(*BACKFILL, check=False).stderr

        assert "@once starts only a new workflow" in fabric.ctl("apply", "-f", str(dags)).stderr
        names = fabric.ctl("get", "workflows", "-o", "name").stdout.split()  # the changelog's command
        said = "".join(fabric.ctl("workflow", "backfill", "--list", each).stderr for each in names)
        assert "backfill 1 of workflow/sales: release 0.2 ran" in said
        fabric.ctl(*BACKFILL)
        assert days(fabric, "sales") == ["2025-03-09", "2025-03-10"]
        until(lambda: runs(fabric, "report")[0]["phase"], lambda phase: phase != "Running")
        assert days(fabric, "report") == ["2025-03-10"]
        assert len(runs(fabric, "setup")) == 1


COUNTING = """
from airflow.providers.standard.operators.bash import BashOperator
from airflow.sdk import DAG

with DAG("counting"):
    PLACES = "/data /opt/staging ~/kept"
    add = BashOperator(task_id="add", bash_command=f"for x in {PLACES}; do mkdir -p $x && echo >>$x/rows; done")
    add >> BashOperator(task_id="count", bash_command=f"echo rows=$(for x in {PLACES}; do wc -l <$x/rows; done)")
"""


def test_a_workspace_of_release_0_3_keeps_its_files_for_its_old_image_and_for_a_new_one(tmp_path, monkeypatch):
    require_containerd()
    require_airflow()
    monkeypatch.setenv("CLOUDLESS_AIRFLOW_PYTHON", str(PYTHON))
    monkeypatch.setenv("CLOUDLESS_AIRFLOW_BASE", str(base_image(tmp_path / "base.tar", user="0")))
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path))
    (dags := tmp_path / "project/dags").mkdir(parents=True)
    (dags / "counting.py").write_text(COUNTING)

    def counted():
        run = fabric.ctl("run", "workflow/counting", "--wait", "-o", "name").stdout.strip()
        return re.findall(r"rows=(\d.*\d) ", fabric.ctl("logs", run, "count").stdout)[0][:5]

    with running_fabric(tmp_path / "f", tag="tdagws", agents=[NODE], programs=V0_3.programs()) as fabric:
        fabric.ctl("apply", "-f", str(dags))
        assert counted() == "1 1 1"
        upgrade(fabric)
        assert "ImageOutdated" in fabric.ctl("get", "problems", "-o", "json").stdout
        fabric.ctl("workflow", "reimport", "counting")
        assert counted() == "2 2 2"
        fabric.ctl("apply", "-f", str(dags))
        assert counted() == "3 3 3"
        assert "ImageOutdated" not in fabric.ctl("get", "problems", "-o", "json").stdout
