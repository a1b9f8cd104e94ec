"""Allocates replica addresses. Pure: a function of the subnet, the replica id and the addresses in use.

The search starts at an offset derived from the replica id. A recreated replica therefore usually gets its old address,
and a freed address is not immediately reused for the next replica.
"""

import hashlib
from collections.abc import Callable, Mapping
from collections.abc import Container as Collection
from ipaddress import IPv4Address, IPv4Interface, IPv4Network
from typing import Final

from cloudless.errors import InvalidArgument, ResourceExhausted, Unavailable

type ServerFor = Callable[[IPv4Address], str]  # the DNS server for a replica's address; empty: none

_RESERVED = 2  # the network itself and the gateway
_PREFIX_MIN, _PREFIX_MAX = 8, 29
_LINK_NAME_MAX = 15
# The link group of all agents' links on a machine: bridges and overlay devices.
LINK_GROUP: Final = 0xC10D


def parse_subnet(text: str) -> IPv4Network:
    """Parses the subnet of a node's bridge. Raises InvalidArgument(reason="BadSetting")."""
    try:
        network = IPv4Network(text)
    except ValueError as error:
        raise InvalidArgument(f"runtime.subnet: {error}", reason="BadSetting") from None
    if not _PREFIX_MIN <= network.prefixlen <= _PREFIX_MAX:
        raise InvalidArgument(
            f"runtime.subnet: {text} must be between /{_PREFIX_MIN} and /{_PREFIX_MAX}", reason="BadSetting"
        )
    return network


def mesh_link(bridge: str) -> str:
    """Returns the name of the overlay device, derived from the name of the agent's bridge."""
    name = f"{bridge}-m"
    return name if len(name) <= _LINK_NAME_MAX else "cm" + hashlib.sha256(bridge.encode()).hexdigest()[:12]


def access_link(bridge: str) -> str:
    """Returns the name of a gateway's WireGuard link."""
    name = f"{bridge}-w"
    return name if len(name) <= _LINK_NAME_MAX else "cw" + hashlib.sha256(bridge.encode()).hexdigest()[:12]


def hardware_address(bridge: str) -> bytes:
    """Returns a fixed MAC address for the bridge. Otherwise it would change as replicas are added and removed."""
    return b"\x02" + hashlib.sha256(bridge.encode()).digest()[:5]


def gateway(network: IPv4Network) -> IPv4Interface:
    """Returns the bridge's own address: the first of the subnet."""
    return IPv4Interface((network.network_address + 1, network.prefixlen))


def capacity(network: IPv4Network) -> int:
    """Returns how many replica addresses the subnet has, without reserved and broadcast addresses."""
    return network.num_addresses - _RESERVED - 1


def choose(network: IPv4Network, replica_id: str, *, taken: Collection[IPv4Address]) -> IPv4Address:
    """Returns a free address for a replica. Raises ResourceExhausted(reason="NoAddress")."""
    size = capacity(network)
    start = int.from_bytes(hashlib.sha256(replica_id.encode()).digest()[:8], "big") % size
    for step in range(size):
        address = network.network_address + _RESERVED + (start + step) % size
        if address not in taken:
            return address
    raise ResourceExhausted(
        f"all {size} addresses of {network} are in use", reason="NoAddress", remedy="give the node a larger subnet"
    )


class AddressAllocator:
    """Tracks the addresses in use, in memory only: `restore` rebuilds it from the running replicas. New addresses come
    from `network`; existing addresses survive a change of `network`."""

    def __init__(self, network: IPv4Network | None) -> None:
        self.network = network  # None: this node has no subnet yet
        self._by_replica: dict[str, IPv4Address] = {}

    def restore(self, known: Mapping[str, IPv4Address]) -> None:
        """Replaces all entries with the addresses now in use."""
        self._by_replica = dict(known)

    def allocate(self, replica_id: str) -> IPv4Address:
        """Returns the replica's address, allocated on the first call. Raises ResourceExhausted or Unavailable
        (`NoSubnet`)."""
        if replica_id not in self._by_replica:
            if self.network is None:
                raise Unavailable("this node has no subnet for its replicas yet", reason="NoSubnet")
            taken = frozenset(self._by_replica.values())
            self._by_replica[replica_id] = choose(self.network, replica_id, taken=taken)
        return self._by_replica[replica_id]

    def of(self, replica_id: str) -> IPv4Address | None:
        return self._by_replica.get(replica_id)

    def release(self, replica_id: str) -> None:
        self._by_replica.pop(replica_id, None)

    def in_use(self) -> frozenset[IPv4Address]:
        return frozenset(self._by_replica.values())

    def __len__(self) -> int:
        return len(self._by_replica)
