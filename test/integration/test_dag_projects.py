"""Whole Airflow projects on a real fabric."""

from __future__ import annotations

import json
import os
import shutil
import subprocess
import sys
from pathlib import Path

import pytest

from cloudless import airflow_runtime
from cloudless.ctl.resources.dags import earlier
from cloudless.testing.airflow.fabric import require_airflow, result
from cloudless.testing.airflow.server import ENDED, PYTHON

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
    @task(task_id=open("/opt/airflow/config/name.txt").read() + "/opt/airflow/data".replace("/", "_"))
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
    assert xcoms(airflow_fabric, "layout", "first") == {"load_opt_airflow_data[-1]": expected}


BILLING = """
import os
from airflow.sdk import DAG, Variable, task
for team in Variable.get("teams", default="a").split(","):
    with DAG(f"billing_{team}", description=os.getenv("BILLING_STAGE", "none") + os.getenv("OWNER", "")):
        for client in Variable.get("clients", default="sample").split(","):
            task(lambda: 1, task_id=f"bill_{client}")()
"""


def test_the_import_gets_what_tasks_get_and_is_repeated_from_the_image(airflow_fabric, tmp_path):
    fabric, _ = airflow_fabric

    def ctl(*arguments, **options):
        return fabric.ctl("-n", "billing", *arguments, **options)

    def stored(name="billing-a"):
        return json.loads(ctl("get", "workflow", name, "-o", "json").stdout)["items"][0]

    def variables(text):
        (tmp_path / "variables").write_text(text)
        ctl("secret", "create", "generic", "airflow-variables", "--from-env-file", str(tmp_path / "variables"))

    write(tmp_path, {"p/dags/billing.py": BILLING, "p/include/q.sql": "select 1"})
    variables("clients=north,south\ntoken=one")
    ctl("configmap", "create", "airflow", "--from-literal", "BILLING_STAGE=live")
    ctl("apply", "-f", str(tmp_path / "p"))
    assert [each["name"] for each in stored()["spec"]["steps"]] == ["bill_north", "bill_south"]
    assert stored()["spec"]["description"] == "live"
    assert "north,south" not in json.dumps(stored())
    shutil.rmtree(tmp_path / "p")

    variables("clients=north,south\ntoken=two")
    ctl("configmap", "create", "airflow-variables", "--from-literal", "unrelated=1")
    assert "stale" not in ctl("get", "workflows").stdout
    variables("clients=east\ntoken=two")
    ctl("configmap", "create", "airflow-variables", "--from-literal", "teams=a,b")
    assert "variable clients, variable teams changed" in ctl("describe", "workflow", "billing-a").stdout
    assert ctl("workflow", "reimport").stdout.splitlines() == [
        "workflow/billing-a configured",
        "workflow/billing-b created",
    ]
    assert [each["name"] for each in stored("billing-b")["spec"]["steps"]] == ["bill_east"]
    assert "stale" not in ctl("get", "workflows").stdout
    ctl("run", "workflow/billing-b", "--wait", "--timeout", "5m")

    ctl("configmap", "create", "airflow-variables", "--from-literal", "teams=a")
    assert "paused workflow/billing-b" in ctl("workflow", "reimport").stderr
    assert "stale" not in ctl("get", "workflows").stdout
    ctl("configmap", "create", "airflow-variables", "--from-literal", "teams=a,b")
    assert "workflow/billing-b configured" in ctl("workflow", "reimport").stdout

    ctl("workflow", "source", "billing-a", str(tmp_path / "back"))
    assert (tmp_path / "back/dags/billing.py").read_text() == BILLING
    assert (tmp_path / "back/include/q.sql").read_text() == "select 1"

    ctl("secret", "create", "generic", "airflow", "--from-file", "BILLING_STAGE=-", stdin="heron-12345")
    refused = ctl("workflow", "reimport", check=False)
    assert "setting BILLING_STAGE would be stored" in refused.stderr
    assert "heron" not in refused.stderr + json.dumps(stored())


OLD = """
import os
from airflow import DAG
from airflow.datasets import Dataset
from airflow.models.dataset import Dataset
from airflow.operators import BashOperator
from airflow.utils.decorators import apply_defaults
from airflow.utils.helpers import chain
with DAG("old", schedule=[Dataset("s3://lake/old")], description=os.environ["OWNER"]):
    chain(BashOperator(task_id="a", bash_command="true", xcom_push=True, task_concurrency=1))
"""


