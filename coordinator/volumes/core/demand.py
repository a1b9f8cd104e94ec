"""Computes what the persistent volumes of one replica require of its node."""

from cloudless.coordinator.access.core.quotas.limits import storage_excess
from cloudless.coordinator.core.maintenance import maintenance_of
from cloudless.coordinator.core.schemas import OUTCOMES_SCHEMA
from cloudless.coordinator.core.state import State
from cloudless.coordinator.core.versions import level
from cloudless.coordinator.volumes.core import found_copies, locations
from cloudless.coordinator.volumes.core.inventory import claims, grouped, linked_volumes, may_be_thin, pinning
from cloudless.coordinator.volumes.core.snapshots import latest_snapshot
from cloudless.coordinator.volumes.core.standbys import latest_standby
from cloudless.core.model import Node
from cloudless.core.quick import quick_frozen
from cloudless.core.spec import Metadata, WorkloadSpec
from cloudless.resources.volume import thin
from cloudless.resources.volume.model import INITIAL_BYTES, PersistentVolume, VolumePhase, VolumeSpec, is_external
from cloudless.resources.volume.transfer import PAUSED, TransferPhase
from cloudless.resources.volumesnapshot.model import VolumeSnapshot
from cloudless.wording import listed


@quick_frozen
class VolumeDemand:
    blocked: str = ""  # why no node will do; empty: the other fields decide
    node_id: str = ""  # the only node that will do; empty: any
    pinned_by: str = ""  # the name of a volume on that node
    new_bytes: int = 0  # to reserve for the volumes that placing the replica binds; see `inventory.free_bytes`
    clones: bool = False  # one of those starts from a snapshot
    namespace: str = ""
    sizeless: int = 0  # how many of those start empty and have no size
    remedy: tuple[str, str] | None = None  # a command that ends `blocked`, and the node that would then do
    external: tuple[VolumeSpec, ...] = ()  # the directories and shares that the node must mount

    def mount_obstacle(self, node: Node) -> str:
        return next(filter(None, (locations.node_obstacle(node, spec) for spec in self.external)), "")

    def bytes_on(self, state: State, node: Node) -> int:
        """Returns how much of this node's lent space must be free."""
        if not self.sizeless or not may_be_thin(state, node, self.namespace):
            return self.new_bytes
        return self.new_bytes - self.sizeless * (INITIAL_BYTES - thin.STEP_BYTES) + thin.ROOM_BYTES


def volume_demand(
    state: State, *, namespace: str, workload: str, spec: WorkloadSpec, ordinal: int | None = None
) -> VolumeDemand:
    """Returns what the volumes of a replica that is not placed yet require of its node."""
    volumes = state.table(PersistentVolume)
    pins: dict[str, str] = {}
    new: dict[str, int] = {}
    sizeless: set[str] = set()
    external: list[VolumeSpec] = []
    for source, name in claims(workload, spec, ordinal):
        volume = volumes.get((namespace, name))
        if volume is None:
            template = source.persistent.per_replica if source.persistent else None
            if template is None:
                return VolumeDemand(f"volume {name} does not exist; apply a Volume of that name")
            new[name] = template.size_bytes or INITIAL_BYTES
            if not template.size_bytes:
                sizeless.add(name)
        elif why := unusable(state, volume):
            return VolumeDemand(why)
        elif is_external(volume.spec):
            external.append(volume.spec)
            if not locations.roams(volume.spec):
                pins.setdefault(volume.status.node_id or volume.spec.node, name)
        elif volume.status.node_id:
            pins.setdefault(volume.status.node_id, name)
        else:
            new[name] = 0 if volume.spec.disk else volume.status.size_bytes
            if not (volume.spec.size_bytes or volume.spec.disk) and volume.spec.source is None:
                sizeless.add(name)
            if volume.spec.node:  # the node was removed before it had created the volume
                pins.setdefault(volume.spec.node, name)
    created = [size for name, size in new.items() if (namespace, name) not in volumes]
    if created and (why := storage_excess(state, namespace, more_bytes=sum(created), more_volumes=len(created))):
        return VolumeDemand(why)
    if len(pins) > 1:
        where = " and ".join(f"volume {name} is on {node_id}" for node_id, name in pins.items())
        names = [name for _, name in claims(workload, spec, ordinal) if (namespace, name) in volumes]
        to_node, command = _reunion(
            [volumes[namespace, name] for name in names if not volumes[namespace, name].spec.share]
        )
        why = f"{where}; a replica's volumes must be on one node"
        return VolumeDemand(
            f"{why}: run `{command}`" if command else why, remedy=(command, to_node) if command else None
        )
    if not pins:
        # Placed elsewhere, a new volume would leave no node for a workload that uses it together with a bound one.
        for name in linked_volumes(
            state, namespace, pinning(state, namespace, (name for _, name in claims(workload, spec, None)))
        ):
            linked = volumes.get((namespace, name))
            if linked is not None and linked.status.node_id and not unusable(state, linked):
                pins.setdefault(linked.status.node_id, name)
    node_id, pinned_by = next(iter(pins.items()), ("", ""))
    clones = any((namespace, name) in volumes and volumes[namespace, name].spec.source for name in new)
    return VolumeDemand(
        "", node_id, pinned_by, sum(new.values()), clones, namespace, len(sizeless), external=tuple(external)
    )


