"""Generated DAGs get the runs, dates and task states that a real Airflow's scheduler gives them."""

from __future__ import annotations

import os
import ssl
from contextlib import contextmanager
from datetime import UTC, datetime
from unittest import mock

import httpx
import pytest

from cloudless import contexts
from cloudless.testing.addresses import free_port
from cloudless.testing.airflow import comparison, generated
from cloudless.testing.airflow.fabric import require_airflow
from cloudless.testing.airflow.server import PYTHON, running_airflow
from cloudless.testing.fabric import running_fabric
from cloudless.testing.soak import chaos_seed, repetitions

pytestmark = [pytest.mark.soak, pytest.mark.timeout(1500)]


@contextmanager
def coordinator_with(dags, work):
    """Empty tasks need no image, so the compiled manifests need no node."""
    port = free_port()
    with (
        mock.patch.dict(os.environ, CLOUDLESS_AIRFLOW_PYTHON=str(PYTHON), XDG_CACHE_HOME=str(work)),
        running_fabric(
            work / "f",
            tag="tdates",
            agents=[],
            with_containerd=False,
            coordinator_settings={"listen-http": f"127.0.0.1:{port}"},
        ) as local,
    ):
        local.ctl("apply", "-f", "-", stdin=local.ctl("apply", "-f", str(dags), "--dry-run", "-o", "yaml").stdout)
        token = local.ctl("auth", "token", "create", "--role", "operator@default").stdout.strip()
        ca = contexts.load(local.context_file).get().credentials().bundle_pem.decode()
        with httpx.Client(
            base_url=f"https://localhost:{port}/airflow/default/api/v2",
            verify=ssl.create_default_context(cadata=ca),
            headers={"Authorization": f"Bearer {token}"},
            timeout=180,
            trust_env=False,
        ) as api:
            yield api


def test_generated_schedules_give_the_runs_of_airflow(tmp_path):
    require_airflow()
    seed, dags = chaos_seed(), tmp_path / "home/dags"
    cases = generated.cases(seed, repetitions(70), datetime.now(UTC))
    dags.mkdir(parents=True)
    (dags / "generated.py").write_text("\n".join([generated.HEADER, *(each.source for each in cases)]))
    with coordinator_with(dags, tmp_path) as fabric, running_airflow(dags.parent, scheduling=True) as airflow:
        comparison.play((airflow, fabric), cases)
        found = comparison.differences(airflow, fabric, cases)
        assert not found, f"CHAOS_SEED={seed}\n{found}"
        for kind in ("scheduled", "backfill"):
            assert fabric.get("/dags/~/dagRuns", params={"run_type": kind}).json()["total_entries"] > len(cases) / 3
