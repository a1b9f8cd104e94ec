"""pgbench on a persistent volume beside a Docker named volume: the same image, the same disk, in turns.

Each PostgreSQL has its default settings, so every commit is synced. pgbench runs in the server's container, over its
socket, with the default TPC-B-like script. The test engine keeps its own data in memory, so the named volume is given a
directory on the disk; that is the bind mount which Docker makes of any local volume.
"""

from __future__ import annotations

import re
import statistics
import subprocess
import sys
import tempfile
from collections.abc import Callable
from contextlib import ExitStack
from pathlib import Path

from cloudless.dev import containerd
from cloudless.dev.fabric import AgentPlan, LocalFabric
from cloudless.errors import CloudlessError
from cloudless.testing.bench import Report, sample
from cloudless.testing.fabric import running_fabric
from cloudless.testing.fixtures.docker import Docker, running_docker
from cloudless.testing.fixtures.docker import program as docker_program
from cloudless.testing.images.postgres_image import DATA, build_postgres_image
from cloudless.testing.images.postgres_image import program as postgres_program

IMAGE = "cloudless.local/postgres:bench"
SCALE = 10
CLIENTS = (1, 8)
ROUNDS = 5
SECONDS = 5
TARGET = 0.9
MANIFEST = f"""
apiVersion: cloudless.dev/v1
kind: Volume
metadata: {{name: data}}
spec: {{size: 4Gi}}
---
apiVersion: cloudless.dev/v1
kind: Workload
metadata: {{name: db}}
spec:
  volumes: [{{name: data, persistent: {{name: data}}}}]
  containers:
    - name: db
      image: {IMAGE}
      env: [{{name: POSTGRES_PASSWORD, value: bench}}]
      resources: {{unlimited: true}}
      securityContext: {{capabilities: {{add: [CHOWN, DAC_OVERRIDE, FOWNER, SETGID, SETUID]}}}}
      volumeMounts: [{{name: data, mountPath: {DATA}}}]
"""

Run = Callable[..., str]  # a command in the server's container; its output


def start_ours(fabric: LocalFabric, archive: Path) -> Run:
    fabric.ctl("image", "import", str(archive))
    fabric.ctl("apply", "-f", "-", "--wait", stdin=MANIFEST)
    return lambda *command: fabric.ctl("exec", "workload/db", "--", *command).stdout


def start_docker(docker: Docker, archive: Path, directory: Path) -> Run:
    directory.mkdir()
    docker("load", "-i", str(archive))
    docker("volume", "create", "--opt=type=none", "--opt=o=bind", f"--opt=device={directory}", "data")
    docker("run", "-d", "--name=db", "--network=none", "-e", "POSTGRES_PASSWORD=bench", "-v", f"data:{DATA}", IMAGE)
    return lambda *command: docker("exec", "db", *command)


def transactions_per_s(run: Run, clients: int) -> float:
    run("psql", "-U", "postgres", "-c", "CHECKPOINT")
    said = run("pgbench", "-U", "postgres", "-c", str(clients), "-T", str(SECONDS), "postgres")
    run("psql", "-U", "postgres", "-c", "CHECKPOINT")  # its dirty pages must not slow the other's turn
    return float(re.findall(r"^tps = ([\d.]+)", said, re.MULTILINE)[0])


def measure(directory: Path) -> Report:
    report = Report("volumes", f"pgbench at scale {SCALE}, {ROUNDS} turns of {SECONDS} s, beside a Docker named volume")
    archive = build_postgres_image(directory / "postgres.tar", IMAGE)
    (directory / "docker").mkdir()
    with ExitStack() as stack:
        agents = [AgentPlan("n1", 1, runtimes=("containerd",))]
        fabric = stack.enter_context(
            running_fabric(directory / "fabric", tag="benchvol", agents=agents, subnet_prefix="10.233")
        )
        docker = stack.enter_context(running_docker(directory / "docker"))
        theirs, ours = start_docker(docker, archive, directory / "named"), start_ours(fabric, archive)
        for run in (theirs, ours):
            fabric.wait_for(
                lambda run=run: run("pg_isready", "-U", "postgres"),
                what="PostgreSQL",
                timeout_s=60,
                poll_s=1,
                retry=(CloudlessError, subprocess.CalledProcessError),
            )
            run("pgbench", "-U", "postgres", "-i", "-q", "-s", str(SCALE), "postgres")
        for clients in CLIENTS:
            rates: dict[Run, list[float]] = {theirs: [], ours: []}
            for number in range(ROUNDS):
                for run in (theirs, ours) if number % 2 else (ours, theirs):
                    rates[run].append(transactions_per_s(run, clients))
            base = sample(rates[theirs], "/s")
            met = statistics.median(rates[ours]) >= TARGET * base.median
            report.row(f"Docker named volume, clients: {clients}", base)
            report.row(f"volume, clients: {clients}", sample(rates[ours], "/s"), base=base, bar="at least 0.9", met=met)
    return report


def main() -> None:
    if reason := containerd.missing():
        sys.exit(f"this benchmark needs containers: {reason}")
    try:
        docker_program("dockerd")
        postgres_program("postgres")
    except AssertionError as error:
        sys.exit(str(error))
    with tempfile.TemporaryDirectory(dir="/var/tmp") as scratch:  # /tmp may be in memory
        measure(Path(scratch)).write()


if __name__ == "__main__":
    main()
