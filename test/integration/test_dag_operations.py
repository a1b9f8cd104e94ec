"""A directory of DAG files over time, and from a machine that can neither run Airflow nor build an image."""

from __future__ import annotations

import pytest

from cloudless.dev.fabric import AgentPlan
from cloudless.testing.airflow.fabric import dag_fabric, result
from cloudless.testing.images.buildah_image import build_buildah_image

pytestmark = [pytest.mark.containerd, pytest.mark.soak, pytest.mark.xdist_group("dagops"), pytest.mark.timeout(1200)]

HEAD = "from airflow.sdk import DAG, Connection, Variable, task\n"
FILES = {
    "past.py": """
with DAG("past"):
    @task(depends_on_past=True)
    def load(ds):
        return ds == "2026-03-01" and Connection.get("source").host
    load()
""",
    "large.py": """
with DAG("large"):
    text = task(lambda: "x" * 600_000, task_id="make")()
    task(lambda text: len(text), task_id="measure")(text)
""",
    "settings.py": """
with DAG("settings"):
    @task
    def write():
        Variable.set("project/version", str(len(Variable.get("long list"))))
        Variable.set("token", "heron-new")
        Variable.delete("long list")
        return [Variable.get(name, None) for name in ("project/version", "long list")]
    @task
    def read():
        return [Variable.get("project/version"), Variable.get("token") == "heron-new", list(Variable.keys("pro"))]
    write() >> read()
""",
    "fixed.py": "with DAG('fixed'): task(lambda: 1 // 0, task_id='t')()",
    "gone.py": "with DAG('gone', schedule='0 3 29 2 *'): task(lambda: 1, task_id='t')()",
    "old.py": "with DAG('moved'): task(lambda: 1, task_id='t')()",
}


@pytest.fixture(scope="module")
def dags(tmp_path_factory):
    directory = tmp_path_factory.mktemp("files")
    for name, text in FILES.items():
        (directory / name).write_text(HEAD + text)
    return directory


@pytest.fixture(scope="module")
def running(tmp_path_factory, dags):
    with dag_fabric(tmp_path_factory.mktemp("operations"), tag="tdago") as (fabric, api):
        fabric.ctl("bucket", "create", "airflow")
        fabric.ctl("apply", "-f", str(dags))
        yield fabric, api


def values(running, dag_id):
    fabric, api = running
    done = fabric.ctl("run", f"workflow/{dag_id}", "--key", "k", "--wait")
    assert "is queued" not in done.stderr
    return {name: each["xcom"].get("return_value") for name, each in result(api, dag_id, "k")["tasks"].items()}


def test_jobs_build_and_import_the_files(running, tmp_path, monkeypatch):
    fabric = running[0]
    fabric.ctl("image", "import", str(build_buildah_image(tmp_path / "builder.tar", "builder:1")))
    (tmp_path / "a.py").write_text(HEAD + "with DAG(Variable.get('name', 'far')): task(lambda: 7, task_id='t')()")
    monkeypatch.setenv("CLOUDLESS_AIRFLOW_IN_JOB", "1")
    monkeypatch.setenv("CLOUDLESS_AIRFLOW_BUILDER_IMAGE", "builder:1")
    monkeypatch.delenv("CLOUDLESS_AIRFLOW_PYTHON")
    assert "to build the image" in fabric.ctl("apply", "-f", str(tmp_path / "a.py")).stderr
    assert values(running, "far") == {"t[-1]": 7}

    monkeypatch.delenv("CLOUDLESS_AIRFLOW_IN_JOB")
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path / "a.py"))  # Airflow cannot be installed there
    monkeypatch.setenv("AIRFLOW_VAR_NAME", "named")
    done = fabric.ctl("apply", "-f", str(tmp_path / "a.py"), "--dry-run=server")
    assert "workflow/named" in done.stdout
    assert "building" not in done.stderr
    fabric.wait_for(lambda: "dags-" not in fabric.ctl("get", "workloads").stdout, what="the jobs to go", timeout_s=60)


