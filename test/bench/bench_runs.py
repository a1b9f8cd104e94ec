"""What finished runs cost a coordinator in memory, and what loops without end cost other runs in time.

[ROUNDS=5] [BENCH_RUNS=100000] .venv/bin/python test/bench/bench_runs.py [--memory]
"""

from __future__ import annotations

import argparse
import asyncio
import os
import sys
import tempfile
import time
from pathlib import Path

import psutil
from run_load_cloudless import add, chain

from cloudless.client import AsyncClient, AsyncWorker
from cloudless.testing.bench import Report, Sample, sample, start_coordinator

RUNS = int(os.environ.get("BENCH_RUNS", "100000"))
ROUNDS = int(os.environ.get("ROUNDS", "5"))
LOOPS = 10
MANIFESTS = """
apiVersion: cloudless.dev/v1
kind: Workflow
metadata: {name: short}
spec:
  steps: [{name: only, set: {done: true}}]
---
apiVersion: cloudless.dev/v1
kind: Workflow
metadata: {name: endless}
spec:
  steps: [{name: again, set: {done: false}, next: again}]
"""


async def finish_runs(client: AsyncClient, numbers: range) -> None:
    remaining = iter(numbers)

    async def start() -> None:
        for number in remaining:
            run = await client.runs.start("short", {"number": number}, key=f"key-{number}")
            assert run.phase == "Succeeded", run

    await asyncio.gather(*(start() for _ in range(32)))


async def run_times(client: AsyncClient) -> Sample:
    times = []
    for _ in range(50):
        began = time.perf_counter()
        await client.runs.wait((await client.runs.start("chain-3")).id)
        times.append((time.perf_counter() - began) * 1000)
    return sample(times)


async def measure(report: Report, coordinator: psutil.Process, context: Path, *, memory_only: bool) -> None:
    async with AsyncClient.from_context(config_file=context) as client:
        await client.apply(MANIFESTS, chain(3))
        # Several rounds, because the fixed-size caches of entries, changes and answers fill slowly.
        report.row("memory at the start", before := sample([coordinator.memory_info().rss / 2**20], "MiB"))
        for done in range(RUNS, ROUNDS * RUNS + 1, RUNS):
            await finish_runs(client, range(done - RUNS, done))
            memory = sample([coordinator.memory_info().rss / 2**20], "MiB")
            report.row(f"memory after {done:,} runs", memory, base=before)
            print(f"{done:,} runs: {memory.median:.0f} MiB", file=sys.stderr)
            before = memory
        if memory_only:
            return

        worker = AsyncWorker(client)
        worker.handler("add")(add)
        working = asyncio.create_task(worker.run())
        report.row("a run of three worker steps", alone := await run_times(client))
        loops = [await client.runs.start("endless") for _ in range(LOOPS)]
        report.row(f"the same beside {LOOPS} loops without end", await run_times(client), base=alone)
        for loop in loops:
            assert not any(step.state == "incident" for step in (await client.runs.get(loop.id)).steps), (
                "a loop had stopped"
            )
        worker.stop()
        await working


def main() -> None:
    parser = argparse.ArgumentParser()
    parser.add_argument("--memory", action="store_true", help="only measure the memory after each round")
    options = parser.parse_args()
    report = Report("runs", "Finished runs and endless loops on one coordinator")
    with tempfile.TemporaryDirectory(dir="/var/tmp") as scratch:
        process, data = start_coordinator(Path(scratch))
        try:
            asyncio.run(measure(report, psutil.Process(process.pid), data / "admin.yaml", memory_only=options.memory))
        finally:
            process.kill()
            process.wait()
    report.write()


if __name__ == "__main__":
    main()
