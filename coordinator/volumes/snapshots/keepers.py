"""Decides which nodes hold the snapshots of a volume that has no second stable node (ADR 0113).

Such a snapshot is written only to its own node, so it needs no other node to be online. Repair then copies its chunks
to the other keepers of its repository, such as laptops, whenever they are present.
"""

from collections.abc import Sequence
from typing import Final, NamedTuple

from cloudless.coordinator.core.commands import Command
from cloudless.coordinator.core.outcome import ApplyResult
from cloudless.coordinator.core.state import State
from cloudless.coordinator.core.transition import Transition
from cloudless.coordinator.core.versions import level
from cloudless.coordinator.storage.core.storage_nodes import STARTING, holders
from cloudless.coordinator.volumes.core.inventory import disk_room_bytes, is_available, lent_bytes
from cloudless.coordinator.volumes.core.protection import DISK_MARGIN_BYTES, is_covered
from cloudless.coordinator.volumes.core.schedules import policy_of
from cloudless.coordinator.volumes.core.snapshots import (
    READ_BACK_SCHEMA,
    REPOSITORIES,
    held_by,
    is_usable,
    latest_snapshot,
    repository_of,
    stored_in,
)
from cloudless.coordinator.volumes.snapshots import mounts
from cloudless.coordinator.volumes.snapshots.default_standbys import node_flaw
from cloudless.coordinator.workloads.core.scheduler.volumes import broken_rule, instability
from cloudless.core.quick import quick_frozen
from cloudless.core.replacing import replace
from cloudless.core.storage.chunk_placement import Holder
from cloudless.core.storage.volume_tasks import LOCAL_FEATURE, RepositoryKeeper
from cloudless.resources.snapshotschedule.model import is_default
from cloudless.resources.volume.model import PersistentVolume
from cloudless.resources.volumesnapshot.model import SnapshotTrigger, VolumeRepository, VolumeSnapshot

_OTHERS_MAX: Final = 2  # keepers beside the volume's node, without those that are gone


class Limit(NamedTuple):
    percent: int  # of a holder's capacity
    margin_bytes: int  # that its disk must be able to spare


# Below these, a holder takes default snapshots, keeps all of them, and keeps the newest.
TAKING: Final = Limit(70, 2 * DISK_MARGIN_BYTES)
KEEPING_ALL: Final = Limit(80, DISK_MARGIN_BYTES)
KEEPING_ONE: Final = Limit(90, DISK_MARGIN_BYTES)


@quick_frozen
class SetRepositoryKeepers(Command):
    namespace: str = ""
    name: str = ""
    keepers: tuple[RepositoryKeeper, ...] = ()


def set_keepers(t: Transition, command: SetRepositoryKeepers) -> ApplyResult:
    """Replaces the repository's keeper nodes, unless it is missing or either list is empty."""
    repository = t.state.table(VolumeRepository).get((command.namespace, command.name))
    if repository is None or not repository.keepers or not command.keepers:
        return t.accepted("unchanged")
    t.put(REPOSITORIES, replace(repository, keepers=command.keepers))
    return t.accepted("updated")


def has_room(state: State, holder: Holder, limit: Limit, more_bytes: int = 0) -> bool:
    """Returns whether the holder stays within its disk margin and usage limit with the added bytes."""
    room_bytes = disk_room_bytes(state.nodes[holder.node_id])
    if room_bytes is not None and room_bytes - more_bytes < limit.margin_bytes:
        return False
    return holder.refusing == STARTING or (holder.used_bytes + more_bytes) * 100 < holder.capacity_bytes * limit.percent


def is_alone(state: State, volume: PersistentVolume) -> bool:
    """Returns whether the volume's node can keep its snapshots, and no other stable node may have its data."""
    own = state.nodes.get(volume.status.node_id)
    if own is None or level(state) < READ_BACK_SCHEMA or not own.device.has_feature(LOCAL_FEATURE):
        return False
    if (holder := holders(state).get(own.id)) is None or not holder.capacity_bytes:
        return False
    return not _has_second_node(state, volume)


def own_obstacle(state: State, volume: PersistentVolume) -> str:
    """Returns the reason that the volume's only stable node gives for keeping no snapshots, or an empty string."""
    own = state.nodes.get(volume.status.node_id)
    feature = next((offered for offered in own.device.features if offered.name == LOCAL_FEATURE), None) if own else None
    if feature is None or feature.available or _has_second_node(state, volume):
        return ""
    return f"node {volume.status.node_id} cannot keep them without a second stable node: {feature.detail}"


