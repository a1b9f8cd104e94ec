"""Workflows on three coordinators, in turns with Temporal's dev server and with Airflow. Needs root, for containers.

Worker steps: one process starts runs, waits for their results and works their steps. Container steps: a chain of
containers that run `true`, beside Airflow's shell tasks (LocalExecutor, SQLite) and beside bare jobs.
"""

from __future__ import annotations

import json
import os
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path

import workflow_peers

from cloudless.client import Client
from cloudless.dev.fabric import LocalFabric
from cloudless.dev.image import build_image
from cloudless.testing.bench import Report, cpu_s, sample
from cloudless.testing.fabric import BOX, CONTAINER_NODES, running_fabric

ROUNDS = int(os.environ.get("ROUNDS", "3"))
TURN_S = 4.0
IN_FLIGHT = (4, 32)
CONTAINER_STEPS = 5
HERE = Path(__file__).parent


@dataclass(frozen=True)
class Turn:
    latencies: list[float]
    seconds: float
    server_cpu_s: float


@dataclass(frozen=True)
class Load:
    process: subprocess.Popen[str]
    servers: Sequence[int]

    def turn(self, steps: int, in_flight: int) -> Turn:
        before = sum(map(cpu_s, self.servers))
        request = json.dumps({"steps": steps, "in_flight": in_flight, "seconds": TURN_S})
        print(request, file=self.process.stdin, flush=True)
        result = json.loads(self.process.stdout.readline() or sys.exit("the load's process has ended"))
        return Turn(**result, server_cpu_s=sum(map(cpu_s, self.servers)) - before)


@contextmanager
def load(python: str, engine: str, argument: str, servers: Sequence[int]) -> Iterator[Load]:
    argv = [python, str(HERE / f"run_load_{engine}.py"), argument]
    with subprocess.Popen(argv, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as process:
        try:
            yield Load(process, servers)
        finally:
            process.kill()


def in_turns(loads: Sequence[Load], steps: int, in_flight: int) -> list[list[Turn]]:
    rounds = [[each.turn(steps, in_flight) for each in loads] for _ in range(ROUNDS)]
    return [list(turns) for turns in zip(*rounds, strict=True)]


def worker_steps(report: Report, fabric: LocalFabric, directory: Path) -> None:
    python = str(workflow_peers.environment_with("temporal-sdk", workflow_peers.TEMPORAL_SDK) / "python")
    pids = [fabric.pid(fabric.coordinator_process(each)) for each in fabric.coordinators()]
    with (
        workflow_peers.running_temporal(directory / "temporal") as (address, pid),
        load(python, "temporal", address, [pid]) as theirs,
        load(sys.executable, "cloudless", str(fabric.context_file), pids) as ours,
    ):
        for each in (theirs, ours):
            each.turn(3, 4)  # warms up
        chains = in_turns((theirs, ours), 10, 1)
        base, own = (sample([100 * s for turn in turns for s in turn.latencies]) for turns in chains)
        report.row("Temporal, a worker step", base)
        report.row("Cloudless, a worker step", own, base=base, bar="at most 0.5", met=own.median <= 0.5 * base.median)
        # Temporal is compared at the concurrency that suits it best, and so is Cloudless.
        by_concurrency = [in_turns((theirs, ours), 3, in_flight) for in_flight in IN_FLIGHT]
    rates = [[sample([len(t.latencies) / t.seconds for t in turns], "/s") for turns in both] for both in by_concurrency]
    for in_flight, both, both_rates in zip(IN_FLIGHT, by_concurrency, rates, strict=True):
        for name, turns, rate in zip(("Temporal", "Cloudless"), both, both_rates, strict=True):
            report.row(f"{name}, runs of 3 steps, {in_flight} in flight", rate)
            report.row("  time of a run", sample([1000 * s for turn in turns for s in turn.latencies]))
            report.row("  server CPU a step", sample([1000 * t.server_cpu_s / 3 / len(t.latencies) for t in turns]))
    base, own = (max(each, key=lambda rate: rate.median) for each in zip(*rates, strict=True))
    report.row(
        "Cloudless, best rate to Temporal's", own, base=base, bar="at least 5", met=own.median >= 5 * base.median
    )


def container_steps(report: Report, fabric: LocalFabric, directory: Path) -> None:
    build_image(directory / "box.tar", BOX, cmd=["/bin/sh"])
    fabric.ctl("image", "import", str(directory / "box.tar"))
    header = "apiVersion: cloudless.dev/v1\nkind: {}\nmetadata: {{name: {}}}\n".format
    containers = f"containers: [{{name: main, image: '{BOX}', command: ['true']}}]"
    steps = [
        f"{{name: s{n}, needs: [{f's{n - 1}' if n else ''}], job: {{{containers}}}}}" for n in range(CONTAINER_STEPS)
    ]
    with (
        Client.from_context(config_file=fabric.context_file) as client,
        workflow_peers.running_airflow(directory / "airflow", CONTAINER_STEPS) as airflow_chain,
    ):
        client.apply(header("Workflow", "containers") + f"spec: {{steps: [{', '.join(steps)}]}}")

        def bare_jobs() -> float:
            names = [f"bare-{time.time_ns()}-{n}" for n in range(CONTAINER_STEPS)]
            began = time.perf_counter()
            for name in names:
                client.apply(header("Workload", name) + f"spec: {{type: job, {containers}}}")
                client.workloads.wait(name, "complete")
            return time.perf_counter() - began

        def own_chain() -> float:
            began = time.perf_counter()
            client.runs.wait(client.runs.start("containers").id)
            return time.perf_counter() - began

        rounds = [(airflow_chain(), bare_jobs(), own_chain()) for _ in range(ROUNDS + 1)][1:]  # the first warms up
    airflow, bare, own = (sample([1000 * s / CONTAINER_STEPS for s in each]) for each in zip(*rounds, strict=True))
    for name, base, factor in (("Airflow, a shell task", airflow, 0.6), ("a bare job", bare, 1.2)):
        report.row(name, base)
        met = own.median <= factor * base.median
        report.row("Cloudless, a container step", own, base=base, bar=f"at most {factor}", met=met)


def main() -> None:
    report = Report("workflows", f"Workflows on three coordinators, {ROUNDS} turns with each peer")
    with tempfile.TemporaryDirectory(dir="/var/tmp") as scratch:  # /tmp may be in memory
        directory = Path(scratch)
        with running_fabric(directory / "w", tag="benchwf", agents=(), with_containerd=False, coordinators=3) as fabric:
            worker_steps(report, fabric, directory)
        with running_fabric(
            directory / "c", tag="benchwf", agents=CONTAINER_NODES, subnet_prefix="10.226", coordinators=3
        ) as fabric:
            container_steps(report, fabric, directory)
    report.write()


if __name__ == "__main__":
    main()
