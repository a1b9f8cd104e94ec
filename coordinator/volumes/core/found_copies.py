"""Lists the copies of volumes that nodes report and no record knows, as after the restore of an older backup.

Every such copy gets a record, and none is deleted. The volume's name goes to the newest: epochs are log indexes, so a
copy that a later move, restore or failover began has a higher one. It is Unclaimed until a user claims it, because a
node could otherwise attract any workload, with its secrets, by reporting its volume.
"""

from typing import Final

from cloudless.coordinator.core import versions
from cloudless.coordinator.core.maintenance import maintenance_of
from cloudless.coordinator.core.state import State
from cloudless.coordinator.core.transition import Transition
from cloudless.coordinator.storage.core.object_store import restored_since
from cloudless.coordinator.volumes.core import table
from cloudless.coordinator.volumes.core.inventory import holders, volumes_on
from cloudless.coordinator.volumes.core.table import RESTORE_SCHEMA, TABLE, UNCLAIMED_MAX, VOLUMES_MAX
from cloudless.core.model import Severity, VolumeObservation
from cloudless.core.replacing import replace
from cloudless.core.spec import Metadata
from cloudless.resources.volume.model import PersistentVolume, VolumePhase, VolumeStatus

_STEM_MAX: Final = 200  # leaves room for the suffix in a name


def are_listed(state: State) -> bool:
    """Returns whether every coordinator supports listing all found copies. Until then, a copy's name must be free."""
    return versions.level(state) >= RESTORE_SCHEMA


def may_list(state: State, node_id: str, seen: VolumeObservation) -> bool:
    """Returns whether a reported copy that no record knows can get one."""
    volumes = state.table(PersistentVolume)
    if sum(volume.status.phase is VolumePhase.UNCLAIMED for volume in volumes_on(state, node_id)) >= UNCLAIMED_MAX:
        return False
    named = volumes.get((seen.namespace, seen.name))
    if named is not None and named.status.uid == seen.uid:  # the device has enrolled under another name
        return named.status.phase is VolumePhase.LOST and not named.deleting
    aside = _kept_copy_metadata(seen.namespace, seen.name, seen.uid)
    fits = len(volumes) < VOLUMES_MAX or (named is not None and named.status.phase is VolumePhase.PENDING)
    return (
        fits
        and (seen.namespace, aside.name) not in volumes
        and all(known.status.uid != seen.uid for known in volumes.values())
    )


def add(t: Transition, node_id: str, seen: VolumeObservation) -> None:
    """Records a copy for which `may_list` holds."""
    sizes = (seen.size_bytes, seen.size_bytes, seen.used_bytes)
    status = VolumeStatus(
        VolumePhase.UNCLAIMED, node_id, seen.uid, seen.epoch, *sizes, found_epoch=seen.epoch, thin=seen.thin
    )
    named = t.state.table(PersistentVolume).get((seen.namespace, seen.name))
    if named is None or named.status.uid in ("", seen.uid):
        _offer(t, named or PersistentVolume(Metadata(seen.name, seen.namespace), created_at_ms=t.now_ms), status)
        return
    metadata = _kept_copy_metadata(seen.namespace, seen.name, seen.uid)
    copy = PersistentVolume(metadata, created_at_ms=t.now_ms, status=replace(status, kept_from=seen.name))
    t.put(TABLE, copy)
    if not prefer_if_newer(t, copy, epoch=seen.epoch):
        text = f"{node_id} has other data of this name ({seen.uid}), which is kept as volume {metadata.name}"
        table.emit(t, named, "unknown", text, Severity.WARNING)


def prefer_if_newer(t: Transition, copy: PersistentVolume, *, epoch: int) -> bool:
    """Exchanges a kept copy, whose node reports this epoch, with its volume's present one, if that is stale."""
    volumes = t.state.table(PersistentVolume)
    volume = volumes.get((copy.metadata.namespace, copy.status.kept_from))
    if volume is None or not _is_stale(t, volume, epoch):
        return False
    old, metadata = volume.status, _kept_copy_metadata(*TABLE.key(volume), volume.status.uid)
    if (metadata.namespace, metadata.name) in volumes:
        return False
    for replica in holders(t.state, volume):
        if not replica.stopping:
            t.put_replica(replace(replica, stopping=True, stop_reason="VolumeLost"))
    t.remove(TABLE, TABLE.key(copy))
    _offer(
        t,
        replace(volume, deleting=False),
        replace(copy.status, epoch=epoch, found_epoch=epoch, kept_from="", diverged=False),
    )
    if old.phase is not VolumePhase.LOST and old.uid:
        sizes = (old.size_bytes, old.node_size_bytes, old.used_bytes)
        status = VolumeStatus(VolumePhase.UNCLAIMED, old.node_id, old.uid, old.epoch, *sizes, thin=old.thin)
        status = replace(
            status, found_epoch=old.found_epoch, kept_from=volume.metadata.name, diverged=copy.status.diverged
        )
        t.put(TABLE, PersistentVolume(metadata, created_at_ms=t.now_ms, status=status, deleting=volume.deleting))
        if not volume.deleting:
            text = f"its older copy on {old.node_id} is kept as volume {metadata.name}"
            table.emit(t, volume, "copy_kept", text, Severity.WARNING)
    return True


def newest_kept(state: State, volume: PersistentVolume) -> PersistentVolume | None:
    """Returns the kept copy of a volume with the highest epoch, or None."""
    namespace, name = TABLE.key(volume)
    kept = (
        copy
        for key, copy in state.table(PersistentVolume).items()
        if key[0] == namespace and copy.status.kept_from == name and not copy.deleting
    )
    return max(kept, key=lambda copy: (copy.status.epoch, copy.metadata.name), default=None)


def _is_stale(t: Transition, volume: PersistentVolume, epoch: int) -> bool:
    """Returns whether, after a restore, a reported copy with this epoch is newer than the recorded one."""
    status = volume.status
    if status.copy_of or not restored_since(0, t.index):
        return False
    # A node's report stops running replicas only until an admin has accepted the restore.
    if status.phase not in (VolumePhase.LOST, VolumePhase.UNCLAIMED) and not maintenance_of(t.state).suspended(t.index):
        return False
    # What happened to the present copy after the restore does not make it newer.
    marks = (status.epoch, status.found_epoch, status.transfer.id if status.transfer else 0)
    return epoch > max((mark for mark in marks if not restored_since(epoch, mark)), default=0)


def _offer(t: Transition, volume: PersistentVolume, status: VolumeStatus) -> None:
    """Stores the volume with the status of a found copy, and emits the event that says how to claim it."""
    volume = replace(volume, status=replace(status, scheduled_until_ms=volume.status.scheduled_until_ms))
    t.put(TABLE, volume)
    text = f"found on {status.node_id} without a record; to use it, apply it with spec.node: {status.node_id}"
    table.emit(t, volume, "unknown", text, Severity.WARNING)


def _kept_copy_metadata(namespace: str, name: str, uid: str) -> Metadata:
    return Metadata(f"{name[:_STEM_MAX].rstrip('.-')}.kept-{uid[:8]}", namespace)
