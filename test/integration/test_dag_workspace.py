"""Tasks share files and large XComs as on one machine, and a killed task calls back."""

from __future__ import annotations

import re
import shutil
from pathlib import Path

import pytest

from cloudless.testing.airflow.fabric import dag_fabric, result

pytestmark = [pytest.mark.containerd, pytest.mark.soak, pytest.mark.xdist_group("dagops"), pytest.mark.timeout(1200)]


@pytest.fixture(scope="module")
def project(tmp_path_factory):
    return shutil.copytree(Path(__file__).with_name("workspace_project"), tmp_path_factory.mktemp("files") / "shop")


@pytest.fixture(scope="module")
def running(tmp_path_factory, project):
    with dag_fabric(tmp_path_factory.mktemp("workspace"), tag="tdagk") as (fabric, api):
        fabric.ctl("apply", "-f", str(project / "dags"))
        yield fabric, api


def ended(running, dag_id, run_id):
    fabric, api = running
    path = f"/dags/{dag_id}/dagRuns/{run_id}"
    fabric.wait_for(lambda: api.get(path).json()["end_date"], what="the run to end", timeout_s=300, poll_s=0.5)
    return result(api, dag_id, run_id)["tasks"]


def run(running, dag_id, run_id):
    running[1].post(f"/dags/{dag_id}/dagRuns", json={"dag_run_id": run_id}).raise_for_status()
    return ended(running, dag_id, run_id)


def cleared(running, run_id, task_id, dag_id="files"):
    body = {"dry_run": False, "only_failed": False, "dag_run_id": run_id, "task_ids": [task_id]}
    running[1].post(f"/dags/{dag_id}/clearTaskInstances", json=body | {"include_downstream": True}).raise_for_status()
    return ended(running, dag_id, run_id)[f"{task_id}[-1]"]


def log(running, dag_id, run_id, task_id, number=1):
    return running[1].get(f"/dags/{dag_id}/dagRuns/{run_id}/taskInstances/{task_id}/logs/{number}").text


def test_files_reach_later_tasks_and_runs(running):
    found = run(running, "files", "first")["read[-1]"]
    assert found["xcom"] == {"return_value": ["abcdefgi129north", 1]}, running[0].ctl("logs", "run/1").stdout
    assert cleared(running, "first", "read")["xcom"] == {"return_value": ["abcdefgi129north", 2]}


def test_a_new_version_from_another_directory_keeps_the_files_of_tasks(running, project):
    moved = shutil.copytree(project, project.with_name("checkout"))
    (moved / "data/seed.txt").write_text("south")
    running[0].ctl("apply", "-f", str(moved / "dags"))
    assert run(running, "files", "second")["read[-1]"]["xcom"] == {"return_value": ["abcdefgi129south", 3]}


def test_a_new_file_shares_its_projects_directory_and_a_project_of_the_same_name_does_not(running, project, tmp_path):
    def directory(file, dag_id):
        file.parent.mkdir(parents=True, exist_ok=True)
        file.write_text(f"from airflow.sdk import DAG, task\nwith DAG({dag_id!r}): task(lambda: 1, task_id='t')()")
        shown = running[0].ctl("diff", "-f", str(file), check=False).stdout
        file.unlink()
        return re.findall(r"projects/[\w-]+", shown)

    assert directory(project / "dags/more.py", "more") == ["projects/shop"]
    assert directory(tmp_path / "shop/dags/files.py", "other") == ["projects/shop-2"]


def test_large_xcoms_are_mapped_over_and_served(running):
    found = run(running, "large", "first")
    assert found["measure[-1]"]["xcom"] == {"return_value": [["x", 358_000], ["y", 358_000]]}
    assert [len(each) for each in found["make[-1]"]["xcom"]["return_value"]] == [358_000, 30_000_000]
    assert found["cut[1]"]["xcom"] == {"return_value": "y" * 358_000}


