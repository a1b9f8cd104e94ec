"""DAGs that the last release has stored, across an upgrade and a new apply."""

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
from cloudless.testing.last_release import LAST

pytestmark = [pytest.mark.containerd, pytest.mark.soak, pytest.mark.timeout(1500)]

NODE = AgentPlan("n1", 1)

until = partial(waiting.until, timeout_s=400, poll_s=2)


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


COUNTING = """
from airflow.providers.standard.operators.bash import BashOperator
from airflow.sdk import DAG

with DAG("counting"):
    PLACES = "/data /opt/staging ~/kept"
    add = BashOperator(task_id="add", bash_command=f"for x in {PLACES}; do mkdir -p $x && echo >>$x/rows; done")
    add >> BashOperator(task_id="count", bash_command=f"echo rows=$(for x in {PLACES}; do wc -l <$x/rows; done)")
"""


def test_a_workspace_of_the_last_release_keeps_its_files_for_its_old_image_and_for_a_new_one(tmp_path, monkeypatch):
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

    with running_fabric(tmp_path / "f", tag="tdagws", agents=[NODE], programs=LAST.programs()) as fabric:
        fabric.ctl("apply", "-f", str(dags))
        assert counted() == "1 1 1"
        upgrade(fabric)
        fabric.ctl("workflow", "reimport", "counting")
        assert counted() == "2 2 2"
        fabric.ctl("apply", "-f", str(dags))
        assert counted() == "3 3 3"
        assert "ImageOutdated" not in fabric.ctl("get", "problems", "-o", "json").stdout
