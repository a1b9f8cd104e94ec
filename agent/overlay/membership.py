"""Holds this node's overlay configuration and the member list last received from the coordinators.

Both are stored on disk, so a device that restarts while no coordinator is reachable still finds its peers.
"""

import itertools
from collections.abc import Callable, Sequence
from ipaddress import IPv4Address, IPv4Network, IPv6Address, ip_address
from pathlib import Path
from typing import Final

import structlog

from cloudless.agent.network.subnets import Subnets
from cloudless.agent.overlay.lookups import Lookups, WhenAdmitted
from cloudless.agent.state.stored_copy import StoredCopy
from cloudless.api.v1.session_pb2 import NetworkMap, NetworkPeer, NodeEndpoints
from cloudless.core.overlay.host_networks import HostNetworks
from cloudless.core.overlay.paths import Endpoint
from cloudless.core.overlay.routing import RELAYS_MAX, Peer, beside
from cloudless.core.overlay.subnets import endpoint, merged, parse_endpoint
from cloudless.core.replacing import replace

log = structlog.get_logger(__name__)

FILE: Final = "network-map"
_SAVE_INTERVAL_S: Final = 1.0  # batches changes that come together
_HOST_NETWORKS_MAX: Final = 256


class Membership:
    """Holds the overlay's members. Event loop only. `addresses` returns the device's IP addresses; `watch` reports peer
    changes. With `relays`, this node relays datagrams between other nodes."""

    def __init__(
        self,
        node_id: str,
        directory: Path,
        *,
        fabric: str,
        subnets: Subnets,
        addresses: Callable[[], Sequence[str]],
        relays: bool = False,
        when_admitted: WhenAdmitted = lambda then: then(),
    ) -> None:
        self.node_id = node_id
        self.peers: dict[str, Peer] = {}  # without this node
        self.port = 0  # the mesh's UDP port; 0: it is not listening
        self._outside: tuple[str, ...] = ()
        self._relays = relays
        self.subnets = subnets
        self._addresses = addresses
        self._map: dict[str, NetworkPeer] = {}
        self._replicas, self._digest = "", b""
        self.conflicts: dict[str, list[str]] = {}  # by peer, its subnets that are left to the host
        self._watchers: list[Callable[[], None]] = []
        self._tell_endpoints: Callable[[], None] = lambda: None
        self._stored = StoredCopy(
            directory / FILE,
            NetworkMap,
            self._whole,
            fabric=fabric,
            interval_s=_SAVE_INTERVAL_S,
            not_read="network.map_not_read",
            not_written="network.map_not_written",
        )
        self.lookups = Lookups(lambda: self._tell_endpoints(), when_admitted=when_admitted)

    def watch(self, watcher: Callable[[], None]) -> None:
        """Calls `watcher` after each change of the members or their endpoints."""
        self._watchers.append(watcher)

    def keep_clear_of(self, host: HostNetworks) -> None:
        """Leaves these networks to the host: neither the bridge nor a route to a peer takes their addresses."""
        if host != self.subnets.host:
            self._take(host)

    def is_bridge(self, address: str) -> bool:
        """Returns whether this is the address of a node's bridge, at which a coordinator on that node also listens."""
        subnet = f"{address.removesuffix('.1')}.0/"
        return address.endswith(".1") and any(
            cidr.startswith(subnet) for peer in self._map.values() for cidr in peer.subnets
        )

    def on_endpoints_changed(self, tell: Callable[[], None]) -> None:
        """Calls `tell` whenever `endpoints` changes."""
        self._tell_endpoints = tell
        self.subnets.watch(tell)

    def everybody(self) -> list[Peer]:
        """Returns this node and its peers."""
        return [Peer(self.node_id, subnets=tuple(map(str, self.subnets.own))), *self.peers.values()]

    def listen(self, port: int) -> None:
        """Sets the mesh's port; 0: it is not listening."""
        if port != self.port:
            self.port = port
            self._tell_endpoints()

    def set_public_endpoints(self, endpoints: Sequence[Endpoint]) -> None:
        """Sets the mesh's external endpoints behind a NAT."""
        self._outside = tuple(endpoint(*public) for public in endpoints)
        self._tell_endpoints()

    def endpoints(self) -> NodeEndpoints:
        """Returns this node's overlay details, as reported to the coordinators."""
        return NodeEndpoints(
            subnet="" if self.subnets.configured in map(str, self.subnets.refused) else self.subnets.configured,
            host_networks=self._host_networks(),
            held=sorted(map(str, self.subnets.used)),
            port=self.port,
            addresses=[address for address in self._addresses() if not self._is_inside(ip_address(address))],
            known=self._digest,
            outside=self._outside,
            relays=self._relays,
            takes_partial=self.takes_partial,
            wanted_nodes=self.wanted_nodes(),
            wanted_blocks=self.lookups.blocks,
        )

    def _host_networks(self) -> list[str]:
        """Returns the host's networks that matter to the fabric, or all of them until its range is known. The first
        subnet is given before that."""
        subnets = self.subnets
        ranges = (IPv4Network(self._replicas or "0.0.0.0/0"), *subnets.own, *subnets.refused)
        found = sorted(subnets.host.spared(*ranges), key=lambda network: not any(map(network.overlaps, ranges[1:])))
        return [str(network) for network in found[:_HOST_NETWORKS_MAX]]

    def _shares_range(self, host: HostNetworks) -> bool:
        """Returns whether the host has addresses in the replicas' range. Only the subnets of known nodes are routed
        then."""
        ranges = [IPv4Network(self._replicas)] if self._replicas else []
        return bool(host.spared(*ranges) or host.covering(*ranges))

    @property
    def takes_partial(self) -> bool:
        """Returns whether this node accepts a partial network map. A relay does not, as it serves any node, nor a node
        with the whole map, which may be using any part of it. Without a mesh, nothing looks peers up."""
        if self._shares_range(self.subnets.host):
            return False
        return bool(self.subnets.mtu) and not self._relays and (self.lookups.enabled or not self._map)

    def wanted_nodes(self) -> list[str]:
        return sorted({*self._map, *self.lookups.nodes}) if self.lookups.enabled else []

    @property
    def is_alone(self) -> bool:
        """Returns whether there is no peer, and none to look up."""
        return not self.peers and not self.lookups.enabled

    def relays(self) -> list[str]:
        """Returns the host:port of the relay nodes that this node may use. A relay node uses no relays, as it could not
        tell its own relayed datagrams from those to forward."""
        offering = [] if self._relays else [peer for _, peer in sorted(self.peers.items()) if peer.relays]
        return [endpoint(*at) for peer in offering[:RELAYS_MAX] for at in peer.endpoints]

    def learn(self, message: NetworkMap) -> None:
        """Applies a network map from a coordinator."""
        self._stored.append([message])
        self._put(message)
        self._take(self.subnets.host)
        self.subnets.confirm(map(IPv4Network, self._map.get(self.node_id, NetworkPeer()).subnets))

    def _put(self, message: NetworkMap) -> None:
        """Applies a full or incremental network map to the stored entries."""
        if message.full:
            self._map.clear()
        self._map.update((peer.node_id, peer) for peer in message.peers)
        for node_id in message.removed:
            self._map.pop(node_id, None)
        self._replicas, self._digest = message.replicas, message.digest
        self.lookups.enabled = message.partial

    def load(self) -> None:
        """Loads the saved map. Call once, before `learn`."""
        if changes := self._stored.load():
            for message in itertools.chain.from_iterable(changes):
                self._put(message)
            self._take(self.subnets.host)

    async def run(self) -> None:
        """Saves the map when it changes, and once more on exit. Runs until cancelled."""
        await self._stored.keep()

    def _whole(self) -> NetworkMap:
        """Returns a full `NetworkMap` message of the peers and replicas currently held."""
        message = NetworkMap(full=True, peers=self._map.values(), replicas=self._replicas, digest=self._digest)
        message.partial = self.lookups.enabled
        return message

    def _is_inside(self, address: IPv4Address | IPv6Address) -> bool:
        """Returns whether the address is inside the overlay, and so unusable as an endpoint."""
        if address.version == 6:
            return self.subnets.ipv6 is not None and address in self.subnets.ipv6.network
        return any(address in network for network in (*self.subnets.own, *self.subnets.fabric))

    def _take(self, host: HostNetworks) -> None:
        """Rebuilds the peers and subnets from the map and the host's networks, and notifies the watchers of changes."""
        peers = {node_id: _peer(entry) for node_id, entry in self._map.items()}
        own = peers.pop(self.node_id, Peer(self.node_id))
        self._drop_conflicts(peers, host)
        changed, self.peers = peers != self.peers, peers
        every = {IPv4Network(subnet) for peer in (own, *peers.values()) for subnet in peer.subnets}
        every -= {network for network in map(IPv4Network, own.subnets) if host.needs(network)}
        whole = [IPv4Network(self._replicas)] if self._replicas and not self._shares_range(host) else []
        fabric = merged({*every, *whole})
        configured, used = self.subnets.configured, [str(network) for network in self.subnets.own[:1]]
        if own.subnets and own.subnets[0] != configured and used == [configured]:
            log.warning(
                "network.subnet_refused",
                subnet=configured,
                used=own.subnets[0],
                remedy=f"see `cloudlessctl describe node {self.node_id}` for the reason; change or unset "
                "runtime.subnet",
            )
        unrouted = (IPv4Network(subnet) for subnets in self.conflicts.values() for subnet in subnets)
        self.subnets.give(map(IPv4Network, own.subnets), fabric, host=host, unrouted=unrouted)
        if changed or (self.lookups.enabled and not peers):
            for watcher in self._watchers:
                watcher()

    def _drop_conflicts(self, peers: dict[str, Peer], host: HostNetworks) -> None:
        """Removes the peers' subnets that conflict with networks that this device needs."""
        suspects = beside(peers.values(), "" if self._shares_range(host) else self._replicas)
        before, self.conflicts = self.conflicts, {}
        for node_id, subnets in suspects.items():
            if taken := [subnet for subnet in subnets if host.spared(IPv4Network(subnet))]:
                self.conflicts[node_id] = taken
                kept = tuple(subnet for subnet in peers[node_id].subnets if subnet not in taken)
                peers[node_id] = replace(peers[node_id], subnets=kept)
                if before.get(node_id) != taken:
                    log.warning(
                        "network.subnet_left_out",
                        node=node_id,
                        subnets=taken,
                        cause="this device needs its own route to that network",
                        remedy=f"give node {node_id} another runtime.subnet, or remove it if it is not yours",
                    )


def _peer(entry: NetworkPeer) -> Peer:
    return Peer(
        entry.node_id,
        entry.public_key_sha256,
        tuple(entry.subnets),
        tuple(map(parse_endpoint, entry.endpoints)),
        tuple(entry.nat_addresses),
        entry.relays,
    )
