"""Records the free space and the pressure that a node reports, when they have changed enough to matter."""

from typing import Final

from cloudless.coordinator.core.commands import ReportVolumes
from cloudless.coordinator.core.state import State
from cloudless.coordinator.core.transition import Transition
from cloudless.coordinator.volumes.core.protection import protection_of
from cloudless.core.model import Node, NodeHeadroom, NodeUsage, Severity
from cloudless.core.replacing import replace

_STEP_BYTES: Final = 128 * 2**20
_BYTES_MAX: Final = 2**60
_MESSAGE_MAX: Final = 1024
_RECORDED: Final = ("memory", "disk")


def report_of(state: State, node_id: str, usage: NodeUsage) -> ReportVolumes | None:
    """Returns the command that records the node's headroom, or None if the record is close enough. Only default copies
    need the free space."""
    node = state.nodes.get(node_id)
    if node is None:
        return None
    known = node.headroom or NodeHeadroom()
    free_bytes = usage.volume_room_bytes if protection_of(state).copies else None
    if free_bytes is not None:
        free_bytes = min(max(0, free_bytes), _BYTES_MAX)
        if known.disk_bytes is not None and abs(free_bytes - known.disk_bytes) < max(_STEP_BYTES, free_bytes // 8):
            free_bytes = known.disk_bytes
    # A condition is recorded with its explanation, which takes the node a while.
    low = (kind for kind in _RECORDED if kind in usage.pressure and (usage.pressure_detail or kind in known.pressure))
    headroom = NodeHeadroom(free_bytes, tuple(low))
    if headroom == known:
        return None
    return ReportVolumes(node_id, headroom=headroom, pressure_detail=usage.pressure_detail[:_MESSAGE_MAX])


def record(t: Transition, node: Node, headroom: NodeHeadroom, detail: str) -> None:
    """Stores a node's headroom, and emits events for the pressures that have begun or ended."""
    before, resource = node.headroom.pressure if node.headroom else (), f"node/{node.id}"
    t.put_node(replace(node, headroom=headroom))
    if begun := [kind for kind in headroom.pressure if kind not in before]:
        t.emit("node.pressure", resource, f"is low on {' and '.join(begun)}: {detail}", severity=Severity.WARNING)
    if ended := [kind for kind in before if kind not in headroom.pressure]:
        t.emit("node.pressure_ended", resource, f"is no longer low on {' and '.join(ended)}")


def release(t: Transition, node_id: str, size_bytes: int) -> None:
    """Counts a deleted volume as free before the next heartbeat does, so that no second copy gives way for nothing."""
    node = t.state.nodes[node_id]
    if node.headroom is not None and node.headroom.disk_bytes is not None:
        t.put_node(replace(node, headroom=replace(node.headroom, disk_bytes=node.headroom.disk_bytes + size_bytes)))
