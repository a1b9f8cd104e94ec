"""DAG files on a real fabric with Airflow's own operators, and the real airflowctl."""

from __future__ import annotations

import json
import subprocess
import zlib
from pathlib import Path

import pytest

from cloudless.testing.airflow.fabric import result
from cloudless.testing.airflow.server import ENDED, PYTHON

pytestmark = [pytest.mark.containerd, pytest.mark.xdist_group("dags"), pytest.mark.timeout(900)]

DAGS = str(Path(__file__).with_name("dags"))
PATIENCE_S = 400


@pytest.fixture(scope="module")
def work(airflow_fabric):
    return airflow_fabric[0].directory.parent


@pytest.fixture(scope="module")
def running(airflow_fabric):
    fabric, api = airflow_fabric
    secret = ("secret", "create", "generic", "airflow-connections", "--from-file", "shop=-")
    fabric.ctl(*secret, stdin="postgres://ann:heron-1234@db.shop/orders")
    api.post("/connections", json={"connection_id": "beside", "conn_type": "http"}).raise_for_status()
    api.post("/variables", json={"key": "region", "value": "north"}).raise_for_status()
    fabric.ctl("apply", "-f", DAGS)
    body = {"dag_run_id": "first", "logical_date": "2026-03-01T00:00:00Z", "conf": {"factor": 10}}
    api.post("/dags/Daily_Orders/dagRuns", json=body).raise_for_status()
    return fabric, api


def ended(running, dag_id):
    fabric, api = running

    def first():
        return [each for each in api.get(f"/dags/{dag_id}/dagRuns").json()["dag_runs"][:1] if each["state"] in ENDED]

    fabric.wait_for(first, what=f"a run of {dag_id} to end", timeout_s=PATIENCE_S, poll_s=0.5)
    return first()[0]["dag_run_id"]


@pytest.mark.soak
def test_a_dag_has_the_states_and_xcoms_of_airflow(running):
    found = result(running[1], "Daily_Orders", ended(running, "Daily_Orders"))
    assert found["state"] == "success", running[0].ctl("logs", "run/1").stdout
    assert {name: (each["state"], each["xcom"]) for name, each in found["tasks"].items()} == {
        "extract[-1]": ("success", {"return_value": [1, 2], "source": "north db.shop"}),
        "scale[0]": ("success", {"return_value": 10}),
        "scale[1]": ("success", {"return_value": 20}),
        "choose[-1]": ("success", {"skipmixin_key": {"followed": ["report.large"]}}),
        "report.large[-1]": ("success", {"return_value": "2026-03-01 north db.shop"}),
        "report.small[-1]": ("skipped", {}),
        "done[-1]": ("success", {}),
    }


@pytest.mark.soak
def test_an_asset_names_its_producer_by_the_ids_of_airflow(running):
    (producer,) = running[1].get("/assets").json()["assets"][0]["producing_tasks"]
    assert (producer["dag_id"], producer["task_id"]) == ("Daily_Orders", "report.large")


def test_an_asset_starts_a_dag_whose_sensor_fails_and_calls_back(running):
    fabric, api = running
    found = result(api, "audit", ended(running, "audit"))
    states = {name: each["state"] for name, each in found["tasks"].items()}
    assert (found["state"], states) == ("failed", {"check[-1]": "failed", "clean[-1]": "success"})
    first = min(int(each["id"]) for each in fabric.get("runs") if each["workflow"] == "audit")
    assert "told of totals of report.large" in fabric.ctl("logs", f"run/{first}", "check").stdout
    assert api.get("/variables/failed_task").json()["value"] == "check"


@pytest.mark.soak
def test_unchanged_files_build_and_change_nothing(running):
    done = running[0].ctl("apply", "-f", f"{DAGS}/orders.py")
    assert {line.split()[1] for line in done.stdout.splitlines()} == {"unchanged"}
    assert "building" not in done.stderr


def test_refusals_name_file_and_line_and_nothing_is_applied(running, tmp_path, monkeypatch):
    head = "from airflow.sdk import DAG, task\n"
    (tmp_path / "good.py").write_text(head + "good = DAG('good')\n")
    (tmp_path / "package.py").write_text(head + "import a_missing_package\n")
    (tmp_path / "syntax.py").write_text(head + "\nwith DAG(:\n")
    (tmp_path / "user.py").write_text(head + "with DAG('u'):\n\n  task(lambda: 1, task_id='t', run_as_user='bob')()\n")
    done = running[0].ctl("apply", "-f", str(tmp_path), check=False)
    assert done.returncode == 2
    for expected in ("package.py:2: ModuleNotFound", "syntax.py:3: SyntaxError", "user.py:4: task t: run_as_user"):
        assert expected in done.stderr
    assert running[1].get("/dags/good").status_code == 404
    (tmp_path / "user.py").unlink()
    monkeypatch.setenv("CLOUDLESS_AIRFLOW_SKIP_BROKEN", "1")
    assert "syntax.py:3: skipped: SyntaxError" in running[0].ctl("workflow", "validate", str(tmp_path)).stderr


