"""Lists where the node ports of services answer."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from itertools import islice
from typing import Any, Final

from cloudless.api.v1 import control_pb2
from cloudless.ctl.app import App
from cloudless.ctl.output.formats import field_word
from cloudless.errors import PermissionDenied

_PORTS_SHOWN: Final = 50
_NODES_SHOWN: Final = 3


@dataclass(frozen=True, slots=True)
class PublishedPort:
    """A node port on one node. Without a known node, `node` is empty, and so is `address` unless the port has one."""

    namespace: str
    service: str
    node: str
    address: str
    port: int
    protocol: str  # TCP or UDP
    target_port: str


def ports_of(service: Any) -> list[tuple[Any, int]]:
    """Each port of a Service message with the node port that is in effect; 0: it has none."""
    numbers = service.node_ports or [port.node_port for port in service.spec.ports]
    return list(zip(service.spec.ports, numbers, strict=True))


def host_port(address: str, port: int) -> str:
    return f"[{address}]:{port}" if ":" in address else f"{address}:{port}"


def published_ports(app: App, services: Sequence[Any]) -> list[PublishedPort]:
    """For Service messages as the coordinator returns them: by service, then port, then ready node."""
    if not any(number for service in services for _, number in ports_of(service)):
        return []
    nodes = _nodes(app)
    found = []
    for service in services:
        metadata = service.metadata
        selected = [node for node in nodes if not service.spec.node_selector or node.id in service.entrances]
        for port, number in ports_of(service):
            protocol = field_word(port, "protocol").upper()
            places = list(_places(selected, port.node_address)) or [("", port.node_address)]
            found += [
                PublishedPort(metadata.namespace, metadata.name, node, address, number, protocol, port.target_port)
                for node, address in (places if number else ())
            ]
    return found


def summary(ports: Sequence[PublishedPort]) -> Iterator[str]:
    """A line for each port, with its first nodes."""
    by_port: dict[tuple[str, str, int, str, str], list[PublishedPort]] = {}
    for each in ports:
        by_port.setdefault((each.namespace, each.service, each.port, each.protocol, each.target_port), []).append(each)
    for (_, service, _, protocol, target), places in islice(by_port.items(), _PORTS_SHOWN):
        shown = ", ".join(map(_where, places[:_NODES_SHOWN]))
        more = f" and on {len(places) - _NODES_SHOWN} more nodes" if len(places) > _NODES_SHOWN else ""
        yield f"service/{service} port {target}/{protocol} is published at {shown}{more}"
    if len(by_port) > _PORTS_SHOWN:
        yield f"... and {len(by_port) - _PORTS_SHOWN} more ports; `cloudlessctl get services` lists them"


def _where(place: PublishedPort) -> str:
    address = host_port(place.address, place.port) if place.address else f"port {place.port}"
    return f"{address} ({place.node or 'of each node that runs containers'})"


def _nodes(app: App) -> list[Any]:
    """The ready nodes that can open node ports; none for a user who may not list nodes."""
    try:
        views, _ = app.client.pages("Node", "ListNodes", control_pb2.ListNodesRequest(), "nodes")
    except PermissionDenied:
        return []
    return [view.node for view in views if field_word(view.node, "state").lower() == "ready" and _forwards(view.node)]


def _forwards(node: Any) -> bool:
    return any(feature.name == "containerd.services" and feature.available for feature in node.device.features)


def _places(nodes: Sequence[Any], bound: str) -> Iterator[tuple[str, str]]:
    for node in nodes:
        # An address that ends with .1 usually belongs to a bridge, such as Docker's, that no other machine reaches.
        addresses = sorted(node.device.addresses, key=lambda each: (":" in each, each.endswith(".1")))
        if bound in ("", "0.0.0.0"):  # noqa: S104 (a value of nodeAddress)
            yield node.id, next((each for each in addresses if not bound or ":" not in each), "127.0.0.1")
        elif bound == "::":
            yield from [(node.id, each) for each in addresses if ":" in each][:1]
        elif bound.startswith("127.") or bound in addresses:
            yield node.id, bound
