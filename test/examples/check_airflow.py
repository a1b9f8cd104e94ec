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

pytestmark = [pytest.mark.containerd, pytest.mark.timeout(3 * 3600)]

# Their values are random numbers, times or paths of the installation, so only the names of their XComs are compared.
VARYING = (
    "example_asset_state_store_producer/load",
    "example_task_state_store/run_job",
    "example_task_state_store_mapped/process_table",
    "example_trigger_controller_dag/test_trigger_dagrun",
    "tutorial/print_date",
    "example_hitl_operator/wait_for_default_option",
    "example_bash_decorator/get_file_stats",
    *(f"example_bash_{kind}/describe_dag_folder" for kind in ("decorator", "operator")),
    *(f"example_bash_{kind}/show_dag_folder_stats" for kind in ("decorator", "operator")),
)
HURRIED = "example_passing_params_via_test_command"  # its dagrun_timeout would pass in the queue behind the others
AWAITED = "example_external_task_marker_parent"  # a sensor with a timeout waits for it
RUNS_AT_ONCE = 4
STALL_S = 900  # without any run that comes to rest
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


def is_at_rest(api, dag_id, expected):
    """A run that did not end under Airflow either waits for a user, or for an hour."""
    path = f"/dags/{dag_id}/dagRuns/{reference.RUN_ID}"
    if (ended := api.get(path).json()["state"] in ENDED) or expected["state"] in ENDED:
        return ended
    tasks = api.get(f"{path}/taskInstances").json()["task_instances"]
    waiting = (f"{each['task_id']}[{each['map_index']}]" for each in tasks if each["state"] in WAITING)
    return all(expected["tasks"].get(name, {}).get("state") in WAITING for name in waiting)


def run_in_turn(api, dag_ids, expected):
    """A few at a time, so that no timeout of a DAG passes in the node's queue."""
    todo, active = list(dag_ids), []

    def some_rest():
        before, active[:] = len(active), [each for each in active if not is_at_rest(api, each, expected[each])]
        return len(active) < before

    while todo or active:
        while todo and len(active) < RUNS_AT_ONCE:
            active.append(todo.pop(0))
            reference.trigger(api, active[-1])
        print(f"{len(todo)} DAGs are left after", *active, flush=True)
        try:
            until(some_rest, timeout_s=STALL_S, poll_s=2)
        except AssertionError:
            active.clear()  # they count as different


def partition_runs(api, consumers, count):
    """The DAG, key and state of the runs that the compared runs' partitions start, once the consumers are resumed."""

    def found():
        runs = (run for each in consumers for run in api.get(f"/dags/{each}/dagRuns").json()["dag_runs"])
        return sorted((run["dag_id"], run["partition_key"], run["state"]) for run in runs if run["partition_key"])

    for dag_id in consumers:
        api.patch(f"/dags/{dag_id}", json={"is_paused": False}).raise_for_status()
    until(lambda: sum(state in ENDED for *_, state in found()), lambda total: total >= count, poll_s=3)
    return found()


def test_the_examples_end_as_under_airflow(home, tmp_path):
    files = {dag_id: name for dag_id, name in reference.files(home).items() if name[:-3] not in reference.OUTSIDE}
    expected = {dag_id: each for dag_id, each in reference.results(home).items() if dag_id in files}
    with dag_fabric(tmp_path, tag="tdagx") as (fabric, api):
        problems = fabric.ctl("workflow", "validate", str(home / "dags"), check=False).stderr
        refused = set(re.findall(r"^\S*/(\w+\.py):\d+: ", problems, re.M))
        # As under Airflow, only the triggered runs take place.
        fabric.ctl(
            "configmap", "create", "airflow", "--from-literal", "AIRFLOW__CORE__DAGS_ARE_PAUSED_AT_CREATION=true"
        )
        fabric.ctl("apply", *(f"-f{home}/dags/{name}" for name in sorted(set(files.values()) - refused)))
        accepted = [dag_id for dag_id in expected if files[dag_id] not in refused]
        for dag_id in accepted:  # a DAG may have opted out
            api.patch(f"/dags/{dag_id}", json={"is_paused": True}).raise_for_status()
        run_in_turn(api, [HURRIED], expected)
        run_in_turn(api, sorted(set(accepted) - {HURRIED}, key=lambda each: (each != AWAITED, each)), expected)
        different = {x: found for x in accepted if (found := differences(api, x, expected[x]))}
        for dag_id, found in different.items():
            print(dag_id, "(Airflow, Cloudless):", found)
            for task in (name.partition("[")[0] for name, (_, ours) in found.items() if ours and ours[0] == "failed"):
                print(
                    "   ", api.get(f"/dags/{dag_id}/dagRuns/{reference.RUN_ID}/taskInstances/{task}/logs/1").text[-900:]
                )
        print(f"refused: {sorted(expected.keys() - accepted)}")
        print(f"the same: {len(accepted) - len(different)} of {len(expected)} DAGs")
        assert len(accepted) - len(different) >= 0.85 * len(expected)
        partitioned = (each for each in accepted if files[each] == "example_asset_partition.py")
        consumers = [each for each in partitioned if not api.get(f"/dags/{each}").json()["timetable_periodic"]]
        queued = [(*each, "success") for each in reference.partitions(home)]
        assert queued
        assert partition_runs(api, consumers, len(queued)) == queued
