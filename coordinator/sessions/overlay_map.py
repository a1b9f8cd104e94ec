"""Maintains the overlay network map that this coordinator sends to its connected nodes.

All sessions share one map, so each change is processed and encoded once for thousands of nodes. A node reports its map
version when it connects, and receives nothing if that version is current.

A node that joins a large fabric gets a partial map instead, with the peers that it asks for (`MapView`).
"""

import hashlib
import heapq
from collections import deque
from collections.abc import Iterable, Mapping, Sequence
from itertools import islice
from typing import Final

from cloudless.api.v1.session_pb2 import NetworkMap, NetworkPeer, NodeEndpoints
from cloudless.config.coordinator import NetworkConfig
from cloudless.core.model import Node
from cloudless.core.overlay.routing import RELAYS_MAX
from cloudless.core.overlay.subnets import lies_in, parse_endpoint

_CHANGES_KEPT: Final = 4096  # a node that is further behind gets the full map
_DIGEST_BYTES: Final = 16
PARTIAL_PEERS_MAX: Final = 256  # a node that needs more peers gets the whole map
_NAME_LENGTH_MAX: Final = 253
_SEEDS: Final = 8  # peers that a node can ask for the coordinators' addresses, even if it talks to nobody


class NetworkMaps:
    """Holds the overlay map. `replicas`: the fabric's replica network; `own_subnets`: further networks in which nodes
    may configure their own subnets. `version` grows with each change; it is local to this coordinator."""

    def __init__(
        self,
        replicas: str,
        own_subnets: Sequence[str] = (),
        *,
        whole_nodes_max: int = NetworkConfig.whole_map_nodes_max,
    ) -> None:
        self._whole_nodes_max = whole_nodes_max
        self.replicas = replicas
        self.own_subnets = own_subnets
        self.version = 0
        self._peers: dict[str, NetworkPeer] = {}
        self._sum = 0  # sum of the peers' hashes; independent of the order of changes, so equal on all coordinators
        self._changes: deque[tuple[int, str]] = deque(maxlen=_CHANGES_KEPT)
        self._forgotten = 0  # the version of the newest change that was dropped
        self._messages: dict[int, NetworkMap] = {}  # cached updates, by the node's version
        self._relays: set[str] = set()
        self._outside: set[str] = set()  # nodes with a subnet outside `replicas`, which needs its own route
        self.common: set[str] = set()  # the peers in every partial map
        self.changed: set[str] = set()  # by the last `follow`

    @property
    def digest(self) -> bytes:
        """Returns a truncated SHA-256 of the replicas' network and the sum of the peers' hashes."""
        named = hashlib.sha256(self.replicas.encode() + self._sum.to_bytes(_DIGEST_BYTES, "big"))
        return named.digest()[:_DIGEST_BYTES]

    def __contains__(self, node_id: str) -> bool:
        return node_id in self._peers

    def is_small_with(self, node_id: str) -> bool:
        """Returns whether all nodes get the whole map, once this one has joined."""
        return len(self._peers) + (node_id not in self._peers) <= self._whole_nodes_max

    def partial(self, node_ids: Iterable[str]) -> NetworkMap:
        """Returns a network map that contains only the given peers."""
        peers = [self._peers[node_id] for node_id in sorted(node_ids)]
        return NetworkMap(full=True, partial=True, replicas=self.replicas, peers=peers)

    def follow(self, nodes: Mapping[str, Node], changed: Iterable[str] | None = None) -> bool:
        """Updates the map for the `changed` nodes (None: all). Returns whether the map changed."""
        self.changed = set()
        for node_id in sorted(set(nodes) | set(self._peers)) if changed is None else changed:
            self._put(node_id, _peer(nodes.get(node_id)))
        if self.changed:
            seeds = heapq.nsmallest(min(_SEEDS, self._whole_nodes_max), self._peers)
            relays = heapq.nsmallest(RELAYS_MAX, self._relays)
            self.common = {*seeds, *relays, *self._outside}
        return bool(self.changed)

    def since(self, version: int | None) -> NetworkMap:
        """Returns the update for a node that has `version` of the map. Pass None if it has no map from this
        coordinator."""
        asked = -1 if version is None or version < self._forgotten else version
        message = self._messages.get(asked)
        if message is None:
            message = self._messages[asked] = self._message(asked)
        return message

    def _put(self, node_id: str, peer: NetworkPeer | None) -> None:
        """Sets or removes a peer, and updates the map's digest, version and change log."""
        before = self._peers.get(node_id)
        if before == peer:
            return
        if before is not None:
            self._sum -= _hash(self._peers.pop(node_id))
            self._relays.discard(node_id)
            self._outside.discard(node_id)
        if peer is not None:
            self._peers[node_id] = peer
            self._sum += _hash(peer)
            if peer.relays:
                self._relays.add(node_id)
            if not all(lies_in(subnet, [self.replicas]) for subnet in peer.subnets):
                self._outside.add(node_id)
        self.changed.add(node_id)
        self._sum %= 1 << (8 * _DIGEST_BYTES)
        self.version += 1
        if len(self._changes) == _CHANGES_KEPT:
            self._forgotten = self._changes[0][0]
        self._changes.append((self.version, node_id))
        self._messages.clear()

    def _message(self, version: int) -> NetworkMap:
        """Builds the map's changes since the version, or the whole map for a negative version."""
        message = NetworkMap(full=version < 0, replicas=self.replicas, digest=self.digest)
        if version < 0:
            message.peers.extend(self._peers[node_id] for node_id in sorted(self._peers))
            return message
        for node_id in sorted({node_id for at, node_id in self._changes if at > version}):
            if node_id in self._peers:
                message.peers.append(self._peers[node_id])
            else:
                message.removed.append(node_id)
        return message


