"""Deletes the artifacts of deleted workflows and of ended steps, and uncollected ones. Runs on every coordinator."""

import asyncio
from collections.abc import Iterator, Mapping, Sequence
from typing import Final

import structlog

from cloudless.batch.core.artifacts import STEP_GROUP
from cloudless.coordinator.core.state import State
from cloudless.coordinator.workflows.artifacts import checkpoints
from cloudless.coordinator.workflows.artifacts.files import ArtifactFiles, scope_of
from cloudless.coordinator.workflows.core.records import WorkflowVersion
from cloudless.coordinator.workflows.runs.decoding import graph_of
from cloudless.coordinator.workflows.runs.engine import RunEngine
from cloudless.errors import CloudlessError

log = structlog.get_logger(__name__)

PERIOD_S: Final = 60.0


def unneeded(state: State, written_s: Mapping[str, float], *, now_ms: int) -> list[str]:
    """Returns the scopes that can be deleted, given the time of their last write. Results are kept for as long as a run
    that names them."""
    needed = set()
    for version in state.table(WorkflowVersion).values():
        if (scope := scope_of(version)) in written_s:
            is_fresh = now_ms - written_s[scope] * 1000 < graph_of(version).definition.retention_ms
            needed.add(scope if version.live_runs or is_fresh else "")
    return sorted(written_s.keys() - needed)


class Sweeper:
    def __init__(self, engine: RunEngine, files: ArtifactFiles) -> None:
        self._engine, self._store, self._files = engine, engine.store, files

    async def run(self) -> None:
        while True:
            await asyncio.sleep(PERIOD_S)
            try:
                await self.sweep()
            except CloudlessError as error:
                log.info("artifacts.not_swept", cause=error.message)

    async def sweep(self) -> None:
        """Deletes the local artifacts of ended steps and of unneeded scopes, after a read barrier."""
        if written_s := await asyncio.to_thread(self._files.scopes):
            groups = {scope: await asyncio.to_thread(self._files.groups, scope) for scope in written_s}
            await self._store.read_barrier()  # after the listing, so the state knows of all that is listed
            for scope, ended in list(self._ended_steps(groups)):
                await asyncio.to_thread(self._files.delete, scope, [ended])
            for scope in unneeded(self._store.snapshot.state, written_s, now_ms=self._store.now_ms()):
                await asyncio.to_thread(self._files.delete_scope, scope)

    def _ended_steps(self, groups: Mapping[str, Sequence[str]]) -> Iterator[tuple[str, str]]:
        """Yields the scope and checkpoint group of each job step that can start no further attempt."""
        namespaces = {
            scope_of(version): version.namespace
            for version in self._store.snapshot.state.table(WorkflowVersion).values()
        }
        for scope, names in groups.items():
            for parsed in filter(None, map(STEP_GROUP.fullmatch, names)):
                live = self._engine.live(namespaces.get(scope, ""), int(parsed[1]))
                if not checkpoints.is_needed(parsed[0], live[1] if live else None, int(parsed[2])):
                    yield scope, parsed[0]
