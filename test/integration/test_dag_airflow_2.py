"""Projects for Airflow 2, judged by a real Airflow 2, by ruff's rules and by Airflow's list of changed settings."""

import json
import os
import re
import shutil
import sqlite3
import subprocess
import sys
from contextlib import closing
from pathlib import Path

import pytest

from cloudless import airflow_runtime
from cloudless.airflow_runtime.compat import changes
from cloudless.ctl.resources.dags import stated_settings
from cloudless.testing.airflow.fabric import require_airflow, result
from cloudless.testing.airflow.server import ENDED, PYTHON, PYTHON_2, packages
from cloudless.testing.missing import missing

pytestmark = [pytest.mark.xdist_group("dags"), pytest.mark.timeout(900)]

HERE = Path(__file__).parent
DATE = "2026-06-01T00:00:00+00:00"
RUFF = Path(sys.executable).with_name("ruff")
# AIR304 is about the size of Airflow's database, and changes no meaning.
RULES = {"AIR301", "AIR302", "AIR303", "AIR311", "AIR312", "AIR321"}
FACTS = """
import inspect, json
from airflow import DAG
from airflow.operators.python import PythonOperator
from airflow.models import BaseOperator
from airflow.utils.context import KNOWN_CONTEXT_KEYS
arguments = [list(inspect.signature(each.__init__).parameters)[1:] for each in (DAG, BaseOperator)]
print(json.dumps([*arguments, sorted(KNOWN_CONTEXT_KEYS)]))
"""
VALUES = {"concurrency": 1, "task_concurrency": 1, "fail_stop": False}
OPERATOR = "from airflow.operators.python import PythonOperator\nPythonOperator(task_id='a', python_callable=id, {})"
TASK = "from airflow.decorators import task\n@task\ndef work(**context):\n    context{}"
# What ruff finds by the type of an object, or by a value.
OTHERS = (
    OPERATOR.format("provide_context=True"),
    OPERATOR.format("trigger_rule='none_failed_or_skipped'"),
    TASK.format("['inlet_events']['s3://a']"),
    "from airflow.utils.trigger_rule import TriggerRule\nTriggerRule.DUMMY",
    "from airflow import DAG\ndag = DAG('a')\ndag.create_dagrun()",
    "from airflow import Dataset\nfound = Dataset('a')\nfound.iter_datasets()",
    "from airflow.hooks.base import BaseHook\nhook = BaseHook()\nhook.get_connections()",
    "from airflow.lineage.hook import HookLineageCollector\nHookLineageCollector().create_asset('a')",
    "from airflow.plugins_manager import AirflowPlugin\nclass Own(AirflowPlugin):\n    operators = []",
    "from airflow.operators.trigger_dagrun import TriggerDagRunOperator as Trigger\n"
    "Trigger(task_id='a', trigger_dag_id='b', execution_date='2026-01-01')",
    "from airflow.sensors.weekday import DayOfWeekSensor\n"
    "DayOfWeekSensor(task_id='a', week_day='Monday', use_task_execution_day=True)",
)


def output(*command, **options):
    done = subprocess.run(command, capture_output=True, text=True, check=False, **options)
    assert done.stdout or not done.returncode, done.stderr[-3000:]
    return done.stdout


@pytest.fixture
def airflow_2(tmp_path):
    if not PYTHON_2.exists():
        missing("Airflow 2: run scripts/install-airflow")
    home = str(tmp_path / "airflow-2")
    environment = {"AIRFLOW_HOME": home, "HOME": home, "SCARF_ANALYTICS": "false", "PYTHONDONTWRITEBYTECODE": "1"}
    environment |= {"AIRFLOW__CORE__LOAD_EXAMPLES": "false"}
    environment |= {"AIRFLOW__CORE__DAGS_FOLDER": str(HERE / "airflow_2_project/dags")}
    return lambda *words: output(PYTHON_2, *words, env=environment)


def names_of_airflow_2():
    root = next(PYTHON_2.parents[1].glob("lib/python*/site-packages"))
    for path in root.glob("airflow/**/*.py"):
        module = ".".join(path.relative_to(root).with_suffix("").parts).removesuffix(".__init__")
        if all(map(str.isidentifier, module.split("."))) and "example_dags" not in module:
            text = path.read_text()
            yield from ((module, name) for name in re.findall(r"(?m)^(?:class |def )([A-Za-z]\w*)[(:]", text))
            for inner, names in re.findall(r'(?ms)^    "(\w+)": \{$(.*?)^    \}', text * ("__deprecated_cl" in text)):
                yield from ((f"{module}.{inner}", name) for name in re.findall(r'"(\w+)":', names))


