"""Maps a node to the topology keys and values that specs refer to."""

from collections.abc import Mapping
from typing import Final

from cloudless.core.model import Node
from cloudless.core.nodes.node_labels import built_in as built_in
from cloudless.core.nodes.node_labels import label_of as label_of
from cloudless.core.nodes.node_labels import value_of as value_of

_NODE_KEYS: Final = ("node", "hostname")


def labels_of(node: Node) -> Mapping[str, str]:
    """Returns the labels for listing a node: the device's own, overridden by those of administrators."""
    return {**node.device.labels, **node.labels} if node.device.labels else node.labels


def domain_of(node: Node, topology_key: str) -> str:
    """Returns a node's domain for a topology key. Nodes without a value share one domain, because they may be
    co-located."""
    if topology_key in _NODE_KEYS:
        return node.id
    if topology_key == "zone":
        return f"{node.region}/{node.zone}"  # zones of two regions may have the same name
    return value_of(node, topology_key) or ""