def test_a_task_waits_until_its_past_is_repaired(running):
    fabric, api = running

    def reaches(day, state):
        path = f"/dags/past/dagRuns/day{day}/taskInstances/load"
        fabric.wait_for(lambda: api.get(path).json()["state"] == state, what=state, timeout_s=300, poll_s=0.5)

    for day, state in ((1, "failed"), (2, "deferred")):
        body = {"dag_run_id": f"day{day}", "logical_date": f"2026-03-0{day}T00:00:00Z"}
        api.post("/dags/past/dagRuns", json=body).raise_for_status()
        reaches(day, state)
    api.post("/connections", json={"connection_id": "source", "conn_type": "ftp", "host": "h"}).raise_for_status()
    api.post("/dags/past/dagRuns/day1/clear", json={"dry_run": False}).raise_for_status()
    reaches(2, "success")
    assert result(api, "past", "day1")["tasks"]["load[-1]"]["xcom"] == {"return_value": "h"}


def test_a_large_xcom_goes_through_the_bucket(running):
    assert values(running, "large")["measure[-1]"] == 600_000


def test_variables_of_any_name_and_size_and_confidential_ones(running, dags):
    fabric, api = running
    fabric.ctl("secret", "create", "generic", "airflow-variables", "--from-file", "token=-", stdin="heron-old")
    api.post("/variables", json={"key": "long list", "value": "x" * 200_000}).raise_for_status()
    fabric.ctl("apply", "-f", str(dags))
    expected = {"write[-1]": ["200000", None], "read[-1]": ["200000", True, ["project/version"]]}
    assert values(running, "settings") == expected
    assert "heron" not in api.get("/variables").text


def test_a_cleared_task_runs_the_applied_fix(running, dags):
    fabric, api = running
    assert fabric.ctl("run", "workflow/fixed", "--key", "k", "--wait", check=False).returncode == 1
    (dags / "fixed.py").write_text(HEAD + FILES["fixed.py"].replace("// 0", "// 1"))
    fabric.ctl("apply", "-f", str(dags))
    api.post("/dags/fixed/clearTaskInstances", json={"dry_run": False}).raise_for_status()
    assert values(running, "fixed") == {"t[-1]": 1}


def test_a_removed_file_pauses_its_dag_and_a_renamed_one_keeps_it(running, dags):
    fabric, api = running
    (dags / "gone.py").unlink()
    (dags / "old.py").rename(dags / "new.py")
    assert "paused workflow/gone" in fabric.ctl("apply", "-f", str(dags)).stderr
    assert [each["dag_id"] for each in api.get("/dags?paused=true").json()["dags"]] == ["gone"]
    assert values(running, "moved") == {"t[-1]": 1}
    api.delete("/dags/moved").raise_for_status()
    assert "workflow/moved created" in fabric.ctl("apply", "-f", str(dags)).stdout
    assert api.get("/dags/moved/dagRuns").json()["dag_runs"] == []


def test_only_changed_files_need_a_ready_node_and_access_to_it(running, tmp_path):
    fabric, file, token = running[0], tmp_path / "a.py", tmp_path / "token"
    text = HEAD + "with DAG('same'): task(lambda: 1, task_id='t')()"
    token.write_text(fabric.ctl("auth", "token", "create", "--role", "operator@default").stdout)
    file.write_text(text)
    fabric.ctl("apply", "-f", str(file))

    def refusal_of_a_change(*flags):
        file.write_text(text)
        assert "workflow/same unchanged" in fabric.ctl("apply", "-f", str(file), *flags).stdout
        assert fabric.ctl("diff", "-f", str(file), *flags).stdout == ""
        file.write_text(text.replace("1", "2"))
        assert "dags:" in fabric.ctl("diff", "-f", str(file), *flags, check=False).stdout
        return fabric.ctl("apply", "-f", str(file), *flags, check=False).stderr

    assert "operator@*" in refusal_of_a_change("--token-file", str(token))
    fabric.stop("agent-n1")
    try:
        fabric.wait_for(lambda: not fabric.ready_nodes(), what="the node to be away")
        assert "changed DAG files need a new image" in refusal_of_a_change()
    finally:
        fabric.start_agent(AgentPlan("n1", 1))
        fabric.wait_for(fabric.ready_nodes, what="the node to return")
