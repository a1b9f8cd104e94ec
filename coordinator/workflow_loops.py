"""Starts the loops of workflows on one coordinator. It is above all packages of `resources`, so it may name any."""

from __future__ import annotations

import asyncio

from cloudless.coordinator.resources.builtin.controller import WorkerController
from cloudless.coordinator.resources.run.engine import engine_of
from cloudless.coordinator.resources.run.scheduler import RunScheduler
from cloudless.coordinator.resources.runapi.retention import Retention
from cloudless.coordinator.resources.stepjob.controller import StepJobController
from cloudless.coordinator.resources.trigger.loop import TriggerLoop
from cloudless.coordinator.rpc.backend import Backend


async def run(backend: Backend) -> None:
    engine = engine_of(backend)
    loops = [
        engine.run(),
        RunScheduler(engine).run(),
        TriggerLoop(engine).run(),
        StepJobController(engine).run(),
        WorkerController(engine).run(),
        Retention(engine).run(),
    ]
    tasks = [asyncio.create_task(loop) for loop in loops]
    try:
        await asyncio.gather(*tasks)
    finally:
        for task in tasks:
            task.cancel()
        await asyncio.gather(*tasks, return_exceptions=True)
