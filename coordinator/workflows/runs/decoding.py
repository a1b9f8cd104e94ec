"""Decodes stored runs and graphs, and keeps the recently used ones."""

from functools import lru_cache
from typing import Final

from cachetools import LRUCache

from cloudless.coordinator.core.state import State
from cloudless.coordinator.workflows.core.records import LiveRun, WorkflowVersion, find_version
from cloudless.workflow.engine.model import graph, run
from cloudless.workflow.engine.model.graph import Graph
from cloudless.workflow.engine.model.run import Run

_RUNS_KEPT: Final = 4096
_decode_graph: Final = lru_cache(1024)(graph.decode)


def graph_of(version: WorkflowVersion) -> Graph:
    return _decode_graph(version.graph)


def version_of(state: State, live: LiveRun) -> WorkflowVersion:
    """Returns the workflow version that the live run uses, which it asserts to exist."""
    version = find_version(state, live.namespace, live.workflow, live.version)
    assert version is not None, "a live run keeps its version"
    return version


class RunCache:
    def __init__(self) -> None:
        self._runs = LRUCache[int, tuple[LiveRun, Run]](_RUNS_KEPT)

    def decode(self, live: LiveRun) -> Run:
        """Returns the decoded run, from the cache if its record is unchanged."""
        known = self._runs.get(live.id)
        if known is None or known[0] is not live:
            known = self._runs[live.id] = live, run.decode(live.parts, known and (known[0].parts, known[1]))
        return known[1]

    def forget(self, run_id: int) -> None:
        self._runs.pop(run_id, None)
