"""A fan-out of 10,000 items with 1 kB of output each, against one of 1,000, each on a new coordinator.

Three items fail, a rerun runs those, and the next step merges all outputs. The worker runs in this process.
"""

from __future__ import annotations

import asyncio
import os
import re
import tempfile
import time
from pathlib import Path

from cloudless import contexts
from cloudless.client import AsyncClient, AsyncWorker, Task, TaskError
from cloudless.dev.fabric import LocalFabric
from cloudless.testing.bench import Report, cpu_s, sample
from cloudless.testing.fabric import running_fabric
from cloudless.testing.workflow.manifests import manifest_text

ROUNDS = int(os.environ.get("ROUNDS", "3"))
SIZES = (1000, 10_000)
FAILING = [7, 500, 999]
PATIENCE_S = 600
MANIFEST = manifest_text(
    'part, worker: {type: part}, forEach: {items: "${{ input }}"}, input: "${{ item }}"',
    'merge, worker: {type: merge}, needs: [part], input: "${{ steps.part.output }}"',
)
FIGURES = (("time", "s"), ("coordinator's CPU", "s"), ("coordinator's peak memory", "MiB"), ("memory growth", "MiB"))


async def fail_rerun_and_merge(fabric: LocalFabric, count: int) -> None:
    calls: list[int] = []
    async with AsyncClient(contexts.load(fabric.context_file).get(), timeout_s=60) as client:
        worker = AsyncWorker(client, concurrency=16)

        @worker.handler("part")
        async def part(task: Task) -> str:
            calls.append(task.input)
            if task.input in FAILING and calls.count(task.input) == 1:
                raise TaskError("the first try fails")
            return f"{task.input:01000}"

        @worker.handler("merge")
        async def merge(task: Task) -> bool:
            return task.input == [f"{number:01000}" for number in range(count)]

        working = asyncio.create_task(worker.run())
        run = await client.runs.start("main", count)
        run = await client.runs.wait(run.id, timeout_s=PATIENCE_S, check=False)
        assert (run.phase, len(calls)) == ("Failed", count), (run.phase, len(calls))
        await client.runs.rerun(run.id)
        run = await client.runs.wait(run.id, timeout_s=PATIENCE_S)
        assert (run.output, sorted(calls[count:])) == (True, FAILING), (run.output, len(calls))
        worker.stop()
        await working


def memory_mib(pid: int, field: str) -> float:
    return int(re.findall(rf"{field}:\s+(\d+)", Path(f"/proc/{pid}/status").read_text())[0]) / 1024


def turn(runner: asyncio.Runner, count: int) -> tuple[float, ...]:
    with (
        tempfile.TemporaryDirectory(dir="/var/tmp") as scratch,  # /tmp may be in memory
        running_fabric(Path(scratch), tag="benchfan", agents=(), with_containerd=False) as fabric,
    ):
        fabric.ctl("apply", "-f", "-", stdin=MANIFEST)
        pid = fabric.pid(fabric.coordinator_process(fabric.coordinators()[0]))
        began, cpu_before, idle = time.perf_counter(), cpu_s(pid), memory_mib(pid, "VmRSS")
        runner.run(fail_rerun_and_merge(fabric, count))
        peak = memory_mib(pid, "VmHWM")
        return time.perf_counter() - began, cpu_s(pid) - cpu_before, peak, peak - idle


def main() -> None:
    report = Report("fan_out", f"A fan-out with a rerun and a merge, {ROUNDS} turns of each size")
    with asyncio.Runner() as runner:  # gRPC may still call back into the loop of an earlier turn
        rounds = [[turn(runner, count) for count in SIZES] for _ in range(ROUNDS)]
    for position, (what, unit) in enumerate(FIGURES):
        few, many = (sample([each[position] for each in turns], unit) for turns in zip(*rounds, strict=True))
        report.row(f"1,000 items, {what}", few)
        report.row(f"10,000 items, {what}", many, base=few, bar="at most 12", met=many.median <= 12 * few.median)
    report.write()


if __name__ == "__main__":
    main()
