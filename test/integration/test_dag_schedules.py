"""Partitions, a custom timetable and a human-in-the-loop task on a real fabric."""

from __future__ import annotations

from functools import partial
from pathlib import Path

import pytest

from cloudless.testing import waiting
from cloudless.testing.airflow.fabric import result
from cloudless.testing.airflow.server import ENDED

pytestmark = [pytest.mark.containerd, pytest.mark.xdist_group("dags"), pytest.mark.timeout(900)]


@pytest.fixture(scope="module")
def running(airflow_fabric):
    fabric, api = airflow_fabric
    fabric.ctl("apply", "-f", str(Path(__file__).with_name("scheduled_dags")))
    api.post("/dags/review/dagRuns", json={"dag_run_id": "first"}).raise_for_status()
    return fabric, api


until = partial(waiting.until, timeout_s=400, poll_s=1)


def ended(running, dag_id):
    """The DAG's only run, and its tasks."""

    def runs():
        return running[1].get(f"/dags/{dag_id}/dagRuns").json()["dag_runs"]

    until(lambda: any(each["state"] in ENDED for each in runs()))
    (run,) = runs()
    logs = f"/dags/{dag_id}/dagRuns/{run['dag_run_id']}/taskInstances/{{}}/logs/1"
    tasks = {name[:-4]: each for name, each in result(running[1], dag_id, run["dag_run_id"])["tasks"].items()}
    assert run["state"] == "success", "\n".join(running[1].get(logs.format(name)).text[-2000:] for name in tasks)
    return run, tasks


@pytest.mark.soak
def test_a_scheduled_partition_starts_a_run_with_the_mapped_key(running):
    ended(running, "sales")
    run, tasks = ended(running, "month")
    assert (run["run_type"], run["partition_key"]) == ("asset_triggered", "2025-05")
    assert tasks["total"]["xcom"]["return_value"] == [
        "2025-05",
        "2025-05-01T00:00:00+00:00",
        ["2025-05-01T03:00:00"],
        {},
    ]


@pytest.mark.soak
def test_a_custom_timetable_gives_time_and_interval_and_a_failed_task_keeps_its_xcom(running):
    run, tasks = ended(running, "late")
    assert run["dag_run_id"].startswith("scheduled__2025-05-11")
    assert tasks == {
        "fail": {"state": "failed", "xcom": {"day": "2025-05-01"}},
        "report": {"state": "success", "xcom": {"return_value": "2025-05-01"}},
    }


@pytest.mark.soak
def test_a_user_chooses_a_branch_and_is_asked_again_after_a_clear(running):
    fabric, api = running

    def await_question():
        path = "/dags/review/dagRuns/first/taskInstances/route"
        until(lambda: api.get(path).json()["state"], lambda seen: seen in ("awaiting_input", *ENDED))
        listed = fabric.ctl("task", "list").stdout
        assert "Ship first?" in listed
        return "run/" + listed.splitlines()[1].split()[0].removeprefix("run/")

    run = await_question()
    assert fabric.ctl("task", "complete", run, "--set", "chosen=sink", check=False).returncode
    fabric.ctl("task", "complete", run, "--set", "chosen=ship", "--set", "boxes=3")
    tasks = ended(running, "review")[1]
    assert tasks["route"]["xcom"]["answer"] == [{"boxes": 3}, "admin"]
    states = {name: each["state"] for name, each in tasks.items()}
    assert states == {"route": "success", "ship": "success", "hold": "skipped"}
    body = {"task_ids": ["route"], "dry_run": False, "only_failed": False}
    api.post("/dags/review/clearTaskInstances", json=body).raise_for_status()
    await_question()


@pytest.mark.soak
def test_an_event_is_a_listed_time(running):
    assert "listed times until 2099-02-03" in running[0].ctl("describe", "workflow/launch").stdout
