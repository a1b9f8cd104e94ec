"""A client and a worker of Cloudless in one process."""

from __future__ import annotations

import asyncio
import sys

import run_load

from cloudless.client import AsyncClient, AsyncWorker


def chain(steps: int) -> str:
    """The manifest of the workflow `chain-STEPS`."""
    lines = ["  - {name: s0, worker: {type: add}, input: {n: 0}}"] + [
        f"  - {{name: s{n}, needs: [s{n - 1}], worker: {{type: add}}, input: '${{{{ steps.s{n - 1}.output }}}}'}}"
        for n in range(1, steps)
    ]
    header = f"apiVersion: cloudless.dev/v1\nkind: Workflow\nmetadata: {{name: chain-{steps}}}\n"
    return f"{header}spec:\n  output: '${{{{ steps.s{steps - 1}.output.n }}}}'\n  steps:\n" + "\n".join(lines)


async def add(task) -> dict:
    return {"n": task.input["n"] + 1}


async def main(config_file: str) -> None:
    async with AsyncClient.from_context(config_file=config_file) as client:
        await client.apply(chain(3), chain(10))
        worker = AsyncWorker(client, concurrency=100)  # the default of Temporal's worker
        worker.handler("add")(add)
        working = asyncio.create_task(worker.run())

        async def run_chain(steps: int) -> int:
            started = await client.runs.start(f"chain-{steps}")
            return (await client.runs.wait(started.id)).output

        await run_load.serve(run_chain)
        worker.stop()
        await working


if __name__ == "__main__":
    asyncio.run(main(sys.argv[1]))
