"""Idle cost of the agent of a lent laptop that runs nothing: resident memory, and wake-ups of all its threads.

Agents of release 0.3.0 run in the same fabric, on the same Python and libraries, as the base.
"""

from __future__ import annotations

import argparse
import sys
import tempfile
import time
from pathlib import Path
from unittest import mock

import psutil

from cloudless.dev import containerd
from cloudless.dev.bench import Report, sample
from cloudless.dev.fabric import AgentPlan
from cloudless.testing.fabric import running_fabric
from cloudless.testing.last_release import V0_3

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
            ("memory", resident, "MiB", 0.6),
            ("memory without files", private, "MiB", 0.6),
            ("wake-ups", rates, "/s", 0.5),
        ):
            base, ours = (sample([values[f"{age}-{kind}"]], unit) for age in ("old", "new"))
            met = ours.median <= ratio_max * base.median
            report.row(f"{kind}: {what} at {V0_3.commit}", base)
            report.row(f"{kind}: {what}", ours, base=base, bar=f"at most {ratio_max}", met=met)


def main() -> None:
    argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter).parse_args()
    if reason := containerd.missing():
        sys.exit(f"this benchmark needs containers: {reason}")
    programs = V0_3.compiled_programs()
    new, old = (
        [AgentPlan(f"{age}-{kind}", first + at, runtimes=KINDS[kind], settings=LENT) for at, kind in enumerate(KINDS)]
        for age, first in (("new", 1), ("old", 3))
    )
    report = Report("lent", "Idle cost of a lent node's agent")
    with (
        tempfile.TemporaryDirectory() as scratch,
        running_fabric(Path(scratch), tag="cllent", agents=new, subnet_prefix="10.203") as fabric,
    ):
        try:
            with mock.patch.object(fabric, "programs", programs):
                for plan in old:
                    fabric.start_agent(plan)
            fabric.wait_for(lambda: len(fabric.ready_nodes()) == len(new + old), what="the release's nodes")
            time.sleep(SETTLE_S)
            measure(report, {plan.name: fabric.pid(f"agent-{plan.name}") for plan in new + old})
        finally:
            for plan in old:
                fabric.stop(f"agent-{plan.name}")
                fabric.purge_agent(plan)
    report.write()


if __name__ == "__main__":
    main()
