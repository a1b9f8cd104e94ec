"""A dated workflow whose last job reads the files and large outputs of a fan-out, also after retries and reruns.

Results and inputs pass through the coordinator's own code. The bucket is a dictionary.
"""

from __future__ import annotations

import asyncio
import json
from contextlib import suppress
from typing import Any, Final

from cloudless.coordinator.workflows.api import operations
from cloudless.coordinator.workflows.jobs.results import StepResult, event_of
from cloudless.coordinator.workflows.runs import inputs
from cloudless.coordinator.workflows.runs.engine import RunEngine
from cloudless.coordinator.workflows.runs.starts import StartRequest
from cloudless.core.model import Replica, ReplicaPhase, ReplicaStatus
from cloudless.core.quick import replace
from cloudless.core.spec import StepAttempt
from cloudless.errors import FailedPrecondition, NotFound
from cloudless.testing import buckets
from cloudless.testing.sim_workflow.fabric import NAMESPACE, Fabric
from cloudless.testing.workflow.manifests import JOB, spec_of
from cloudless.workflow import step_jobs
from cloudless.workflow.engine import limits
from cloudless.workflow.engine.model import events
from cloudless.workflow.engine.model.history import HistoryRecord, Type
from cloudless.workflow.engine.tokens.variables import timestamp
from cloudless.workflow.engine.values import large

_NAME: Final = "merger"
_BUCKET: Final = "data"
_ITEMS: Final = 3  # the first stores its output in the bucket; the others are too large only together
_HOUR_MS: Final = 3_600_000
_FIRST_DATE_MS: Final = 480_000 * _HOUR_MS
_START_PAUSE_S: Final = 8.0
_INPUT: Final = '"${{ [steps.part.output, run.intervalStart, run.intervalEnd] }}"'


class Dataflow:
    def __init__(self, fabric: Fabric) -> None:
        self._fabric = fabric
        self._objects: dict[str, str] = {}  # by URL

    async def run(self, until_s: float) -> None:
        fabric, date_ms = self._fabric, _FIRST_DATE_MS
        await fabric.world.write(buckets.put_bucket(_BUCKET))
        part = f"part, {JOB}, forEach: {{items: {_ITEMS}}}"
        merge = f"merge, {JOB}, needs: [part], files: [part], input: {_INPUT}"
        await fabric.deploy(_NAME, spec_of(part, merge, bucket=_BUCKET, schedule='{cron: "0 * * * *", suspend: true}'))
        while fabric.world.loop.time() < until_s:
            name, date_ms = f"{_NAME}/{next(fabric.numbers)}", date_ms + _HOUR_MS // 2
            request = StartRequest(NAMESPACE, _NAME, actor=name, key=name, date_ms=date_ms)
            await fabric.call(lambda engine: operations.start(engine, request))  # noqa: B023
            await asyncio.sleep(_START_PAUSE_S)
            for run in [
                each for each in fabric.ledger.runs.values() if (each.workflow, each.phase) == (_NAME, "Failed")
            ]:
                target = operations.Target(NAMESPACE, run.id, "user/operator", None)
                with suppress(NotFound, FailedPrecondition):
                    await fabric.call(lambda engine: operations.rerun(engine, target, events.Rerun()))  # noqa: B023

    async def work(self, step: StepAttempt) -> events.Complete:
        """What the node and the program of a successful job do."""
        history, result = self._fabric.ledger.history[step.run], StepResult(output="1")
        started = next(each for each in history if (each.type, each.token) == (Type.STEP_STARTED, step.token))
        if started.node == "merge":
            with suppress(FailedPrecondition):  # the attempt has ended
                await self._merge(step, history[: started.sequence])
        else:
            output = json.dumps([step.token, step.attempt, "x" * (limits.VALUE_BYTES_MAX // 2)])
            self._objects[f"s3://{step.bucket}/{step_jobs.files_prefix(step)}"] = str(step.token)
            result = StepResult(output=output, files=1)
            if started.index == 0:
                self._objects[f"s3://{step.bucket}/{step_jobs.output_key(step)}"] = output
                result = StepResult(problem=step_jobs.OUTPUT_TOO_LARGE, output_stored=True, files=1)
        event = event_of(Replica(), step, replace(result, status=ReplicaStatus(ReplicaPhase.SUCCEEDED)))
        assert isinstance(event, events.Complete), event
        return event

    async def _merge(self, step: StepAttempt, before: list[HistoryRecord]) -> None:
        async def fetch(engine: RunEngine) -> Any:
            await engine.store.read_barrier()
            return await inputs.of_job(engine, *inputs.attempt_of(engine, NAMESPACE, step))

        text, files = await self._fabric.call(fetch)
        outputs, *interval = json.loads(large.replaced(text, lambda reference: self._objects[reference.url]))
        done = {r.index: [r.token, r.attempt] for r in before if (r.type, r.node) == (Type.ATTEMPT_SUCCEEDED, "part")}
        got = {index: each[:2] for index, each in enumerate(outputs) if each}
        assert got == done, f"run {step.run}: a job gets wrong outputs: {got}, not {done}"
        read = {path: int(self._objects[url]) for path, url in files.items() if url}
        assert read == {f"part/{index}": each[0] for index, each in done.items()}, f"a job gets wrong files: {read}"
        end_ms = self._fabric.ledger.runs[step.run].date_ms // _HOUR_MS * _HOUR_MS
        assert interval == [timestamp(end_ms - _HOUR_MS), timestamp(end_ms)], f"a wrong data interval: {interval}"
        self._fabric.world.counts["merges"] += 1
        self._fabric.world.counts["merges after a rerun"] += any(each.type == Type.ITEMS_KEPT for each in before)