def _reunion(volumes: list[PersistentVolume]) -> tuple[str, str]:
    """Returns the node with the most data, and the command that moves the rest there. Volumes that share a node and a
    workload move together, so one of each node is named."""
    by_node = grouped((volume.status.node_id, volume) for volume in volumes if volume.status.node_id)
    fixed = {volume.status.node_id for volume in volumes if volume.spec.directory}
    if len(by_node) < 2 or len(fixed) > 1:
        return "", ""
    to_node = max(
        sorted(fixed & by_node.keys() or by_node),
        key=lambda node_id: sum(volume.status.used_bytes for volume in by_node[node_id]),
    )
    moved = (group[0].metadata for node_id, group in by_node.items() if node_id != to_node)
    return to_node, " && ".join(
        f"cloudlessctl volume move {meta.name} --to {to_node} -n {meta.namespace}" for meta in moved
    )


def sizes_to_create(state: State, workload: Metadata, spec: WorkloadSpec, ordinal: int) -> list[int]:
    """Returns the sizes of the `perReplica` volumes that this replica does not have yet."""
    volumes = state.table(PersistentVolume)
    return [
        source.persistent.per_replica.size_bytes or INITIAL_BYTES
        for source, name in claims(workload.name, spec, ordinal)
        if source.persistent and source.persistent.per_replica and (workload.namespace, name) not in volumes
    ]


def unusable(state: State, volume: PersistentVolume) -> str:
    """Returns why no replica may be attached to the volume; empty if one may."""
    name, status = volume.metadata.name, volume.status
    if volume.deleting:
        return f"volume {name} is being deleted"
    if status.copy_of:
        return f"volume {name} is a temporary copy of volume {status.copy_of}"
    if status.transfer is not None and status.transfer.phase in PAUSED:
        return f"waits for the {str(status.transfer.kind).lower()} of volume {name}"
    if status.phase is VolumePhase.LOST and is_external(volume.spec):
        return f"volume {name} was lost on {status.node_id}; delete it, which keeps the files, and create it again"
    if status.phase is VolumePhase.LOST:
        return f"volume {name} was lost on {status.node_id}; {_remedy(state, volume)}"
    if status.failed_at_ms and status.phase is VolumePhase.READY:
        has_copy = latest_standby(state, volume) or latest_snapshot(state, volume)
        command = f"cloudlessctl volume failover {name} -n {volume.metadata.namespace}"
        remedy = f"to continue from its copy, run `{command}`" if has_copy else "it has no copy"
        return f"the file system of volume {name} has failed on {status.node_id}; {remedy}"
    if status.phase is VolumePhase.UNCLAIMED:
        return f"volume {name} was found on {status.node_id}; to use it, apply it with spec.node: {status.node_id}"
    return ""


def _remedy(state: State, lost: PersistentVolume) -> str:
    """Returns the advice for a lost volume: fail over, use a found copy, wait, or delete it."""
    if latest_standby(state, lost) is not None:
        return f"to continue from its standby, run `cloudlessctl volume failover {lost.metadata.name}`"
    if found_copies.are_listed(state):
        if (copy := found_copies.newest_kept(state, lost)) is not None:
            name, node_id = copy.metadata.name, copy.status.node_id
            return f"{node_id} has a copy: apply volume {name} with spec.node: {node_id}, and use that"
        away = sorted(node_id for node_id in state.nodes if not state.is_ready(node_id))
        if away and maintenance_of(state).suspended(lost.revision):
            return f"it may have moved after the restored backup was taken: bring {listed(away)} online to find it"
    if latest_snapshot(state, lost) is not None:
        return f"to continue from its snapshot, run `cloudlessctl volume failover {lost.metadata.name}`"
    return "to start with an empty one, delete the volume"


def is_copied_thin(state: State, volume: PersistentVolume, node: Node) -> bool:
    """Returns whether a copy of the volume on this node would be a thin volume."""
    is_sizeless = not volume.spec.size_bytes and not disk_on(volume, node)
    return is_sizeless and may_be_thin(state, node, volume.metadata.namespace)


def disk_on(volume: PersistentVolume, node: Node) -> str:
    """Returns the other disk for the volume's copy on this node, or "" if the copy takes lent space."""
    return volume.spec.disk if volume.spec.node == node.id else ""


def copy_bytes(state: State, volume: PersistentVolume, node: Node) -> int:
    """Returns the lent space that a transfer's copy of the volume takes on the node."""
    if disk_on(volume, node):
        return 0
    status, transfer = volume.status, volume.status.transfer
    is_thin = is_copied_thin(state, volume, node)
    size_bytes = thin.thin_size(status.used_bytes) if is_thin else thin.full_size(status)
    if (
        (is_thin or status.thin)
        and transfer is not None
        and transfer.phase not in (TransferPhase.DONE, TransferPhase.FAILED)
    ):
        snapshot = state.table(VolumeSnapshot).get((volume.metadata.namespace, transfer.snapshot))
        if snapshot is not None:  # it may hold more than the volume does now
            return max(size_bytes, snapshot.status.size_bytes if is_thin else snapshot.status.volume_size_bytes)
    return size_bytes


def capacity_for(state: State, snapshot: VolumeSnapshot) -> int:
    """Returns the least size of a volume that holds the snapshot. Its own volume's counts only while a user states
    it."""
    status, mib = snapshot.status, 2**20
    origin = state.table(PersistentVolume).get((snapshot.metadata.namespace, snapshot.spec.volume))
    if level(state) < OUTCOMES_SCHEMA or (origin is not None and origin.spec.size_bytes >= status.volume_size_bytes):
        return status.volume_size_bytes
    files_bytes = status.size_bytes + (status.files + 1) * 8192  # ext4 has an inode for every 8 KiB
    return min(status.volume_size_bytes, -(-files_bytes * 5 // 4 // mib) * mib)


def lacking_bytes(volume: PersistentVolume, copy: PersistentVolume) -> int:
    """Returns by how much the volume has outgrown its copy."""
    return 0 if copy.status.thin else max(0, thin.full_size(volume.status) - copy.status.size_bytes)
