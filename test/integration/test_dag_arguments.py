"""What we know of Airflow's arguments and cron expressions, against the real SDK."""

from __future__ import annotations

import json
import os
import subprocess
from itertools import pairwise
from pathlib import Path

import pytest

from cloudless import airflow_runtime
from cloudless.airflow_runtime import arguments
from cloudless.testing.airflow.fabric import require_airflow
from cloudless.testing.airflow.server import PYTHON
from cloudless.workflow.engine.model.graph import Schedule
from cloudless.workflow.engine.schedules import timetable


@pytest.fixture(scope="module")
def of_airflow(tmp_path_factory):
    require_airflow()
    work, script = tmp_path_factory.mktemp("sdk"), Path(__file__).with_name("airflow_timetable_cases.py")
    (work / "runtime").symlink_to(Path(airflow_runtime.__file__).parent)
    stride = "1" if os.environ.get("SOAK") else "19"
    subprocess.run([PYTHON, "-IB", script, work, work / "cases.json", stride], env={"HOME": str(work)}, check=True)
    return json.loads((work / "cases.json").read_text())


@pytest.mark.parametrize(
    ("name", "table"),
    [("DAG", arguments.OF_DAG), ("BaseOperator", arguments.OF_OPERATOR), ("BaseSensorOperator", arguments.OF_SENSOR)],
)
def test_each_argument_has_a_treatment(of_airflow, name, table):
    assert set(of_airflow["arguments"][name]) - {"self", "kwargs"} == table.keys()
    assert all(each.remedy for each in table.values() if each.kind in (arguments.WARNED, arguments.REFUSED))


def test_cron_expressions_give_the_intervals_of_airflow_across_clock_changes(of_airflow):
    different = []
    # For a few expressions, Airflow stalls at a change, or its intervals have a gap or overlap. Ours never do.
    chains = [x for x in of_airflow["chains"] if x[2] and all(a[1] == b[0] for a, b in pairwise(x[2]))]
    for expression, zone, expected in chains:
        schedule = Schedule(expression, zone, timetable=timetable.DATA_INTERVAL)
        due = timetable.due_times(schedule, after_ms=expected[0][0], until_ms=expected[-1][1])
        found = [list(timetable.run_dates(schedule, each).interval_ms) for each in due]
        if found != expected:
            different.append(
                (
                    expression,
                    zone,
                    [x for x in found if x not in expected][:2],
                    [x for x in expected if x not in found][:2],
                )
            )
    assert len(chains) > 0.7 * len(of_airflow["chains"]) > 0
    assert not different, "\n".join(map(str, different))
