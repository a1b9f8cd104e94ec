"""Many replicas onto 5,000 empty nodes: reconcile loop, scheduler and log of one coordinator, on a real disk, from the
write that asks for them until the last one is committed and applied. A workload has at most 10,000 replicas, so 50,000
are five workloads that are applied together and compete for the same nodes.

Each batch has a new process. The committed rate is compared with the rate of planning alone (`bench_scheduler.plans`),
in turns. Memory is the growth of the resident set at its peak. The stall is the longest delay of a timer on the event
loop: a heartbeat would have waited as long.

    .venv/bin/python test/bench/bench_batch.py [--directory DIR] [--runs N]
"""

from __future__ import annotations

import argparse
import asyncio
import json
import logging
import sys
import tempfile
import time
from concurrent.futures import ProcessPoolExecutor
from pathlib import Path
from statistics import median

import structlog
import uvloop

sys.path.insert(0, str(Path(__file__).parent))

from bench_placement import placed, put, settled
from bench_scheduler import TYPICAL, fabric, plans

from cloudless.coordinator.core.state import State
from cloudless.coordinator.store.store import Store
from cloudless.coordinator.workloads.core.scheduler.table import Usages, table_of
from cloudless.core.replacing import replace
from cloudless.core.rules.validation import REPLICAS_MAX

OUT = Path(__file__).parents[2] / "build" / "bench" / "batch.json"
NODES = 5_000
FEW, BATCH, MANY = 5_000, 10_000, 50_000
SHARE_MIN = 1 / 3  # of the planning rate
GROWTH_MAX = 12.0  # from FEW to MANY, of time and of memory
TICK_S = 0.01


async def place(store: Store[State], replicas: int) -> None:
    sizes = {f"many-{first}": min(REPLICAS_MAX, replicas - first) for first in range(0, replicas, REPLICAS_MAX)}
    await asyncio.gather(*(store.propose(put(name, size), actor="user/bench") for name, size in sizes.items()))
    for name, size in sizes.items():
        await placed(store, name, size)


def resident_mib(field: str) -> float:
    lines = Path("/proc/self/status").read_text().splitlines()
    return next(int(line.split()[1]) for line in lines if line.startswith(f"{field}:")) / 1024


async def batch(directory: Path, replicas: int) -> dict[str, float]:
    state, usage, _ = fabric(NODES, 0)
    stalls = [0.0]

    async def tick() -> None:
        while True:
            began = time.perf_counter()
            await asyncio.sleep(TICK_S)
            stalls.append(time.perf_counter() - began - TICK_S)

    async with settled(directory, state, usage) as store:
        ticking = asyncio.create_task(tick())
        before_mib = resident_mib("VmRSS")
        began, began_cpu = time.perf_counter(), time.process_time()
        await place(store, replicas)
        seconds, cpu_s = time.perf_counter() - began, time.process_time() - began_cpu
        mib = resident_mib("VmHWM") - before_mib
        ticking.cancel()
    return {"seconds": seconds, "cpu_s": cpu_s, "stall_ms": max(stalls) * 1000, "mib": mib}


def committed_in(parent: Path, replicas: int) -> dict[str, float]:
    structlog.configure(wrapper_class=structlog.make_filtering_bound_logger(logging.ERROR))
    with tempfile.TemporaryDirectory(prefix="batch-", dir=parent) as directory:
        return uvloop.run(batch(Path(directory), replicas))


def planned_per_s() -> float:
    state, usage, _ = fabric(NODES, 0)
    usage = Usages(usage)
    table_of(state, usage)  # a settled coordinator has it, too
    return plans(state, usage, replace(TYPICAL, replicas=BATCH), BATCH)[0]


def verdict(met: bool) -> str:
    return "met" if met else "NOT met"


def main() -> None:
    parser = argparse.ArgumentParser()
    parser.add_argument("--directory", type=Path, default=OUT.parent, help="on the disk that is to be measured")
    parser.add_argument("--runs", type=int, default=3, help="of each size; the medians count")
    options = parser.parse_args()
    options.directory.mkdir(parents=True, exist_ok=True)
    runs: dict[int, list[dict[str, float]]] = {FEW: [], BATCH: [], MANY: []}
    planned = []
    print(f"{'replicas':>9}{'seconds':>9}{'CPU s':>8}{'per s':>8}{'MiB':>7}{'stall ms':>10}")
    with ProcessPoolExecutor(1, max_tasks_per_child=1) as processes:
        for _ in range(options.runs):
            for replicas, found in runs.items():
                found.append(one := processes.submit(committed_in, options.directory, replicas).result())
                print(
                    f"{replicas:>9,}{one['seconds']:>9.2f}{one['cpu_s']:>8.2f}{replicas / one['seconds']:>8,.0f}"
                    f"{one['mib']:>7.1f}{one['stall_ms']:>10.0f}",
                    flush=True,
                )
            planned.append(processes.submit(planned_per_s).result())
    seconds = {replicas: median(one["seconds"] for one in found) for replicas, found in runs.items()}
    committed, planning = BATCH / seconds[BATCH], median(planned)
    print(
        f"{BATCH:,} replicas: {committed:,.0f}/s committed, {planning:,.0f}/s planned alone: {committed / planning:.2f}"
        f"; target: at least {SHARE_MIN:.2f}: {verdict(committed >= SHARE_MIN * planning)}",
        flush=True,
    )
    mib = {replicas: median(one["mib"] for one in found) for replicas, found in runs.items()}
    for what, unit, cost in (("time", "s", seconds), ("memory", "MiB", mib)):
        growth = cost[MANY] / cost[FEW]
        print(
            f"{what}: {cost[MANY]:.2f} {unit} for {MANY:,}, {cost[FEW]:.2f} {unit} for {FEW:,}: {growth:.1f} x"
            f"; target: at most {GROWTH_MAX:.0f} x: {verdict(growth <= GROWTH_MAX)}"
        )
    OUT.parent.mkdir(parents=True, exist_ok=True)
    OUT.write_text(json.dumps({"runs": runs, "planned_per_s": planned}, indent=2) + "\n")
    print(f"written to {OUT}")


if __name__ == "__main__":
    main()
