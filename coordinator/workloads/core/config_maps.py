"""Selects the config maps that go into assignments, and the nodes that a change concerns."""

from collections.abc import Iterator

from cloudless.coordinator.core.state import State
from cloudless.core.containers.references import config_map_names
from cloudless.core.model import ConfigMapData
from cloudless.core.spec import WorkloadSpec
from cloudless.resources.configmap.model import ConfigMap


def config_maps_of(state: State, namespace: str, spec: WorkloadSpec) -> tuple[ConfigMapData, ...]:
    """Returns the existing config maps that the spec uses. They share their values with the state, to save memory."""
    if not state.table(ConfigMap):
        return ()
    found = (state.table(ConfigMap).get((namespace, name)) for name in config_map_names(spec))
    return tuple(
        ConfigMapData(record.metadata.name, record.spec.data, record.spec.binary_data, record.spec.immutable)
        for record in found
        if record is not None
    )


def nodes_using(state: State, namespace: str, names: set[str]) -> Iterator[str]:
    """Yields the node of each replica that uses one of these config maps, whether or not it exists."""
    for (of, _), replica_ids in state.replicas_by_workload.items():
        for replica_id in replica_ids if of == namespace else ():
            replica = state.replicas[replica_id]
            spec = state.spec_of(replica)
            if spec is not None and not names.isdisjoint(config_map_names(spec)):
                yield replica.node_id
