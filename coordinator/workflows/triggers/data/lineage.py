"""Builds the graph of datasets from the current versions: a step that reads one and writes another is an edge."""

from collections.abc import Callable, Iterator
from typing import Final

from msgspec.structs import asdict

from cloudless.api.v1 import lineage_pb2 as pb
from cloudless.coordinator.core.state import State
from cloudless.coordinator.core.table import Key
from cloudless.coordinator.workflows.core.records import WorkflowVersion, current_version
from cloudless.coordinator.workflows.runs.decoding import graph_of
from cloudless.coordinator.workflows.triggers import records
from cloudless.coordinator.workflows.triggers.catalog import Catalog
from cloudless.coordinator.workflows.triggers.data import datasets
from cloudless.coordinator.workflows.triggers.declarations import declared
from cloudless.workflow.engine.model.graph import Node

EDGES_MAX: Final = 1000  # in each direction
STEPS_MAX: Final = 100  # readers of a dataset in a response, and writers


class Lineage:
    """Queries the graph of datasets. Only the workflows of `visible` namespaces count, so no path crosses a hidden
    one."""

    def __init__(self, state: State, catalog: Catalog, visible: Callable[[str], bool]) -> None:
        self._state, self._catalog, self._visible = state, catalog, visible

    def names(self) -> list[str]:
        return sorted(name for name in self._catalog.datasets if self.knows(name))

    def knows(self, dataset: str) -> bool:
        return any(self._visible(namespace) for namespace, _ in self._catalog.datasets.get(dataset, ()))

    def _workflows(self, dataset: str) -> list[WorkflowVersion]:
        """Returns the current versions of the visible workflows that declare the dataset, sorted."""
        keys = sorted(key for key in self._catalog.datasets.get(dataset, ()) if self._visible(key[0]))
        return [version for key in keys if (version := current_version(self._state, *key)) is not None]

    def writers(self, dataset: str) -> list[WorkflowVersion]:
        return [version for version in self._workflows(dataset) if dataset in declared(version).writers]

    def _steps(self, dataset: str, *, writing: bool) -> Iterator[tuple[pb.DatasetStep, Node]]:
        """Yields the visible steps that write the dataset, or that read it, with their nodes."""
        for version in self._workflows(dataset):
            declarations = declared(version)
            for node in (declarations.writers if writing else declarations.readers).get(dataset, ()):
                yield pb.DatasetStep(namespace=version.namespace, workflow=version.name, step=node.id), node

    def dataset(self, name: str) -> pb.Dataset:
        """Returns the dataset's writers, readers, last write, any later failure, freshness and staleness."""
        state, versions = self._state, self._workflows(name)
        keys = [(version.namespace, version.name) for version in versions]
        write, failure = (datasets.last(state, kind, name, keys) for kind in (records.WRITE, records.FAILURE))
        if write and failure and failure[1].time_ms < write[1].time_ms:
            failure = None
        limits = (graph_of(version).definition.freshness.get(name) for version in versions)
        return pb.Dataset(
            name=name,
            writers=[step for step, _ in self._steps(name, writing=True)][:STEPS_MAX],
            readers=[step for step, _ in self._steps(name, writing=False)][:STEPS_MAX],
            last_write=_write(*write) if write else None,
            last_failure=_write(*failure) if failure else None,
            freshness_ms=min(filter(None, limits), default=0),
            stale=any(records.data_of(state, version, records.STALE, name) for version in versions),
        )

    def edges(self, start: str, *, upstream: bool, depth_max: int) -> Iterator[pb.LineageEdge]:
        """Yields the edges upstream or downstream of a dataset, nearest first. Each dataset is followed once, so a
        cycle ends."""
        seen, level, depth = {start}, [start], 0
        while level and (depth < depth_max or not depth_max):
            depth += 1
            reached: list[str] = []
            for near in level:
                for step, node in self._steps(near, writing=upstream):
                    for far in dict.fromkeys(node.reads if upstream else node.writes) or ("",):
                        source, target = (far, near) if upstream else (near, far)
                        yield pb.LineageEdge(source=source, target=target, step=step, depth=depth)
                        if far and far not in seen:
                            seen.add(far)
                            reached.append(far)
            level = reached


def _write(key: Key, write: records.Write) -> pb.DatasetWrite:
    """Converts a recorded dataset write of a workflow to its message."""
    step = pb.DatasetStep(namespace=key[0], workflow=key[1], step=write.step)
    return pb.DatasetWrite(**{**asdict(write), "step": step})
