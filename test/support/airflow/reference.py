"""Runs Airflow's example DAGs under Airflow: `python -m cloudless.testing.airflow.reference HOME`."""

from __future__ import annotations

import json
import shutil
import sqlite3
import sys
from contextlib import closing, suppress
from pathlib import Path
from typing import Any

from cloudless.testing.airflow.server import ENDED, packages, running_airflow, until

RUN_ID = "compared"
DATE = "2026-06-01T00:00:00+00:00"
# The examples that need Kubernetes, a web site, S3, or a package index for their virtual environments.
OUTSIDE = (
    *("example_kubernetes_executor", "example_local_kubernetes_executor", "example_dag_decorator"),
    "example_retry_policy",
    *("tutorial_objectstorage", "tutorial_taskflow_api_virtualenv", "example_python_operator"),
    *("example_python_decorator", "example_branch_operator", "example_branch_operator_decorator"),
)
# example_external_task triggers it for DATE, and Airflow allows one run for each date.
_DATES = {"child_dag": "2026-05-01T00:00:00+00:00"}
_CONF = {"example_params_ui_tutorial": {"required_field": "a text that is given"}}
# Its own network, processes and /tmp, in which some examples write. HOME must be elsewhere.
ISOLATED = ("unshare", "--net", "--pid", "--fork", "--kill-child", "--mount-proc", "sh", "-c")
PREPARE = 'ip link set lo up && mount -t tmpfs none /tmp && exec "$0" "$@"'


def run_examples(home: Path) -> None:
    left_out = shutil.ignore_patterns("__*", "plugins", "libs", *(f"{name}.py" for name in OUTSIDE))
    for source in ("airflow/example_dags", "airflow/providers/standard/example_dags"):
        shutil.copytree(packages() / source, home / "dags", ignore=left_out, dirs_exist_ok=True)
    (home / "plugins").mkdir()
    for name in _plugins():
        (home / f"plugins/{name}.py").write_text(f"from airflow.example_dags.plugins.{name} import *\n")

    def trigger_all(api: Any) -> None:
        for (dag_id,) in _rows(home, "SELECT dag_id FROM dag"):
            trigger(api, dag_id)

    # A run that never ends is a result too.
    with running_airflow(home, triggerer=True, first=trigger_all), suppress(AssertionError):
        until(lambda: all(each["state"] in ENDED for each in results(home).values()), timeout_s=900, poll_s=10)


def trigger(api: Any, dag_id: str) -> None:
    body = {"dag_run_id": RUN_ID, "logical_date": _DATES.get(dag_id, DATE), "conf": _CONF.get(dag_id, {})}
    # Its database may be locked.
    until(lambda: api.post(f"/dags/{dag_id}/dagRuns", json=body).status_code, lambda seen: seen < 500)


def _plugins() -> list[str]:
    found = (packages() / "airflow/example_dags/plugins").glob("[a-z]*.py")
    return [each.stem for each in found if "listener" not in each.stem]


def results(home: Path) -> dict[str, dict[str, Any]]:
    """By DAG: the run's `state`, and the state and XComs of its `tasks`, as TASK[MAP INDEX]."""
    runs = _rows(home, "SELECT dag_id, state FROM dag_run WHERE run_id = ?", RUN_ID)
    found = {dag: {"state": state, "tasks": {}} for dag, state in runs}
    query = "SELECT dag_id, task_id, map_index, state FROM task_instance WHERE run_id = ?"
    for dag, task, index, state in _rows(home, query, RUN_ID):
        found[dag]["tasks"][f"{task}[{index}]"] = {"state": state, "xcom": {}}
    query = "SELECT dag_id, task_id, map_index, key, value FROM xcom WHERE run_id = ?"
    for dag, task, index, key, value in _rows(home, query, RUN_ID):
        if instance := found[dag]["tasks"].get(f"{task}[{index}]"):
            instance["xcom"][key] = json.loads(value) if isinstance(value, str) else value
    return found


def partitions(home: Path) -> list[tuple[str, str]]:
    """The DAG and key of each run that Airflow has queued for the partitions which the compared runs wrote."""
    return sorted(_rows(home, "SELECT target_dag_id, partition_key FROM asset_partition_dag_run"))


def files(home: Path) -> dict[str, str]:
    """The file of each DAG."""
    return dict(_rows(home, "SELECT dag_id, relative_fileloc FROM dag"))


def _rows(home: Path, query: str, *values: str) -> list[Any]:
    with closing(sqlite3.connect(home / "airflow.db", timeout=120)) as database:
        return database.execute(query, values).fetchall()


if __name__ == "__main__":
    run_examples(Path(sys.argv[1]))
