"""Lists the volumes of a node, the space that they reserve, and the replicas and workloads that use a volume."""

from __future__ import annotations

from collections.abc import Iterator, Mapping

from cloudless.coordinator.core.persistent import Map
from cloudless.coordinator.core.state import State
from cloudless.coordinator.core.table import Key
from cloudless.coordinator.core.workloads.runs import is_result
from cloudless.core.model import Node, Replica
from cloudless.core.ordinals import replica_volume_name
from cloudless.core.remembered import remembered
from cloudless.core.spec import Volume, WorkloadSpec
from cloudless.resources.volume.model import PersistentVolume, VolumePhase


@remembered
def _by_node(volumes: Map[Key, PersistentVolume]) -> Mapping[str, tuple[PersistentVolume, ...]]:
    found: dict[str, list[PersistentVolume]] = {}
    for key in sorted(volumes):
        if node_id := volumes[key].status.node_id:
            found.setdefault(node_id, []).append(volumes[key])
    return {node_id: tuple(held) for node_id, held in found.items()}


def volumes_on(state: State, node_id: str) -> tuple[PersistentVolume, ...]:
    """The volumes that are bound to a node, in any phase, by namespace and name."""
    return _by_node(state.table(PersistentVolume)).get(node_id, ())


def holds_data(volume: PersistentVolume) -> bool:
    """Whether removing the volume's node would lose data that nobody asked to delete."""
    return volume.status.phase in (VolumePhase.READY, VolumePhase.UNCLAIMED) and not volume.deleting


def lent_bytes(node: Node) -> int:
    return 0 if node.device.owner is None else node.device.owner.volume_bytes


def free_bytes(state: State, node: Node) -> int:
    """The space that a node's owner lends for volumes and that no volume reserves."""
    held = (each for each in volumes_on(state, node.id) if each.status.phase is not VolumePhase.LOST)
    return max(0, lent_bytes(node) - sum(each.status.size_bytes for each in held))


def has_volumes(spec: WorkloadSpec) -> bool:
    return any(volume.persistent is not None for volume in spec.volumes)


def claims(workload: str, spec: WorkloadSpec, ordinal: int | None) -> Iterator[tuple[Volume, str]]:
    """Each persistent volume of a spec, with the name of the Volume that it means for one replica. Without an
    ordinal, `perReplica` templates are left out."""
    for volume in spec.volumes:
        if volume.persistent is None:
            continue
        if volume.persistent.per_replica is None:
            yield volume, volume.persistent.name
        elif ordinal is not None:
            yield volume, replica_volume_name(volume=volume.name, workload=workload, ordinal=ordinal)


def holders(state: State, volume: PersistentVolume) -> list[Replica]:
    """The replicas that are attached to a volume, by id. A stopping one holds it until its node reports it gone."""
    uid = volume.status.uid
    on_node = state.replicas_on(volume.status.node_id)
    return [each for each in on_node if any(held.uid == uid for held in each.volumes) and not is_result(each)]
