"""Lists the volumes of a node, the space that they reserve, and the replicas and workloads that use a volume."""

from collections.abc import Collection, Iterable, Iterator, Mapping
from typing import Final

from cloudless.changes.links import PER_REPLICA
from cloudless.coordinator.access.core.quotas.limits import storage_left
from cloudless.coordinator.core import versions
from cloudless.coordinator.core.persistent import Map
from cloudless.coordinator.core.state import State
from cloudless.coordinator.core.table import Key
from cloudless.coordinator.volumes.core import locations
from cloudless.coordinator.volumes.core.protection import has_default_standby
from cloudless.coordinator.workloads.core.records.rollouts import serving_revision
from cloudless.coordinator.workloads.core.records.runs import RUN_TYPES, is_result
from cloudless.core.model import AssignedVolume, Node, NodeState, Replica, WorkloadRecord
from cloudless.core.ordinals import replica_volume_name
from cloudless.core.remembered import remembered
from cloudless.core.replacing import replace
from cloudless.core.rules.stateful import VOLUME_BYTES_MAX
from cloudless.core.spec import Volume, WorkloadSpec
from cloudless.core.storage import volume_locations
from cloudless.core.storage.volume_tasks import FEATURE
from cloudless.core.syntax.labels import AWAITS_IMPORT
from cloudless.resources.volume import thin
from cloudless.resources.volume.model import PersistentVolume, VolumePhase, is_external
from cloudless.resources.volume.transfer import UNDECIDED

THIN_SCHEMA: Final = 17


def grouped[K, V](pairs: Iterable[tuple[K, V]]) -> Mapping[K, tuple[V, ...]]:
    found: dict[K, list[V]] = {}
    for key, value in pairs:
        found.setdefault(key, []).append(value)
    return {key: tuple(values) for key, values in found.items()}


@remembered
def _by_node(volumes: Map[Key, PersistentVolume]) -> Mapping[str, tuple[PersistentVolume, ...]]:
    return grouped((volume.status.node_id, volume) for _, volume in sorted(volumes.items()) if volume.status.node_id)


def volumes_on(state: State, node_id: str) -> tuple[PersistentVolume, ...]:
    """Returns the volumes that are bound to a node, in any phase, by namespace and name."""
    return _by_node(state.table(PersistentVolume)).get(node_id, ())


def holds_data(volume: PersistentVolume) -> bool:
    """Returns whether removing the volume's node would lose data that nobody asked to delete."""
    is_kept = not volume.deleting and volume.spec.share is None
    return volume.status.phase in (VolumePhase.READY, VolumePhase.UNCLAIMED) and is_kept


def is_available(state: State, volume: PersistentVolume) -> bool:
    """Returns whether the volume's present copy can be used, so that a failover would lose data for nothing."""
    status = volume.status
    is_whole = status.phase is VolumePhase.READY and not status.failed_at_ms
    return is_whole and state.nodes[status.node_id].state is NodeState.READY


def follows_use(volume: PersistentVolume) -> bool:
    """Returns whether a thin volume's size follows its use. Until its contents have arrived, it reserves space for
    them."""
    return not is_unfilled(volume) or (volume.status.sync is not None and volume.status.sync.synced_round > 0)


def is_unfilled(volume: PersistentVolume) -> bool:
    """Returns whether the volume is a clone without its contents yet, or a copy that a transfer has not switched to."""
    fill = volume.status.fill
    return fill is not None and (bool(volume.status.copy_of) or not fill.snapshot_id)


def takes_snapshots(node: Node) -> bool:
    """Returns whether the node's agent reports the snapshot feature."""
    return node.device.has_feature(FEATURE)


def may_be_thin(state: State, node: Node, namespace: str) -> bool:
    """Returns whether a new volume without a size is thin on this node. Only its own file system can enforce a
    quota."""
    return (
        node.device.has_feature(thin.FEATURE)
        and versions.level(state) >= THIN_SCHEMA
        and storage_left(state, namespace) is None
    )


def lent_bytes(node: Node) -> int:
    """Returns the bytes that the node's owner lends for volumes, or 0 without reported terms."""
    return 0 if node.device.owner is None else node.device.owner.volume_bytes


def free_bytes(state: State, node: Node) -> int:
    """Returns the space that a node's owner lends for volumes and that no volume reserves. Default standbys give
    way."""
    held = (volume for volume in volumes_on(state, node.id) if volume.status.phase is not VolumePhase.LOST)
    return max(
        0,
        lent_bytes(node)
        - sum(volume.status.size_bytes for volume in held if not (volume.status.disk or can_give_way(state, volume))),
    )


def unreserved_bytes(state: State, node: Node) -> int:
    """Returns the free space like `free_bytes`, but default standbys reserve theirs too. It may be negative."""
    held = (volume for volume in volumes_on(state, node.id) if volume.status.phase is not VolumePhase.LOST)
    return lent_bytes(node) - sum(volume.status.size_bytes for volume in held if not volume.status.disk)


