"""Runs Airflow's example DAGs under Airflow and on a real fabric, and compares task states and XComs: `make
test-airflow`. It takes half an hour. AIRFLOW_REFERENCE names the directory of an earlier run under Airflow."""

from __future__ import annotations

import os
import re
import subprocess
import sys
import tempfile
from pathlib import Path

import pytest

from cloudless.testing.airflow import reference
from cloudless.testing.airflow.fabric import dag_fabric, require_airflow, result
from cloudless.testing.airflow.server import ENDED, until

pytestmark = [pytest.mark.containerd, pytest.mark.timeout(3600)]

# Their values are random numbers, times or paths of the installation, so only the names of their XComs are compared.
VARYING = (
    "example_asset_state_store_producer/load",
    "example_task_state_store/run_job",
    "example_task_state_store_mapped/process_table",
    "example_trigger_controller_dag/test_trigger_dagrun",
    "tutorial/print_date",
    "example_bash_decorator/get_file_stats",
    *(f"example_bash_{kind}/describe_dag_folder" for kind in ("decorator", "operator")),
    *(f"example_bash_{kind}/show_dag_folder_stats" for kind in ("decorator", "operator")),
)
HURRIED = "example_passing_params_via_test_command"  # its dagrun_timeout would pass in the queue behind the others
WAITING = (None, "scheduled", "queued", "running", "deferred", "up_for_reschedule", "up_for_retry")


@pytest.fixture
def home():
    require_airflow()
    if earlier := os.environ.get("AIRFLOW_REFERENCE"):
        yield Path(earlier)
        return
    with tempfile.TemporaryDirectory(dir="/var/tmp") as name:
        subprocess.run(
            [*reference.ISOLATED, reference.PREPARE, sys.executable, "-m", reference.__name__, name], check=True
        )
        yield Path(name)


def comparable(dag_id, found):
    def state(each):
        return "unfinished" if each["state"] in WAITING else each["state"]

    for each in found["tasks"].values():
        for names in each["xcom"].get("skipmixin_key", {}).values():
            names.sort()  # Airflow takes them from a set
    return {"the run": state(found)} | {
        name: (state(each), sorted(each["xcom"]) if f"{dag_id}/{name.partition('[')[0]}" in VARYING else each["xcom"])
        for name, each in found["tasks"].items()
    }


def differences(api, dag_id, expected):
    theirs, ours = comparable(dag_id, expected), comparable(dag_id, result(api, dag_id, reference.RUN_ID))
    return {name: (theirs.get(name), ours.get(name)) for name in theirs | ours if theirs.get(name) != ours.get(name)}


def test_the_examples_end_as_under_airflow(home, tmp_path):
    files = {dag_id: name for dag_id, name in reference.files(home).items() if name[:-3] not in reference.OUTSIDE}
    expected = {dag_id: each for dag_id, each in reference.results(home).items() if dag_id in files}
    with dag_fabric(tmp_path, tag="tdagx", subnet_prefix="10.218") as (fabric, api):
        problems = fabric.ctl("workflow", "validate", str(home / "dags"), check=False).stderr
        refused = set(re.findall(r"^\S*/(\w+\.py):\d+: ", problems, re.M))
        fabric.ctl("apply", *(f"-f{home}/dags/{name}" for name in sorted(set(files.values()) - refused)))
        accepted = [dag_id for dag_id in expected if files[dag_id] not in refused]
        for dag_id in accepted:  # as under Airflow, only the triggered runs take place
            api.patch(f"/dags/{dag_id}", json={"is_paused": True}).raise_for_status()
        reference.trigger(api, HURRIED)
        until(lambda: api.get(f"/dags/{HURRIED}/dagRuns/{reference.RUN_ID}").json()["state"] in ENDED)
        for dag_id in (each for each in accepted if each != HURRIED):
            reference.trigger(api, dag_id)
        left = [dag_id for dag_id in accepted if expected[dag_id]["state"] in ENDED]

        def all_ended():
            left[:] = [x for x in left if api.get(f"/dags/{x}/dagRuns/{reference.RUN_ID}").json()["state"] not in ENDED]
            return not left

        until(all_ended, timeout_s=900, interval_s=10)
        different = {x: found for x in accepted if (found := differences(api, x, expected[x]))}
        for dag_id, found in different.items():
            print(dag_id, "(Airflow, Cloudless):", found)
            for task in (name.partition("[")[0] for name, (_, ours) in found.items() if ours and ours[0] == "failed"):
                print(
                    "   ", api.get(f"/dags/{dag_id}/dagRuns/{reference.RUN_ID}/taskInstances/{task}/logs/1").text[-900:]
                )
    every = {files[dag_id] for dag_id in expected}
    same = every - refused - {files[dag_id] for dag_id in different}
    print(f"refused: {sorted(refused & every)}")
    print(f"the same: {len(same)} of {len(every)} files, {len(accepted) - len(different)} of {len(expected)} DAGs")
    assert len(same) >= 0.85 * len(every)
