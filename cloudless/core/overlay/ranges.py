"""Compares the fabric's address ranges with the networks of a host, and finds free ranges for a new fabric."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass
from ipaddress import IPv4Network
from typing import Final

from cloudless.errors import FailedPrecondition

REPLICAS, SERVICES, DEVICES = "network.replicas", "network.services", "network.devices"
DEFAULTS: Final[Mapping[str, str]] = {REPLICAS: "10.160.0.0/11", SERVICES: "10.192.0.0/16", DEVICES: "10.193.0.0/20"}
# A wider route, such as a VPN's 0.0.0.0/1, stands for the default route and not for a network.
WIDEST_PREFIX: Final = 8

_PRIVATE: Final = ("10.0.0.0/8", "172.16.0.0/12", "100.64.0.0/10", "198.18.0.0/15", "192.168.0.0/16")
# Later nodes are likely to have these: home and cloud networks, k3s, Podman, Kubernetes, Docker and Tailscale.
_POPULAR: Final = (
    *("10.0.0.0/11", "10.42.0.0/15", "10.88.0.0/15", "10.96.0.0/12", "10.128.0.0/10", "10.244.0.0/16"),
    *("172.16.0.0/12", "100.64.0.0/10", "192.168.0.0/16"),
)
_PREFIXES: Final = {REPLICAS: (11, 12, 13, 14, 16), SERVICES: (16, 18), DEVICES: (20,)}


@dataclass(frozen=True, slots=True)
class Overlap:
    setting: str
    fabric: IPv4Network
    host: IPv4Network

    def __str__(self) -> str:
        return f"the host's network {self.host} overlaps {self.setting} ({self.fabric})"


def overlaps(taken: Iterable[IPv4Network], fabric_ranges: Mapping[str, str] = DEFAULTS) -> tuple[Overlap, ...]:
    """Returns the collisions of a host's networks `taken` with `fabric_ranges`, which maps settings to networks.
    Default routes and their halves are ignored."""
    networks = _without_default_routes(taken)
    ranges = {setting: IPv4Network(text) for setting, text in fabric_ranges.items() if text}
    return tuple(Overlap(key, ours, host) for key, ours in ranges.items() for host in networks if host.overlaps(ours))


def free_ranges(taken: Iterable[IPv4Network]) -> Mapping[str, str]:
    """Returns the coordinator settings that keep a new fabric clear of a host's networks `taken`; empty if the defaults
    do. Raises FailedPrecondition(reason="NoFreeRange")."""
    used = _without_default_routes(taken)
    colliding = {overlap.setting for overlap in overlaps(used)}
    used += [IPv4Network(text) for setting, text in DEFAULTS.items() if setting not in colliding]
    chosen = {}
    for setting in (key for key in DEFAULTS if key in colliding):
        found = next((network for network in _candidates(setting) if not any(map(network.overlaps, used))), None)
        if found is None:
            raise FailedPrecondition(
                f"the host's networks leave no private range for {setting}",
                reason="NoFreeRange",
                remedy=f"set {setting} to a network that no node uses",
            )
        used.append(found)
        chosen[setting] = str(found)
    return chosen


def _without_default_routes(taken: Iterable[IPv4Network]) -> list[IPv4Network]:
    return sorted({network for network in taken if network.prefixlen >= WIDEST_PREFIX})


def _candidates(setting: str) -> Iterator[IPv4Network]:
    """Yields the private networks that a setting could use: unpopular ones first, and among those the largest."""
    popular = [IPv4Network(text) for text in _POPULAR]
    for is_popular in (False, True):
        for prefix in _PREFIXES[setting]:
            for space in (network for network in map(IPv4Network, _PRIVATE) if network.prefixlen <= prefix):
                # From the top, because networks are usually numbered from the bottom.
                found = reversed(list(space.subnets(new_prefix=prefix)))
                yield from (subnet for subnet in found if any(map(subnet.overlaps, popular)) == is_popular)
