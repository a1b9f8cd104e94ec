"""Applies the commands of users to volumes. `volumes.core` and `fsm.apply.volumes` bind, attach and observe them."""

from typing import Final

from cloudless.coordinator.core import versions
from cloudless.coordinator.core.command_type import CommandType
from cloudless.coordinator.core.commands import Command
from cloudless.coordinator.core.outcome import ApplyResult
from cloudless.coordinator.core.preconditions import expect_revision
from cloudless.coordinator.core.schemas import REVISIONS_SCHEMA
from cloudless.coordinator.core.transition import Transition
from cloudless.coordinator.volumes.core import locations, table
from cloudless.coordinator.volumes.core.demand import VolumeDemand, capacity_for
from cloudless.coordinator.volumes.core.inventory import free_bytes, holders, lent_bytes, users
from cloudless.coordinator.volumes.core.snapshots import ready_snapshot, require_snapshots
from cloudless.coordinator.volumes.core.standbys import is_last_resort
from cloudless.coordinator.volumes.core.table import TABLE, VOLUMES_MAX, DeleteVolume
from cloudless.core.model import NodeState, Severity
from cloudless.core.quick import quick_frozen
from cloudless.core.replacing import replace
from cloudless.core.spec import Metadata
from cloudless.core.syntax.quantity import format_bytes
from cloudless.errors import FailedPrecondition, NotFound, ResourceExhausted
from cloudless.resources.volume.model import (
    PersistentVolume,
    VolumePhase,
    VolumeSpec,
    VolumeStatus,
    external_location,
    is_external,
)

__all__ = ["COMMANDS", "TABLE", "DeleteVolume", "PutVolume"]

_NAMED_MAX: Final = 5


@quick_frozen
class PutVolume(Command):
    metadata: Metadata = Metadata()
    spec: VolumeSpec = VolumeSpec()
    expected_revision: int | None = None


def put_volume(t: Transition, command: PutVolume) -> ApplyResult:
    """Creates or updates a volume, and binds an unbound one to the node that its spec names."""
    metadata, spec, volumes = command.metadata, command.spec, t.state.table(PersistentVolume)
    resource = f"volume {metadata.namespace}/{metadata.name}"
    before = volumes.get((metadata.namespace, metadata.name))
    expect_revision(before, command.expected_revision, resource=resource)
    if before is None and len(volumes) >= VOLUMES_MAX:
        raise ResourceExhausted(f"the limit of {VOLUMES_MAX} volumes is reached", reason="TooManyVolumes")
    if before is not None and before.deleting:
        raise FailedPrecondition(
            f"{resource} is being deleted",
            reason="VolumeDeleting",
            remedy=f"wait until node {before.status.node_id} has removed its data, then create it again",
        )
    volume = replace(before or PersistentVolume(created_at_ms=t.now_ms), metadata=metadata, spec=spec)
    if before is not None and before.status.node_id:
        volume = _updated(t, volume, before.spec, resource)
    else:
        volume = replace(volume, status=_pending_status(t, volume, resource))
        if spec.node:
            node = t.state.nodes.get(spec.node)
            is_lent = not (spec.disk or is_external(spec))
            sizeless = is_lent and not spec.size_bytes and spec.source is None
            new_bytes = volume.status.size_bytes if is_lent else 0
            demand = VolumeDemand(new_bytes=new_bytes, namespace=metadata.namespace, sizeless=sizeless)
            _check_space(t, spec.node, demand.bytes_on(t.state, node) if node else 0, resource)
            if spec.source is not None:
                require_snapshots(t.state.nodes[spec.node])
            volume = table.bound(t, volume, spec.node)
    if volume == before:
        return t.accepted("unchanged", revision=volume.revision)
    if before is not None and before.spec != spec and 0 < spec.size_bytes < volume.status.size_bytes:
        text = f"keeps its size of {format_bytes(volume.status.size_bytes)}: a volume cannot shrink"
        table.emit(t, volume, "not_shrunk", text, Severity.WARNING)
    t.put(TABLE, replace(volume, updated_at_ms=t.now_ms))
    return t.accepted("created" if before is None else "updated")


def _pending_status(t: Transition, volume: PersistentVolume, resource: str) -> VolumeStatus:
    """Returns a new volume's pending status, sized from its source snapshot, which must fit."""
    spec, status = volume.spec, table.pending_status(volume.spec)
    if spec.source is None:
        return status
    snapshot = ready_snapshot(t.state, volume.metadata.namespace, spec.source.snapshot)
    if 0 < spec.size_bytes < (needed_bytes := capacity_for(t.state, snapshot)):
        raise FailedPrecondition(
            f"{resource} is smaller than the volume of snapshot {spec.source.snapshot}",
            reason="VolumeTooSmall",
            remedy=f"leave the size out, or use at least {format_bytes(needed_bytes)}",
        )
    return replace(status, size_bytes=spec.size_bytes or snapshot.status.volume_size_bytes)


