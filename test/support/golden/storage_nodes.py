"""The golden log of storage nodes."""

from __future__ import annotations

from collections.abc import Iterator

from cloudless.coordinator.core import commands as c
from cloudless.coordinator.storage.holders.state import MarkStorageNode, RemoveStorageNode, ReportStorageNode
from cloudless.core.model import JoinToken
from cloudless.core.quick import replace
from cloudless.core.storage.storage_node import StorageNode


def commands() -> Iterator[tuple[str, c.Command]]:
    """The actor and command of each entry, from index 1. Append only."""
    alice, node, leader = "user/alice", "node/a", "system/storage-nodes"
    report = StorageNode("a", "disk-1", "m", ("192.0.2.1:8446",), capacity_bytes=2**30, coordinator_id="c1")
    yield node, ReportStorageNode(report)  # rejected: no such node
    yield alice, c.CreateToken(JoinToken(id="join", node_pattern="*", max_uses=1, expires_at_ms=2**60))
    yield node, c.EnrollNode("join", "a", "key")
    yield node, ReportStorageNode(report)
    yield leader, MarkStorageNode("a", 3, disconnected=True)  # rejected: the record has changed
    yield leader, MarkStorageNode("a", 4, unreachable=True)
    yield leader, MarkStorageNode("a", 6, disconnected=True, gone=True)
    yield node, ReportStorageNode(replace(report, disk_id="disk-2", unreached=("b",)))
    yield leader, RemoveStorageNode("a", 7)  # rejected: the record has changed
    yield alice, c.RemoveNode("a")
    yield leader, RemoveStorageNode("a", 8)
