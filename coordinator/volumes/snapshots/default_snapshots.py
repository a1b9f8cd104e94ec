"""Decides when the default snapshots in the fabric's own object store are taken and deleted."""

from collections.abc import Iterator, Sequence
from typing import Final

from cloudless.coordinator.core.persistent import Map
from cloudless.coordinator.core.state import State
from cloudless.coordinator.core.table import Key
from cloudless.coordinator.storage.core.storage_nodes import STARTING, holders
from cloudless.coordinator.volumes.core.inventory import grouped, is_available
from cloudless.coordinator.volumes.core.protection import KEEP_DAYS, offsite_for, protection_of
from cloudless.coordinator.volumes.core.restore_points import kept_of_day
from cloudless.coordinator.volumes.core.schedules import is_default_local, policy_of
from cloudless.coordinator.volumes.core.snapshots import is_restorable, latest_snapshot, snapshots_of
from cloudless.coordinator.volumes.core.standbys import latest_standby
from cloudless.coordinator.volumes.snapshots import keepers, mounts
from cloudless.coordinator.volumes.snapshots.captures import SNAPSHOTS_MAX
from cloudless.coordinator.workloads.core.reconcile.replica_groups import Deadlines
from cloudless.coordinator.workloads.core.scheduler.volumes import broken_rule
from cloudless.core.remembered import remembered
from cloudless.core.storage.chunk_placement import Holder, write_quorum
from cloudless.resources.snapshotschedule.model import AWAITS_STANDBY, DEFAULT_DAYS, is_default
from cloudless.resources.volume.model import PersistentVolume
from cloudless.resources.volumesnapshot.model import SnapshotPhase, VolumeRepository, VolumeSnapshot

RECHECK_MS: Final = 60_000  # of the holders, whose changes do not mark the volume
_DAY_MS: Final = 86_400_000
_COPIES: Final = 3  # of a chunk
_NO_SPACE: Final = "the object store is running out of space"


def obstacle(state: State, volume: PersistentVolume) -> str:
    """Returns why no default snapshot of the volume is taken now; empty if one may be.

    The standby shows that the data may leave its node. Any holder can get chunks, so all must be permitted. Local
    snapshots need neither, because only their keepers get them.
    """
    if not keepers.is_alone(state, volume) and latest_standby(state, volume) is None:
        return keepers.own_obstacle(state, volume) or AWAITS_STANDBY
    if len(state.table(VolumeSnapshot)) >= SNAPSHOTS_MAX // 2:
        return f"the fabric has half of its limit of {SNAPSHOTS_MAX} snapshots"
    volumes = state.table(PersistentVolume)
    first = {*_first_captures(state.table(VolumeSnapshot))} & set(volumes)
    if latest_snapshot(state, volume) is None:
        first.add((volume.metadata.namespace, volume.metadata.name))
    return store_obstacle(
        state, volume, keepers.TAKING, more_bytes=sum(volumes[key].status.used_bytes for key in first)
    )


def store_obstacle(state: State, volume: PersistentVolume, limit: keepers.Limit, *, more_bytes: int) -> str:
    """Returns why the object store cannot or may not take so many more bytes of the volume, or ""."""
    members = _members(state, volume)
    if why := "" if keepers.is_alone(state, volume) else _spreading_obstacle(state, volume, members):
        return why
    if sum(holder.takes_chunks or holder.refusing == STARTING for holder in members) < write_quorum(_COPIES, members):
        return "too few holders of the object store take new data"
    return "" if has_room(state, volume, limit, more_bytes=more_bytes) else "the object store has too little free space"


def _spreading_obstacle(state: State, volume: PersistentVolume, members: Sequence[Holder]) -> str:
    """Returns why the volume's data may not be spread over the object store's nodes, or ""."""
    if len(members) < 2:
        return "fewer than two nodes lend disk space for objects"
    namespace = volume.metadata.namespace
    users = mounts.governing(state, namespace, volume.metadata.name)
    for node_id in dict.fromkeys((volume.status.node_id, *(holder.node_id for holder in members))):
        node = state.nodes.get(node_id)
        if node is not None and node.device.metered:
            return f"node {node_id} is on a metered link"
        if node is not None and node_id != volume.status.node_id and (why := broken_rule(node, namespace, users)):
            return f"node {node_id} holds objects, and {why}"
    return ""


