"""Lists each node's location and the owners of its addresses, for namespace isolation and locality-aware routing."""

from collections.abc import Iterable

from cloudless.coordinator.core.outcome import Change
from cloudless.coordinator.core.state import State
from cloudless.core.model import Node, Replica
from cloudless.core.overlay.subnets import holds
from cloudless.core.service import CatalogueNode, is_reachable


def has_address(node: Node, replica: Replica) -> bool:
    """Returns whether the replica on this node has its own reachable address. A reported address counts only if it is
    in the node's subnets. Replicas on the host network have none."""
    address = replica.status.address
    return node.network is not None and is_reachable(address) and holds(node.network.subnets, address)


def address_owners_of(state: State, node_id: str) -> CatalogueNode | None:
    """Returns a node's location and the namespace of each replica address on it, or None if it has no subnet."""
    node = state.nodes.get(node_id)
    if node is None or node.network is None or not node.network.subnets:
        return None
    replicas = sorted(state.replicas_on(node_id), key=lambda replica: (replica.created_at_ms, replica.id))
    return CatalogueNode(
        node_id=node_id,
        subnets=node.network.subnets,
        region=node.region,
        zone=node.zone,
        replicas={  # if two report the same address, the newer one wins
            replica.status.address: replica.namespace for replica in replicas if has_address(node, replica)
        },
    )


def nodes_touched(before: State, after: State, changes: Iterable[Change]) -> frozenset[str]:
    """Returns the nodes whose `address_owners_of` may differ between two states, including removed nodes."""
    touched: set[str] = set()
    for change in changes:
        if change.kind == "replica":
            addresses = {_address_of(before, change.key), _address_of(after, change.key)}
            if len(addresses) == 2:
                touched.update(node_id for node_id, _ in addresses)
        elif change.kind == "node" and _location(before, change.key) != _location(after, change.key):
            touched.add(change.key)
    return frozenset(touched - {""})


def _address_of(state: State, replica_id: str) -> tuple[str, str]:
    """Returns the replica's node id and address; both are empty if it has no address."""
    replica = state.replicas.get(replica_id)
    return (replica.node_id, replica.status.address) if replica is not None and replica.status.address else ("", "")


def _location(state: State, node_id: str) -> tuple[object, ...]:
    """Returns the node's subnets, region and zone, or an empty tuple if it has no network."""
    node = state.nodes.get(node_id)
    return () if node is None or node.network is None else (node.network.subnets, node.region, node.zone)
