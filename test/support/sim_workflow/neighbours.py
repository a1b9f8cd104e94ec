"""Other namespaces: one that takes as many live runs as it can, one with a quota, and one that must not notice them."""

from __future__ import annotations

import asyncio
import itertools
from typing import Final

from cloudless.coordinator.access.quotas.state import PutQuota
from cloudless.coordinator.workflows.core.records import LiveRun
from cloudless.coordinator.workflows.runs.engine import RunEngine
from cloudless.coordinator.workflows.runs.starts import StartRequest
from cloudless.core.spec import Metadata
from cloudless.errors import ResourceExhausted
from cloudless.resources.quota.model import QuotaSpec
from cloudless.resources.workflow.model import WaitStep, WorkflowSpec, WorkflowStep
from cloudless.testing.sim_workflow.fabric import Fabric

LIVE_RUNS_MAX: Final = 160  # of the fabric, in a seed that has neighbours
QUOTA: Final = 4
_WORKFLOW: Final = "neighbour"
_REFUSALS: Final = ("TooManyRuns", "QuotaExceeded")


class Neighbours:
    def __init__(self, fabric: Fabric) -> None:
        self._fabric, self._numbers = fabric, itertools.count()

    async def run(self, until_s: float) -> None:
        fabric = self._fabric
        await fabric.world.write(PutQuota(Metadata("runs", "limited"), QuotaSpec({"runs": str(QUOTA)})))
        for namespace, wait in (("greedy", "30s"), ("limited", "2s"), ("quiet", "10ms")):
            spec = WorkflowSpec(steps=(WorkflowStep("a", wait=WaitStep(after=wait)),))
            await fabric.deploy(_WORKFLOW, spec, namespace=namespace)
        await asyncio.gather(*(self._keep_starting(each, until_s) for each in ["greedy", "limited"] * 3 + ["quiet"]))

    async def _keep_starting(self, namespace: str, until_s: float) -> None:
        fabric = self._fabric
        while fabric.world.loop.time() < until_s:
            reason = await self._start(namespace)
            assert not reason or namespace != "quiet", "one namespace has taken all live runs"
            limited = sum(key[0] == "limited" for key in fabric.ledger.state.table(LiveRun))
            assert limited <= QUOTA, f"a quota of {QUOTA} runs is exceeded: {limited}"
            if reason:
                fabric.world.counts[f"starts refused: {reason}"] += 1
            if reason or namespace == "quiet":
                await asyncio.sleep(1.0)

    async def _start(self, namespace: str) -> str:
        """The reason of a refusal; empty if the run has started."""
        name = f"{namespace}/{next(self._numbers)}"

        async def start(engine: RunEngine) -> str:
            try:
                await engine.start(StartRequest(namespace, _WORKFLOW, actor=name, key=name))
            except ResourceExhausted as error:
                if error.reason not in _REFUSALS:
                    raise
                return error.reason
            return ""

        return await self._fabric.call(start)
