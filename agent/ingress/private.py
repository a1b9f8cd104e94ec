"""Applies a gateway's private devices to the routes. Pure.

A private route arrives with an allow list that has only its LANs, so every other ingress node refuses the devices'
addresses. Only a gateway can trust them: it drops such packets unless they come from the tunnel.
"""

from collections.abc import Iterator
from dataclasses import replace
from ipaddress import IPv4Network, ip_network
from typing import TYPE_CHECKING

from cloudless.agent.ingress.device_routes import addresses_for
from cloudless.agent.ingress.routes import Route, Routing
from cloudless.agent.ingress.syntax import network_acl
from cloudless.exposure.networks import ALL, common

if TYPE_CHECKING:
    from cloudless.agent.access.devices import Devices


def admitting(routing: Routing, devices: Devices | None) -> Routing:
    """Returns the routing with the private devices that each route admits. `devices` is None unless this node is a
    gateway."""
    if devices is None:
        return routing
    routes = (_admitting(route, devices.network, addresses_for(devices, route)) for route in routing.routes)
    return replace(routing, routes=tuple(routes))


def _admitting(route: Route, network: IPv4Network, allowed: tuple[str, ...]) -> Route:
    """Returns the route with the gateway's device network and its allowed devices added."""
    admitted = common((str(network),), route.devices_from or ALL) if route.private else ()
    allow_from = (*route.allow_from, *(ip_network(cidr, strict=False) for cidr in admitted))
    return replace(route, allow_from=allow_from, device_network=str(network), devices=allowed)


def checks(route: Route) -> Iterator[str]:
    """Refuses the devices of other namespaces on every route: a public one may be meant only for the node's LAN."""
    if not route.device_network:
        return
    refuse = "tcp-request content reject" if route.passthrough else "http-request deny"
    # `txn.peer` is the sender of a request with forwarding headers, which may have replaced `txn.client`.
    for side in ("client", "peer"):
        yield from network_acl(f"device_{side}", f"var(txn.{side})", [route.device_network])
        yield from network_acl(f"own_{side}", f"var(txn.{side})", route.devices)
        yield f"{refuse} if device_{side}{f' !own_{side}' if route.devices else ''}"
    yield f"{refuse} if device_client {{ var(txn.peer) -m found }} !device_peer"
