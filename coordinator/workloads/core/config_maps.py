"""Selects the config maps that go into assignments, and the nodes that a change concerns."""

from __future__ import annotations

from collections.abc import Iterator

from cloudless.coordinator.core.state import State
from cloudless.core.containers.references import config_map_names
from cloudless.core.model import ConfigMapData
from cloudless.core.spec import WorkloadSpec
from cloudless.resources.configmap.model import ConfigMap


def config_maps_of(state: State, namespace: str, spec: WorkloadSpec) -> tuple[ConfigMapData, ...]:
    """The existing config maps that the spec uses. They share their values with the state, so they cost no memory."""
    if not state.table(ConfigMap):
        return ()
    found = (state.table(ConfigMap).get((namespace, name)) for name in config_map_names(spec))
    return tuple(
        ConfigMapData(each.metadata.name, each.spec.data, each.spec.binary_data, each.spec.immutable)
        for each in found
        if each is not None
    )


def nodes_using(state: State, namespace: str, names: set[str]) -> Iterator[str]:
    """The nodes with a replica that uses one of these config maps, whether or not it exists."""
    for (of, _), replica_ids in state.replicas_by_workload.items():
        for replica_id in replica_ids if of == namespace else ():
            replica = state.replicas[replica_id]
            spec = state.spec_of(replica)
            if spec is not None and not names.isdisjoint(config_map_names(spec)):
                yield replica.node_id
