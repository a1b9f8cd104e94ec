"""Measures a large `cp` into and out of a replica: MB/s compared with a local `cp`, and each process's peak memory.

For the coordinator and the agent, it reports the growth in memory. For ctl and the copier, it reports the total.

.venv/bin/python test/bench/bench_copy.py [--mib 1024]
"""

from __future__ import annotations

import argparse
import os
import shutil
import subprocess
import sys
import tempfile
import threading
import time
from pathlib import Path

from cloudless.dev.fabric import AgentPlan, LocalFabric
from cloudless.testing.bench import Report, sample
from cloudless.testing.fabric import running_fabric

MANIFEST = (
    "apiVersion: cloudless.dev/v1\nkind: Workload\nmetadata: {name: box}\n"
    "spec: {containers: [{name: main, process: [/bin/sleep, '100000']}]}\n"
)
GROWTH_MIB = 32.0  # the limit for the coordinator and the agent
WHOLE_MIB = 96.0  # the limit on the total memory of ctl and the copier


def held_mib(pid: int) -> float:
    try:
        return int(Path(f"/proc/{pid}/statm").read_text().split()[1]) * os.sysconf("SC_PAGE_SIZE") / 2**20
    except (OSError, IndexError):
        return 0.0


def copier_of(agent: int) -> int:
    for entry in Path("/proc").glob("[0-9]*"):
        try:
            parent = int((entry / "stat").read_text().rpartition(")")[2].split()[1])
            if parent == agent and b"cloudless.agent.copier" in (entry / "cmdline").read_bytes():
                return int(entry.name)
        except (OSError, ValueError):
            continue
    return 0


class Peaks(threading.Thread):
    """Tracks the peak memory of processes."""

    def __init__(self, fabric: LocalFabric, ctl: int) -> None:
        super().__init__(daemon=True)
        agent, coordinator = fabric.pid("agent-n1"), fabric.pid("coordinator")
        self._pids = {"agent": agent, "coordinator": coordinator, "ctl": ctl, "copier": 0}
        self._over = threading.Event()
        self.before = {"agent": held_mib(agent), "coordinator": held_mib(coordinator), "ctl": 0.0, "copier": 0.0}
        self.most = dict(self.before)
        self.start()

    def run(self) -> None:
        while not self._over.wait(0.02):
            self._pids["copier"] = self._pids["copier"] or copier_of(self._pids["agent"])
            for name, pid in self._pids.items():
                self.most[name] = max(self.most[name], held_mib(pid))

    def stop(self) -> dict[str, float]:
        self._over.set()
        self.join()
        return {name: self.most[name] - self.before[name] for name in self._pids}


def copied(fabric: LocalFabric, source: str, target: str) -> tuple[float, dict[str, float]]:
    """Runs `cloudlessctl cp`. Returns its duration in seconds, and the memory in MiB of each process."""
    program = Path(sys.executable).parent / "cloudlessctl"
    began = time.perf_counter()
    with subprocess.Popen(
        [str(program), "cp", source, target], env={**os.environ, "CLOUDLESS_CONFIG": str(fabric.context_file)}
    ) as process:
        peaks = Peaks(fabric, process.pid)
        code = process.wait()
    took = time.perf_counter() - began
    if code:
        raise SystemExit(f"cp ended with {code}")
    return took, peaks.stop()


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--mib", type=int, default=1024)
    mib = parser.parse_args().mib
    report = Report("copy", f"cp of {mib} MiB, one coordinator, a process replica")
    with tempfile.TemporaryDirectory() as scratch:
        top = Path(scratch)
        large = top / "large"
        block = os.urandom(2**20)
        with large.open("wb") as file:
            for number in range(mib):
                file.write(number.to_bytes(8, "big") + block[8:])
        began = time.perf_counter()
        shutil.copyfile(large, top / "plain")
        plain = sample([mib / (time.perf_counter() - began)], "MiB/s")
        (top / "plain").unlink()
        report.row("a plain copy", plain)
        plan = AgentPlan("n1", 1, runtimes=("process",))
        with running_fabric(
            top / "fabric", tag="clcopy", agents=[plan], subnet_prefix="10.217", with_containerd=False
        ) as fabric:
            fabric.ctl("apply", "-f", "-", "--wait", stdin=MANIFEST)
            for what, source, target in (
                ("into the replica", str(large), "box:large"),
                ("out of the replica", "box:large", str(top / "back")),
            ):
                took, growth = copied(fabric, source, target)
                report.row(what, sample([mib / took], "MiB/s"), base=plain)
                for name, grown in growth.items():
                    most = GROWTH_MIB if name in ("agent", "coordinator") else WHOLE_MIB
                    report.row(
                        f"  {name} memory", sample([grown], "MiB"), bar=f"at most {most:.0f} MiB", met=grown <= most
                    )
            if subprocess.run(["cmp", "-s", large, top / "back"], check=False).returncode:
                raise SystemExit("the downloaded file differs")
            fabric.ctl("delete", "workload", "box", "--wait")
    report.write()


if __name__ == "__main__":
    main()