def _updated(t: Transition, volume: PersistentVolume, earlier: VolumeSpec, resource: str) -> PersistentVolume:
    """Returns a bound volume with the status that its new spec leads to. Raises FailedPrecondition if it cannot change
    so."""
    spec, status = volume.spec, volume.status
    if status.copy_of:
        raise FailedPrecondition(
            f"{resource} is a temporary copy of volume {status.copy_of}",
            reason="VolumeIsCopy",
            remedy="use another name",
        )
    locations.require_same_files(volume, earlier)
    if spec.share is not None and spec.node in t.state.nodes:  # any node can take it over, as it holds no data there
        return replace(volume, status=replace(status, node_id=spec.node))
    if spec.source not in (None, earlier.source):
        raise FailedPrecondition(
            f"{resource} exists, and spec.source applies only to a new volume",
            reason="VolumeExists",
            remedy="to replace its contents, use cloudlessctl volume restore",
        )
    # `spec.node` says where it was created, so its manifest still applies after a move.
    if spec.node not in ("", status.node_id) and not (status.transfer and spec.node == earlier.node):
        raise FailedPrecondition(
            f"{resource} is on node {status.node_id} and cannot move to {spec.node}",
            reason="VolumeBound",
            remedy="create another volume there, and copy the data with cloudlessctl cp",
        )
    if spec.node and status.phase is VolumePhase.UNCLAIMED:
        origin = status.kept_from if versions.level(t.state) >= REVISIONS_SCHEMA else ""
        volume = replace(volume, status=replace(status, phase=VolumePhase.READY, kept_from="", origin_volume=origin))
        table.emit(t, volume, "claimed", f"uses the data found on {status.node_id}")
    if spec.size_bytes > (0 if status.thin else status.size_bytes) and status.phase is not VolumePhase.LOST:
        volume = table.grown(t, volume, spec.size_bytes)
        # A thin volume is copied into its own file system, so both exist for a while.
        more_bytes = volume.status.size_bytes - (0 if status.thin else status.size_bytes)
        _check_space(t, status.node_id, 0 if status.disk else more_bytes, resource)
    return volume


def _check_space(t: Transition, node_id: str, size_bytes: int, resource: str) -> None:
    """Raises NotFound for an unknown node, or FailedPrecondition if too little lent space is free."""
    node = t.state.nodes.get(node_id)
    if node is None:
        raise NotFound(
            f"node {node_id} does not exist", reason="NodeUnknown", remedy="list the nodes: cloudlessctl get nodes"
        )
    free = free_bytes(t.state, node)
    if size_bytes > free:
        raise FailedPrecondition(
            f"{resource} needs {format_bytes(size_bytes)} more on node {node_id}, whose owner lends "
            f"{format_bytes(lent_bytes(node))} for volumes, of which {format_bytes(free)} is free",
            reason="NoVolumeSpace",
            remedy="use a smaller size, delete a volume there, or ask the owner to raise owner.disk",
        )


def delete_volume(t: Transition, command: DeleteVolume) -> ApplyResult:
    """Marks an unused volume for deletion by its node, or removes it at once if it needs no node."""
    resource = f"volume {command.namespace}/{command.name}"
    volume = t.state.table(PersistentVolume).get((command.namespace, command.name))
    if volume is None:
        raise NotFound(f"{resource} does not exist", reason="VolumeNotFound")
    if volume.deleting:
        return t.accepted("unchanged", revision=volume.revision)
    if (
        is_last_resort(t.state, volume)
        and t.state.table(PersistentVolume)[command.namespace, volume.status.copy_of].status.damage
    ):
        raise FailedPrecondition(
            f"{resource} has the good versions of the damaged files of volume {volume.status.copy_of}",
            reason="VolumeInUse",
            remedy=f"cloudlessctl volume repair {volume.status.copy_of}",
        )
    if is_last_resort(t.state, volume):
        raise FailedPrecondition(
            f"{resource} is the standby of volume {volume.status.copy_of}, which is unavailable",
            reason="VolumeInUse",
            remedy=f"fail that volume over, or delete it: cloudlessctl volume failover {volume.status.copy_of}",
        )
    using = {replica.workload for replica in holders(t.state, volume) if not replica.stopping}
    if volume.status.phase is VolumePhase.READY:  # between an update's stop and start, it has no holder
        using.update(users(t.state, volume))
    if using:
        raise FailedPrecondition(
            f"{resource} is used by workload {', '.join(sorted(using)[:_NAMED_MAX])}",
            reason="VolumeInUse",
            remedy="delete the workload or scale it to 0 first",
        )
    if volume.status.node_id in t.state.nodes and not _needs_no_node(t, volume):
        t.put(TABLE, replace(volume, deleting=True, updated_at_ms=t.now_ms))
        place = external_location(volume.spec)
        what = f"unmount it; the files in {place} stay" if place else "remove its data"
        table.emit(t, volume, "deleting", f"{volume.status.node_id} is told to {what}")
    else:
        table.remove(t, volume)
    return t.accepted("deleted")


def _needs_no_node(t: Transition, volume: PersistentVolume) -> bool:
    """Returns whether the record can go at once: an absent node has nothing to delete of an unused directory or
    share."""
    is_away = t.state.nodes[volume.status.node_id].state is not NodeState.READY
    return is_external(volume.spec) and is_away and not holders(t.state, volume)


COMMANDS: Final = (
    CommandType(PutVolume, put_volume, since=14),
    CommandType(DeleteVolume, delete_volume, since=14),
)
