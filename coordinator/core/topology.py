"""Maps a node to the topology keys and values that specs refer to."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final

from cloudless.core.model import Node

_NODE_KEYS: Final = ("node", "hostname")


def built_in(node: Node, key: str) -> str | None:
    """The value of a key that every node has without a label; None for other keys."""
    match key:
        case "node" | "hostname":
            return node.id
        case "zone":
            return node.zone
        case "region":
            return node.region
        case "arch":
            return node.device.arch
        case "os":
            return node.device.os
        case "class":
            return node.device.device_class or ""
    if key.startswith("feature/"):
        name = key.removeprefix("feature/")
        return "true" if any(f.name == name and f.available for f in node.device.features) else "false"
    return None


def value_of(node: Node, key: str) -> str | None:
    """The value that a node selector compares; None if the node lacks the key. The precedence is: administrator's
    label, built-in key, device's label. A device therefore cannot move itself to another zone."""
    label = node.labels.get(key)
    if label is None:
        label = built_in(node, key)
    return node.device.labels.get(key) if label is None else label


def label_of(node: Node, key: str) -> str | None:
    """The value that node affinity compares. Like `value_of`, but an empty built-in key counts as absent."""
    value = value_of(node, key)
    return None if not value and key not in node.labels and built_in(node, key) is not None else value


def labels_of(node: Node) -> Mapping[str, str]:
    """The labels for listing a node: the device's own, overridden by those of administrators."""
    return {**node.device.labels, **node.labels} if node.device.labels else node.labels


def domain_of(node: Node, topology_key: str) -> str:
    """A node's domain for a topology key. Nodes without a value share one domain, because they may be co-located."""
    if topology_key in _NODE_KEYS:
        return node.id
    if topology_key == "zone":
        return f"{node.region}/{node.zone}"  # zones of two regions may have the same name
    return value_of(node, topology_key) or ""