def test_a_viewer_gets_no_large_xcom_because_it_is_not_masked(running):
    token = running[0].ctl("auth", "token", "create", "--role", "viewer@default").stdout.strip()
    path, headers = "/dags/large/dagRuns/first/taskInstances", {"Authorization": f"Bearer {token}"}
    assert running[1].get(f"{path}/measure/xcomEntries/return_value", headers=headers).status_code == 200
    assert running[1].get(f"{path}/make/xcomEntries/return_value", headers=headers).status_code == 403


def test_tasks_get_the_values_of_secrets_in_xcoms_and_viewers_do_not(running):
    ctl = running[0].ctl
    ctl("secret", "create", "generic", "airflow", "--from-file", "REGION=-", stdin="iberia")
    uri = "http://a:p%40ssW0rdX@db?api_key=heron-123456"
    ctl("secret", "create", "generic", "airflow-connections", "--from-file", "shop=-", stdin=uri)
    found = run(running, "regions", "first")
    assert found["use[-1]"]["xcom"] == {"return_value": [len("/data/iberia/out.csv"), len("p@ssW0rdX"), 12]}
    assert found["export[-1]"]["xcom"] == {"return_value": ["/data/[redacted]/out.csv", "[redacted]", "[redacted]"]}
    assert found["older[-1]"]["xcom"] == {"return_value": "True True"}
    assert [found[f"load_{each}[-1]"]["state"] for each in ("iberia", "south")] == ["skipped", "success"]
    assert "the key absent of the secret airflow-connections" in log(running, "regions", "first", "unconnected")


def test_a_killed_task_calls_back_once_with_the_cause(running):
    found = run(running, "killed", "first")
    assert [line.partition(";")[0] for line in found["told[-1]"]["xcom"]["return_value"]] == [
        "hungry failure 2 the task was killed because it ran out of memory",
        "hungry retry 1 the task was killed because it ran out of memory",
        "raises failure 1 plain",
        "shot failure 1 the task was killed by signal 11 (Segmentation fault)",
    ]
    assert found["usual[-1]"]["xcom"] == {"return_value": 2**30}
    error = running[1].get("/dags/killed/dagRuns/first/taskInstances/hungry/logs/2").json()["content"][-1]["event"]
    assert "OOMKilled" in error
    assert "executor_config" in error


def test_a_task_whose_container_is_lost_calls_back_once(running):
    fabric, api = running
    api.post("/dags/lost/dagRuns", json={"dag_run_id": "first"}).raise_for_status()
    fabric.wait_for(lambda: "it has begun" in log(running, "lost", "first", "waits"), what="the task", timeout_s=300)
    (job,) = re.findall(r"lost-waits-[\d-]+", fabric.ctl("get", "workloads", "-o", "name").stdout)
    fabric.ctl("delete", "workload", job)
    expected = ["waits retry 1 the task's container or its node was lost"]
    assert ended(running, "lost", "first")["waits[-1]"]["xcom"] == {"return_value": expected}


def test_tasks_wait_for_the_node_of_the_workspace(running):
    fabric, api = running
    fabric.ctl("cordon", "n1")
    api.post("/dags/files/dagRuns", json={"dag_run_id": "waiting"}).raise_for_status()
    cause = "volume airflow-workspace is on n1"
    fabric.wait_for(lambda: cause in log(running, "files", "waiting", "write"), what="the cause", timeout_s=300)
    fabric.ctl("uncordon", "n1")
    assert ended(running, "files", "waiting")["read[-1]"]["state"] == "success"


