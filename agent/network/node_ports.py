"""Reserves node ports, which expose services on this node's addresses to clients outside the fabric, and reports them.

As with host ports, a bound socket that never listens holds each port. A program that already uses the port keeps it,
and a later program finds it in use. While no replica is ready, this socket makes the kernel refuse connections.
"""

import asyncio
import errno
import functools
import hashlib
import socket
from ipaddress import ip_address
from pathlib import Path

import structlog

from cloudless.agent.core.routing.backends import Entrance
from cloudless.agent.network import reservations
from cloudless.agent.network.kernel import conntrack
from cloudless.agent.rootless import host as host_network
from cloudless.api.v1.service_pb2 import NodePortReport
from cloudless.core.nodes.node_ports import ABSENT, OPEN, port_key
from cloudless.core.service import WILDCARDS

log = structlog.get_logger(__name__)
_NEEDS_ROOT = "a port on one address needs a node with root; use `cloudlessctl port-forward`"
_WARNINGS_MAX = 10  # at a time; a range may have hundreds of ports


class NodePorts:
    """Holds the node ports. Event loop only. `name_servers` are the addresses at which port 53 must not be
    forwarded."""

    def __init__(self) -> None:
        self.name_servers: frozenset[str] = frozenset()
        self._held: dict[Entrance, socket.socket] = {}
        self._refused: dict[Entrance, str] = {}  # the reason, by refused port
        self._absent: frozenset[Entrance] = frozenset()
        self.any_wanted = asyncio.Event()  # set while `retry` has a port to check
        self._report: NodePortReport | None = None
        self._reported = asyncio.Event()  # replaced each time that it is set

    def hold(self, wanted: frozenset[Entrance]) -> frozenset[Entrance]:
        """Reserves these ports and releases all others; returns the reserved ones. A port that is in use is retried on
        each call, and logged once. Raises OSError."""
        (self.any_wanted.set if wanted else self.any_wanted.clear)()
        for gone in self._held.keys() - wanted:
            reservations.release(self._held.pop(gone))
        refused, warned = {}, 0
        for entrance in sorted(wanted - self._held.keys()):
            try:
                self._held[entrance] = reservations.reserve(*entrance)
            except OSError as error:
                taken = error.errno == errno.EADDRINUSE
                refused[entrance] = "another program on the node uses it" if taken else str(error.strerror)
                if entrance not in self._refused and (warned := warned + 1) <= _WARNINGS_MAX:
                    protocol, port = entrance[:2]
                    remedy = "stop the program that uses the port, or choose another nodePort"
                    log.warning(
                        "services.node_port_in_use", port=port, protocol=protocol, cause=error.strerror, remedy=remedy
                    )
        self._refused = refused
        addresses = {address for key in wanted for address in key[2:]}
        absent = {address for address in addresses if not _is_own(address)}
        self._absent = frozenset(key for key in wanted if absent.intersection(key[2:]))
        shares = any(key[1] == reservations.DNS_PORT for key in self._held)
        self.name_servers = reservations.name_servers() if shares else frozenset()
        return frozenset(self._held)

    def __contains__(self, entrance: object) -> bool:
        return entrance in self._held

    def retry(self) -> bool:
        """Checks the host again. Returns True if a port became free, or the addresses or name servers changed."""
        before = dict(self._refused), self._absent, self.name_servers
        self.hold(frozenset((*self._held, *self._refused)))
        return before != (self._refused, self._absent, self.name_servers)

    def report(self, failure: str = "") -> None:
        """Publishes the ports' states, once the forwarding rules are written. `failure` is why they are not
        forwarded."""
        states = (
            {entrance: failure or _state_of(entrance) for entrance in self._held}
            | self._refused
            | dict.fromkeys(self._absent, ABSENT)
        )
        report = NodePortReport(host=_host(), ports={port_key(*entrance): state for entrance, state in states.items()})
        if report != self._report:
            self._report = report
            reported, self._reported = self._reported, asyncio.Event()
            reported.set()

    async def next_report(self, last: NodePortReport | None) -> NodePortReport:
        """Waits for a report other than `last`, and returns the latest."""
        while self._report is None or self._report is last:
            await self._reported.wait()
        return self._report

    def close(self) -> None:
        """Closes the sockets that reserve the node ports, and forgets them."""
        for held in self._held.values():
            held.close()
        self._held.clear()


def _is_own(address: str) -> bool:
    """Returns whether the address belongs to this host."""
    return host_network.call(lambda: conntrack.is_own(ip_address(address)))


def _state_of(held: Entrance) -> str:
    """Returns OPEN, or why a held port is not forwarded: a rootless node holds a port inside its own network, and the
    device forwards only those for all addresses."""
    is_forwarded = not host_network.is_rootless() or held[2:] in ((), (WILDCARDS[0],))
    return OPEN if is_forwarded else _NEEDS_ROOT


@functools.cache
def _host() -> str:
    """Returns an id of the host that is equal for agents that share their ports; empty if it is unknown."""
    try:
        boot, network = Path("/proc/sys/kernel/random/boot_id").read_text(), Path("/proc/self/ns/net").readlink()
    except OSError:
        return ""
    return hashlib.sha256(f"{boot}{network}".encode()).hexdigest()[:16]
