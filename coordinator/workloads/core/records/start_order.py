"""Orders the workloads of one write so that each follows its dependencies."""

from collections.abc import Sequence
from contextlib import suppress
from graphlib import CycleError, TopologicalSorter
from typing import Final

from cloudless.core.spec import Metadata, WorkloadSpec

DEPENDENCY: Final = "dependency"  # the filter name in the decision of a replica that waits for a dependency
STOPPED: Final = "Stopped"  # the stop reason of replicas whose workload was stopped or restarted as a whole


def waves(workloads: Sequence[tuple[Metadata, WorkloadSpec]]) -> list[list[int]]:
    """Returns the workloads' positions in groups that depend on earlier groups only. Cycles form the last group."""
    positions = {(metadata.namespace, metadata.name): at for at, (metadata, _) in enumerate(workloads)}
    sorter: TopologicalSorter[int] = TopologicalSorter()
    for at, (metadata, spec) in enumerate(workloads):
        keys = ((metadata.namespace, dependency.workload) for dependency in spec.depends_on)
        sorter.add(at, *(positions[key] for key in keys if key in positions))
    with suppress(CycleError):
        sorter.prepare()
    found = []
    while ready := sorter.get_ready():
        found.append(sorted(ready))
        sorter.done(*ready)
    rest = sorted(set(range(len(workloads))).difference(*found))
    return [*found, rest] if rest else found
