"""Runs Airflow with its LocalExecutor and SQLite, on loopback and without telemetry."""

from __future__ import annotations

import os
import secrets
import signal
import sqlite3
import subprocess
from collections.abc import Callable, Iterator, Sequence
from contextlib import ExitStack, closing, contextmanager, suppress
from datetime import datetime
from functools import partial
from pathlib import Path

import httpx

from cloudless.testing import waiting
from cloudless.testing.addresses import free_port
from cloudless.testing.fixtures.starting import until_started

PREFIX = Path(__file__).resolve().parents[3] / "build/airflow"
PYTHON = PREFIX / "bin/python"
PYTHON_2 = PREFIX.with_name("airflow-2") / "bin/python"  # has Airflow 2
ENDED = ("success", "failed")
_PATIENCE_S = 600
_BRISK = {
    "SCHEDULER__SCHEDULER_IDLE_SLEEP_TIME": "0.2",
    "SCHEDULER__MAX_DAGRUNS_TO_CREATE_PER_LOOP": "100",
    "SCHEDULER__MAX_DAGRUNS_PER_LOOP_TO_SCHEDULE": "100",
}


def packages() -> Path:
    return next(PREFIX.glob("lib/python*/site-packages"))


@contextmanager
def running_airflow(
    home: Path,
    *,
    triggerer: bool = False,
    scheduling: bool = False,
    first: Callable[[httpx.Client], None] | None = None,
) -> Iterator[httpx.Client]:
    """A client of /api/v2. The DAGs are those in `home`/dags, and without `scheduling` they run only when they
    are triggered. `first` is called before the scheduler starts: many writes through the API beside running tasks
    keep SQLite locked, until the scheduler exits."""
    port, airflow = free_port(), [str(PYTHON), "-m", "airflow"]
    settings = {
        "CORE__LOAD_EXAMPLES": "false",
        "CORE__EXECUTOR": "LocalExecutor",
        "CORE__PARALLELISM": "8" if triggerer else "4",
        "CORE__DAGS_ARE_PAUSED_AT_CREATION": "false",
        "CORE__DAGBAG_IMPORT_TIMEOUT": str(_PATIENCE_S),
        "CORE__SIMPLE_AUTH_MANAGER_ALL_ADMINS": "true",
        "CORE__EXECUTION_API_SERVER_URL": f"http://127.0.0.1:{port}/execution/",
        "WORKERS__EXECUTION_API_TIMEOUT": "120",
        "WORKERS__EXECUTION_API_RETRIES": "20",
        "SCHEDULER__USE_JOB_SCHEDULE": str(scheduling),
        **(_BRISK if scheduling else {}),
        "API__HOST": "127.0.0.1",
        "API__PORT": str(port),
        "API_AUTH__JWT_SECRET": secrets.token_hex(32),
    }
    environment = {f"AIRFLOW__{name}": value for name, value in settings.items()}
    environment |= {"PATH": f"{PYTHON.parent}:/usr/bin:/bin", "SCARF_ANALYTICS": "false"}
    environment |= dict.fromkeys(("HOME", "AIRFLOW_HOME"), str(home))
    for words in (("db", "migrate"), ("dags", "reserialize")):
        done = subprocess.run([*airflow, *words], env=environment, check=False, capture_output=True, text=True)
        assert not done.returncode, done.stderr[-3000:]
    with closing(sqlite3.connect(home / "airflow.db")) as database:
        database.execute("PRAGMA journal_mode=WAL")  # else its processes lock each other out
    with ExitStack() as stack:
        stack.enter_context(_running([*airflow, "api-server"], home / "api.log", environment))

        def start_scheduler() -> None:
            for name in ("scheduler", "triggerer") if triggerer else ("scheduler",):
                stack.enter_context(_running([*airflow, name, "--skip-serve-logs"], home / f"{name}.log", environment))

        if first is None:
            start_scheduler()
        url = f"http://127.0.0.1:{port}"
        api = stack.enter_context(httpx.Client(base_url=f"{url}/api/v2", trust_env=False, timeout=_PATIENCE_S))
        until_started(
            None,
            lambda: api.get("/version").is_success,
            log=home / "api.log",
            timeout_s=_PATIENCE_S,
            retry=(httpx.TransportError,),
        )
        api.headers["Authorization"] = f"Bearer {api.get(f'{url}/auth/token').json()['access_token']}"
        if first is not None:
            first(api)
            start_scheduler()
        yield api


def timed_run(api: httpx.Client, dag_id: str) -> float:
    """Runs a DAG, and returns its seconds by the server's own records."""
    started = api.post(f"/dags/{dag_id}/dagRuns", json={"logical_date": None}).raise_for_status().json()
    path = f"/dags/{dag_id}/dagRuns/{started['dag_run_id']}"
    until(lambda: api.get(path).json()["state"], lambda state: state in ENDED)
    run = api.get(path).json()
    assert run["state"] == "success", run
    return (datetime.fromisoformat(run["end_date"]) - datetime.fromisoformat(run["start_date"])).total_seconds()


until = partial(waiting.until, timeout_s=_PATIENCE_S, poll_s=0.5, retry=(httpx.TransportError,))


@contextmanager
def _running(argv: Sequence[str], log: Path, environment: dict[str, str]) -> Iterator[None]:
    with log.open("wb") as output:
        process = subprocess.Popen(argv, stdout=output, stderr=output, env=environment, start_new_session=True)
    try:
        yield
        # Its runs would count as ones that never end.
        assert process.poll() is None, f"{log.stem} has exited: {log.read_text(errors='replace')[-3000:]}"
    finally:
        with suppress(ProcessLookupError):
            os.killpg(process.pid, signal.SIGKILL)
        process.wait()
