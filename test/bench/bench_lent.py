"""Idle cost of the agent of a lent laptop that runs nothing: resident memory, and wake-ups of all its threads.

A fabric of the last release runs beside it, on the same Python and libraries, as the base.
"""

from __future__ import annotations

import argparse
import contextlib
import os
import subprocess
import sys
import tempfile
import time
from pathlib import Path

import psutil

from cloudless.dev import containerd
from cloudless.dev.fabric import AgentPlan
from cloudless.testing.bench import Report, sample
from cloudless.testing.fabric import running_fabric
from cloudless.testing.last_release import LAST

SETTLE_S = 30.0  # an agent releases its startup memory after 10 quiet seconds
MEASURE_S = 60.0
KINDS = {"containers": ("containerd", "process", "wasm"), "processes": ("process", "wasm")}
LENT = {"device-class": "laptop", "owner-dedicated": "false"}


def wake_ups(pid: int) -> int:
    """Counts how often the threads of a process have gone to sleep."""
    return sum(psutil.Process(thread.id).num_ctx_switches().voluntary for thread in psutil.Process(pid).threads())


def measure(report: Report, pids: dict[str, int]) -> None:
    before = {name: wake_ups(pid) for name, pid in pids.items()}
    time.sleep(MEASURE_S)
    rates = {name: (wake_ups(pid) - before[name]) / MEASURE_S for name, pid in pids.items()}
    memory = {name: psutil.Process(pid).memory_info() for name, pid in pids.items()}
    resident = {name: info.rss / 2**20 for name, info in memory.items()}
    private = {name: (info.rss - info.shared) / 2**20 for name, info in memory.items()}
    for kind in KINDS:
        for what, values, unit, ratio_max in (
            ("memory", resident, "MiB", 1.1),
            ("memory without files", private, "MiB", 1.1),
            ("wake-ups", rates, "/s", 1.1),
        ):
            base, ours = (sample([values[f"{age}-{kind}"]], unit) for age in ("old", "new"))
            met = ours.median <= ratio_max * base.median
            report.row(f"{kind}: {what} at {LAST.commit}", base)
            report.row(f"{kind}: {what}", ours, base=base, bar=f"at most {ratio_max}", met=met)


def floor_mib() -> float:
    """Measures a process that has only imported the libraries without which no agent can keep a session."""
    libraries = "asyncio, ssl, grpc.aio, google.protobuf.descriptor_pool, cryptography.x509, msgspec, prometheus_client"
    code = f"import {libraries}, structlog; print(open('/proc/self/statm').read().split()[1])"
    return int(subprocess.check_output([sys.executable, "-c", code])) * os.sysconf("SC_PAGE_SIZE") / 2**20


def main() -> None:
    argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter).parse_args()
    if reason := containerd.missing():
        sys.exit(f"this benchmark needs containers: {reason}")
    report, pids = Report("lent", "Idle cost of a lent node's agent"), {}
    with tempfile.TemporaryDirectory() as scratch, contextlib.ExitStack() as stack:
        for age, prefix, programs in (("old", "10.203", LAST.compiled_programs()), ("new", "10.204", None)):
            plans = [AgentPlan(kind, at + 1, runtimes=KINDS[kind], settings=LENT) for at, kind in enumerate(KINDS)]
            fabric = stack.enter_context(
                running_fabric(
                    Path(scratch, age), tag=f"cl{age}", agents=plans, subnet_prefix=prefix, programs=programs
                )
            )
            pids |= {f"{age}-{kind}": fabric.pid(f"agent-{kind}") for kind in KINDS}
        time.sleep(SETTLE_S)
        measure(report, pids)
    report.row("the libraries alone: memory", sample([floor_mib()], "MiB"))
    report.write()


if __name__ == "__main__":
    main()
