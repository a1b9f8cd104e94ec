"""A run that is cancelled, marked, cleared or timed out leaves its tasks in the states that a real Airflow gives."""

from __future__ import annotations

import pytest

from cloudless.testing.airflow import comparison, generated
from cloudless.testing.airflow.fabric import dag_fabric
from cloudless.testing.airflow.server import running_airflow
from cloudless.testing.soak import chaos_seed, repetitions

pytestmark = [pytest.mark.containerd, pytest.mark.soak, pytest.mark.timeout(1500)]


def test_interrupted_runs_with_setups_and_teardowns_end_as_in_airflow(tmp_path):
    seed, dags = chaos_seed(), tmp_path / "home/dags"
    cases = generated.interrupted(seed, repetitions(6))
    dags.mkdir(parents=True)
    (dags / "generated.py").write_text("\n".join([generated.HEADER, generated.TASK_KINDS, *(x.source for x in cases)]))
    with dag_fabric(tmp_path, tag="tmarks") as (local, fabric), running_airflow(dags.parent) as airflow:

        def cancel(dag_id):
            (run,) = (each for each in local.get("runs") if each["workflow"] == dag_id.replace("_", "-"))
            local.ctl("workflow", "cancel", f"run/{run['id']}")

        local.ctl("apply", "-f", str(dags))
        found = comparison.interrupt(airflow, fabric, cases, cancel=cancel)
        assert not found, f"CHAOS_SEED={seed}\n{found}"
