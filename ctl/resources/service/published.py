"""Lists where the node ports of services answer, and where they do not."""

import time
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from itertools import islice
from typing import TYPE_CHECKING, Any, Final

from cloudless.api import rpc
from cloudless.api.v1 import control_pb2, discovery_pb2
from cloudless.ctl.app import App
from cloudless.ctl.output.formats import field_word
from cloudless.errors import FailedPrecondition, PermissionDenied
from cloudless.resources.service.publication import REMEDY, UNCONFIRMED, closed_ports, ports_of, states_of

if TYPE_CHECKING:
    from cloudless.api.v1 import service_pb2

_PORTS_SHOWN: Final = 50
_NODES_SHOWN: Final = 3
_REPORT_WAIT_MS: Final = 5_000
_POLL_S: Final = 0.05


@dataclass(frozen=True, slots=True)
class PublishedPort:
    """Describes a node port on one node. If no node is known, `node` is empty, as is `address` unless the port sets
    one."""

    namespace: str
    service: str
    node: str
    address: str
    port: int
    protocol: str  # TCP or UDP
    target_port: str
    problem: str  # empty: the node reports that the port is open


def host_port(address: str, port: int) -> str:
    return f"[{address}]:{port}" if ":" in address else f"{address}:{port}"


def reported(app: App, services: Sequence[service_pb2.Service]) -> list[service_pb2.Service]:
    """Rereads just-written services until their nodes have reported or a few seconds have passed."""
    deadline_ms = app.clock.monotonic_ms() + _REPORT_WAIT_MS
    found = []
    for service in services:
        current = service
        while any(node.pending for node in current.publication.nodes) and app.clock.monotonic_ms() < deadline_ms:
            time.sleep(_POLL_S)
            current = _read(app, service)
        found.append(current)
    return found


def require_open(app: App, services: Sequence[service_pb2.Service]) -> None:
    """Reads the services again. Raises FailedPrecondition if all nodes report that one of their ports is closed."""
    for before in services:
        service = _read(app, before) if any(closed_ports(before)) else before
        for at, (port, number) in enumerate(ports_of(service)):
            states = states_of(service, at) if number else []
            if states and all(node and why and why not in UNCONFIRMED for node, why in states):
                raise FailedPrecondition(
                    f"port {number}/{field_word(port, 'protocol').upper()} of service {service.metadata.name} is open "
                    f"on no node; {states[0][0]} reports: {states[0][1]}",
                    reason="NodePortClosed",
                    remedy=REMEDY,
                )


def _read(app: App, service: service_pb2.Service) -> service_pb2.Service:
    """Fetches the service again from the coordinator."""
    request = discovery_pb2.GetServiceRequest(namespace=service.metadata.namespace, name=service.metadata.name)
    return rpc.GetService(app.client, request).service


def published_ports(app: App, services: Sequence[service_pb2.Service]) -> list[PublishedPort]:
    """Returns the node ports of Service messages from the coordinator: by service, then port, then ready node."""
    if not any(number for service in services for _, number in ports_of(service)):
        return []
    nodes = _nodes(app)
    found = []
    for service in services:
        metadata = service.metadata
        for at, (port, number) in enumerate(ports_of(service)):
            protocol = field_word(port, "protocol").upper()
            found += [
                PublishedPort(metadata.namespace, metadata.name, node, address, number, protocol, port.target_port, why)
                for node, address, why in (_places(service, at, nodes) if number else ())
            ]
    return found


def summary(ports: Sequence[PublishedPort]) -> Iterator[str]:
    """Yields a line for each port and state, with its first nodes."""
    groups: dict[tuple[str, str, int, str, str, str], list[PublishedPort]] = {}
    for port in ports:
        key = (port.namespace, port.service, port.port, port.protocol, port.target_port, port.problem)
        groups.setdefault(key, []).append(port)
    for (_, service, _, protocol, target, problem), places in islice(groups.items(), _PORTS_SHOWN):
        shown = ", ".join(map(_where, places[:_NODES_SHOWN]))
        more = f" and on {len(places) - _NODES_SHOWN} more nodes" if len(places) > _NODES_SHOWN else ""
        verdict = "may be open" if problem in UNCONFIRMED else "is not open" if problem else "is published"
        yield f"service/{service} port {target}/{protocol} {verdict} at {shown}{more}{problem and f': {problem}'}"
    if len(groups) > _PORTS_SHOWN:
        yield f"... and {len(groups) - _PORTS_SHOWN} more ports; `cloudlessctl get services` lists them"


def _where(place: PublishedPort) -> str:
    """Formats a published port as its address and port, followed by its node."""
    address = host_port(place.address, place.port) if place.address else f"port {place.port}"
    return f"{address} ({place.node})" if place.node else address


def _nodes(app: App) -> dict[str, Any]:
    """Fetches the nodes by id; empty if the user may not list nodes."""
    try:
        views, _ = rpc.ListNodes.pages(app.client, control_pb2.ListNodesRequest())
    except PermissionDenied:
        return {}
    return {view.node.id: view.node for view in views}


def _places(service: service_pb2.Service, at: int, nodes: Mapping[str, Any]) -> Iterator[tuple[str, str, str]]:
    """Yields the node, address and problem of each place where the service's port number `at` is published."""
    from cloudless.core.service import WILDCARDS

    bound = service.spec.ports[at].node_address
    for node_id, problem in states_of(service, at):
        if bound not in ("", *WILDCARDS) or node_id not in nodes:
            yield node_id, bound, problem
            continue
        # An address that ends with .1 usually belongs to a bridge, such as Docker's, that no other machine reaches.
        addresses = sorted(
            nodes[node_id].device.addresses, key=lambda address: (":" in address, address.endswith(".1"))
        )
        fitting = (address for address in addresses if not bound or (":" in address) == (":" in bound))
        yield node_id, next(fitting, bound if ":" in bound else "127.0.0.1"), problem
