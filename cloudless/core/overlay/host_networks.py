"""Decides which addresses a node leaves to its host, where the host's networks overlap those of the fabric."""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import dataclass
from ipaddress import IPv4Address, IPv4Network
from typing import Final

from cloudless.core.overlay.ranges import WIDEST_PREFIX
from cloudless.core.overlay.subnets import merged

FEATURE: Final = "overlay.addresses"  # reported, as missing, only while an overlap has consequences
# A wider network, such as 10.0.0.0/8, is mostly empty and would leave the fabric nothing. Its known hosts are spared.
_SPARED_PREFIX_MIN: Final = 11
# Some clouds give a machine a /32 and hide the size of its network. Their default is this.
_HIDDEN_PREFIX: Final = 20


@dataclass(frozen=True, slots=True)
class HostNetworks:
    """Classifies the networks of a host. `vital`: the host cannot work without them. `routed`: its other networks, such
    as a VPN's or Docker's. `wide`: those that are too large to be spared as a whole."""

    vital: tuple[IPv4Network, ...] = ()
    routed: tuple[IPv4Network, ...] = ()
    wide: tuple[IPv4Network, ...] = ()

    @classmethod
    def of(
        cls,
        *,
        on_link: Iterable[IPv4Network] = (),
        routes: Iterable[IPv4Network] = (),
        routers: Iterable[IPv4Address] = (),
        hosts: Iterable[IPv4Address] = (),
    ) -> HostNetworks:
        """Classifies the host's networks and addresses as vital, routed or wide. `on_link`: the networks of its
        addresses. `routers`: those of its default routes. `hosts`: its own addresses, and those of its name servers,
        coordinators and known neighbours."""
        on_link, routers = set(on_link), set(routers)
        every = {
            network for network in (*on_link, *routes) if network.prefixlen >= WIDEST_PREFIX and not network.is_loopback
        }
        wide = {network for network in every if network.prefixlen < _SPARED_PREFIX_MIN}
        vital = {IPv4Network(address) for address in (*routers, *hosts) if not address.is_loopback}
        for router in routers:
            around = {network for network in on_link if router in network}
            vital |= around & every - wide if around else {IPv4Network((router, _HIDDEN_PREFIX), strict=False)}
        return cls(merged(vital), merged(every - wide - vital), merged(wide))

    def spared(self, *ranges: IPv4Network) -> tuple[IPv4Network, ...]:
        """Returns the parts of `ranges` that the host keeps."""
        found = (
            max(theirs, ours, key=_prefix_length)
            for theirs, ours in _overlapping_pairs((*self.vital, *self.routed), ranges)
        )
        return merged(found)

    def needs(self, subnet: IPv4Network) -> bool:
        """Returns whether a bridge with this subnet would cut the host off."""
        return any(map(subnet.overlaps, self.vital))

    def covering(self, *ranges: IPv4Network) -> tuple[IPv4Network, ...]:
        """Returns the wide networks that overlap `ranges`."""
        return merged(network for network, _ in _overlapping_pairs(self.wide, ranges))


def without(network: IPv4Network, spared: Iterable[IPv4Network]) -> tuple[IPv4Network, ...]:
    """Returns the parts of `network` that lie outside `spared`."""
    left = [network]
    for gone in spared:
        cut = (block.address_exclude(gone) if gone.subnet_of(block) else [block] for block in left)
        left = [part for parts in cut for part in parts if not part.subnet_of(gone)]
    return merged(left)


def _overlapping_pairs(
    some: Iterable[IPv4Network], others: Iterable[IPv4Network]
) -> list[tuple[IPv4Network, IPv4Network]]:
    return [(network, other) for network in some for other in others if network.overlaps(other)]


def _prefix_length(network: IPv4Network) -> int:
    """Returns a network's prefix length, as a sort key."""
    return network.prefixlen
