"""Reserves node ports, which expose services on this node's addresses to clients outside the fabric.

As with host ports, a bound socket that never listens holds each port. A program that already uses the port keeps it,
and a later one finds it in use. While no replica is ready, this socket makes the kernel refuse connections.
"""

from __future__ import annotations

import socket

import structlog

from cloudless.agent.core.backends import Entrance
from cloudless.agent.network import ports

log = structlog.get_logger(__name__)
_WARNINGS_MAX = 10  # at a time; a range may have hundreds of ports


class Entrances:
    """Not for several threads at once."""

    def __init__(self) -> None:
        self._held: dict[Entrance, socket.socket] = {}
        self._refused: frozenset[Entrance] = frozenset()

    def hold(self, wanted: frozenset[Entrance]) -> frozenset[Entrance]:
        """Takes these ports and lets go of all others; returns those that it has. What somebody else has is tried again
        each time, and told of once."""
        for gone in self._held.keys() - wanted:
            self._held.pop(gone).close()
        refused, warned = set(), 0
        for entrance in sorted(wanted - self._held.keys()):
            try:
                self._held[entrance] = ports.bind(*entrance)
            except OSError as error:
                refused.add(entrance)
                if entrance not in self._refused and (warned := warned + 1) <= _WARNINGS_MAX:
                    protocol, port = entrance[:2]
                    remedy = "stop the program that uses the port, or choose another nodePort"
                    log.warning(
                        "services.node_port_in_use", port=port, protocol=protocol, cause=error.strerror, remedy=remedy
                    )
        self._refused = frozenset(refused)
        return frozenset(self._held)

    def close(self) -> None:
        for held in self._held.values():
            held.close()
        self._held.clear()
