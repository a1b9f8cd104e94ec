"""Installs and runs Temporal's dev server and Airflow, on loopback and without telemetry. Both go under build/."""

from __future__ import annotations

import os
import signal
import subprocess
import sys
import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager, suppress
from pathlib import Path

import httpx

from cloudless.testing.addresses import free_port
from cloudless.testing.airflow import server
from cloudless.testing.bench import RESULTS
from cloudless.testing.bench_peers import conda_program

TEMPORAL_SDK = "temporalio==1.38.0"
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
    program, port, log = conda_program("temporal", "temporalio-cli"), free_port(), directory / "server.log"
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
    (directory / "dags").mkdir(parents=True)
    (directory / "dags" / "chain.py").write_text(_DAG.format(steps=steps))
    with server.running_airflow(directory) as api:
        yield lambda: server.timed_run(api, "chain")
