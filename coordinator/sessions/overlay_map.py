"""Maintains the overlay network map that this coordinator sends to its connected nodes.

All sessions share one map, so each change is processed and encoded once for thousands of nodes. A node reports its map
version when it connects, and receives nothing if that version is current.
"""

from __future__ import annotations

import hashlib
from collections import deque
from collections.abc import Iterable, Mapping, Sequence
from typing import Final

from cloudless.api.v1.session_pb2 import NetworkMap, NetworkPeer
from cloudless.core.model import Node
from cloudless.core.overlay.subnets import parse_endpoint

_CHANGES_KEPT: Final = 4096  # a node that is further behind gets the full map
_DIGEST_BYTES: Final = 16


class NetworkMaps:
    """`replicas`: the fabric's replica network; `own_subnets`: further networks in which nodes may configure their own
    subnets. `version` grows with each change; it is local to this coordinator."""

    def __init__(self, replicas: str, own_subnets: Sequence[str] = ()) -> None:
        self.replicas = replicas
        self.own_subnets = own_subnets
        self.version = 0
        self._peers: dict[str, NetworkPeer] = {}
        self._sum = 0  # sum of the peers' hashes; independent of the order of changes, so equal on all coordinators
        self._changes: deque[tuple[int, str]] = deque(maxlen=_CHANGES_KEPT)
        self._forgotten = 0  # the version of the newest change that was dropped
        self._messages: dict[int, NetworkMap] = {}  # cached updates, by the node's version

    @property
    def digest(self) -> bytes:
        named = hashlib.sha256(self.replicas.encode() + self._sum.to_bytes(_DIGEST_BYTES, "big"))
        return named.digest()[:_DIGEST_BYTES]

    def __contains__(self, node_id: str) -> bool:
        return node_id in self._peers

    def follow(self, nodes: Mapping[str, Node], changed: Iterable[str] | None = None) -> bool:
        """Updates the map for the `changed` nodes (None: all). Returns whether the map changed."""
        before = self.version
        for node_id in sorted(set(nodes) | set(self._peers)) if changed is None else changed:
            self._put(node_id, _peer(nodes.get(node_id)))
        return self.version != before

    def since(self, version: int | None) -> NetworkMap:
        """The update for a node that has `version` of the map. Pass None if it has no map from this coordinator."""
        asked = -1 if version is None or version < self._forgotten else version
        message = self._messages.get(asked)
        if message is None:
            message = self._messages[asked] = self._message(asked)
        return message

    def _put(self, node_id: str, peer: NetworkPeer | None) -> None:
        before = self._peers.get(node_id)
        if before == peer:
            return
        if before is not None:
            self._sum -= _hash(self._peers.pop(node_id))
        if peer is not None:
            self._peers[node_id] = peer
            self._sum += _hash(peer)
        self._sum %= 1 << (8 * _DIGEST_BYTES)
        self.version += 1
        if len(self._changes) == _CHANGES_KEPT:
            self._forgotten = self._changes[0][0]
        self._changes.append((self.version, node_id))
        self._messages.clear()

    def _message(self, version: int) -> NetworkMap:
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


def _peer(node: Node | None) -> NetworkPeer | None:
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
        nat_addresses=sorted({parse_endpoint(each)[0] for each in network.endpoints}.difference(own)) if own else (),
    )


def _hash(peer: NetworkPeer) -> int:
    return int.from_bytes(hashlib.sha256(peer.SerializeToString(deterministic=True)).digest()[:_DIGEST_BYTES], "big")
