"""Checks what precedes a change of images.

*Service*: no ready replica is stopped for an image that cannot be pulled. *Data*: a version with another image gets a
volume only if that has a snapshot from after the change was asked for, or the user was warned.
"""

from __future__ import annotations

import asyncio
from collections import Counter
from collections.abc import Callable
from typing import Final

from cloudless.coordinator.core import commands
from cloudless.coordinator.core.state import State, WorkloadKey
from cloudless.coordinator.volumes.core.snapshots import snapshots_of
from cloudless.coordinator.workloads.core.start_obstacles import Fetched, StartObstacle
from cloudless.core.model import Replica, ReplicaPhase, WorkloadRecord
from cloudless.core.rules.image import references_of

MISTYPED: Final = "example.local/mistyped:1"  # no node can get it
IMAGES: Final = ("example.local/app:1", "example.local/app:2", MISTYPED)


async def fetch_images(state: State, record: WorkloadRecord, tell: Callable[[str], None]) -> Fetched:
    """Stands in for the pulls ahead of a rollout."""
    await asyncio.sleep(0.05)
    return Fetched(StartObstacle("ImageNotFound", "no such tag") if MISTYPED in references_of(record.spec) else None)


class RevisionChecks:
    def __init__(self, counts: Counter[str]) -> None:
        self._counts = counts
        # For a put that changed the image of ready replicas: its log index, its generation, and those replicas.
        self._edits: dict[WorkloadKey, tuple[int, int, list[Replica]]] = {}

    def entry(self, index: int, command: commands.Command, before: State, state: State) -> None:
        if isinstance(command, commands.PutWorkload):
            self._put(index, (command.metadata.namespace, command.metadata.name), before, state)
        for key, (since, generation, old) in list(self._edits.items()):
            record = state.workloads.get(key)
            if record is None or record.generation != generation or not record.spec.replicas:
                del self._edits[key]
            elif MISTYPED in references_of(record.spec):
                now = (state.replicas.get(each.id) for each in old)
                stopped = [each.id for each in now if each and each.stop_reason == "Replaced"]
                is_scaled_down = record.spec.replicas < len(state.replicas_of(*key))
                assert is_scaled_down or not stopped, f"{stopped} stopped for an image that cannot be pulled"
            elif new := [each for each in state.replicas_of(*key) if each.generation == generation and each.node_id]:
                self._started(state, record, since, {held.uid for each in old for held in each.volumes}, new[0])
                del self._edits[key]

    def _put(self, index: int, key: WorkloadKey, before: State, state: State) -> None:
        old, new = before.workloads.get(key), state.workloads.get(key)
        if old is None or new is None or old.runs or references_of(old.spec) == references_of(new.spec):
            return
        live = [each for each in before.replicas_of(*key) if not each.stopping]
        if live and all((each.generation, each.status.phase) == (old.generation, ReplicaPhase.READY) for each in live):
            self._edits[key] = index, new.generation, live
            self._counts["mistyped images"] += MISTYPED in references_of(new.spec)

    def _started(self, state: State, record: WorkloadRecord, since: int, written: set[str], replica: Replica) -> None:
        for held in (each for each in replica.volumes if each.uid in written):
            taken = snapshots_of(state, replica.namespace, held.volume)
            is_saved = any(each.status.root and each.status.id > since for each in taken)
            assert is_saved or record.history[-1].warning, f"another image gets volume {held.volume} without a snapshot"
            self._counts["snapshots before another image"] += is_saved
