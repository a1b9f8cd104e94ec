"""Measures the time from a request to a committed placement, through one coordinator's reconcile loop, scheduler and
log on a real disk.

Each sample adds one replica, and lasts from the start of that write until the plan that places the replica is applied.
It includes both commits, because the plan is often made before the write returns. The samples alternate with writes
that need no placement, which show the cost of the log.

Each row has its own node count and fill level, as in `bench_scheduler`. The reconciler settles before the first sample,
and every node reports its usage once a second. `bench_batch` measures many replicas at once.

.venv/bin/python test/bench/bench_placement.py [--directory DIR] [--runs N]
"""

from __future__ import annotations

import argparse
import asyncio
import json
import logging
import random
import sys
import tempfile
import time
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from pathlib import Path
from typing import Any

import structlog
import uvloop

sys.path.insert(0, str(Path(__file__).parent))

from bench_scheduler import TYPICAL, fabric, record_of

from cloudless.aio.clock import SystemClock
from cloudless.config import SchedulerConfig
from cloudless.coordinator.controllers.workloads import workload_loop
from cloudless.coordinator.core.commands import PutWorkload, ScaleWorkload
from cloudless.coordinator.core.state import State
from cloudless.coordinator.store.store import Store
from cloudless.coordinator.wal import gc_tuning
from cloudless.coordinator.wal.machine import FabricMachine
from cloudless.coordinator.workloads.core.scheduler.table import Usages
from cloudless.core.model import NodeUsage
from cloudless.core.replacing import replace
from cloudless.core.rules import defaults

OUT = Path(__file__).parents[2] / "build" / "bench" / "placement.json"
RUNS = 200
RATIO_MAX = 6.0  # the limit on the ratio of the medians at 5,000 nodes, in every run
ROWS = ((100, 0), (1_000, 50), (5_000, 0), (5_000, 50), (5_000, 95))
HEARTBEAT_S = 1.0


class Prepared(FabricMachine):
    """Starts from an existing fabric state."""

    def __init__(self, state: State) -> None:
        super().__init__("bench")
        self._state = state

    def empty(self) -> State:
        return self._state


def figures(values: list[float]) -> dict[str, float]:
    ordered = sorted(values)
    return {
        "p50_ms": round(ordered[len(ordered) // 2] * 1000, 2),
        "p95_ms": round(ordered[int(len(ordered) * 0.95)] * 1000, 2),
        "max_ms": round(ordered[-1] * 1000, 1),
    }


async def placed(store: Store[State], name: str, count: int) -> None:
    """Waits until this many of the workload's replicas are placed. Raises TimeoutError."""
    with_watch = store.watch(store.snapshot.index)
    try:

        def done() -> bool:
            state, key = store.snapshot.state, ("default", name)
            return len(state.replicas_by_workload.get(key, ())) - state.pending.get(key, 0) >= count

        if done():
            return
        async with asyncio.timeout(60):
            async for _ in with_watch:
                if done():
                    return
    finally:
        with_watch.close()


@asynccontextmanager
async def settled(directory: Path, state: State, usage: dict[str, NodeUsage]) -> AsyncIterator[Store[State]]:
    """A coordinator's store and reconciler, once the workload `asked` has one replica and the reconciler is idle."""
    gc_tuning.prefer_latency()
    store = await Store.open(directory, machine=Prepared(state), clock=SystemClock())
    reports = [Usages({name: replace(u, rtt_us=u.rtt_us + late) for name, u in usage.items()}) for late in (0, 1)]
    loop = workload_loop(
        store,
        usages=lambda: reports[int(time.monotonic() / HEARTBEAT_S) % 2],
        scheduler=SchedulerConfig(),
        rng=random.Random(1),
    )
    loop.start()
    await store.propose(put("asked", 1), actor="user/bench")
    await placed(store, "asked", 1)
    index = 0
    while index != store.snapshot.index:
        index = store.snapshot.index
        await asyncio.sleep(0.3)
    try:
        yield store
    finally:
        await loop.stop()
        await store.close()


def put(name: str, replicas: int) -> PutWorkload:
    return PutWorkload(*defaults.apply(record_of(name, TYPICAL).metadata, replace(TYPICAL, replicas=replicas)))


async def measure(directory: Path, state: State, usage: dict[str, NodeUsage], runs: int) -> dict[str, Any]:
    decided, written = [], []
    asked = put("asked", 1)
    async with settled(directory, state, usage) as store:
        for number in range(2, runs + 2):
            began = time.perf_counter()
            await store.propose(ScaleWorkload("default", "asked", number), actor="user/bench")
            await placed(store, "asked", number)
            decided.append(time.perf_counter() - began)
            await asyncio.sleep(0.002)  # the reconcile that follows a plan must not count as part of the write
            began = time.perf_counter()
            labels = replace(asked.metadata, labels={"round": str(number)})
            await store.propose(PutWorkload(labels, replace(asked.spec, replicas=number)), actor="user/bench")
            written.append(time.perf_counter() - began)
    return {"decision": figures(decided), "write": figures(written)}


def main() -> None:
    parser = argparse.ArgumentParser()
    parser.add_argument("--directory", type=Path, default=OUT.parent, help="on the disk that is to be measured")
    parser.add_argument("--runs", type=int, default=5, help="at each fill of 5,000 nodes")
    options = parser.parse_args()
    structlog.configure(wrapper_class=structlog.make_filtering_bound_logger(logging.ERROR))
    options.directory.mkdir(parents=True, exist_ok=True)
    rows: list[dict[str, Any]] = []
    print(f"{'committed placements':<28}{'P50 ms':>9}{'P95 ms':>9}{'max':>8}{'write P50':>11}{'ratio':>8}")
    for nodes, fill in ROWS:
        state, usage, _ = fabric(nodes, fill)
        for _ in range(options.runs if nodes == 5_000 else 1):
            with tempfile.TemporaryDirectory(prefix="placement-", dir=options.directory) as directory:
                found = uvloop.run(measure(Path(directory), state, usage, RUNS))
            decision, write = found["decision"], found["write"]
            ratio = round(decision["p50_ms"] / write["p50_ms"], 2)
            print(
                f"{nodes:>7,} nodes, {fill:>2} % full      {decision['p50_ms']:>8.2f}{decision['p95_ms']:>9.2f}"
                f"{decision['max_ms']:>8.1f}{write['p50_ms']:>11.2f}{ratio:>8.2f}",
                flush=True,
            )
            rows.append({"nodes": nodes, "fill": fill, "ratio": ratio, **found})
    worst = max(row["ratio"] for row in rows if row["nodes"] == 5_000)
    verdict = "met" if worst <= RATIO_MAX else "NOT met"
    print(f"target: at most {RATIO_MAX:.0f} x a write at 5,000 nodes, in every run; the highest is {worst}: {verdict}")
    OUT.parent.mkdir(parents=True, exist_ok=True)
    OUT.write_text(json.dumps({"decisions": rows}, indent=2) + "\n")
    print(f"written to {OUT}")


if __name__ == "__main__":
    main()
