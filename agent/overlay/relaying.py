"""Relays traffic between other nodes of the fabric, if the owner enables it (`mesh.relay`).

The relay uses the mesh's UDP port and follows the same rules as the coordinators' relay (`core.overlay.relay`).
"""

import secrets
import time
from collections.abc import Callable, Mapping

from cloudless.agent.overlay import metrics
from cloudless.aio.datagrams import UdpSocket
from cloudless.core.overlay.paths import Endpoint
from cloudless.core.overlay.relay import RELAYED, Relay
from cloudless.core.overlay.routing import Peer
from cloudless.identity import proof


class NodeRelay:
    """Relays datagrams. Event loop only. `peers` returns the current members; `bytes_per_s` is the rate limit."""

    def __init__(self, udp: UdpSocket, peers: Callable[[], Mapping[str, Peer]], *, bytes_per_s: int) -> None:
        def is_key(node_id: str, key: bytes) -> bool:
            """Returns whether the key is the enrolled key of that known peer."""
            peer = peers().get(node_id)
            return peer is not None and proof.is_key(key, key_sha256=peer.key_sha256)

        self._udp = udp
        self._relay = Relay(
            secrets.token_bytes(32),
            is_key=is_key,
            is_proof=proof.is_proof,
            is_member=lambda node_id: node_id in peers(),
            bytes_per_s=bytes_per_s,
        )

    def take(self, datagram: bytes, source: Endpoint) -> None:
        """Relays, answers or drops a datagram."""
        out = self._relay.take(datagram, source, now=time.monotonic())
        if out is not None:
            metrics.RELAYED.inc(len(out[0]) if out[0].startswith(RELAYED) else 0)
            self._udp.send(out[:1], out[1])