def unwanted(state: State, key: Key, deadlines: Deadlines) -> Iterator[tuple[VolumeSnapshot, str]]:
    """Yields the default snapshots to delete beside the schedule's retention, each with the notice to give, if any."""
    volume, repositories = state.table(PersistentVolume).get(key), state.table(VolumeRepository)
    own = []
    for snapshot in filter(is_default, snapshots_of(state, *key)):
        repository = repositories.get((key[0], snapshot.status.repository))
        if (
            snapshot.deleting
            or not snapshot.status.id
            or (repository is not None and repository.destination is not None)
        ):
            continue
        if volume is None or volume.deleting or snapshot.status.volume_created_at_ms != volume.created_at_ms:
            yield snapshot, ""
        else:
            own.append(snapshot)
    if volume is None or not own or not is_available(state, volume):
        return  # they may be all that is left
    deadlines.passed(deadlines.now_ms + RECHECK_MS)
    if not policy_of(state, volume).schedule:
        doomed, why = own, "default protection no longer covers it"
    elif not has_room(state, volume, keepers.KEEPING_ONE):
        doomed, why = own, _NO_SPACE
    elif not has_room(state, volume, keepers.KEEPING_ALL):
        ready = [snapshot for snapshot in own if snapshot.status.phase is SnapshotPhase.READY]
        doomed, why = (
            [snapshot for snapshot in ready[:-1] if snapshot not in keepers.newest_held(state, ready)],
            _NO_SPACE,
        )
    elif not is_default_local(state, volume):  # another schedule has taken over
        latest, oldest_ms = latest_snapshot(state, volume), deadlines.now_ms - DEFAULT_DAYS * _DAY_MS
        earlier = (snapshot for snapshot in own if snapshot != latest and snapshot.status.upload is None)
        doomed, why = [snapshot for snapshot in earlier if snapshot.status.started_at_ms < oldest_ms], ""
    else:
        return
    notice = why and f"{len(doomed)} of its default snapshots are deleted: {why}"
    yield from ((snapshot, "" if at else notice) for at, snapshot in enumerate(doomed))


def daily(state: State, volume: PersistentVolume, ready: Sequence[VolumeSnapshot]) -> list[VolumeSnapshot]:
    """Returns the default snapshots that stay beside the newest: one of each of the last days that have one, another if
    that is lost, and the newest that each keeper has."""
    kept = keepers.newest_held(state, ready)
    for candidates in (ready, [snapshot for snapshot in ready if is_restorable(state, snapshot)]):
        days = grouped(
            (snapshot.status.started_at_ms // _DAY_MS, snapshot) for snapshot in candidates if is_default(snapshot)
        )
        kept += [kept_of_day(state, of_day) for of_day in list(days.values())[-kept_days(state, volume) :]]
    return kept


def kept_days(state: State, volume: PersistentVolume) -> int:
    """Returns the days that default snapshots are kept: the off-site target's, or else the default."""
    target = offsite_for(state, volume) or protection_of(state).suspended
    return (target.keep_days or KEEP_DAYS) if target else DEFAULT_DAYS


def _members(state: State, volume: PersistentVolume) -> list[Holder]:
    """Returns the holders to which the volume's snapshots are written."""
    members = [
        holder
        for holder in holders(state).values()
        if holder.capacity_bytes and not holder.gone and not holder.draining
    ]
    is_local = keepers.is_alone(state, volume)
    return [holder for holder in members if holder.node_id == volume.status.node_id or not is_local]


def has_room(state: State, volume: PersistentVolume, limit: keepers.Limit, *, more_bytes: int = 0) -> bool:
    """Returns whether enough holders for all copies stay below the limit."""
    members = _members(state, volume)
    return sum(keepers.has_room(state, holder, limit, more_bytes) for holder in members) >= min(_COPIES, len(members))


@remembered
def _first_captures(snapshots: Map[Key, VolumeSnapshot]) -> list[Key]:
    """Returns the volumes whose whole contents are on their way into the object store."""
    running = (
        snapshot for snapshot in snapshots.values() if is_default(snapshot) and not snapshot.status.finished_at_ms
    )
    return [(snapshot.metadata.namespace, snapshot.spec.volume) for snapshot in running if not snapshot.status.parent]