def test_after_a_restore_no_task_reads_the_older_file_of_a_failed_task_or_of_a_producer(running):
    fabric, api = running

    def consumed(count):
        def ids():
            return [each["dag_run_id"] for each in api.get("/dags/consumer/dagRuns").json()["dag_runs"]]

        fabric.wait_for(lambda: len(ids()) == count, what="the asset's run", timeout_s=60)
        return ids()[-1], ended(running, "consumer", ids()[-1])["publish[-1]"]["xcom"]

    assert run(running, "producer", "old")["report[-1]"]["xcom"] == {"return_value": ["old", "order", "customer"]}
    consumed(1)
    fabric.ctl("volume", "snapshot", "airflow-workspace", "--name", "old")
    run(running, "producer", "new")
    stale, xcom = consumed(2)
    assert xcom == {"return_value": "new"}
    assert "without their files" in fabric.ctl("volume", "restore", "airflow-workspace", "old", "--yes").stderr

    assert cleared(running, "new", "report", "producer")["state"] == "failed"
    advice = re.findall(r"`cloudlessctl ([^`]*)`", log(running, "producer", "new", "report", 2))[0]
    fabric.ctl(*advice.split())
    assert ended(running, "producer", "new")["report[-1]"]["xcom"]["return_value"][0] == "new"
    assert cleared(running, stale, "publish", "consumer")["state"] == "failed"
    assert "task price of DAG producer" in log(running, "consumer", stale, "publish", 2)

    run(running, "producer", "again")
    assert consumed(3)[1] == {"return_value": "again"}


def test_no_task_goes_on_in_a_replaced_volume(running, project):
    fabric = running[0]
    assert "CLOUDLESS_WORKSPACE=off" in fabric.ctl("delete", "volume", "airflow-workspace", check=False).stderr
    fabric.ctl("configmap", "create", "airflow", "--from-literal", "CLOUDLESS_WORKSPACE=off")
    assert "no longer mount volume/airflow-workspace" in fabric.ctl("apply", "-f", str(project / "dags")).stderr
    assert "no longer mount" not in fabric.ctl("apply", "-f", str(project / "dags")).stderr
    fabric.ctl("delete", "volume", "airflow-workspace", "--yes", "--wait")
    fabric.ctl("configmap", "create", "airflow", "--from-literal", "CLOUDLESS_WORKSPACE=on")
    fabric.ctl("apply", "-f", str(project / "dags"))
    assert cleared(running, "second", "read")["state"] == "failed"
    assert "clear the run from its first task" in log(running, "files", "second", "read", 2)
    assert run(running, "files", "third")["read[-1]"]["xcom"] == {"return_value": ["abcdefgi129north", 1]}


def test_without_the_workspace_tasks_say_what_is_lost(running, project):
    fabric = running[0]
    fabric.ctl("configmap", "create", "airflow", "--from-literal", "CLOUDLESS_WORKSPACE=off")
    fabric.ctl("apply", "-f", str(project / "dags"))
    assert run(running, "files", "apart")["shell[-1]"]["state"] == "success"
    assert "no other task sees /tmp/part-9" in log(running, "files", "apart", "shell")
    assert run(running, "large", "apart")["make[-1]"]["state"] == "failed"
    assert "turn the workspace on" in log(running, "large", "apart", "make")


def test_the_deletion_of_the_dags_names_the_workspace_that_it_keeps(running, project):
    said = running[0].ctl("delete", "-f", str(project / "dags"), "--volumes").stderr
    assert "volume/airflow-workspace is kept" in said


def test_the_last_node_with_a_projects_image_stays_unless_that_is_abandoned(running, project, tmp_path):
    fabric = running[0]
    fabric.ctl("apply", "-f", str(project / "dags"))
    fabric.ctl("delete", "volume", "airflow-workspace", "--yes", "--wait")
    fabric.wait_for(lambda: "n1" in fabric.ctl("describe", "workflow", "files").stdout, what="the image's node")
    refused = fabric.ctl("node", "remove", "n1", "--force", "--abandon-objects", check=False)
    assert (refused.returncode, "only node n1 has the built image" in refused.stderr) == (1, True), refused.stderr
    fabric.ctl("node", "remove", "n1", "--force", "--abandon-objects", "--abandon-images")
    lost = fabric.ctl("workflow", "source", "files", str(tmp_path / "source"), check=False)
    assert "no node has the image of workflow/files" in lost.stderr
