"""Builds and runs the feeder of a warm replica."""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Awaitable, Callable, Sequence
from dataclasses import KW_ONLY, dataclass
from functools import partial
from pathlib import Path
from typing import Any, Final

import structlog

from cloudless.agent.runtime import batch_shell
from cloudless.agent.runtime_api import Runtime, Sandbox
from cloudless.agent.steps.artifacts import Artifacts
from cloudless.agent.steps.batches.directory import Directory
from cloudless.agent.steps.batches.environment import Environment
from cloudless.agent.steps.batches.feeder import Feeder
from cloudless.agent.steps.batches.runner import ShellRunner
from cloudless.core.model import Assignment, ReplicaStatus
from cloudless.core.spec import ResourceAmounts
from cloudless.errors import CloudlessError
from cloudless.observe.replica_text import ReplicaMask
from cloudless.workflow import batch_names, batches

log = structlog.get_logger(__name__)

DRAIN_S: Final = 20.0  # how long the removal of a replica waits for its last results
_RESTART_S: Final = 5.0


@dataclass(eq=False)
class Feeders:
    """Event loop only. `call` takes a service, a method and a request. `lent` is what the node lends now."""

    runtime: Runtime
    _: KW_ONLY
    call: Callable[[str, str, Any], Awaitable[Any]]
    lent: Callable[[], ResourceAmounts]
    is_active: Callable[[str], bool]
    on_done: Callable[[str], None]  # gets the namespace of each item that succeeds
    read_object: Callable[[Assignment, str, Path, Sequence[str]], Awaitable[None]]

    def __post_init__(self) -> None:
        self._feeders: dict[str, Feeder] = {}

    def changed(self, replica_id: str) -> None:
        if (feeder := self._feeders.get(replica_id)) is not None:
            feeder.changed()

    async def drain(self, replica_id: str) -> None:
        if (feeder := self._feeders.get(replica_id)) is not None:
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout(DRAIN_S):
                    await feeder.drain()

    async def feed(self, assignment: Assignment, status: ReplicaStatus) -> None:
        """Runs until cancelled. One batch must not crash the agent, as the crash would recur at each start."""
        while True:
            try:
                await self._feed(assignment, is_process=status.runtime == "process")
            except (CloudlessError, OSError) as error:
                log.warning("batch.not_fed", replica=assignment.replica_id, cause=str(error))
            except Exception:
                log.exception("batch.feeder_failed", replica=assignment.replica_id)
            await asyncio.sleep(_RESTART_S)

    async def _feed(self, assignment: Assignment, *, is_process: bool) -> None:
        replica_id, spec = assignment.replica_id, assignment.spec
        assert spec.batch is not None
        each, platform = spec.batch.each, batch_shell.python_platform()
        sandbox = Sandbox(replica_id, assignment.namespace, assignment.workload, assignment.generation, spec)
        shared = await self.runtime.step_directory(sandbox)
        if not is_process and spec.containers[0].image != batch_names.IMAGE:
            platform = batches.image_platform(platform)
        environment = Environment(each, platform=platform, own_python=is_process, seen_at=shared.seen_at)
        runner = ShellRunner(
            Directory(shared.path, each, environment, mask=lambda text: _masked(assignment, text)),
            each,
            Artifacts(replica_id, partial(self.call, "Artifact", "UseReplicaArtifact")),
            environment=environment,
            read_object=partial(self.read_object, assignment),
        )

        def slots() -> int:
            """Batches that run at once share the node."""
            lent, others = self.lent(), sum(one.is_busy for key, one in self._feeders.items() if key != replica_id)
            share = 1 + others
            return batches.slots_of(each, cpu_millis=lent.cpu_millis // share, memory_bytes=lent.memory_bytes // share)

        feeder = self._feeders[replica_id] = Feeder(
            replica_id,
            each,
            runner,
            exchange=partial(self.call, "Batch", "ExchangeItems"),
            slots=slots,
            on_done=partial(self.on_done, assignment.namespace),
            is_active=partial(self.is_active, replica_id),
        )
        try:
            await feeder.run()
        finally:
            del self._feeders[replica_id]
            runner.close()


def _masked(assignment: Assignment, text: str) -> str:
    return ReplicaMask(assignment.replica_id, assignment).ending(text)
