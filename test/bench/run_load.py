"""The load of `bench_workflows`, the same for each engine. It imports only the standard library."""

from __future__ import annotations

import asyncio
import json
import sys
import time
from collections.abc import Awaitable, Callable


async def serve(run_chain: Callable[[int], Awaitable[int]]) -> None:
    """Reads a load from each line of stdin, and prints its result. `run_chain(steps)` runs a chain of steps that each
    add one, and returns the sum."""
    while line := await asyncio.to_thread(sys.stdin.readline):
        print(json.dumps(await _load(run_chain, **json.loads(line))), flush=True)


async def _load(run_chain: Callable[[int], Awaitable[int]], steps: int, in_flight: int, seconds: float) -> dict:
    latencies: list[float] = []
    began = time.perf_counter()

    async def one_after_another() -> None:
        while (started := time.perf_counter()) < began + seconds:
            if (total := await run_chain(steps)) != steps:
                raise SystemExit(f"a chain of {steps} steps returned {total}")
            latencies.append(time.perf_counter() - started)

    await asyncio.gather(*(one_after_another() for _ in range(in_flight)))
    return {"latencies": latencies, "seconds": time.perf_counter() - began}
