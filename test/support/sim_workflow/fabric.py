"""Sets up the coordinators and the workflows of a seed, and calls them as a client does."""

from __future__ import annotations

import asyncio
import itertools
import random
from collections.abc import Callable, Coroutine, Iterator
from typing import Any, Final, TypeVar

from cloudless.api.v1 import convert, workflow_pb2
from cloudless.coordinator.workflows.core.records import LiveRun
from cloudless.coordinator.workflows.definitions.state import PutWorkflow
from cloudless.coordinator.workflows.runs.decoding import graph_of, version_of
from cloudless.coordinator.workflows.runs.engine import RunEngine
from cloudless.core.spec import Metadata
from cloudless.errors import CloudlessError
from cloudless.resources.workflow.model import WorkflowSpec
from cloudless.testing.sim_storage.world import World
from cloudless.testing.sim_workflow.coordinators import SimCoordinator
from cloudless.testing.sim_workflow.ledger import Ledger
from cloudless.testing.sim_workflow.profile import Profile
from cloudless.testing.workflow.random_workflows import compiled
from cloudless.workflow.engine.model import graph
from cloudless.workflow.engine.model.graph import Node
from cloudless.workflow.engine.model.run import Run, Token

T = TypeVar("T")

NAMESPACE: Final = "default"
_CALL_S: Final = 8.0


class Fabric:
    def __init__(self, world: World, profile: Profile) -> None:
        self.world, self.profile = world, profile
        self.ledger = Ledger(world.failures)
        self.calm = False  # the faults are over, and everybody helps the runs to end
        self.clock_jumped = False
        self.numbers = itertools.count(1)
        self._rng = random.Random(world.rng.getrandbits(64))
        names = [f"c{number + 1}" for number in range(profile.coordinators)]
        self.coordinators = [
            SimCoordinator(world, name, names, self.ledger, profile.snapshot_entries) for name in names
        ]

    async def deploy(self, name: str, spec: WorkflowSpec, *, namespace: str = NAMESPACE) -> None:
        data, encoded = convert.encode(spec, workflow_pb2.WorkflowSpec), graph.encode(compiled(spec))
        await self.world.write(PutWorkflow(Metadata(name, namespace), data, None, encoded))
        self.world.counts["versions"] += 1

    async def call(self, work: Callable[[RunEngine], Coroutine[Any, Any, T]]) -> T:
        """Repeats `work` on any coordinator until an answer arrives. An attempt without one may still take effect."""
        while True:
            await asyncio.sleep(self._rng.uniform(0.001, 0.02))
            host = self._rng.choice(self.coordinators)
            if host.process is None or not host.serving:
                await asyncio.sleep(0.2)
                continue

            async def handle(engine: RunEngine = host.engine) -> T:
                await self.world.stall()
                return await work(engine)

            try:
                answer = await self.world.loop.ask(host.process, handle, timeout_s=_CALL_S, cancel=self._chance(0.5))
            except (TimeoutError, ConnectionError):
                continue
            except CloudlessError as error:
                if not error.retryable:
                    raise
                await asyncio.sleep(0.2)
                continue
            if self.calm or not self._chance(self.profile.stalls):
                return answer
            self.world.counts["answers lost"] += 1

    def _chance(self, chance: float) -> bool:
        return self._rng.random() < chance

    def tokens(self) -> Iterator[tuple[Run, Token, Node]]:
        """Those of the live runs, as the log has committed them."""
        state = self.ledger.state
        for live in sorted(state.table(LiveRun).values(), key=lambda each: each.id):
            run, nodes = self.ledger.cache.decode(live), graph_of(version_of(state, live)).nodes
            yield from ((run, token, nodes[token.node]) for token in run.tokens.values())
