"""Serves STUN and the overlay relay on the coordinator's UDP port, which has the same number as its mTLS port.

STUN reports a node's public address. The relay carries traffic between nodes that have no direct path
(`cloudless.core.overlay.relay`).

Unauthenticated clients can send to this port, and so can all nodes at once. Each read burst is therefore bounded, and
the rest of the coordinator runs in between. Datagrams that overflow the kernel's buffer are dropped, which senders
treat as congestion.
"""

import asyncio
import secrets
import time
from collections.abc import Callable, Mapping
from typing import Final, Self

import structlog
from prometheus_client import Counter, Gauge

from cloudless.aio.datagrams import UdpSocket
from cloudless.core.model import Node
from cloudless.core.overlay.relay import RELAYED, Relay
from cloudless.identity import proof

log = structlog.get_logger(__name__)

_AT_ONCE: Final = 64  # datagrams per burst: at most 6,400 a second, about a tenth of a core
_PAUSE_S: Final = 0.01

RELAYED_BYTES = Counter("cloudless_relay_bytes_total", "Bytes relayed between nodes that have no direct path.")
RELAY_NODES = Gauge("cloudless_relay_nodes", "Nodes that can be reached through this coordinator's relay.")


class RelayPort:
    """Reads the UDP port and answers or relays its datagrams. Event loop only. `nodes` returns the fabric's current
    nodes; `bytes_per_s` limits the relayed traffic."""

    def __init__(self, listener: UdpSocket, nodes: Callable[[], Mapping[str, Node]], *, bytes_per_s: int) -> None:
        """Creates the relay with a random secret, and starts reading the socket on the event loop."""

        def is_key(node_id: str, key: bytes) -> bool:
            """Returns whether the key is the enrolled public key of the node."""
            node = nodes().get(node_id)
            return node is not None and proof.is_key(key, key_sha256=node.public_key_sha256)

        self._socket = listener
        self._relay = Relay(
            secrets.token_bytes(32),
            is_key=is_key,
            is_proof=proof.is_proof,
            is_member=lambda node_id: node_id in nodes(),
            bytes_per_s=bytes_per_s,
        )
        self._resuming: asyncio.TimerHandle | None = None
        self._listen()

    @classmethod
    def open(cls, address: str, nodes: Callable[[], Mapping[str, Node]], *, bytes_per_s: int) -> Self | None:
        """Binds `address` (host:port). Returns None if that fails; the coordinator then runs without a relay."""
        host, _, port = address.rpartition(":")
        try:
            listener = UdpSocket(host.strip("[]"), int(port))
        except OSError as error:
            log.warning("relay.unavailable", address=address, cause=str(error), remedy="free its UDP port, and restart")
            return None
        return cls(listener, nodes, bytes_per_s=bytes_per_s)

    def send(self, datagram: bytes, endpoint: tuple[str, int]) -> None:
        self._socket.send([datagram], endpoint)

    def close(self) -> None:
        if self._resuming is not None:
            self._resuming.cancel()
        asyncio.get_running_loop().remove_reader(self._socket.fileno())
        self._socket.close()

    def _listen(self) -> None:
        """Starts or resumes reading the UDP socket on the event loop."""
        self._resuming = None
        asyncio.get_running_loop().add_reader(self._socket.fileno(), self._read)

    def _read(self) -> None:
        """Handles one burst of datagrams, and pauses reading if the burst was full."""
        now, read, relayed = time.monotonic(), 0, 0
        for datagram, source in self._socket.receive(_AT_ONCE):
            read += 1
            out = self._relay.take(datagram, source, now=now)
            if out is not None:
                relayed += len(out[0]) if out[0].startswith(RELAYED) else 0
                self._socket.send(out[:1], out[1])
        if read >= _AT_ONCE:
            loop = asyncio.get_running_loop()
            loop.remove_reader(self._socket.fileno())
            self._resuming = loop.call_later(_PAUSE_S, self._listen)
        RELAYED_BYTES.inc(relayed)
        RELAY_NODES.set(len(self._relay))
