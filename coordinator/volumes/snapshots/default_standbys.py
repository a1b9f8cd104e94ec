"""Decides where a standby that nobody has asked for may go, and when it gives way."""

from typing import Final

from cloudless.coordinator.core.state import State
from cloudless.coordinator.volumes.core.demand import copy_bytes
from cloudless.coordinator.volumes.core.inventory import (
    disk_room_bytes,
    follows_use,
    giving_way,
    lent_bytes,
    unreserved_bytes,
    volumes_on,
)
from cloudless.coordinator.volumes.core.locations import is_located
from cloudless.coordinator.volumes.core.protection import DISK_MARGIN_BYTES
from cloudless.coordinator.volumes.core.table import VOLUMES_MAX
from cloudless.coordinator.volumes.snapshots import mounts
from cloudless.coordinator.workloads.core.scheduler.volumes import instability
from cloudless.core.model import Node
from cloudless.resources.volume.model import PersistentVolume, VolumePhase

_LENT_MARGIN_BYTES: Final = 512 * 2**20
_RECORDS_MAX: Final = VOLUMES_MAX * 3 // 4  # the rest is for the volumes of users


def volume_obstacle(state: State, volume: PersistentVolume) -> str:
    """Returns why the volume gets no new default standby on any node; empty if it may."""
    if len(state.nodes) < 2:
        return "there is no other node"
    if volume.spec.node:
        return f"it is pinned to node {volume.spec.node}"
    if _is_unused(state, volume) and volume.status.vacated_node not in state.nodes:
        return "no workload uses it, so no placement rules say where its data may go"
    if len(state.table(PersistentVolume)) >= _RECORDS_MAX:
        return f"the fabric is near its limit of {VOLUMES_MAX} volumes"
    source = state.nodes.get(volume.status.node_id)
    return f"node {source.id} is on a metered link" if source is not None and source.device.metered else ""


def node_flaw(node: Node) -> str:
    """Returns why a default standby should not be on this node; empty if it may."""
    if node.device.metered:
        return "it is on a metered link"
    return "it is portable, on battery or often offline" if instability(node) else ""


def node_obstacle(state: State, volume: PersistentVolume, node: Node) -> str:
    """Returns why the node gets no new default standby of the volume, or "". It must keep twice the margin at which one
    gives way."""
    if _is_unused(state, volume) and node.id != volume.status.vacated_node:
        return "no workload uses the volume, and this node has not had its data"
    if why := node_flaw(node):
        return why
    if node.device.owner is not None and not node.device.owner.accepting:
        return "its owner accepts no work now"
    if any(other.status.failed_at_ms and not is_located(other.spec) for other in volumes_on(state, node.id)):
        return "a file system of it has failed"
    size_bytes, room_bytes = copy_bytes(state, volume, node), disk_room_bytes(node)
    if unreserved_bytes(state, node) < size_bytes + 2 * _lent_margin_bytes(node):
        return "too little of its lent disk space is free"
    if room_bytes is not None and room_bytes - _arriving_bytes(state, node) < size_bytes + 2 * DISK_MARGIN_BYTES:
        return "too little of its disk is free"
    return ""


def must_give_way(state: State, copy: PersistentVolume) -> bool:
    """Returns whether a default standby must be deleted because its node is short of space."""
    node = state.nodes.get(copy.status.node_id)
    if node is None:
        return False
    room_bytes = disk_room_bytes(node)
    lacking_bytes = max(
        _lent_margin_bytes(node) - unreserved_bytes(state, node),
        0 if room_bytes is None else DISK_MARGIN_BYTES - room_bytes,
    )
    return lacking_bytes > 0 and copy in giving_way(state, node, lacking_bytes)


def _is_unused(state: State, volume: PersistentVolume) -> bool:
    return not mounts.users(state, volume.metadata.namespace, volume.metadata.name)


def _lent_margin_bytes(node: Node) -> int:
    """Returns the lent space that default standbys leave free on a node: at most a twentieth."""
    return min(_LENT_MARGIN_BYTES, lent_bytes(node) // 20)


def _arriving_bytes(state: State, node: Node) -> int:
    """Returns the total size of the node's volumes that do not take their space on the disk yet."""
    held = (volume for volume in volumes_on(state, node.id) if not volume.deleting)
    return sum(
        volume.status.size_bytes
        for volume in held
        if volume.status.phase is VolumePhase.CREATING or (volume.status.thin and not follows_use(volume))
    )
