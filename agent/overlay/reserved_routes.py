"""Finds the networks that this device itself must reach. The overlay never routes them to another node."""

from __future__ import annotations

import contextlib
from collections.abc import Iterable
from ipaddress import IPv4Network

from cloudless.agent.device.network import router, routes
from cloudless.agent.device.system import System
from cloudless.agent.network.addresses import LINK_GROUP
from cloudless.agent.network.dns.upstream import nameservers


def networks(system: System, coordinators: Iterable[str]) -> tuple[IPv4Network, ...]:
    """The networks on the device's links, other than agents' links, plus its router, its name servers, and those
    `coordinators` (host:port) that are given by address."""
    found = [
        network
        for link, network, directly in routes(system)
        if directly and network.prefixlen and system.number(f"/sys/class/net/{link}/netdev_group") != LINK_GROUP
    ]
    hosts = [router(system), *nameservers(system.read("/etc/resolv.conf"))]
    for host in (*hosts, *(each.rpartition(":")[0] for each in coordinators)):
        with contextlib.suppress(ValueError):  # skips names, IPv6 addresses and empty values
            found.append(IPv4Network(host))
    return tuple(found)