def disk_room_bytes(node: Node) -> int | None:
    """Returns what the node's disk can still spare, whatever is lent, or None if that is unknown."""
    return None if node.headroom is None else node.headroom.disk_bytes


def can_give_way(state: State, copy: PersistentVolume) -> bool:
    """Returns whether the copy is a default standby that no failover, move or repair may need now."""
    sync = copy.status.sync
    if sync is None or not sync.standby_for or copy.status.phase is VolumePhase.LOST:
        return False
    volume = state.table(PersistentVolume).get((copy.metadata.namespace, copy.status.copy_of))
    if volume is None or not has_default_standby(state, volume):
        return False
    is_moving = volume.status.transfer is not None and volume.status.transfer.phase in UNDECIDED
    return copy.deleting or (is_available(state, volume) and not is_moving and volume.status.damage is None)


def giving_way(state: State, node: Node, lacking_bytes: int, *, keep: str = "") -> list[PersistentVolume]:
    """Returns the default standbys to delete for this much space, beside those being deleted. `keep` is a uid. The
    smallest that suffices goes, or else the largest, so that few volumes lose theirs."""
    held = [copy for copy in volumes_on(state, node.id) if copy.status.uid != keep and can_give_way(state, copy)]
    lacking_bytes -= sum(copy.status.size_bytes for copy in held if copy.deleting)
    left, chosen = sorted((copy for copy in held if not copy.deleting), key=lambda copy: copy.status.size_bytes), []
    while left and lacking_bytes > 0:
        chosen.append(next((copy for copy in left if copy.status.size_bytes >= lacking_bytes), left[-1]))
        left.remove(chosen[-1])
        lacking_bytes -= chosen[-1].status.size_bytes
    return chosen


def growth_room_bytes(state: State, volume: PersistentVolume) -> int:
    """Returns by how much a bound volume may grow. Only its node knows the space on another disk."""
    return VOLUME_BYTES_MAX if volume.status.disk else free_bytes(state, state.nodes[volume.status.node_id])


def has_volumes(spec: WorkloadSpec) -> bool:
    """Returns whether the workload declares any persistent volume."""
    return any(volume.persistent is not None for volume in spec.volumes)


def claims(workload: str, spec: WorkloadSpec, ordinal: int | None) -> Iterator[tuple[Volume, str]]:
    """Yields each persistent volume of a spec, with the name of the Volume that it means for one replica. Without an
    ordinal, `perReplica` templates are left out."""
    for volume in spec.volumes:
        if volume.persistent is None:
            continue
        if volume.persistent.per_replica is None:
            yield volume, volume.persistent.name
        elif ordinal is not None:
            yield volume, replica_volume_name(volume=volume.name, workload=workload, ordinal=ordinal)


def holders(state: State, volume: PersistentVolume) -> list[Replica]:
    """Returns the replicas that are attached to a volume, by id. A stopping one holds it until its node reports it
    gone."""
    uid = volume.status.uid
    on_node: Iterable[Replica] = state.replicas_on(volume.status.node_id)
    if volume.spec.share is not None:
        names = (key for key in state.workloads if key[0] == volume.metadata.namespace)
        on_node = sorted(
            (replica for key in names for replica in state.replicas_of(*key)), key=lambda replica: replica.id
        )
    return [
        replica for replica in on_node if any(held.uid == uid for held in replica.volumes) and not is_result(replica)
    ]


def users(state: State, volume: PersistentVolume) -> list[str]:
    """Returns the names of the workloads whose spec asks for a replica with this volume, now or on a schedule."""
    namespace, name = volume.metadata.namespace, volume.metadata.name
    suffix = name.rpartition("-")[2]
    found = []
    for record in _candidates(state, namespace, name):
        spec, ordinal = record.spec, None
        if spec.ordinals is not None and suffix.isdecimal() and 0 <= int(suffix) - spec.ordinals.start < spec.replicas:
            ordinal = int(suffix)
        runs = spec.replicas > 0 or spec.type in RUN_TYPES
        if runs and any(claimed == name for _, claimed in claims(record.metadata.name, spec, ordinal)):
            found.append(record.metadata.name)
    return sorted(found)


def may_mount(workload: str, spec: WorkloadSpec, name: str) -> bool:
    """Returns whether a replica of the spec would use this volume, at any number of replicas."""
    suffix = name.rpartition("-")[2]
    return any(claimed == name for _, claimed in claims(workload, spec, int(suffix) if suffix.isdecimal() else None))


def mounting(state: State, namespace: str, name: str) -> list[WorkloadRecord]:
    """Returns the workloads that use the volume, running or not, by name. If only the version that runs in place of a
    new one does, the record has that version's spec."""
    found = []
    for record in _candidates(state, namespace, name):
        workload = record.metadata.name
        if has_volumes(record.spec) and may_mount(workload, record.spec, name):
            found.append(record)
        elif (serving := serving_revision(record)) and may_mount(workload, serving.spec, name):
            found.append(replace(record, spec=serving.spec))
    return sorted(found, key=lambda record: record.metadata.name)


