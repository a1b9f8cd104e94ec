"""Sensors and deferred tasks end as under Airflow, and have no container while they wait."""

from __future__ import annotations

import re
from pathlib import Path

import pytest

from cloudless.testing.airflow.fabric import dag_fabric, result

pytestmark = [pytest.mark.containerd, pytest.mark.soak, pytest.mark.xdist_group("dagops"), pytest.mark.timeout(1200)]

# State, return value, and whether the task gives up its container.
EXPECTED = {
    "pokes": {
        "mapped[0]": ("success", "ready", True),
        "decorated[-1]": ("success", "ready", True),
        "timeout[-1]": ("failed", None, True),
        "soft[-1]": ("skipped", None, True),
        "execution_timeout[-1]": ("failed", None, True),
        "rescheduled[-1]": ("skipped", None, True),
        "global[-1]": ("success", None, False),
        "attribute[-1]": ("success", None, False),
        "fixed[-1]": ("success", "ready", False),
    },
    "deferrals": {
        "timer[-1]": ("success", 7, True),
        "late[-1]": ("failed", None, True),
        "polling[-1]": ("success", 7, True),
        "counting[-1]": ("success", 7, True),
        "parent[-1]": ("success", None, True),
    },
}


@pytest.fixture(scope="module")
def running(tmp_path_factory):
    with dag_fabric(tmp_path_factory.mktemp("waits"), tag="tdagw") as (fabric, api):
        fabric.ctl("apply", "-f", str(Path(__file__).with_name("waiting_dags")))
        for name in EXPECTED:
            api.post(f"/dags/{name}/dagRuns", json={"dag_run_id": "k"}).raise_for_status()
        yield fabric, api


@pytest.mark.parametrize(("number", "name"), list(enumerate(EXPECTED, 1)))
def test_waiting_tasks(running, number, name):
    fabric, api = running
    path = f"/dags/{name}/dagRuns/k"
    fabric.wait_for(lambda: api.get(path).json()["end_date"], what="the run to end", timeout_s=600, poll_s=2)
    tasks, history = result(api, name, "k")["tasks"], fabric.ctl("workflow", "history", f"run/{number}").stdout

    def has_left(task):
        return bool(re.search(rf"\s{task.partition('[')[0]}\b.*NotReady", history))

    found = {task: (each["state"], each["xcom"].get("return_value"), has_left(task)) for task, each in tasks.items()}
    assert found == EXPECTED[name], history + fabric.ctl("logs", f"run/{number}").stdout
    assert all(each["xcom"]["submitted"] == 1 for task, each in tasks.items() if found[task][1] == 7)
    assert {each["try_number"] for each in api.get(f"{path}/taskInstances").json()["task_instances"]} == {1}
