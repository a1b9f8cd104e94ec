"""Follows single runs as they change."""

import asyncio
from collections.abc import AsyncGenerator, Collection, Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field
from typing import Final

from cloudless.coordinator.workflows.api import reading
from cloudless.coordinator.workflows.api.progress import Progress
from cloudless.coordinator.workflows.runs.decoding import graph_of
from cloudless.coordinator.workflows.runs.engine import RunEngine
from cloudless.coordinator.workflows.runs.index import Entry
from cloudless.coordinator.workflows.runs.transaction import PendingRun
from cloudless.workflow.engine.model.graph import Graph
from cloudless.workflow.engine.model.run import Run

PAUSE_S: Final = 0.1  # between two states of one watch


@dataclass(slots=True, eq=False)
class _Watch:
    changed: asyncio.Event = field(default_factory=asyncio.Event)
    ended: PendingRun | None = None  # if this coordinator committed the end, which saves reading it from disk


class Watches:
    def __init__(self, engine: RunEngine) -> None:
        """Registers callbacks for the engine's run changes and commits."""
        self._engine = engine
        self._watches: dict[tuple[str, int], list[_Watch]] = {}
        engine.index.on_run.append(self._on_run)
        engine.committer.on_commit.append(self._on_commit)

    def _on_run(self, namespace: str, run_id: int, _added: Collection[Entry]) -> None:
        """Wakes the watches of the run."""
        for watch in self._watches.get((namespace, run_id), ()):
            watch.changed.set()

    def _on_commit(self, pending: PendingRun) -> None:
        """Gives a finished run's final state to its watches."""
        if pending.run.header.phase.finished:
            for watch in self._watches.get((pending.version.namespace, pending.run.id), ()):
                watch.ended = pending

    @contextmanager
    def _watch(self, key: tuple[str, int]) -> Iterator[_Watch]:
        """Registers a watch for the run during the `with` block."""
        self._watches.setdefault(key, []).append(watch := _Watch())
        try:
            yield watch
        finally:
            self._watches[key].remove(watch)
            if not self._watches[key]:
                del self._watches[key]

    async def outcome(self, namespace: str, run_id: int) -> tuple[Graph, Run]:
        """Waits until the run has finished, and returns it with its graph."""
        with self._watch((namespace, run_id)) as watch:
            while watch.ended is None:
                watch.changed.clear()
                version, run = await reading.load(self._engine, namespace, run_id)
                if run.header.phase.finished:
                    return graph_of(version), run
                await watch.changed.wait()
            return graph_of(watch.ended.version), watch.ended.run

    async def states(self, namespace: str, run_id: int) -> AsyncGenerator[tuple[Run, Progress]]:
        """Yields the run now and after changes, until it has finished. A slow reader misses states, but never the
        last."""
        progress = None
        with self._watch((namespace, run_id)) as watch:
            while True:
                watch.changed.clear()
                run, progress = await reading.load_with_progress(self._engine, namespace, run_id, progress)
                yield run, progress
                if run.header.phase.finished:
                    return
                await asyncio.sleep(PAUSE_S)
                await watch.changed.wait()
