"""Looks up the standbys of a volume, and the other copies that are filled from node to node (ADR 0070).

A standby is a volume record with `copy_of`, like the new copy of a transfer. A volume has two while one replaces the
other. `volumes.snapshots` plans and applies their rounds.
"""

from collections.abc import Mapping

from cloudless.coordinator.core.persistent import Map
from cloudless.coordinator.core.state import State
from cloudless.coordinator.core.table import Key
from cloudless.coordinator.volumes.core.inventory import free_bytes, grouped, is_available, unreserved_bytes
from cloudless.coordinator.volumes.core.protection import has_default_standby, wants_standby
from cloudless.coordinator.volumes.core.snapshots import history_of
from cloudless.core.model import Node, NodeState
from cloudless.core.remembered import remembered
from cloudless.core.replacing import replace
from cloudless.core.storage.volume_tasks import SYNC_FEATURE
from cloudless.resources.volume.model import PersistentVolume, VolumePhase
from cloudless.resources.volume.standby import StandbyStatus, SyncRound, VolumeSync
from cloudless.resources.volume.transfer import VolumeFill


def takes_sync(node: Node) -> bool:
    """Returns whether the node's agent reports the feature for node-to-node volume copies."""
    return node.device.has_feature(SYNC_FEATURE)


def sync_of(copy: PersistentVolume) -> VolumeSync:
    """Returns the copy's sync status, or an empty one if it has none."""
    return copy.status.sync or VolumeSync()


def round_of(copy: PersistentVolume) -> VolumeFill:
    """Returns the copy's fill status, which describes its latest round, or an empty one."""
    return copy.status.fill or VolumeFill()


def is_standby(copy: PersistentVolume) -> bool:
    return bool(sync_of(copy).standby_for)


@remembered
def _by_volume(volumes: Map[Key, PersistentVolume]) -> Mapping[Key, tuple[PersistentVolume, ...]]:
    """Groups the synced copies that are not being deleted by their volume, oldest first."""
    copies = sorted(
        (volume for volume in volumes.values() if volume.status.sync and not volume.deleting), key=_creation_order
    )
    return grouped(((copy.metadata.namespace, copy.status.copy_of), copy) for copy in copies)


def _creation_order(copy: PersistentVolume) -> tuple[int, str]:
    return copy.created_at_ms, copy.metadata.name


def synced_copies(state: State, key: Key) -> tuple[PersistentVolume, ...]:
    """Returns the copies that rounds fill for any volume of this name, oldest first."""
    return _by_volume(state.table(PersistentVolume)).get(key, ())


def standbys_of(state: State, volume: PersistentVolume) -> list[PersistentVolume]:
    """Returns the standbys of this volume, without those of an earlier volume of the same name."""
    copies = synced_copies(state, (volume.metadata.namespace, volume.metadata.name))
    return [copy for copy in copies if is_standby(copy) and sync_of(copy).standby_for == volume.created_at_ms]


def owner_of(state: State, copy: PersistentVolume) -> PersistentVolume | None:
    """Returns the volume that the copy is of, or None if that is being deleted or has been."""
    volume = state.table(PersistentVolume).get((copy.metadata.namespace, copy.status.copy_of))
    is_own = volume is not None and sync_of(copy).standby_for in (0, volume.created_at_ms)
    return volume if volume is not None and is_own and not volume.deleting else None


def is_usable(volume: PersistentVolume, standby: PersistentVolume) -> bool:
    """Returns whether the volume's present contents descend from the standby's. A restore leaves the standby behind."""
    is_whole = standby.status.phase is VolumePhase.RESTORING and not standby.status.failed_at_ms
    return is_whole and sync_of(standby).history == history_of(volume)


def is_current(volume: PersistentVolume, standby: PersistentVolume) -> bool:
    """Returns whether the volume's node has reported no change since the standby's last whole round began."""
    sync, status = sync_of(standby), volume.status
    is_unchanged = bool(status.fingerprint) and sync.synced_round > status.unchanged_since
    return is_unchanged and sync.source_uid == status.uid and is_usable(volume, standby)


