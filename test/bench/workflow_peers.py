"""Installs and runs Temporal's dev server and Airflow, on loopback and without telemetry. Both go under build/."""

from __future__ import annotations

import os
import secrets
import shutil
import signal
import subprocess
import sys
import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import ExitStack, contextmanager, suppress
from datetime import datetime
from pathlib import Path

import httpx

from cloudless.dev.bench import RESULTS
from cloudless.testing.addresses import free_port

TEMPORAL_SDK = "temporalio==1.38.0"
AIRFLOW = "apache-airflow==3.3.2"
_START_S = 180

_DAG = """
from airflow.providers.standard.operators.bash import BashOperator
from airflow.sdk import DAG, chain

with DAG("chain", schedule=None, is_paused_upon_creation=False):
    chain(*(BashOperator(task_id=f"s{{n}}", bash_command="true") for n in range({steps})))
"""


def environment_with(name: str, requirement: str) -> Path:
    """The bin directory of a virtual environment of its own: the peers' dependencies conflict with ours."""
    prefix = RESULTS.parent / name
    if not (prefix / "installed").exists():
        subprocess.run([sys.executable, "-m", "venv", str(prefix)], check=True)
        subprocess.run([str(prefix / "bin" / "pip"), "install", "-q", requirement], check=True)
        (prefix / "installed").touch()
    return prefix / "bin"


def _temporal_program() -> str:
    prefix = RESULTS.parent / "temporal"
    if found := shutil.which("temporal") or shutil.which("temporal", path=prefix / "bin"):
        return found
    if not shutil.which("micromamba"):
        sys.exit("this benchmark needs Temporal's CLI on PATH, or micromamba to install it from conda-forge")
    create = ["micromamba", "create", "-y", "-q", "-p", str(prefix), "-c", "conda-forge", "temporalio-cli"]
    subprocess.run(create, check=True)
    return str(prefix / "bin" / "temporal")


@contextmanager
def _running(argv: Sequence[str], log: Path, environment: dict[str, str]) -> Iterator[int]:
    with log.open("wb") as output:
        process = subprocess.Popen(argv, stdout=output, stderr=output, env=environment, start_new_session=True)
    try:
        yield process.pid
    finally:
        with suppress(ProcessLookupError):
            os.killpg(process.pid, signal.SIGKILL)
        process.wait()


def _until(ready: Callable[[], bool], what: str, log: Path) -> None:
    deadline = time.monotonic() + _START_S
    while time.monotonic() < deadline:
        with suppress(httpx.TransportError):
            if ready():
                return
        time.sleep(0.5)
    sys.exit(f"{what} did not happen in {_START_S} s:\n{log.read_text()[-3000:]}")


@contextmanager
def running_temporal(directory: Path) -> Iterator[tuple[str, int]]:
    """Its address and process id. It syncs each commit, as a coordinator does."""
    directory.mkdir()
    program, port, log = _temporal_program(), free_port(), directory / "server.log"
    argv = [
        *(program, "server", "start-dev", "--headless", "--ip", "127.0.0.1", "--port", str(port)),
        *("--db-filename", str(directory / "temporal.db")),
        *("--sqlite-pragma", "journal_mode=WAL", "--sqlite-pragma", "synchronous=FULL"),
        *("--dynamic-config-value", "frontend.enableServerVersionCheck=false"),
    ]
    address, environment = f"127.0.0.1:{port}", {"HOME": str(directory)}
    probe = [program, "operator", "namespace", "describe", "-n", "default", "--address", address]
    with _running(argv, log, environment) as pid:
        _until(lambda: not subprocess.run(probe, capture_output=True, env=environment).returncode, "start", log)
        yield address, pid


@contextmanager
def running_airflow(directory: Path, steps: int) -> Iterator[Callable[[], float]]:
    """A function that runs a chain of `steps` shell tasks, and returns its seconds by Airflow's own records."""
    programs, port = environment_with("airflow", AIRFLOW), free_port()
    (directory / "dags").mkdir(parents=True)
    (directory / "dags" / "chain.py").write_text(_DAG.format(steps=steps))
    environment = {
        "PATH": f"{programs}:/usr/bin:/bin",
        "HOME": str(directory),
        "AIRFLOW_HOME": str(directory),
        "SCARF_ANALYTICS": "false",
        "AIRFLOW__CORE__LOAD_EXAMPLES": "false",
        "AIRFLOW__CORE__EXECUTOR": "LocalExecutor",
        "AIRFLOW__CORE__PARALLELISM": "4",
        "AIRFLOW__CORE__SIMPLE_AUTH_MANAGER_ALL_ADMINS": "true",
        "AIRFLOW__CORE__EXECUTION_API_SERVER_URL": f"http://127.0.0.1:{port}/execution/",
        "AIRFLOW__API__HOST": "127.0.0.1",
        "AIRFLOW__API__PORT": str(port),
        "AIRFLOW__API_AUTH__JWT_SECRET": secrets.token_hex(32),
    }
    airflow, log = str(programs / "airflow"), directory / "scheduler.log"
    subprocess.run([airflow, "db", "migrate"], env=environment, check=True, capture_output=True)
    subprocess.run([airflow, "dags", "reserialize"], env=environment, check=True, capture_output=True)
    with ExitStack() as stack:
        stack.enter_context(_running([airflow, "api-server"], directory / "api.log", environment))
        stack.enter_context(_running([airflow, "scheduler", "--skip-serve-logs"], log, environment))
        api = stack.enter_context(httpx.Client(base_url=f"http://127.0.0.1:{port}", trust_env=False, timeout=60))
        _until(lambda: api.get("/api/v2/version").is_success, "start", directory / "api.log")
        api.headers["Authorization"] = f"Bearer {api.get('/auth/token').json()['access_token']}"

        def run_chain() -> float:
            started = api.post("/api/v2/dags/chain/dagRuns", json={"logical_date": None}).raise_for_status().json()
            path = f"/api/v2/dags/chain/dagRuns/{started['dag_run_id']}"
            _until(lambda: api.get(path).json()["state"] in ("success", "failed"), "the end of a run", log)
            run = api.get(path).json()
            if run["state"] != "success":
                sys.exit(f"Airflow's run failed:\n{log.read_text()[-3000:]}")
            return (datetime.fromisoformat(run["end_date"]) - datetime.fromisoformat(run["start_date"])).total_seconds()

        yield run_chain
