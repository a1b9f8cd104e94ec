"""A coordinator process with the loops of workflows, on a simulated disk."""

from __future__ import annotations

import asyncio
import random
from collections.abc import Sequence
from typing import Final

from cloudless.coordinator.workflows import loops_of
from cloudless.coordinator.workflows.runs.engine import RunEngine
from cloudless.errors import CloudlessError
from cloudless.testing.sim_storage.coordinators import StoreHost
from cloudless.testing.sim_storage.world import World
from cloudless.testing.sim_workflow.ledger import CheckedMachine, Ledger

_SEGMENT_BYTES: Final = 8192  # the log is soon compacted, so a member that was away needs a snapshot


class SimCoordinator(StoreHost):
    engine: RunEngine

    def __init__(self, world: World, name: str, members: Sequence[str], ledger: Ledger, snapshot_entries: int) -> None:
        super().__init__(world, name, members)
        self.disk_faulty = False  # the store may fail, and the process then ends
        self._ledger, self._snapshot_entries = ledger, snapshot_entries

    async def run(self) -> None:
        try:
            await self._serve()
        except* (CloudlessError, OSError):
            if not self.disk_faulty:
                raise
            self.serving = False
            self.world.counts["stores that failed"] += 1
            self.world.later(0, self.end)

    async def _serve(self) -> None:
        machine = CheckedMachine(self._ledger)
        store = await self.open_store(machine, snapshot_entries=self._snapshot_entries, segment_bytes=_SEGMENT_BYTES)
        self.engine = RunEngine(store, member=self.name, rng=random.Random(self.rng.getrandbits(64)))
        async with asyncio.TaskGroup() as group:
            for loop in loops_of(self.engine):
                group.create_task(loop.run())
            self.world.stores[self], self.serving = store, True
            raise await store.wait_failed()
