"""Holds the subnets of this node's replicas and the networks of the fabric.

One object combines the coordinators' allocation with local use. The overlay (`agent.overlay`) writes it; the runtime's
networks read it and report the subnets that they use.
"""

import asyncio
from collections.abc import Callable, Iterable
from ipaddress import IPv4Address, IPv4Network
from typing import Final

import structlog

from cloudless.agent.network.addresses import parse_subnet
from cloudless.core.overlay.embedded import Embedding
from cloudless.core.overlay.host_networks import HostNetworks
from cloudless.errors import Unavailable

log = structlog.get_logger(__name__)

# The fallback until the coordinators have allocated a subnet. Every node then uses this one, and its replicas are
# reachable only through host ports.
LOCAL: Final = IPv4Network("10.88.0.0/24")
_GIVEN_WITHIN_S: Final = 5.0


class Subnets:
    """Holds this node's subnets. Event loop only. `configured`: the subnet that the operator has set, or ""; `mtu`: the
    largest packet between nodes, in bytes; 0: as on the node itself; `ipv6` is None without IPv6. Raises
    InvalidArgument."""

    def __init__(self, configured: str = "", *, mtu: int = 0, ipv6: Embedding | None = None) -> None:
        self.configured = configured
        self.mtu = mtu
        self.ipv6 = ipv6
        self.own: tuple[IPv4Network, ...] = (parse_subnet(configured),) if configured else ()
        """New replicas get their addresses from the first subnet."""
        self.host = HostNetworks()
        self.refused: tuple[IPv4Network, ...] = ()  # the subnets that would be `own` if the host did not need them
        self.unrouted: tuple[IPv4Network, ...] = ()  # the subnets of peers that are left to the host
        self._allocated: tuple[IPv4Network, ...] = self.own
        self._confirmed: tuple[IPv4Network, ...] = ()  # as a coordinator has told this process
        self.fabric: tuple[IPv4Network, ...] = ()  # traffic to these networks is not masqueraded
        self.used: frozenset[IPv4Network] = frozenset()  # the subnets in which replicas currently have addresses
        self.chunk_port = 0  # the chunk server's port on this node's first address; 0: none
        self._given = asyncio.Event()
        self._watchers: list[Callable[[], None]] = []

    def watch(self, watcher: Callable[[], None]) -> Callable[[], None]:
        """Calls `watcher` after each change, until the returned function is called."""
        self._watchers.append(watcher)
        return lambda: self._watchers.remove(watcher)

    def give(
        self,
        own: Iterable[IPv4Network],
        fabric: Iterable[IPv4Network],
        *,
        host: HostNetworks | None = None,
        unrouted: Iterable[IPv4Network] = (),
    ) -> None:
        """Records the coordinators' allocation, and the host's networks. An empty `own` keeps the allocated subnets."""
        before = (self.own, self.refused, self.fabric, self.host, self.unrouted)
        self._allocated = tuple(own) or self._allocated
        self.fabric, self.host, self.unrouted = tuple(fabric), host or self.host, tuple(unrouted)
        asked = dict.fromkeys((*self._allocated, *([IPv4Network(self.configured)] if self.configured else ())))
        self.refused = tuple(filter(self.host.needs, asked))
        self.own = tuple(subnet for subnet in self._allocated if subnet not in self.refused)
        if self.own:
            self._given.set()
        else:
            self._given.clear()
        if before != (self.own, self.refused, self.fabric, self.host, self.unrouted):
            self._tell()

    def confirm(self, own: Iterable[IPv4Network]) -> None:
        """Records the subnets that a coordinator has just named. Until then, replicas may start in one that is not this
        node's: `configured`, `LOCAL`, or the stored one of a node that was removed and has joined again."""
        before, self._confirmed = self._confirmed, tuple(own)
        if before != self._confirmed and any(map(self.why_cut_off, self.used)):
            self._tell()

    def why_cut_off(self, subnet: IPv4Network) -> str:
        """Returns why replicas in this subnet are unreachable; empty if they are not known to be."""
        if self.host.needs(subnet):
            return f"its subnet {subnet} overlaps the network that the node is now in"
        if self._confirmed and not any(map(subnet.overlaps, self._confirmed)):
            return f"its address is in {subnet}, but the node was given {self._confirmed[0]}"
        return ""

    @property
    def on_bridge(self) -> frozenset[IPv4Network]:
        """Returns the subnets whose first address the bridge has."""
        return frozenset(subnet for subnet in (*self.used, *self.own[:1]) if not self.host.needs(subnet))

    def use(self, used: frozenset[IPv4Network]) -> None:
        """Records the subnets that local replicas use."""
        if used != self.used:
            self.used = used
            self._tell()

    def serve_chunks(self, port: int) -> None:
        """Records the port of the node's chunk server, and notifies the watchers if it changed."""
        if port != self.chunk_port:
            self.chunk_port = port
            self._tell()

    async def first(self) -> IPv4Network:
        """Returns the subnet for new replicas. A new node waits briefly for its allocation. Raises Unavailable
        (NoSubnet)."""
        if not self.own:
            try:
                async with asyncio.timeout(_GIVEN_WITHIN_S):
                    await self._given.wait()
            except TimeoutError:
                log.warning("network.no_subnet_given", cause="the coordinators have not assigned a usable subnet yet")
            if not self._allocated:
                self.give([LOCAL], self.fabric, unrouted=self.unrouted)
        if not self.own:
            raise Unavailable(
                f"this node's subnet {self.refused[0]} overlaps the host's own network",
                reason="NoSubnet",
                remedy="set runtime.subnet of the agent, or network.replicas of the coordinators, to an unused network",
            )
        return self.own[0]

    def of(self, address: IPv4Address) -> IPv4Network:
        """Returns the subnet of a local address, or its /24 if that subnet is no longer known."""
        known = next((subnet for subnet in self._allocated if address in subnet), None)
        return known or IPv4Network(f"{address}/24", strict=False)

    def _tell(self) -> None:
        """Calls every watcher."""
        for watcher in list(self._watchers):
            watcher()
