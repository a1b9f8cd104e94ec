"""A client and a worker of Temporal in one process. It runs in the virtual environment of Temporal's SDK."""

from __future__ import annotations

import asyncio
import sys
import uuid
from datetime import timedelta

import run_load
from temporalio import activity, workflow
from temporalio.client import Client
from temporalio.worker import UnsandboxedWorkflowRunner, Worker


@activity.defn
async def add(number: int) -> int:
    return number + 1


@workflow.defn
class Chain:
    @workflow.run
    async def run(self, steps: int) -> int:
        total = 0
        for _ in range(steps):
            total = await workflow.execute_activity(add, total, start_to_close_timeout=timedelta(seconds=30))
        return total


async def main(address: str) -> None:
    client = await Client.connect(address)
    runner = UnsandboxedWorkflowRunner()  # the faster one
    async with Worker(client, task_queue="bench", workflows=[Chain], activities=[add], workflow_runner=runner):
        await run_load.serve(
            lambda steps: client.execute_workflow(Chain.run, steps, id=str(uuid.uuid4()), task_queue="bench")
        )


if __name__ == "__main__":
    asyncio.run(main(sys.argv[1]))