def latest_standby(state: State, volume: PersistentVolume) -> PersistentVolume | None:
    """Returns the usable standby with the newest contents, or None."""
    usable = (standby for standby in standbys_of(state, volume) if is_usable(volume, standby))
    return max(usable, key=lambda standby: sync_of(standby).synced_round, default=None)


def standby_on(state: State, volume: PersistentVolume, node_id: str) -> PersistentVolume | None:
    """Returns the standby that a move to this node would continue, or None."""
    there = (standby for standby in reversed(standbys_of(state, volume)) if standby.status.node_id == node_id)
    return next((standby for standby in there if not mismatch(volume, standby)), None)


def mismatch(volume: PersistentVolume, standby: PersistentVolume) -> str:
    """Returns why the standby cannot be kept for the volume, whatever its node does; empty if it can."""
    if standby.status.phase is VolumePhase.LOST:
        return standby.status.message or "it was lost"
    if standby.status.failed_at_ms:
        return "its file system has failed"
    return "the volume now has a size" if standby.status.thin and volume.spec.size_bytes else ""


def room_bytes(state: State, volume: PersistentVolume, node: Node) -> int:
    """Returns the lent space that a standby of the volume may take on the node. A default one displaces no other."""
    return unreserved_bytes(state, node) if has_default_standby(state, volume) else free_bytes(state, node)


def is_last_resort(state: State, copy: PersistentVolume) -> bool:
    """Returns whether the copy is the standby that a repair needs, or that a failover of its unavailable volume would
    use."""
    if (volume := owner_of(state, copy) if is_standby(copy) else None) is None:
        return False
    return has_good_versions(volume, copy) or (
        not is_available(state, volume) and latest_standby(state, volume) == copy
    )


def has_good_versions(volume: PersistentVolume, standby: PersistentVolume) -> bool:
    """Returns whether the standby predates the volume's damage, so that it must stay until that is repaired."""
    damage = volume.status.damage
    return damage is not None and standby.metadata.name in damage.standbys and is_usable(volume, standby)


def is_in_round(copy: PersistentVolume) -> bool:
    return sync_of(copy).round is not None and not round_of(copy).finished_at_ms


def has_tasks(volume: PersistentVolume, copy: PersistentVolume) -> bool:
    """Returns whether the nodes work on the copy's round. They do not while it is Creating: see `tasks.tasks_on`."""
    sync, status = sync_of(copy), volume.status
    has_source = status.phase is VolumePhase.READY and not status.failed_at_ms and status.uid == sync.source_uid
    running = is_in_round(copy) and copy.status.phase is VolumePhase.RESTORING and not copy.deleting
    return running and (has_source or sync.round is SyncRound.PROMOTION)


def shown_standby(state: State, volume: PersistentVolume) -> StandbyStatus | None:
    """Returns the standby status that the API shows for a volume, or None if it has and wants none."""
    standbys, stored = standbys_of(state, volume), volume.status.standby or StandbyStatus()
    by_default = has_default_standby(state, volume)
    if not standbys:
        return replace(stored, by_default=by_default) if wants_standby(state, volume) else None
    usable = latest_standby(state, volume)
    copy = usable or standbys[-1]
    sync, node = sync_of(copy), state.nodes.get(copy.status.node_id)
    away = f"node {node.id} is {node.state}" if node is not None and node.state is not NodeState.READY else ""
    return StandbyStatus(
        message=away or copy.status.message or sync.failure or stored.message,
        copy=copy.metadata.name,
        node_id=copy.status.node_id,
        synced_at_ms=sync.synced_at_ms if usable else 0,
        transferred_bytes=sync.transferred_bytes,
        pause_ms=sync.pause_ms,
        progress=round_of(copy).progress,
        by_default=by_default,
        current=is_current(volume, copy),
    )
