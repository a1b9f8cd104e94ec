"""Decides which nodes run a storage process, what is recorded of them, and when they count as absent. Pure."""

import bisect
import re
from collections.abc import Iterator, Mapping
from typing import TYPE_CHECKING, Final

from cloudless.coordinator.core.state import State
from cloudless.coordinator.storage.buckets.grants import in_use, is_gateway, serves_buckets
from cloudless.coordinator.storage.core.storage_nodes import storage_node
from cloudless.coordinator.storage.holders.state import MarkStorageNode, RemoveStorageNode
from cloudless.core.model import Node, NodeState
from cloudless.core.quick import replace
from cloudless.core.storage.storage_node import HOLDER_FEATURE, STORAGE_FEATURE, StorageNode
from cloudless.errors import InvalidArgument

if TYPE_CHECKING:
    from cloudless.api.v1 import storage_pb2

GONE_AFTER_MS: Final = 4 * 3_600_000
NODE_ABSENT_MS: Final = 60_000  # covers a session whose coordinator died before it could record the end
_WITNESSES: Final = 2  # of each holder: so many other holders, and so many gateways
_ADDRESSES_MAX: Final = 32
_BYTES_MAX: Final = 2**60
_WORD: Final = re.compile(r"[A-Za-z0-9-]{0,64}")
_HOST_PORT: Final = r"(?:[A-Za-z0-9_.-]{1,253}|\[[0-9A-Fa-f:.]{2,45}\]):[0-9]{1,5}"
_ADDRESS: Final = re.compile(_HOST_PORT)
_ENDPOINT: Final = re.compile(rf"https?://{_HOST_PORT}")


def role(state: State, node_id: str) -> tuple[bool, bool]:
    """Returns whether the node should run a storage process, and whether that serves clients outside the fabric."""
    node = state.nodes.get(node_id)
    if node is None:
        return False, False
    record = storage_node(state, node_id)
    holds = (record is not None and record.used_bytes > 0) or (
        in_use(state) and node.device.has_feature(HOLDER_FEATURE)
    )
    wanted = (holds or serves_buckets(state, node_id)) and node.device.has_feature(STORAGE_FEATURE)
    return wanted, wanted and is_gateway(node)


def is_absent(node: Node, now_ms: int) -> bool:
    """Returns whether the node's agent is offline or reports no storage process."""
    away = node.state is not NodeState.READY and now_ms - node.state_since_ms >= NODE_ABSENT_MS
    return away or not node.device.has_feature(STORAGE_FEATURE)


def reported(
    node: Node, request: storage_pb2.ConnectStorageRequest, *, coordinator_id: str, probe: tuple[str, ...]
) -> StorageNode:
    """Validates a `ConnectStorageRequest`, and returns the record that may be stored of it. Raises InvalidArgument."""
    valid = (
        all(_WORD.fullmatch(word) for word in (request.disk_id, request.machine, request.refusing))
        and max(len(request.addresses), len(request.s3_endpoints)) <= _ADDRESSES_MAX
        and all(map(_ADDRESS.fullmatch, request.addresses))
        and all(map(_ENDPOINT.fullmatch, request.s3_endpoints))
        and all(0 <= size <= _BYTES_MAX for size in (request.capacity_bytes, request.used_bytes))
    )
    if not valid:
        raise InvalidArgument(
            "the storage report has an invalid field",
            reason="InvalidStorageReport",
            remedy=f"storage.advertise and storage.s3_advertise may have at most {_ADDRESSES_MAX // 2} hosts each",
        )
    unreached, reached = set(request.unreached), set(request.reached)
    return StorageNode(
        node_id=node.id,
        disk_id=request.disk_id,
        machine=request.machine,
        addresses=tuple(request.addresses),
        s3_endpoints=tuple(request.s3_endpoints) if is_gateway(node) else (),
        capacity_bytes=request.capacity_bytes,
        used_bytes=request.used_bytes,
        refusing=request.refusing,
        unreached=tuple(node_id for node_id in probe if node_id in unreached),
        reached=tuple(node_id for node_id in probe if node_id in reached),
        coordinator_id=coordinator_id,
    )


def differs(record: StorageNode | None, report: StorageNode) -> bool:
    """Returns whether the report needs a log entry. Usage must change by 10 %, or by 2 % of the capacity."""
    if record is None:
        return True
    step = max(2**20, min(record.used_bytes // 10, record.capacity_bytes // 50))
    if abs(report.used_bytes - record.used_bytes) >= step or bool(report.used_bytes) != bool(record.used_bytes):
        return True
    own = replace(record, unreachable=False, gone=False, offline_since_ms=0, disk_index=0, revision=0)
    return replace(report, used_bytes=record.used_bytes) != own


def witnesses(state: State) -> Mapping[str, tuple[str, ...]]:
    """Maps each connected holder to the nodes that probe it. A gateway has none: it reaches its own chunks."""
    records = state.table(StorageNode)
    connected = sorted(key[1] for key in records if records[key].coordinator_id and key[1] in state.nodes)
    gateways = [node_id for node_id in connected if is_gateway(state.nodes[node_id])]
    holders = [node_id for node_id in connected if records["", node_id].disk_id]
    return {
        node_id: tuple(dict.fromkeys((*_following(gateways, node_id), *_following(holders, node_id))))
        for node_id in holders
        if not is_gateway(state.nodes[node_id])
    }


def _following(ring: list[str], node_id: str) -> list[str]:
    """Returns up to `_WITNESSES` other nodes that follow this one in the sorted ring."""
    start = bisect.bisect(ring, node_id)
    following = (ring[(start + step) % len(ring)] for step in range(min(_WITNESSES, len(ring))))
    return [other for other in following if other != node_id]


def corrections(state: State, now_ms: int) -> Iterator[MarkStorageNode | RemoveStorageNode]:
    """Yields the commands with which the leader marks storage nodes as disconnected, unreachable or gone, or removes
    them."""
    records, probers = state.table(StorageNode), witnesses(state)
    for key in sorted(records):
        record, node = records[key], state.nodes.get(key[1])
        if node is None or not (record.coordinator_id or _is_needed(state, node, record)):
            yield RemoveStorageNode(record.node_id, record.revision)
            continue
        unreachable = record.unreachable
        if record.coordinator_id:
            unreachable = _unreachable(record, [records["", prober] for prober in probers.get(node.id, ())])
        long_offline = bool(record.offline_since_ms) and now_ms - record.offline_since_ms >= GONE_AFTER_MS
        # An unreachable holder without data is gone at once.
        gone = (unreachable or not record.coordinator_id) and (long_offline or (unreachable and not record.used_bytes))
        disconnected = bool(record.coordinator_id) and is_absent(node, now_ms)
        if disconnected or (unreachable, gone) != (record.unreachable, record.gone):
            yield MarkStorageNode(node.id, record.revision, disconnected, unreachable, gone)


def _is_needed(state: State, node: Node, record: StorageNode) -> bool:
    """Returns whether a node's storage record must stay. That of a holder does, while a table may name its copies."""
    return bool(record.used_bytes or (in_use(state) and record.disk_id)) or role(state, node.id)[0]


def _unreachable(record: StorageNode, probers: list[StorageNode]) -> bool:
    """Returns whether the probers' reports make a holder unreachable: all have failed, and none has reached it
    since."""
    if not probers or any(record.node_id in prober.reached for prober in probers):
        return False
    return record.unreachable or all(record.node_id in prober.unreached for prober in probers)
