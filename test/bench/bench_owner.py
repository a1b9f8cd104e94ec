"""The speed of the owner's CPU-bound program beside a full load of replicas, against its speed while they are frozen.

.venv/bin/python test/bench/bench_owner.py [ROUNDS]
"""

from __future__ import annotations

import json
import os
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable
from pathlib import Path
from typing import Any

from bench_sleep import processes

from cloudless.dev import containerd
from cloudless.dev.fabric import AgentPlan, LocalFabric
from cloudless.dev.image import build_image
from cloudless.testing.bench import Report, cpu_s, sample
from cloudless.testing.fabric import running_fabric
from cloudless.testing.rootless import rootless_node

ROUNDS, ROUND_S = 25, 1  # short turns, compared in pairs, because the machine's own speed drifts by more than the bar
CPUS = len(os.sched_getaffinity(0))
BOX = "cloudless.local/box:bench"
LAPTOP = {"device-class": "laptop", "owner-allow-objects": "false", "owner-power": "any", "owner-when-hot": "continue"}
SPIN = ["/bin/sh", "-c", "while :; do :; done & while :; do :; done"]
PROGRAM = f"""
import os, time
end, count = time.monotonic() + {ROUND_S}, 0
while time.monotonic() < end:
    count += sum(range(1000)) > 0
os.write(1, f"{{count}} {{time.process_time()}}\\n".encode())
"""


def speed() -> tuple[float, float]:
    """Thousands of iterations a second and the CPU seconds of one program for each core, started as from a terminal."""
    script = f'for i in $(seq {CPUS}); do "$0" -c "$1" & done; wait'
    command = ["sh", "-c", script, sys.executable, PROGRAM]
    counts = subprocess.run(command, capture_output=True, check=True, start_new_session=True).stdout.split()
    return sum(map(int, counts[::2])) / ROUND_S / 1000, sum(map(float, counts[1::2]))


def replicas_cpu_s() -> float:
    pids = processes(SPIN[-1])
    assert len(pids) >= 2 * CPUS, "the load is not running"
    return sum(map(cpu_s, pids))


def measure(
    report: Report, fabric: LocalFabric, node: str, source: dict[str, Any], owner: Callable[[str], object]
) -> None:
    main = {"name": "main", **source, "resources": {"unlimited": True, "requests": {"cpu": "100m"}}}
    spec = {"replicas": CPUS, "containers": [main], "termination": {"gracePeriod": "1s"}}
    metadata = {"name": "load", "labels": {"cloudless.dev/batch": "true"}}
    spec["placement"] = {"nodeSelector": {"node": node}}
    manifest = {"apiVersion": "cloudless.dev/v1", "kind": "Workload", "metadata": metadata, "spec": spec}
    fabric.ctl("apply", "-f", "-", "--wait", stdin=json.dumps(manifest))
    pairs, kept = [], []
    for _ in range(int(sys.argv[1]) if sys.argv[1:] else ROUNDS):
        owner("pause")
        time.sleep(0.5)
        alone, _ = speed()
        owner("resume")
        time.sleep(0.5)
        before_s = replicas_cpu_s()
        beside, own_s = speed()
        pairs.append((alone, beside))
        kept.append(100 * own_s / (own_s + replicas_cpu_s() - before_s))
    fabric.ctl("delete", "workload", "load", "--wait")
    speeds = sample([100 * beside / alone for alone, beside in pairs], "%")
    report.row(f"{node}: owner's speed", speeds, bar="at least 95 %", met=speeds.median >= 95)
    report.row(f"{node}: owner's part of their CPU time", sample(kept, "%"))


def main() -> None:
    if reason := containerd.missing():
        sys.exit(f"this benchmark needs containers: {reason}")
    report = Report("owner", "The owner's program beside a full load of replicas")

    def plan(name: str, index: int, runtime: str) -> AgentPlan:
        return AgentPlan(name, index, runtimes=(runtime,), settings=LAPTOP, labels={"node": name})

    with (
        tempfile.TemporaryDirectory() as scratch,
        running_fabric(Path(scratch), tag="clbown", agents=[plan("root", 1, "containerd")]) as fabric,
        rootless_node(fabric, plan("rootless", 2, "containerd")) as rootless,
        rootless_node(fabric, plan("processes", 3, "process")) as plain,
    ):
        build_image(Path(scratch, "box.tar"), BOX, cmd=["/bin/sh"])
        fabric.ctl("image", "import", str(Path(scratch, "box.tar")))
        data_dir = f"--data-dir={fabric.directory / 'agents' / 'root'}"

        def as_root(command: str) -> None:
            subprocess.run(
                [fabric.programs / "cloudless-agent", "owner", command, data_dir], capture_output=True, check=True
            )

        image = {"image": BOX, "command": SPIN}
        measure(report, fabric, "root", image, as_root)
        measure(report, fabric, "rootless", image, lambda command: rootless.agent("owner", command))
        measure(report, fabric, "processes", {"process": SPIN}, lambda command: plain.agent("owner", command))
    report.write()


if __name__ == "__main__":
    main()
