"""Compiles the nftables tables that confine devices. Pure.

WireGuard guarantees a packet's source address. Its destination is checked twice:

- On arrival, for every packet, so that a lost role also ends open connections, and a forbidden packet wakes nothing.
- After translation, because a service may list any address as an endpoint, such as one on the LAN.

Connections then get the gateway's address, so other nodes need to know nothing about devices.
"""

import hashlib
from collections import defaultdict
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass
from typing import Final

from cloudless.agent.access.devices import Devices
from cloudless.agent.network import policies, ports
from cloudless.agent.network.addresses import access_link, mesh_link
from cloudless.agent.network.kernel.tables import Sets, Table
from cloudless.agent.network.policies import Policies, Topology
from cloudless.core.service import CatalogueService

_PARTS: Final = ("arrival", "redirect", "input", "forward", "policies", "source")
_DNS: Final = "meta l4proto { tcp, udp } th dport 53"
type _Addresses = Iterable[tuple[CatalogueService, str]]


@dataclass(frozen=True, slots=True)
class Fabric:
    """Holds the fabric's part of the rules. `sender`: this node's address among the replicas. `inside`: the fabric's
    networks. `proxy`: where the ingress proxy listens, by the port that devices use; an empty host stands for every
    address."""

    services: Sequence[CatalogueService]
    policies: Policies
    sender: str
    inside: Sequence[str]
    proxy: Mapping[int, tuple[str, int]]


def table_names(bridge: str) -> dict[str, str]:
    """Returns the family and name of each of the gateway's nftables tables, by part."""
    return {part: f"ip {ports.table_name(bridge)}_access_{part}" for part in _PARTS}


def tables(bridge: str, devices: Devices, fabric: Fabric) -> list[Table]:
    """Returns the tables that filter, redirect and masquerade the traffic of the devices' link."""
    names, link, own = table_names(bridge), f'"{access_link(bridge)}"', devices.gateway
    redirects = (
        f"iifname != {link} accept",
        f"ip daddr {own} {_DNS} dnat to {own}",  # or a published port 53 would take the queries
        *(f"ip daddr {own} tcp dport {at} dnat to {host or own}:{port}" for at, (host, port) in fabric.proxy.items()),
    )
    local = (f"iifname {link} ct original ip daddr {own} accept", f"iifname {link} drop")
    source = (f"iifname {link} snat to {fabric.sender}",)
    served = {
        end.replica_id: (service.namespace, end.address) for service in fabric.services for end in service.endpoints
    }
    served.pop("", None)
    replicas = [(service, end.address) for service in fabric.services for end in service.endpoints if end.replica_id]
    return [
        _arrival(names["arrival"], link, devices, fabric),
        Table(names["redirect"], "entry", "type nat hook prerouting priority dstnat - 5", {"entry": redirects}, {}),
        Table(names["input"], "entry", "type filter hook input priority filter", {"entry": local}, {}),
        _forward(names["forward"], bridge, devices, replicas),
        policies.for_link(names["policies"], access_link(bridge), fabric.policies, Topology(served, fabric.inside)),
        Table(names["source"], "entry", "type nat hook postrouting priority srcnat - 5", {"entry": source}, {}),
    ]


def _arrival(name: str, link: str, devices: Devices, fabric: Fabric) -> Table:
    """Builds the table that drops a device's packets on arrival unless it may use their destination."""
    addresses = [(service, service.virtual_ip) for service in fabric.services if service.virtual_ip]
    for headless in (service for service in fabric.services if not service.virtual_ip):
        addresses += [(headless, endpoint.address) for endpoint in headless.endpoints if endpoint.replica_id]
    chains, sets = _by_device(devices, addresses)
    offered = (_DNS, "icmp type echo-request", *(f"tcp dport {port}" for port in fabric.proxy))
    entry = (
        f'ip saddr {devices.network} iifname != {{ {link}, "lo" }} drop',  # private ingresses trust these addresses
        f"iifname != {link} accept",
        *(f"ip daddr {devices.gateway} {match} accept" for match in offered),
        "ip saddr vmap @senders",
        "drop",
    )
    return Table(name, "entry", "type filter hook prerouting priority raw", {"entry": entry, **chains}, sets)


def _forward(name: str, bridge: str, devices: Devices, replicas: _Addresses) -> Table:
    """Builds the table that forwards a device's connection only to replicas that it may use, after translation."""
    link = f'"{access_link(bridge)}"'
    chains, sets = _by_device(devices, replicas)
    inward = f'oifname {{ "{bridge}", "{mesh_link(bridge)}" }}'
    entry = (
        f"iifname != {link} oifname != {link} accept",
        f"oifname {link} ct state established,related accept",
        f"oifname {link} drop",
        f"{inward} ct state established,related accept",
        "ct state != new drop",
        f"{inward} ip saddr vmap @senders",
        "ct status dnat drop",  # may be an endpoint that this table does not have yet, so the client should retry
        "reject",
    )
    return Table(name, "entry", "type filter hook forward priority filter - 2", {"entry": entry, **chains}, sets)


def _by_device(devices: Devices, addresses: _Addresses) -> tuple[dict[str, tuple[str, ...]], Sets]:
    """Returns the chains and sets of the map `senders`, which accepts a packet to one of the (service, address) pairs
    that its sender may use. Devices with the same reach share a chain."""
    by_service: defaultdict[tuple[str, str], set[str]] = defaultdict(set)
    for service, address in addresses:
        by_service[service.namespace, service.name].add(address)
    chains: dict[str, tuple[str, ...]] = {}
    sets, verdicts = {}, set()
    for address, device in devices.by_address.items():
        name = (
            f"reach_{hashlib.sha256(' '.join(sorted(device.namespaces | device.services)).encode()).hexdigest()[:24]}"
        )
        verdicts.add(f"{address} : jump {name}")
        if name not in chains:
            allowed = (ip for key, ips in by_service.items() if device.reaches(*key) for ip in ips)
            chains[name], sets[name] = (f"ip daddr @{name} accept",), ("ipv4_addr", frozenset(allowed))
    return chains, {**sets, "senders": ("ipv4_addr : verdict", frozenset(verdicts))}
