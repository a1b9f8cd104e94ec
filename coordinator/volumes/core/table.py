"""Defines the table of volumes, and the writes that several commands share."""

import hashlib
from typing import Final

from cloudless.coordinator.core.commands import Command
from cloudless.coordinator.core.persistent import Map
from cloudless.coordinator.core.table import Key, Table
from cloudless.coordinator.core.transition import Transition
from cloudless.coordinator.volumes.core.inventory import disk_room_bytes, giving_way, may_be_thin, unreserved_bytes
from cloudless.coordinator.volumes.core.protection import protection_of
from cloudless.core.model import Severity
from cloudless.core.quick import quick_frozen
from cloudless.core.replacing import replace
from cloudless.core.syntax.quantity import format_bytes
from cloudless.resources.volume.model import (
    INITIAL_BYTES,
    PersistentVolume,
    VolumePhase,
    VolumeSpec,
    VolumeStatus,
    external_location,
    is_external,
)
from cloudless.resources.volume.thin import STEP_BYTES, size_for
from cloudless.resources.volume.transfer import VolumeFill

RESTORE_SCHEMA: Final = 17  # from which entries protect the data that a restored backup does not know
VOLUMES_MAX: Final = 5000  # every coordinator holds all records in memory
UNCLAIMED_MAX: Final = 100  # on one node, so that no node can fill the table


@quick_frozen
class DeleteVolume(Command):
    """Deletes a volume. The record of one that is on a node stays, as `deleting`, until the node confirms."""

    namespace: str = ""
    name: str = ""


def _invariants(volumes: Map[Key, PersistentVolume], epoch: int) -> None:
    """Asserts that uids are unique, and that exactly the non-pending volumes have a node and a uid."""
    uids = [volume.status.uid for volume in volumes.values() if volume.status.uid]
    assert len(uids) == len(set(uids)), f"two volumes have one uid: {sorted(uids)}"
    for volume in volumes.values():
        status = volume.status
        assert bool(status.node_id) == bool(status.uid) == (status.phase is not VolumePhase.PENDING), volume


def is_plain(spec: VolumeSpec) -> bool:
    """Returns whether the spec has only the fields that software without snapshots knows."""
    return spec == VolumeSpec(spec.size_bytes, spec.node)


def _snapshot_schema(volume: PersistentVolume) -> int:
    """Returns the schema version that a state snapshot needs to store this volume."""
    status = volume.status
    newer = status.transfer or status.fill or status.copy_of or status.kept_from or status.scheduled_until_ms
    return 10 if newer or not is_plain(volume.spec) else 8


TABLE: Final = Table(
    kind="volume", record=PersistentVolume, field="volumes", since=8, needs=_snapshot_schema, invariants=_invariants
)


def pending_status(spec: VolumeSpec) -> VolumeStatus:
    """Returns a Pending status with the spec's or the initial size, or size 0 for an external volume."""
    return VolumeStatus(VolumePhase.PENDING, size_bytes=0 if is_external(spec) else spec.size_bytes or INITIAL_BYTES)


def bound(t: Transition, volume: PersistentVolume, node_id: str) -> PersistentVolume:
    """Returns the pending volume with a node and a new uid. The caller has checked the space, and stores the record."""
    seed = "/".join((t.state.trust_domain, str(t.index), str(t.now_ms), *TABLE.key(volume)))
    uid = hashlib.sha256(seed.encode()).hexdigest()[:32]
    volume = replace(volume, status=replace(volume.status, phase=VolumePhase.CREATING, node_id=node_id, uid=uid))
    if volume.spec.disk and volume.spec.node == node_id:
        volume = replace(volume, status=replace(volume.status, disk=volume.spec.disk))
    if place := external_location(volume.spec):
        emit(t, volume, "bound", f"uses {place} on {node_id}")
        return volume
    sizeless = not volume.spec.size_bytes and not volume.status.disk
    if sizeless and may_be_thin(t.state, t.state.nodes[node_id], volume.metadata.namespace):
        is_empty = volume.spec.source is None and volume.status.fill is None
        size_bytes = STEP_BYTES if is_empty else volume.status.size_bytes
        volume = replace(volume, status=replace(volume.status, thin=True, size_bytes=size_bytes))
    if volume.spec.source is not None:
        fill = VolumeFill(volume.spec.source.snapshot, t.index, t.now_ms)
        volume = replace(volume, status=replace(volume.status, fill=fill))
    what = (
        "takes the space that it uses" if volume.status.thin else f"{format_bytes(volume.status.size_bytes)} reserved"
    )
    emit(t, volume, "bound", f"{what} on {node_id}")
    _make_room(t, volume, volume.status.size_bytes)
    return volume


