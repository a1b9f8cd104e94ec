"""Reads the node attributes (facets) that filters test. Each has few distinct values, even among many nodes.

A filter evaluates a value, not a node. With many nodes, each distinct value is evaluated once and the result is reused
for every node that has it. The reasons are the same as with per-node evaluation.
"""

from collections.abc import Callable, Hashable
from typing import Final

from cloudless.coordinator.core import topology
from cloudless.core.model import Node, NodeUsage
from cloudless.core.nodes.platforms import platform_of
from cloudless.core.oldest_release import is_outdated

VALUE: Final = "value/"  # a key's value, as a node selector compares it: value/arch
DOMAIN: Final = "domain/"  # the domain for a topology key: domain/zone
LABELS: Final = "labels/"  # the values of several space-separated keys: labels/arch rack
PRESSURE: Final = "pressure"  # the only facet that depends on live usage


def _owner(node: Node) -> Hashable:
    """Returns whether the owner accepts work, why not, and for which namespaces; None without an owner."""
    terms = node.device.owner
    return None if terms is None else (terms.accepting, terms.not_accepting_reason, terms.namespaces)


def _host_access(node: Node) -> Hashable:
    """Returns the host paths and the devices that the node's owner has listed."""
    terms = node.device.owner
    return ((), ()) if terms is None else (terms.host_paths, terms.devices)


def _platform(node: Node) -> Hashable:
    """Returns the node's platform, and whether it prefers a container's image to its module or process."""
    return platform_of(node.device), any(
        runtime.available and runtime.name == "containerd" for runtime in node.device.runtimes
    )


_READERS: Final[dict[str, Callable[[Node], Hashable]]] = {
    "state": lambda node: node.state,
    "cordon": lambda node: (node.draining, node.cordoned),
    "outdated": lambda node: is_outdated(node.device.agent_version),
    "owner": _owner,
    "taints": lambda node: node.taints,
    "runtimes": lambda node: node.device.runtimes,
    "features": lambda node: node.device.features,
    "abilities": lambda node: (node.device.runtimes, node.device.features),
    "host_access": _host_access,
    "cdi_devices": lambda node: node.device.cdi_devices,
    "spec_schema": lambda node: node.device.spec_schema,
    "platform": _platform,
    "place": lambda node: (node.region, node.zone),
}


def reader(facet: str) -> Callable[[Node], Hashable]:
    """Returns the function that reads a facet other than `PRESSURE` from a node. Raises KeyError for an unknown one."""
    if facet.startswith(VALUE):
        key = facet.removeprefix(VALUE)
        return lambda node: topology.value_of(node, key)
    if facet.startswith(DOMAIN):
        key = facet.removeprefix(DOMAIN)
        return lambda node: topology.domain_of(node, key)
    if facet.startswith(LABELS):
        keys = facet.removeprefix(LABELS).split()
        return lambda node: tuple(topology.label_of(node, key) for key in keys)
    return _READERS[facet]


def value(facet: str, node: Node, usage: NodeUsage | None) -> Hashable:
    """Returns the value of the named facet for the node."""
    if facet == PRESSURE:
        return pressure(usage)
    return reader(facet)(node)


def pressure(usage: NodeUsage | None) -> tuple[str, ...]:
    """Returns the names of the resources under pressure, or none if there is no usage report."""
    return () if usage is None else usage.pressure