class MapView:
    """Tracks what one session was sent of the map. A whole map never becomes partial, and a partial one loses only
    nodes that left, so no peer that is in use is taken away."""

    def __init__(self, maps: NetworkMaps, node_id: str) -> None:
        self.wanted = {node_id}  # the nodes of a partial map, even those that have yet to join
        self._maps = maps
        self._node_id = node_id
        self._version: int | None = None  # of the node's whole map; None: it has none
        self._sent = b""  # the hash of the last partial map; empty if the node has none

    def offer(self, known: bytes) -> None:
        """Takes the digest of the map that the node has. Call before the first `update`."""
        if known == self._maps.digest:
            self._version = self._maps.version

    @property
    def is_partial(self) -> bool:
        """Returns whether the node gets a partial map, if it takes one."""
        is_small = self._maps.is_small_with(self._node_id)
        return self._version is None and not is_small and len(self.wanted) <= PARTIAL_PEERS_MAX

    def want(self, node_ids: Iterable[str]) -> None:
        """Adds peers to a partial map."""
        self.wanted |= self._maps.common
        self.wanted.update(name for name in islice(node_ids, PARTIAL_PEERS_MAX + 1) if len(name) <= _NAME_LENGTH_MAX)

    def is_affected(self) -> bool:
        """Returns whether the last `follow` may concern this node."""
        maps, wanted = self._maps, self.wanted
        return not self._sent or not self.is_partial or not wanted.isdisjoint(maps.changed) or not maps.common <= wanted

    def update(self, asked: NodeEndpoints, owners: Mapping[int, str]) -> NetworkMap | None:
        """Returns the message that brings the node's map up to date, or None. `owners`: the node of each address
        block."""
        maps = self._maps
        self.want(asked.wanted_nodes)
        self.want(owners[block] for block in asked.wanted_blocks[:PARTIAL_PEERS_MAX] if block in owners)
        if asked.takes_partial and self.is_partial:
            message = maps.partial(filter(maps.__contains__, self.wanted))
            before, self._sent = self._sent, hashlib.sha256(message.SerializeToString()).digest()
            return None if before == self._sent else message
        version, self._version, self._sent = self._version, maps.version, b""
        self.wanted.clear()
        return None if version == maps.version else maps.since(version)


def _peer(node: Node | None) -> NetworkPeer | None:
    """Returns the node's entry in the network map, or None if it is unknown or has no network."""
    if node is None or node.network is None:
        return None
    network = node.network
    own = node.device.addresses
    return NetworkPeer(
        node_id=node.id,
        public_key_sha256=node.public_key_sha256,
        subnets=network.subnets,
        endpoints=network.endpoints,
        relays=network.relays,
        nat_addresses=sorted({parse_endpoint(endpoint)[0] for endpoint in network.endpoints}.difference(own))
        if own
        else (),
    )


def _hash(peer: NetworkPeer) -> int:
    return int.from_bytes(hashlib.sha256(peer.SerializeToString(deterministic=True)).digest()[:_DIGEST_BYTES], "big")
