"""Tasks that depend on dates and on other runs end as they do under a real Airflow with its scheduler on."""

from __future__ import annotations

import re
import shutil
from contextlib import ExitStack
from datetime import UTC, datetime, timedelta
from pathlib import Path

import pytest

from cloudless.testing.airflow import comparison, generated
from cloudless.testing.airflow.fabric import dag_fabric
from cloudless.testing.airflow.generated import Case
from cloudless.testing.airflow.server import running_airflow, until

pytestmark = [pytest.mark.containerd, pytest.mark.soak, pytest.mark.timeout(1800)]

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


def test_sensors_templates_pauses_and_earlier_runs_work_as_in_airflow(tmp_path):
    dags, start = shutil.copytree(DAGS, tmp_path / "home/dags"), datetime.now(UTC) - MINUTE
    minutes = f"DAG('dated_minutes', schedule='* * * * *', catchup=True, start_date=pendulum.parse('{start}'))"
    (dags / "minutes.py").write_text(f"{generated.HEADER}with {minutes}:\n    EmptyOperator(task_id='load')\n")
    cases = [case(each) for each in sorted(set(re.findall(r'"(dated_\w+)"', (DAGS / "dated.py").read_text())))]
    with dag_fabric(tmp_path, tag="tdated") as (local, fabric), ExitStack() as stack:
        local.ctl("apply", "-f", str(dags))
        airflow = stack.enter_context(running_airflow(dags.parent, scheduling=True))
        apis, paused_at = (airflow, fabric), datetime.now(UTC)
        for api in apis:
            comparison.set_paused(api, "dated_minutes", paused=True)
        comparison.play(apis, cases)
        until(lambda: datetime.now(UTC) > paused_at + 2 * MINUTE)
        for api in apis:
            comparison.set_paused(api, "dated_minutes", paused=False)
        cases.remove(failing := case("dated_fail_fast"))
        found = comparison.differences(airflow, fabric, [*cases, Case("dated_minutes", "")], xcoms=True)
        assert not found, found
        # Airflow skips the only leaf, and so calls the run a success despite its failed task.
        (theirs,), (ours,) = (comparison.runs_of(api, failing).values() for api in apis)
        assert ours == theirs | {"state": "failed"}
        assert all(api.get("/dags/dated_failures").json()["is_paused"] for api in apis)
