"""Looks up the values of a node that selectors and node affinity compare."""

from __future__ import annotations

from cloudless.core.model import Node


def built_in(node: Node, key: str) -> str | None:
    """Returns the value of a key that every node has without a label, such as `arch`; None for other keys."""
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
        return (
            "true" if any(feature.name == name and feature.available for feature in node.device.features) else "false"
        )
    return None


def value_of(node: Node, key: str) -> str | None:
    """Returns the value that a node selector compares; None if the node lacks the key. The precedence is:
    administrator's label, built-in key, device's label. A device therefore cannot move itself to another zone."""
    label = node.labels.get(key)
    if label is None:
        label = built_in(node, key)
    return node.device.labels.get(key) if label is None else label


def label_of(node: Node, key: str) -> str | None:
    """Returns the value that node affinity compares. Like `value_of`, but an empty built-in key counts as absent."""
    value = value_of(node, key)
    return None if not value and key not in node.labels and built_in(node, key) is not None else value