def _has_second_node(state: State, volume: PersistentVolume) -> bool:
    """Returns whether another stable node lends volume space and satisfies the placement rules."""
    namespace = volume.metadata.namespace
    users = mounts.governing(state, namespace, volume.metadata.name)
    others = (node for node in state.nodes.values() if node.id != volume.status.node_id)
    return any(lent_bytes(node) and not node_flaw(node) and not broken_rule(node, namespace, users) for node in others)


def begins_locally(state: State, volume: PersistentVolume, snapshot: VolumeSnapshot) -> bool:
    """Returns whether the snapshot goes into a repository with keepers. One that a user has asked for does so only if
    its node takes chunks now and others may become keepers, because it would otherwise get fewer copies."""
    if not is_covered(state, volume) or snapshot.status.trigger is SnapshotTrigger.MOVE:
        return False
    own = holders(state).get(volume.status.node_id)
    takes = own is not None and (own.takes_chunks or own.refusing == STARTING)
    is_wanted = is_default(snapshot) or (takes and _may_travel(state, volume))
    return is_wanted and policy_of(state, volume).destination is None and is_alone(state, volume)


def _may_travel(state: State, volume: PersistentVolume) -> bool:
    """Returns whether nodes that have never had the data may get it, by the conditions for a standby."""
    users = mounts.users(state, volume.metadata.namespace, volume.metadata.name)
    return volume.spec.standby is not None or (bool(users) and not volume.spec.node)


def wanted(state: State, repository: VolumeRepository) -> list[RepositoryKeeper]:
    """Returns the keepers that a repository should have, with the volume's node first. A keeper stays while it is away,
    and none is removed while the volume is unavailable, or before another that is present has its snapshots."""
    namespace, stored = repository.metadata.namespace, stored_in(state, repository.metadata.name)
    name, known = stored[-1].spec.volume if stored else "", {keeper.node_id: keeper for keeper in repository.keepers}
    volume = state.table(PersistentVolume).get((namespace, name))
    if volume is not None and volume.created_at_ms != stored[-1].status.volume_created_at_ms:
        volume = None
    if volume is not None and not is_available(state, volume):
        return list(repository.keepers)
    own = volume.status.node_id if volume else repository.keepers[0].node_id
    users, travels = mounts.governing(state, namespace, name), volume is not None and _may_travel(state, volume)
    is_leaving = volume is None and (own not in state.nodes or state.nodes[own].draining)
    found, places = [] if is_leaving else [RepositoryKeeper(own)], _OTHERS_MAX
    others = (holder for holder in holders(state).values() if holder.node_id != own and not holder.draining)
    for holder in sorted(
        others, key=lambda other: (other.node_id not in known, instability(state.nodes[other.node_id]))
    ):
        if broken_rule(state.nodes[holder.node_id], namespace, users) or not has_room(state, holder, KEEPING_ONE):
            continue
        takes = has_room(state, holder, TAKING)
        if holder.node_id in known or (travels and takes and places > 0 and holder.takes_chunks and not holder.metered):
            found.append(RepositoryKeeper(holder.node_id, full=not takes))
            if not holder.gone:
                places -= 1
    staying = {keeper.node_id for keeper in found}
    held = (held_by(state, snapshot) for snapshot in stored if is_usable(snapshot))
    needed = {node_id for nodes in held if not any(map(state.is_ready, staying & set(nodes))) for node_id in nodes}
    # These count as full, so that they get nothing new.
    found += [RepositoryKeeper(node_id, full=True) for node_id in known if node_id in needed - staying]
    return found or list(repository.keepers)


def others(state: State, volume: PersistentVolume) -> tuple[RepositoryKeeper, ...]:
    """Returns the keepers of the volume's latest snapshot, without the volume's own node."""
    latest = latest_snapshot(state, volume)
    keepers = repository_of(state, latest).keepers if latest else ()
    return tuple(keeper for keeper in keepers if keeper.node_id != volume.status.node_id)


def newest_held(state: State, ready: Sequence[VolumeSnapshot]) -> list[VolumeSnapshot]:
    """Returns for each keeper the newest of these snapshots that it has whole. `ready` begins with the oldest."""
    return list({node_id: snapshot for snapshot in ready for node_id in held_by(state, snapshot)}.values())