def test_whatever_ruff_flags_works_or_gets_a_warning(airflow_2, tmp_path):
    require_airflow()
    listed = json.loads(output(RUFF, "rule", "--all", "--output-format=json"))
    assert {each["code"] for each in listed if str(each["code"]).startswith("AIR3")} == RULES | {"AIR304"}
    of_dag, of_operator, keys = json.loads(airflow_2("-c", FACTS).splitlines()[-1])
    snippets = [f"from {module} import {name}\n{name}" for module, name in sorted(set(names_of_airflow_2()))]
    snippets += [f"from airflow import DAG\nDAG('a', {name}={VALUES.get(name)})" for name in of_dag]
    snippets += [OPERATOR.format(f"{name}={VALUES.get(name)}") for name in of_operator]
    snippets += [TASK.format(f"[{key!r}]") for key in keys] + list(OTHERS)
    (tmp_path / "snippets").mkdir()
    for number, snippet in enumerate(snippets):
        (tmp_path / f"snippets/{number}.py").write_text(snippet)
    options = ["--isolated", "--no-cache", "--preview", f"--select={','.join(RULES)}", "--output-format=json"]
    flagged = {}
    for each in json.loads(output(RUFF, "check", *options, tmp_path / "snippets")):
        flagged.setdefault(snippets[int(Path(each["filename"]).stem)], set()).add(each["code"])
    assert set().union(*flagged.values()) >= RULES
    assert flagged.keys() >= set(OTHERS)
    # Every argument and key is flagged for the import beside it. Only those that Airflow 3 has removed count.
    wanted = [each for each, codes in flagged.items() if each.count("(") == 0 or codes & {"AIR301", "AIR303"}]
    wanted = [each for each in wanted if "sla" not in each.partition("(")[2]]
    for snippet in (each for each in wanted if "(" in each):
        assert any(re.search(change.pattern, snippet, re.M) for change in changes.CHANGES), snippet

    shutil.copytree(Path(airflow_runtime.__file__).parent, tmp_path / "airflow_runtime")
    environment = {"AIRFLOW_HOME": str(tmp_path), "PYTHONPATH": str(tmp_path), "CLOUDLESS_AIRFLOW_WRITTEN_FOR": "2"}
    said = output(PYTHON, HERE / "airflow_2_changes.py", env=environment, input=json.dumps(wanted))
    assert json.loads(said.splitlines()[-1]) == []


def test_each_changed_setting_of_tasks_is_in_the_table():
    require_airflow()
    text = (packages() / "airflow/cli/commands/config_command.py").read_text()
    changed = re.findall(r'config=ConfigParameter\(\s*"(core|operators|smtp|scheduler)",\s*"(\w+)"', text)
    of_servers = re.compile(
        r"sql_\w+|\w*(log|processor|manager)_\w+|dag_(default_view|orientation)|hostname|check_slas|worker_precheck"
        r"|max_db_retries|task_runner"
    )
    of_tasks = {
        f"{section}.{name}"
        for section, name in changed
        if not stated_settings._OF_SERVERS.fullmatch(f"AIRFLOW__{section}__{name}".upper())
        and not of_servers.fullmatch(name)
    }
    assert of_tasks == changes.SETTINGS.keys()


WARNED = """
from airflow import DAG
from airflow.utils.session import create_session
from airflow.operators.python import PythonOperator
def work(ti):
    from airflow.utils.dates import round_time
    with create_session() as session:
        return ti.xcom_pull(key="rows")
with DAG("warned"):
    PythonOperator(task_id="work", python_callable=work)
"""


@pytest.mark.soak
@pytest.mark.parametrize(("version", "lines"), [("2.9.3", {6, 7, 9}), ("3.1.0", {6, 7, 8})])
def test_a_change_that_is_not_honoured_is_reported_with_its_file_and_line(tmp_path, version, lines):
    require_airflow()
    (tmp_path / "dags").mkdir()
    (tmp_path / "dags/a.py").write_text(WARNED)
    (tmp_path / "requirements.txt").write_text(f"apache-airflow=={version}")
    command = [Path(sys.executable).with_name("cloudlessctl"), "workflow", "validate", "."]
    environment = os.environ | {"CLOUDLESS_AIRFLOW_PYTHON": str(PYTHON)}
    done = subprocess.run(command, cwd=tmp_path, env=environment, capture_output=True, text=True, check=True)
    assert set(map(int, re.findall(r"warning: dags/a.py:(\d+)", done.stderr))) == lines, done.stderr


# As `airflow dags test`, but its runs are marked as triggered, like those of the REST API.
RUN_ALL = """
import functools, sys, pendulum
from airflow.models import DAG, DagBag
from airflow.utils import db
db.initdb()
DAG.create_dagrun = functools.partialmethod(DAG.create_dagrun, external_trigger=True)
for dag in DagBag().dags.values():
    dag.test(pendulum.parse(sys.argv[1]))
"""


def under_airflow_2(home, dag_id):
    with closing(sqlite3.connect(home / "airflow.db")) as database:

        def rows(columns, table):
            return database.execute(f"SELECT {columns} FROM {table} WHERE dag_id = ?", [dag_id]).fetchall()

        instances = rows("task_id, map_index, state", "task_instance")
        tasks = {f"{task}[{index}]": {"state": state, "xcom": {}} for task, index, state in instances}
        for task, index, key, value in rows("task_id, map_index, key, value", "xcom"):
            tasks[f"{task}[{index}]"]["xcom"][key] = json.loads(value)
        return {"state": rows("state", "dag_run")[0][0], "tasks": tasks}


@pytest.mark.containerd
def test_tasks_see_the_same_as_under_airflow_2(airflow_2, airflow_fabric, tmp_path):
    fabric, api = airflow_fabric
    shutil.copytree(HERE / "airflow_2_project", tmp_path / "project")
    applied = fabric.ctl("apply", "-f", str(tmp_path / "project"))
    assert "Airflow 2 would run it daily" in applied.stderr
    dags = ("meanings_of_2", "implicit_of_2")
    for dag_id in dags:
        api.post(f"/dags/{dag_id}/dagRuns", json={"dag_run_id": "same", "logical_date": DATE}).raise_for_status()
    airflow_2("-c", RUN_ALL, DATE)
    for dag_id in dags:
        expected = under_airflow_2(tmp_path / "airflow-2", dag_id)
        assert expected["state"] == "success", expected
        path = f"/dags/{dag_id}/dagRuns/same"
        fabric.wait_for(lambda path=path: api.get(path).json()["state"] in ENDED, what="the run to end", timeout_s=400)
        found = result(api, dag_id, "same")
        assert found == expected, json.dumps([found, expected], sort_keys=True)