def test_old_names_work_or_name_their_successor_and_a_setting_of_the_shell_is_named(tmp_path):
    require_airflow()
    environment = os.environ | {"CLOUDLESS_AIRFLOW_PYTHON": str(PYTHON), "OWNER": "ann"}
    command = [Path(sys.executable).with_name("cloudlessctl"), "workflow", "validate", str(tmp_path)]
    write(tmp_path, {"old.py": OLD})
    done = subprocess.run(command, env=environment, capture_output=True, text=True, check=False)
    assert "workflow/old is valid" in done.stdout, done.stderr
    assert "read OWNER of your shell" in done.stderr
    write(tmp_path, {"sub.py": "from airflow.operators.subdag import SubDagOperator"})
    done = subprocess.run(command, env=environment, capture_output=True, text=True, check=False)
    assert "use TaskGroup" in done.stderr


def test_simple_http_operator_is_the_providers_http_operator(tmp_path):
    """The provider is a requirement that `apply` adds. Here it is a module with the one class."""
    require_airflow()
    provider = "from airflow.sdk import BaseOperator\nclass HttpOperator(BaseOperator): pass\n"
    dag = """
import airflow.providers
airflow.providers.__path__ = [*airflow.providers.__path__, {providers!r}]
from airflow import DAG
from airflow.operators.http_operator import SimpleHttpOperator as Older
from airflow.providers.http.operators.http import HttpOperator, SimpleHttpOperator
assert Older is SimpleHttpOperator is HttpOperator
with DAG("call"):
    SimpleHttpOperator(task_id="get")
"""
    write(tmp_path, {"providers/http/operators/http.py": provider})
    write(tmp_path, {"own/call.py": dag.format(providers=str(tmp_path / "providers"))})
    command = [Path(sys.executable).with_name("cloudlessctl"), "workflow", "validate", str(tmp_path / "own")]
    environment = os.environ | {"CLOUDLESS_AIRFLOW_PYTHON": str(PYTHON)}
    done = subprocess.run(command, env=environment, capture_output=True, text=True, check=False)
    assert "workflow/call is valid" in done.stdout, done.stderr


NEIGHBOURS = """
import pendulum
from types import SimpleNamespace
from airflow.sdk import DAG, CronDataIntervalTimetable
from airflow_runtime.compat import legacy
dag, monday = DAG("d", schedule=CronDataIntervalTimetable("0 0 * * 1-5", "UTC")), pendulum.datetime(2026, 3, 9)
for kind in ("scheduled", "manual"):
    run = SimpleNamespace(logical_date=monday, data_interval_end=monday.add(days=1), run_type=kind)
    template = dag.get_template_env().from_string("{{ prev_ds }} {{ prev_execution_date.day }} {{ next_ds_nodash }}")
    print(template.render(legacy.context_of(run, dag)))
"""


def test_a_scheduled_run_has_the_neighbours_of_airflow_2_and_a_triggered_one_its_own_date(tmp_path):
    require_airflow()
    shutil.copytree(Path(airflow_runtime.__file__).parent, tmp_path / "airflow_runtime")
    environment = os.environ | {"AIRFLOW_HOME": str(tmp_path)}
    done = subprocess.run(
        [PYTHON, "-c", NEIGHBOURS], cwd=tmp_path, env=environment, capture_output=True, text=True, check=False
    )
    assert done.stdout.splitlines()[-2:] == ["2026-03-06 6 20260310", "2026-03-09 9 20260309"], done.stderr


LISTING = """
import os
from airflow.sdk import DAG, task
with DAG("listing"):
    task(lambda: sorted({"seeds", "hr"} & set(os.listdir())), task_id="look")()
"""


def test_a_project_that_an_earlier_release_applied_gets_further_files_only_when_asked(
    airflow_fabric, tmp_path, monkeypatch
):
    fabric, _ = airflow_fabric
    write(tmp_path, {"dags/listing.py": LISTING, "seeds/a.csv": ""})
    fabric.ctl("apply", "-f", str(tmp_path))
    (stored,) = json.loads(fabric.ctl("get", "workflow", "listing", "-o", "json").stdout)["items"]
    del stored["metadata"]["annotations"][earlier.ANNOTATION]  # as earlier releases stored it
    fabric.ctl("apply", "-f", "-", stdin=json.dumps(stored))

    write(tmp_path, {"hr/pay.csv": ""})
    for is_first in (True, False):
        said = fabric.ctl("apply", "-f", str(tmp_path)).stderr
        assert "does not get hr/" in said
        assert ("to read the stored project" in said) == is_first
    assert xcoms(airflow_fabric, "listing", "kept") == {"look[-1]": ["seeds"]}

    with monkeypatch.context() as asked:
        asked.setenv(earlier.ALL_FILES, "1")
        fabric.ctl("apply", "-f", str(tmp_path))
    assert "workflow/listing unchanged" in fabric.ctl("apply", "-f", str(tmp_path)).stdout
    assert xcoms(airflow_fabric, "listing", "all") == {"look[-1]": ["hr", "seeds"]}
