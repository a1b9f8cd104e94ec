"""Tasks that depend on dates and on other runs end as they do under a real Airflow with its scheduler on."""

from __future__ import annotations

import re
import shutil
from datetime import UTC, datetime, timedelta
from pathlib import Path

import pytest

from cloudless.testing.airflow import comparison, generated
from cloudless.testing.airflow.generated import Case
from cloudless.testing.airflow.server import running_airflow, until

pytestmark = [pytest.mark.containerd, pytest.mark.soak, pytest.mark.xdist_group("dags"), pytest.mark.timeout(1800)]

DAGS = Path(__file__).with_name("dated_dags")
MINUTE = timedelta(minutes=1)
WAITING = ("dated_past", "dated_downstream")  # the last run of each follows a failure
BACKFILLS = {
    "dated_berlin": (datetime(2025, 3, 30, tzinfo=UTC), datetime(2025, 3, 31, tzinfo=UTC)),
    "dated_refill": (datetime(2025, 3, 11, tzinfo=UTC), datetime(2025, 3, 12, tzinfo=UTC)),
}


def case(dag_id):
    fills = [BACKFILLS[dag_id]] if dag_id in BACKFILLS else []
    actions = tuple(generated.backfill(dag_id, *each, reprocess_behavior="failed") for each in fills)
    return Case(dag_id, f"{dag_id}\n", actions, unfinished=int(dag_id in WAITING))


def test_sensors_templates_pauses_and_earlier_runs_work_as_in_airflow(airflow_fabric, tmp_path):
    local, fabric = airflow_fabric
    dags, start = shutil.copytree(DAGS, tmp_path / "home/dags"), datetime.now(UTC) - MINUTE
    minutes = f"DAG('dated_minutes', schedule='* * * * *', catchup=True, start_date=pendulum.parse('{start}'))"
    (dags / "minutes.py").write_text(f"{generated.HEADER}with {minutes}:\n    EmptyOperator(task_id='load')\n")
    cases = [case(each) for each in sorted(set(re.findall(r'"(dated_\w+)"', (DAGS / "dated.py").read_text())))]
    local.ctl("apply", "-f", str(dags))
    with running_airflow(dags.parent, scheduling=True) as airflow:
        apis, paused_at = (airflow, fabric), datetime.now(UTC)
        for api in apis:
            comparison.set_paused(api, "dated_minutes", paused=True)
        comparison.play(apis, cases)
        until(lambda: datetime.now(UTC) > paused_at + 2 * MINUTE)
        for api in apis:
            comparison.set_paused(api, "dated_minutes", paused=False)
        found = comparison.differences(airflow, fabric, [*cases, Case("dated_minutes", "")], xcoms=True)
        comparison.set_paused(fabric, "dated_minutes", paused=True)
        assert not found, found
        assert all(api.get("/dags/dated_failures").json()["is_paused"] for api in apis)
    for dag_id in WAITING:  # it would start a container each minute
        (run,) = fabric.get(f"/dags/{dag_id}/dagRuns", params={"state": "running"}).json()["dag_runs"]
        fabric.patch(f"/dags/{dag_id}/dagRuns/{run['dag_run_id']}", json={"state": "failed"}).raise_for_status()
