"""A chain of five Python tasks from one DAG file, in turns with Airflow's LocalExecutor. Needs root, for containers."""

from __future__ import annotations

import tempfile
from pathlib import Path

from cloudless.testing.airflow.fabric import dag_fabric
from cloudless.testing.airflow.server import running_airflow, timed_run
from cloudless.testing.bench import Report, sample

ROUNDS = 5
BAR = 1.0
DAG = """
from airflow.sdk import DAG, task

@task
def add(number):
    return number + 1

with DAG("chain"):
    add(add(add(add(add(0)))))
"""


def main() -> None:
    report = Report("dags", f"A chain of five Python tasks, {ROUNDS} turns with Airflow")
    with tempfile.TemporaryDirectory(dir="/var/tmp") as scratch:  # /tmp may be in memory
        home = Path(scratch, "airflow")
        (home / "dags").mkdir(parents=True)
        (home / "dags/chain.py").write_text(DAG)
        with (
            dag_fabric(Path(scratch), tag="benchdag") as (fabric, api),
            running_airflow(home) as peer,
        ):
            fabric.ctl("apply", "-f", str(home / "dags"))
            rounds = [(timed_run(peer, "chain"), timed_run(api, "chain")) for _ in range(ROUNDS + 1)][
                1:
            ]  # one warms up
    airflow, own = (sample([1000 * s for s in each]) for each in zip(*rounds, strict=True))
    report.row("Airflow, LocalExecutor", airflow)
    report.row("Cloudless", own, base=airflow, bar=f"at most {BAR}", met=own.median <= BAR * airflow.median)
    report.write()


if __name__ == "__main__":
    main()