def linked_volumes(state: State, namespace: str, names: Collection[str]) -> list[str]:
    """Returns the volumes that must be on one node with these, because a chain of workloads uses them together."""
    found, unvisited = set(names), list(pinning(state, namespace, names))
    while unvisited:
        for record in naming(state, namespace, unvisited.pop()):
            new = pinning(state, namespace, named_by(record)) - found
            unvisited += new
            found |= new
    return sorted(found)


def named_by(record: WorkloadRecord) -> set[str]:
    """Returns the volumes that all replicas of a workload share."""
    return {name for _, name in claims(record.metadata.name, record.spec, None)}


def naming(state: State, namespace: str, name: str) -> list[WorkloadRecord]:
    """Returns the workloads whose newest spec names this volume, in no particular order."""
    return [record for record in _candidates(state, namespace, name) if name in named_by(record)]


def pinning(state: State, namespace: str, names: Iterable[str]) -> set[str]:
    """Returns those of the volumes that pin a replica to a node: all except the shares that any node can mount."""
    volumes = state.table(PersistentVolume)
    return {name for name in names if not ((volume := volumes.get((namespace, name))) and locations.roams(volume.spec))}


def mounted_on(state: State, node_id: str) -> tuple[PersistentVolume, ...]:
    """Returns the volumes that are bound to the node, and the shares that its replicas use."""
    volumes, bound = state.table(PersistentVolume), volumes_on(state, node_id)
    if not _has_shares(volumes):
        return bound
    replicas = (replica for replica in state.replicas_on(node_id) if not is_result(replica))
    used = (
        volumes[key]
        for key in sorted({(user.namespace, held.volume) for user in replicas for held in user.volumes})
        if key in volumes
    )
    return (*bound, *(volume for volume in used if volume.spec.share and volume.status.node_id not in ("", node_id)))


def share_secrets(state: State, node_id: str) -> set[Key]:
    """Returns the secret keys of the shares that a node mounts."""
    return {
        (volume.metadata.namespace, volume.spec.share.secret)
        for volume in mounted_on(state, node_id)
        if volume.spec.share
    }


@remembered
def _has_shares(volumes: Map[Key, PersistentVolume]) -> bool:
    return any(volume.spec.share for volume in volumes.values())


def closure(names: Collection[str], groups: Iterable[set[str]]) -> list[str]:
    """Returns the names, and all that a chain of overlapping groups connects to them, sorted."""
    by_name = grouped((name, group) for group in groups for name in group)
    found, unvisited = set(names), list(names)
    while unvisited:
        for group in by_name.get(unvisited.pop(), ()):
            unvisited += group - found
            found |= group
    return sorted(found)


def _candidates(state: State, namespace: str, name: str) -> Iterator[WorkloadRecord]:
    """Yields the workloads of which some version may use this volume."""
    links = ("Volume", name), (PER_REPLICA, name.rpartition("-")[0])
    for workload in {user for link in links for user in state.links.find("Workload", namespace, link)}:
        if not (record := state.workloads[namespace, workload]).deleting:
            yield record


def assigned_volumes(state: State, node_id: str) -> tuple[AssignedVolume, ...]:
    """Returns the volumes in a node's assignments. One is marked deleted once no replica holds it."""
    return tuple(
        AssignedVolume(
            uid=volume.status.uid,
            namespace=volume.metadata.namespace,
            name=volume.status.copy_of or volume.metadata.name,
            size_bytes=volume.status.size_bytes,
            epoch=volume.status.epoch,
            create=volume.status.phase is VolumePhase.CREATING and volume.spec.share is None,
            deleted=volume.deleting and not holders(state, volume),
            restoring=is_unfilled(volume),
            importing=volume.status.phase is VolumePhase.CREATING and AWAITS_IMPORT in volume.metadata.annotations,
            thin=volume.status.thin,
            watched=has_default_standby(state, volume) and volume.status.standby is None,
            directory=volume.spec.directory,
            share=volume.spec.share,
            disk=volume.status.disk,
            accepted_index=volume.status.accepted_index,
        )
        for volume in mounted_on(state, node_id)
        if not _is_withheld(state, volume, node_id)
    )


def _is_withheld(state: State, volume: PersistentVolume, node_id: str) -> bool:
    """Returns whether the node's agent is too old for the volume's location, and would create an empty volume
    instead."""
    if not (volume.status.disk or is_external(volume.spec)):
        return False
    return not state.nodes[node_id].device.has_feature(volume_locations.FEATURE)


def nodes_holding(state: State, keys: Iterable[Key]) -> set[str]:
    """Returns the nodes that store the given volumes or mount them as shares."""
    volumes = state.table(PersistentVolume)
    found = [volumes[key] for key in keys if key in volumes]
    mounting_shares = {replica.node_id for volume in found if volume.spec.share for replica in holders(state, volume)}
    return {volume.status.node_id for volume in found} | mounting_shares
