"""Computes the backend replicas of each service port, as seen from one node."""

import dataclasses
import math
from collections import Counter
from collections.abc import Callable, Container, Iterable, Mapping, Sequence
from dataclasses import dataclass
from typing import Final

from cloudless.agent.core.routing.locality import Distance, closest
from cloudless.agent.core.routing.weighted_round_robin import turns
from cloudless.core.service import CatalogueService, ServiceEndpoint, ServicePort, SessionAffinity
from cloudless.core.spec import Protocol

type Key = tuple[str, str, int]  # virtual IP, tcp or udp, port; see also ANY and NODE
# A node port: protocol (tcp or udp), number, and its address if it is bound to a single address.
type Entrance = tuple[str, int] | tuple[str, int, str]

ANY: Final = "any"  # a key's protocol, with port 0: matches the virtual IP's traffic that no other key matches
NODE: Final = "node:"  # key prefix of a node port with its own backends; any bound address follows the prefix


@dataclass(frozen=True, slots=True)
class Backends:
    """Holds the (address, port) targets of one service port, in round-robin order; a target with more weight is
    repeated. `sticky`: each client always gets the same target. `node_port`: a host port with the same targets; 0:
    none."""

    targets: tuple[tuple[str, int], ...]
    sticky: bool = False
    node_port: int = 0


def backends_of(
    services: Iterable[CatalogueService],
    distance: Distance = lambda _: 0,
    entrances: Container[Entrance] = (),
) -> dict[Key, Backends]:
    """Returns the backends of every virtual IP and port that has any, ranked by `distance`. `entrances`: the node ports
    that are open on this host."""
    found: dict[Key, Backends] = {}
    for service in services:
        if not service.virtual_ip:
            continue
        sticky = service.session_affinity is SessionAffinity.CLIENT_IP
        for at, (port, node_port) in enumerate(zip(service.ports, service.node_ports(), strict=True)):
            if targets := targets_of(service, at, distance):
                protocol = _protocol(port)
                opened = node_port if _entrance(port, node_port) in entrances else 0
                apart = port.node_only or bool(port.node_address)
                if not port.node_only:
                    found[service.virtual_ip, protocol, port.port] = Backends(targets, sticky, 0 if apart else opened)
                if apart and opened:
                    found[NODE + port.node_address, protocol, opened] = Backends(targets, sticky, opened)
        if service.all_ports and (targets := targets_of(service, None, distance)):
            found[service.virtual_ip, ANY, 0] = Backends(targets, sticky)
    return found


def without(service: CatalogueService, silent: Container[str]) -> CatalogueService:
    """Returns the service without the endpoints at these addresses, unless none would be left."""
    left = tuple(endpoint for endpoint in service.endpoints if endpoint.address not in silent)
    return dataclasses.replace(service, endpoints=left) if left else service


def within(services: Iterable[CatalogueService], inside: Callable[[str], bool]) -> list[CatalogueService]:
    """Returns the services with only the endpoints whose address satisfies `inside`."""
    found = []
    for service in services:
        left = tuple(endpoint for endpoint in service.endpoints if inside(endpoint.address))
        found.append(service if left == service.endpoints else dataclasses.replace(service, endpoints=left))
    return found


def targets_of(service: CatalogueService, at: int | None, distance: Distance) -> tuple[tuple[str, int], ...]:
    """Returns the `Backends.targets` of the service's port at index `at`. None selects the unlisted ports, whose
    targets have port 0."""
    serving = [endpoint for endpoint in service.endpoints if at is None or endpoint.ports[at]]
    if service.publish_not_ready:
        # Prefer ready replicas, so that a rolling update sends nothing to a replica that is still starting.
        ready = {endpoint.backend for endpoint in serving if not endpoint.not_ready}
        serving = [endpoint for endpoint in serving if not endpoint.not_ready or endpoint.backend not in ready]
    if service.prefer_close:
        serving = closest(serving, distance)
    if service.weights:
        return turns(_shares(serving, service.weights, at))
    return tuple(_target(endpoint, at) for endpoint in serving)


def _target(endpoint: ServiceEndpoint, at: int | None) -> tuple[str, int]:
    return endpoint.address, 0 if at is None else endpoint.ports[at]


def _shares(
    serving: Iterable[ServiceEndpoint], weights: Sequence[int], at: int | None
) -> Mapping[tuple[str, int], int]:
    """Returns each replica's share of a port's traffic: an equal part of its backend's weight."""
    serving = [endpoint for endpoint in serving if endpoint.backend < len(weights)]
    beside = Counter(endpoint.backend for endpoint in serving)
    whole = math.lcm(*beside.values())
    return {
        _target(endpoint, at): weights[endpoint.backend] * whole // beside[endpoint.backend] for endpoint in serving
    }


def entrances_on(node_id: str, services: Iterable[CatalogueService]) -> frozenset[Entrance]:
    """Returns the node ports that services request on this node."""
    return frozenset(
        _entrance(port, node_port)
        for service in services
        if service.virtual_ip and (not service.entrances or node_id in service.entrances)
        for port, node_port in zip(service.ports, service.node_ports(), strict=True)
        if node_port
    )


def _entrance(port: ServicePort, number: int) -> Entrance:
    """Returns the protocol, the port number and any node address at which a port is reached."""
    return (_protocol(port), number, port.node_address) if port.node_address else (_protocol(port), number)


def _protocol(port: ServicePort) -> str:
    return (port.protocol or Protocol.TCP).value.lower()
