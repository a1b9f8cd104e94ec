"""Times everyday `cloudlessctl` commands as whole processes, in turns with the last release.

Both have compiled bytecode, use the same interpreter and libraries, and call the same coordinator. The first row
is a lower bound: it only imports those libraries. Takes under a minute.

    .venv/bin/python test/bench/bench_ctl.py [--rounds 21]
"""

from __future__ import annotations

import argparse
import os
import resource
import subprocess
import sys
import tempfile
import time
from collections import defaultdict
from pathlib import Path

from cloudless.dev.fabric import AgentPlan, LocalFabric
from cloudless.testing.bench import Report, sample, timed_ms
from cloudless.testing.fabric import running_fabric
from cloudless.testing.last_release import LAST

# Each command, and its target ratio if it has one.
COMMANDS = {"get nodes": 1.0, "get workloads": 0, "get services": 0, "logs one": 0, "apply -f one.yaml": 0}
LIBRARIES = """
import gc, os; gc.disable()
import cloudless.ctl.cli.preload
from cloudless.host.deferred_imports import deferred
with deferred("asyncio", "grpc.aio", "calendar", "google.protobuf.internal.python_message"):
    import grpc._channel, hashlib, yaml, cloudless.api.v1.control_pb2
os._exit(0)
"""
MANIFEST = """
apiVersion: cloudless.dev/v1
kind: Workload
metadata: {name: one}
spec: {containers: [{name: main, process: [/bin/sleep, "1000"]}]}
"""


def children_cpu_s() -> float:
    usage = resource.getrusage(resource.RUSAGE_CHILDREN)
    return usage.ru_utime + usage.ru_stime


def run_ms(fabric: LocalFabric, programs: Path, command: str) -> tuple[float, float]:
    """The wall time and the CPU time."""
    argv = [str(programs / "cloudlessctl"), *command.split()]
    environment = {**os.environ, "CLOUDLESS_CONFIG": str(fabric.context_file)}
    cpu_s, began_s = children_cpu_s(), time.perf_counter()
    subprocess.run(argv, env=environment, cwd=fabric.directory, capture_output=True, check=True)
    return 1000 * (time.perf_counter() - began_s), 1000 * (children_cpu_s() - cpu_s)


def compare(report: Report, fabric: LocalFabric, release: Path, command: str, rounds: int) -> None:
    runs: defaultdict[Path, list[tuple[float, float]]] = defaultdict(list)
    for _ in range(1 + rounds):  # the first warms the caches
        for programs in (release, fabric.programs):
            runs[programs].append(run_ms(fabric, programs, command))
    base, base_cpu = map(sample, zip(*runs[release][1:], strict=True))
    ours, our_cpu = map(sample, zip(*runs[fabric.programs][1:], strict=True))
    limit = COMMANDS[command]
    bar = f"at most {limit}" if limit else ""
    report.row(f"{command}: {LAST.commit}", base)
    report.row(f"{command}: this tree", ours, base=base, bar=bar, met=ours.median <= limit * base.median)
    report.row(f"{command}: this tree, CPU", our_cpu, base=base_cpu)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--rounds", type=int, default=21)
    rounds = parser.parse_args().rounds
    release = LAST.compiled_programs()
    report = Report("ctl", f"cloudlessctl as a whole process; ratios are to release {LAST.version}")
    plan = AgentPlan(name="n1", index=1, runtimes=("process",))
    with (
        tempfile.TemporaryDirectory() as scratch,
        running_fabric(Path(scratch), tag="clbench", agents=[plan], with_containerd=False) as fabric,
    ):
        (fabric.directory / "one.yaml").write_text(MANIFEST)
        run_ms(fabric, fabric.programs, "apply -f one.yaml --wait")
        floor = timed_ms(lambda: subprocess.run([sys.executable, "-c", LIBRARIES], check=True), runs=rounds)
        report.row("only the libraries and the messages", floor)
        for command in COMMANDS:
            compare(report, fabric, release, command, rounds)
    report.write()


if __name__ == "__main__":
    main()