def grown(t: Transition, volume: PersistentVolume, size_bytes: int) -> PersistentVolume:
    """Returns the volume with a larger reservation. The caller has checked the space, and stores the record."""
    if volume.status.thin:
        size_bytes = size_for(size_bytes, volume.status.size_bytes)
    emit(t, volume, "grown", f"from {format_bytes(volume.status.size_bytes)} to {format_bytes(size_bytes)}")
    _make_room(t, volume, size_bytes - (0 if volume.status.thin else volume.status.size_bytes))
    return replace(volume, status=replace(volume.status, size_bytes=size_bytes, thin=False))


def _make_room(t: Transition, volume: PersistentVolume, more_bytes: int) -> None:
    """Deletes default standbys to free space for the volume, in the same entry, so that its node never refuses it."""
    node = t.state.nodes.get(volume.status.node_id)
    if node is None or volume.status.disk or not more_bytes or not protection_of(t.state).copies:
        return
    room_bytes = disk_room_bytes(node)
    left_bytes = min(unreserved_bytes(t.state, node), more_bytes if room_bytes is None else room_bytes)
    for copy in giving_way(t.state, node, more_bytes - left_bytes, keep=volume.status.uid):
        give_way(t, copy, "another volume needs the space")


def give_way(t: Transition, copy: PersistentVolume, why: str) -> None:
    """Deletes a default standby, and tells its volume's users."""
    t.put(TABLE, replace(copy, deleting=True))
    volume = t.state.table(PersistentVolume)[copy.metadata.namespace, copy.status.copy_of]
    text = f"its default standby on {copy.status.node_id} is deleted: {why}"
    emit(t, volume, "standby_gave_way", text, Severity.WARNING)


def keep_aside(t: Transition, copy: PersistentVolume, why: str) -> None:
    """Turns a transfer's copy into a volume that only a user can claim or delete."""
    owner, name = copy.status.copy_of, copy.metadata.name
    status = replace(copy.status, phase=VolumePhase.UNCLAIMED, fill=None, sync=None, copy_of="", kept_from=owner)
    t.put(TABLE, replace(copy, spec=VolumeSpec(), status=status, deleting=False))
    text = f"its copy on {status.node_id} is kept as volume {name}: {why}"
    emit(t, replace(copy, metadata=replace(copy.metadata, name=owner)), "copy_kept", text, Severity.WARNING)


def remove(t: Transition, volume: PersistentVolume) -> None:
    """Removes a volume's record, and emits a `volume.deleted` event."""
    t.remove(TABLE, TABLE.key(volume))
    emit(t, volume, "deleted", "deleted")


def emit(t: Transition, volume: PersistentVolume, word: str, text: str, severity: Severity = Severity.INFO) -> None:
    """Emits the event `volume.WORD` about the volume, with its node if it has one."""
    namespace, name = TABLE.key(volume)
    metadata = {"node": volume.status.node_id} if volume.status.node_id else None
    t.emit(
        f"volume.{word}", f"volume/{namespace}/{name}", text, namespace=namespace, severity=severity, metadata=metadata
    )
