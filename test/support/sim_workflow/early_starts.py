"""Runs whose jobs start ahead of their attempts. When a step fails, another one than the predicted takes its token."""

from __future__ import annotations

import asyncio
from typing import Final

from cloudless.coordinator.workflows.jobs.jobs import name_of
from cloudless.coordinator.workflows.runs.starts import StartRequest
from cloudless.core.model import WorkloadRecord
from cloudless.testing.sim_workflow.fabric import NAMESPACE, Fabric
from cloudless.testing.workflow.manifests import EARLY_JOB, spec_of

_NAME: Final = "ahead"
_START_PAUSE_S: Final = 2.0


async def run(fabric: Fabric, until_s: float) -> None:
    steps = ["a, onError: Continue", "b, needs: [a]", "alarm, needs: [a], trigger: oneFailed", "c, needs: [b]"]
    await fabric.deploy(_NAME, spec_of(*(f"{step}, {EARLY_JOB}" for step in steps)))
    while fabric.world.loop.time() < until_s:
        name = f"{_NAME}/{next(fabric.numbers)}"
        request = StartRequest(NAMESPACE, _NAME, actor=name, key=name)
        await fabric.call(lambda engine: engine.start(request))  # noqa: B023
        await asyncio.sleep(_START_PAUSE_S)


def check_begun(fabric: Fabric, job: WorkloadRecord) -> None:
    """Checks a job that may now get its input: its attempt has begun, and is one of the step that it was made for."""
    step = job.spec.step
    assert step is not None
    for run, token, _ in fabric.tokens():
        if run.id == step.run and run.header.origin.workflow == _NAME:
            assert step.token <= run.header.last_id, f"the job {job.metadata.name} runs before its attempt"
            if token.id == step.token:
                assert job.metadata.name == name_of(run, token, step.attempt), f"{job.metadata.name} runs another step"
