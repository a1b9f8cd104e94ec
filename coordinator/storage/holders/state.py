"""Stores a record for each node that has run a storage process."""

from typing import Final

from cloudless.coordinator.core.command_type import CommandType
from cloudless.coordinator.core.commands import Command
from cloudless.coordinator.core.outcome import ApplyResult
from cloudless.coordinator.core.table import Table
from cloudless.coordinator.core.transition import Transition
from cloudless.coordinator.storage.core.storage_nodes import storage_node
from cloudless.core.model import Severity
from cloudless.core.quick import quick_frozen, replace
from cloudless.core.spec import Metadata
from cloudless.core.storage.storage_node import StorageNode
from cloudless.errors import Conflict, NotFound


@quick_frozen
class ReportStorageNode(Command):
    node: StorageNode = StorageNode()


@quick_frozen
class MarkStorageNode(Command):
    node_id: str = ""
    revision: int = 0
    disconnected: bool = False
    unreachable: bool = False
    gone: bool = False


@quick_frozen
class RemoveStorageNode(Command):
    node_id: str = ""
    revision: int = 0


TABLE: Final = Table(
    kind="storagenode",
    record=StorageNode,
    field="storage_nodes",
    since=10,
    metadata=lambda record: Metadata(name=record.node_id),
)


def report_storage_node(t: Transition, command: ReportStorageNode) -> ApplyResult:
    """Stores the node's storage report, and emits a warning if its disk was replaced."""
    node_id = command.node.node_id
    if node_id not in t.state.nodes:
        raise NotFound(f"node {node_id} does not exist", reason="NodeUnknown")
    before = storage_node(t.state, node_id) or StorageNode()
    replaced = bool(before.disk_id) and before.disk_id != command.node.disk_id
    if replaced:
        text = "its chunk directory is new; the copies in the previous one are lost"
        t.emit("storage.disk_replaced", f"node/{node_id}", text, severity=Severity.WARNING)
    record = replace(
        command.node,
        unreachable=before.unreachable,
        gone=before.gone,
        disk_index=t.index if replaced else before.disk_index,
    )
    return _put(t, before, record)


def mark_storage_node(t: Transition, command: MarkStorageNode) -> ApplyResult:
    """Sets a storage node's unreachable and gone flags, and clears its session if it disconnected."""
    before = _unchanged(t, command)
    if command.unreachable and not before.unreachable:
        text = "other nodes cannot connect to its chunk server, so it gets no chunks"
        t.emit("storage.node_unreachable", f"node/{command.node_id}", text, severity=Severity.WARNING)
    record = replace(before, unreachable=command.unreachable, gone=command.gone)
    if command.disconnected:
        record = replace(record, coordinator_id="", unreached=(), reached=())
    return _put(t, before, record)


def remove_storage_node(t: Transition, command: RemoveStorageNode) -> ApplyResult:
    """Deletes the node's storage record, unless it has changed since the command was decided."""
    _unchanged(t, command)
    t.remove(TABLE, ("", command.node_id))
    return t.accepted("deleted")


def _unchanged(t: Transition, command: MarkStorageNode | RemoveStorageNode) -> StorageNode:
    """Returns the node's storage record. Raises Conflict unless it still has the command's revision."""
    record = storage_node(t.state, command.node_id)
    if record is None or record.revision != command.revision:
        raise Conflict(f"the storage record of node {command.node_id} has changed", reason="StorageNodeChanged")
    return record


def _put(t: Transition, before: StorageNode, record: StorageNode) -> ApplyResult:
    """Stores the record, setting or clearing the time since which the node is offline."""
    if record.online:
        record = replace(record, offline_since_ms=0, gone=False)
    else:
        record = replace(record, offline_since_ms=before.offline_since_ms or t.now_ms)
    t.put(TABLE, record)
    return t.accepted("updated" if before.node_id else "created")


COMMANDS: Final = (
    CommandType(ReportStorageNode, report_storage_node, since=16),
    CommandType(MarkStorageNode, mark_storage_node, since=16),
    CommandType(RemoveStorageNode, remove_storage_node, since=16),
)
TABLES: Final = (TABLE,)
