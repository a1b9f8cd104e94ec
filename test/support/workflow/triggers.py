"""A store on virtual time with two engines that both believe they lead, as an old and a new leader can."""

from __future__ import annotations

import asyncio
import contextlib
import functools
import inspect
import random
from collections.abc import Awaitable, Callable
from pathlib import Path
from typing import Any

from cloudless.coordinator.core.state import State
from cloudless.coordinator.store.store import Store
from cloudless.coordinator.wal.machine import FabricMachine
from cloudless.coordinator.workflows.core.records import EngineRecord, WorkflowVersion
from cloudless.coordinator.workflows.definitions.state import DeleteWorkflow, PutWorkflow
from cloudless.coordinator.workflows.runs import starts, tables
from cloudless.coordinator.workflows.runs.commands import StoredRun
from cloudless.coordinator.workflows.runs.engine import RunEngine
from cloudless.coordinator.workflows.runs.scheduler import RunScheduler
from cloudless.coordinator.workflows.triggers import loop
from cloudless.coordinator.workflows.triggers.messages import Message
from cloudless.coordinator.workflows.triggers.records import Receipt
from cloudless.core.spec import Metadata
from cloudless.testing import simloop
from cloudless.testing.fakes.disk import SimDisk
from cloudless.testing.workflow.workflows import NAMESPACE
from cloudless.workflow.engine.model import events, graph
from cloudless.workflow.engine.model.graph import Definition
from cloudless.workflow.engine.model.run import Failure, Run
from cloudless.workflow.engine.values.json_values import encode


class Triggered:
    """Time begins at 2027-01-15T08:00:00Z. Each method that changes something returns after a second."""

    store: Store[State]

    def __init__(self) -> None:
        running = asyncio.get_running_loop()
        self.clock, self._disk = simloop.SimClock(running), SimDisk(1, base=running.time)
        self._rng = random.Random(1)
        self.engines: list[RunEngine] = []
        self._tasks: list[asyncio.Task[None]] = []

    async def open(self) -> None:
        self.store = await Store.open(
            Path("/data"),
            machine=FabricMachine("test.local"),
            clock=self.clock,
            filesystem=self._disk,
            run_blocking=self._disk.run_blocking,
            seconds=self._disk.seconds,
            random_bits=self._rng.getrandbits,
        )
        self.engines = [RunEngine(self.store, member=name, rng=self._rng) for name in ("old", "new")]
        self._triggers = [asyncio.create_task(loop.TriggerLoop(engine).run()) for engine in self.engines]
        loops = [each for engine in self.engines for each in (engine.run(), RunScheduler(engine).run())]
        self._tasks = [*self._triggers, *map(asyncio.create_task, loops)]

    def stop_triggers(self) -> None:
        for task in self._triggers:
            task.cancel()

    async def close(self) -> None:
        for task in self._tasks:
            task.cancel()
        for task in self._tasks:
            with contextlib.suppress(asyncio.CancelledError):
                await task
        self.store.snapshot.state.validate()
        await self.store.close()

    async def outage(self, seconds: float) -> None:
        await self.close()
        await asyncio.sleep(seconds)
        await self.open()
        await asyncio.sleep(1)

    @property
    def engine(self) -> RunEngine:
        return self._rng.choice(self.engines)

    async def put(self, name: str, definition: Definition, namespace: str = NAMESPACE) -> None:
        data = graph.encode(definition)
        await self.store.propose(PutWorkflow(Metadata(name, namespace), data, None, data), actor="user/test")
        await asyncio.sleep(1)

    async def delete(self, name: str) -> None:
        await self.store.propose(DeleteWorkflow(NAMESPACE, name), actor="user/test")
        await asyncio.sleep(1)

    def version(self, name: str) -> WorkflowVersion:
        return starts.version_in(self.store.snapshot.state, NAMESPACE, name)

    async def start(self, name: str, run_input: Any = None, **request: Any) -> int:
        run_id, _ = await self.engine.start(starts.StartRequest(NAMESPACE, name, encode(run_input), **request))
        await asyncio.sleep(1)
        return run_id

    def live(self, run_id: int) -> Run:
        found = self.engine.live(NAMESPACE, run_id)
        assert found is not None, f"run {run_id} has ended"
        return found[1]

    async def end(self, run_id: int, node: str, output: Any = None, *, fail: bool = False) -> None:
        token = next(token.id for token in self.live(run_id).tokens.values() if token.node == node)
        event = events.Fail(token, 0, Failure("Broken")) if fail else events.Complete(token, 0, encode(output))
        await self.engine.send(NAMESPACE, run_id, event)
        await asyncio.sleep(1)

    async def publish(self, name: str, key: str = "", payload: Any = None, **more: Any) -> Receipt:
        receipt, _ = await loop.publish(self.engine, Message(NAMESPACE, name, key, encode(payload), **more))
        await asyncio.sleep(1)
        return receipt

    async def runs(self, workflow: str = "") -> list[StoredRun]:
        """In the order of their creation."""
        found = [StoredRun(*row) for row in await self.store.tables.read(lambda view: list(view.scan(tables.RUNS)))]
        return sorted((each for each in found if workflow in ("", each.workflow)), key=lambda x: (x.created_ms, x.id))

    def records(self) -> list[str]:
        return sorted(name for namespace, name in self.store.snapshot.state.table(EngineRecord) if namespace)

    def events(self, type_: str) -> list[str]:
        return [each.description for each in self.store.snapshot.state.events if each.type == f"workflow.{type_}"]


def triggered(test: Callable[..., Awaitable[None]]) -> Callable[..., None]:
    """Runs an async test on virtual time. Its first argument is a `Triggered`; the others come from pytest."""

    @functools.wraps(test)
    def run(**arguments: Any) -> None:
        async def main(_: simloop.SimLoop) -> None:
            fabric = Triggered()
            await fabric.open()
            await test(fabric, **arguments)
            await fabric.close()

        simloop.run(main, limit_s=30 * 86_400)

    signature = inspect.signature(test)
    run.__signature__ = signature.replace(parameters=list(signature.parameters.values())[1:])  # type: ignore[attr-defined]
    return run
