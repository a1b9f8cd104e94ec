"""Reads from a Service message which nodes have its node ports open."""

from __future__ import annotations

from collections.abc import Iterator
from typing import TYPE_CHECKING, Any, Final

from cloudless.api.v1 import spec_pb2

if TYPE_CHECKING:
    from cloudless.api.v1 import service_pb2

NO_NODE: Final = "no ready node that runs containers matches its nodeSelector and nodeAddress, and opens node ports"
PENDING: Final = "the node has not confirmed it; if this lasts, upgrade its agent and the coordinators"
UNKNOWN: Final = "this coordinator is too old to confirm it"
UNCONFIRMED: Final = (PENDING, UNKNOWN)
REMEDY: Final = "stop the program that uses the port, and it opens within seconds; or choose another port"


def ports_of(service: service_pb2.Service) -> list[tuple[Any, int]]:
    """Returns each port of the service with the node port that is in effect, or with 0 if it has none."""
    numbers = service.node_ports or [port.node_port for port in service.spec.ports]
    return list(zip(service.spec.ports, numbers, strict=True))


def states_of(service: service_pb2.Service, at: int) -> list[tuple[str, str]]:
    """Returns each node with why the port at index `at` is not known to be open there ("" if it is). A single entry
    without a node explains why there are no nodes."""
    if not service.HasField("publication"):
        return [("", UNKNOWN)]
    nodes = (node for node in service.publication.nodes if at not in node.absent)
    return [(node.node_id, PENDING if node.pending else node.closed.get(at, "")) for node in nodes] or [("", NO_NODE)]


def closed_ports(service: service_pb2.Service) -> Iterator[tuple[str, str, str]]:
    """Yields port (`53/UDP`), node and cause for each node port that is known not to be open."""
    for at, (port, number) in enumerate(ports_of(service)):
        name = f"{number}/{'UDP' if port.protocol == spec_pb2.PROTOCOL_UDP else 'TCP'}"
        for node_id, why in states_of(service, at) if number else ():
            if why and why not in UNCONFIRMED:
                yield name, node_id, why


def summary_of(service: service_pb2.Service) -> str:
    """Returns how many nodes have all their node ports of the service open, as `2/3 nodes`; "" without any."""
    indexes = [at for at, (_, number) in enumerate(ports_of(service)) if number]
    if not indexes or not service.HasField("publication"):
        return "unknown" if indexes else ""
    nodes = [node for node in service.publication.nodes if len(node.absent) < len(indexes)]
    return f"{sum(not (node.pending or node.closed) for node in nodes)}/{len(nodes)} nodes"
