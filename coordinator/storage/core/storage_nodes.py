"""Derives the holders and gateways of the object store from the nodes and their storage records."""

from collections.abc import Mapping
from typing import Final

from cloudless.coordinator.core.persistent import Map
from cloudless.coordinator.core.state import State
from cloudless.coordinator.core.table import Key
from cloudless.coordinator.workloads.core.scheduler.volumes import instability
from cloudless.core.model import Node, NodeState
from cloudless.core.storage.chunk_placement import Holder
from cloudless.core.storage.storage_node import HOLDER_FEATURE, StorageNode

STARTING: Final = "Starting"  # `Holder.refusing` of a node whose storage process has not reported yet
UNREACHABLE: Final = "Unreachable"

# The last arguments and result of `holders`, which every write of an object calls.
_last: list[tuple[Map[str, Node], Map[Key, StorageNode], Mapping[str, Holder]]] = []


def storage_node(state: State, node_id: str) -> StorageNode | None:
    return state.table(StorageNode).get(("", node_id))


def holders(state: State) -> Mapping[str, Holder]:
    """Returns the nodes that lend disk space or still have chunks, sorted by id. A removed node is not among them."""
    nodes, records = state.nodes, state.table(StorageNode)
    for last_nodes, last_records, result in _last:
        if last_nodes is nodes and last_records is records:
            return result
    found = (_holder(nodes[node_id], records.get(("", node_id))) for node_id in sorted(nodes))
    result = {holder.node_id: holder for holder in found if holder is not None}
    _last[:] = [(nodes, records, result)]
    return result


def s3_endpoints(state: State) -> tuple[str, ...]:
    """Returns the URLs of the connected gateways, for clients outside the fabric. Each gateway's preferred one comes
    first."""
    records = state.table(StorageNode)
    connected = (records[key] for key in sorted(records) if records[key].coordinator_id and key[1] in state.nodes)
    return tuple(url for record in connected for url in record.s3_endpoints)


def _holder(node: Node, record: StorageNode | None) -> Holder | None:
    """Returns the node as a chunk holder, a placeholder if it is about to start as one, or None."""
    if record is None or not record.disk_id:
        # It counts for write quorums already. Otherwise the first objects of a fabric would get a single copy.
        expected = record is None and node.state is NodeState.READY and node.device.has_feature(HOLDER_FEATURE)
        if not expected:
            return None
        return Holder(node_id=node.id, zone=node.zone, draining=node.draining, refusing=STARTING, capacity_bytes=1)
    return Holder(
        node_id=node.id,
        zone=node.zone,
        machine=record.machine,
        addresses=record.addresses,
        online=record.online,
        gone=record.gone,
        draining=node.draining,
        refusing=UNREACHABLE if record.unreachable else record.refusing,
        stable=not instability(node),
        metered=node.device.metered,
        capacity_bytes=record.capacity_bytes,
        used_bytes=record.used_bytes,
    )