def test_tags_statistics_and_params(running):
    """airflowctl 0.1.5 cannot print tags, or parse its options for dates."""
    ended(running, "audit")
    api = running[1]
    assert api.get("/dags/audit/dagRuns?start_date=2020-01-01T00:00:00").json()["dag_runs"]
    assert not api.get("/dags/audit/dagRuns?end_date=2020-01-01T00:00:00").json()["dag_runs"]
    assert api.get("/dagTags").json()["tags"] == ["sales"]
    assert {"state": "failed", "count": 1} in api.get("/dagStats?dag_ids=audit").json()["dags"][0]["stats"]
    assert api.get("/dags/Daily_Orders/details").json()["params"] == {"factor": {"schema": {"type": "integer"}}}


# Each with a part of its output.
COMMANDS = {
    "dags list": "Daily_Orders",
    "dags get Daily_Orders": "orders.py",
    "dags get-details Daily_Orders": "catchup",
    "dags list-version Daily_Orders": "version_number",
    "dags get-version Daily_Orders 1": "version_number",
    "dags list-import-errors": "",
    "dags get-stats audit": "failed",
    "dags next-execution Daily_Orders": "02-29",
    "dags update Daily_Orders --is-paused": '"is_paused": "True"',
    "dags list-warning": "",
    "dags pause Daily_Orders": '"is_paused": "True"',
    "dags unpause Daily_Orders": '"is_paused": "False"',
    "dagrun list --dag-id Daily_Orders --state success --limit 5": "first",
    "dagrun list": "first",
    "dagrun get Daily_Orders first": "success",
    "xcom list Daily_Orders first extract": "source",
    "xcom get Daily_Orders first report.large return_value": "2026-03-01",
    "variables create --key colour --value red": "red",
    "variables update --key colour --value blue": "blue",
    "variables get colour": "blue",
    "variables delete colour": "",
    "variables list": "region",
    "variables import variables.json": "sizes",
    "variables import variables.json --action-on-existing-key skip": "[]",
    "variables get sizes": "[1,2]",
    "connections create --connection-id mail --conn-type smtp --port 25": "mail",
    "connections update --connection-id mail --conn-type smtp --port 587": "mail",
    "connections import connections.json": "lake",
    "connections get lake": "lake",
    "connections delete mail": "",
    "connections list": "shop",
    f"assets get {zlib.crc32(b's3://lake/totals')}": "s3://lake/totals",
    "assets list": "s3://lake/totals",
    "pools create --name database --slots 3": "database",
    "pools get database": "open_slots",
    "pools list": "database",
    "pools update --pool database --slots 41": "41",
    "pools export pools.json": "",
    "pools delete database": "",
    "pools import pools.json": "database",
    "dags delete audit": "audit",
    "backfill create --dag-id Daily_Orders --from-date 1972-02-01 --to-date 2024-03-01 --max-active-runs 1": "1972-02",
    "backfill list Daily_Orders": "1972-02",
    f"backfill get {zlib.crc32(b'daily-orders')}000001": "1972-02",
    "dags trigger Daily_Orders --dag-run-id second": "second",
}
# One process for all commands, because airflowctl takes a second to start.
DRIVER = """
import contextlib, io, json, sys
from airflowctl.__main__ import main
outputs = {}
for command in sys.argv[1:]:
    sys.argv, text, status = ["airflowctl", *command.split()], io.StringIO(), 0
    with contextlib.redirect_stdout(text), contextlib.redirect_stderr(text):
        try:
            main()
        except (SystemExit, Exception) as error:
            status = getattr(error, "code", repr(error))
    outputs[command] = [status, text.getvalue()]
print(json.dumps(outputs))
"""


@pytest.mark.soak
def test_the_everyday_commands_of_airflowctl(running, work):
    ended(running, "audit")
    api = running[1]
    environment = {"HOME": str(work), "SSL_CERT_FILE": str(work / "ca.pem"), "COLUMNS": "5000"}
    environment["AIRFLOW_CLI_TOKEN"] = api.headers["Authorization"].split()[1]
    login = f"auth login --skip-keyring --api-url {str(api.base_url).removesuffix('/api/v2/')}"
    (work / "variables.json").write_text('{"sizes": [1, 2]}')
    (work / "connections.json").write_text('{"lake": {"conn_type": "aws", "password": "heron-5678"}}')
    for commands in ({login: ""}, COMMANDS):  # without a login, it would call its default address
        done = subprocess.run(
            [PYTHON, "-c", DRIVER, *commands], env=environment, cwd=work, capture_output=True, check=True
        )
        outputs = json.loads(done.stdout.splitlines()[-1])
        failed = {
            name: outputs[name] for name, part in commands.items() if outputs[name][0] or part not in outputs[name][1]
        }
        assert not failed, json.dumps(failed, indent=1)
    assert api.get("/dags/audit").status_code == 404
    assert [each["connection_id"] for each in api.get("/connections").json()["connections"]] == [
        "beside",
        "lake",
        "shop",
    ]
    cancelled = api.post(f"/backfills/{zlib.crc32(b'daily-orders')}000001/cancel")  # airflowctl cannot print the answer
    assert cancelled.json()["dag_id"] == "Daily_Orders"
