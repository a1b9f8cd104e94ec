"""Starts the loops of workflows on one coordinator."""

from __future__ import annotations

import asyncio
from collections.abc import Coroutine
from typing import Any

from cloudless.aio.tasks import cancel_all
from cloudless.coordinator.rpc.backend import Backend
from cloudless.coordinator.workflows.api.retention import Retention
from cloudless.coordinator.workflows.api.telemetry import Telemetry
from cloudless.coordinator.workflows.builtin.controller import WorkerController
from cloudless.coordinator.workflows.jobs.controller import StepJobController
from cloudless.coordinator.workflows.runs.engine import Engine, engine_of
from cloudless.coordinator.workflows.runs.scheduler import RunScheduler
from cloudless.coordinator.workflows.triggers.loop import TriggerLoop


def loops_of(engine: Engine) -> list[Coroutine[Any, Any, None]]:
    return [
        engine.run(),
        RunScheduler(engine).run(),
        TriggerLoop(engine).run(),
        StepJobController(engine).run(),
        WorkerController(engine).run(),
        Retention(engine).run(),
        Telemetry(engine).run(),
    ]


async def run(backend: Backend) -> None:
    tasks = [asyncio.create_task(loop) for loop in loops_of(engine_of(backend))]
    try:
        await asyncio.gather(*tasks)
    finally:
        await cancel_all(tasks)
