"""Defines the address plan: each node has a subnet for its replicas, and no two subnets overlap.

Subnets are allocated in blocks of 256 addresses. A larger subnet takes several blocks, and a smaller one takes a whole
block. A group is the 256 blocks of one /16.
"""

from __future__ import annotations

from collections.abc import Container, Iterable
from functools import lru_cache
from ipaddress import IPv4Address, IPv4Network, collapse_addresses, ip_address
from itertools import filterfalse
from typing import Final

BLOCK_PREFIX: Final = 24
WIDEST_PREFIX: Final = 16  # the largest subnet of one node
BLOCKS_MAX: Final = 1 << (BLOCK_PREFIX - WIDEST_PREFIX)  # the limit for one node, over all its subnets
_NARROWEST_PREFIX: Final = 29
_BITS: Final = 32 - BLOCK_PREFIX


@lru_cache(maxsize=16384)
def blocks(subnet: str) -> range:
    """Returns the numbers of the blocks that a node's subnet occupies; empty for an invalid subnet."""
    try:
        network = IPv4Network(subnet)
    except ValueError:
        return range(0)
    if not WIDEST_PREFIX <= network.prefixlen <= _NARROWEST_PREFIX:
        return range(0)
    first, last = int(network.network_address), int(network.broadcast_address)
    return range(first >> _BITS, (last >> _BITS) + 1)


def lies_in(subnet: str, networks: Iterable[str]) -> bool:
    """Returns whether a subnet is entirely inside one of the networks."""
    first, last = _first_and_last_address(subnet)
    return any(start <= first and last <= end for start, end in map(_first_and_last_address, networks))


def is_network(text: str) -> bool:
    """Returns whether the text is an IPv4 network in canonical CIDR form."""
    try:
        return "/" in text and str(IPv4Network(text)) == text
    except ValueError:
        return False


def overlaps(subnet: str, networks: Iterable[str]) -> bool:
    """Returns whether the IPv4 subnet shares an address with any of the networks."""
    first, last = _first_and_last_address(subnet)
    return any(start <= last and first <= end for start, end in map(_first_and_last_address, networks))


def holds(subnets: Iterable[str], address: str) -> bool:
    """Returns whether an IPv4 address is in one of the subnets."""
    try:
        number = int(IPv4Address(address))
    except ValueError:
        return False
    return any(first <= number <= last for first, last in map(_first_and_last_address, subnets))


@lru_cache(maxsize=16384)
def _first_and_last_address(subnet: str) -> tuple[int, int]:
    """Returns the subnet's network and broadcast addresses as integers."""
    network = IPv4Network(subnet)
    return int(network.network_address), int(network.broadcast_address)


def group_of(block: int) -> int:
    """Returns the number of the group of consecutive blocks that contains this block."""
    return block // BLOCKS_MAX


def is_full(group: int, taken: Container[int]) -> bool:
    return all(map(taken.__contains__, range(group * BLOCKS_MAX, (group + 1) * BLOCKS_MAX)))


def first_free(
    replicas: str, taken: Container[int], avoided: Iterable[str] = (), *, full_groups: Iterable[int] = ()
) -> str:
    """Returns the lowest free subnet of the fabric's network `replicas` that overlaps none of `avoided`; empty if there
    is none, or if `replicas` is invalid. The search skips `full_groups`, so that a join does not scan all nodes."""
    try:
        network = IPv4Network(replicas)
    except ValueError:
        return ""
    first, last = int(network.network_address) >> _BITS, int(network.broadcast_address) >> _BITS
    gaps = [(start >> _BITS, end >> _BITS) for start, end in map(_first_and_last_address, avoided)]
    gaps += ((group * BLOCKS_MAX, (group + 1) * BLOCKS_MAX - 1) for group in full_groups)
    for start, end in (*sorted(gaps), (last + 1, last + 1)):
        block = next(filterfalse(taken.__contains__, range(first, min(start, last + 1))), None)
        if block is not None:
            return str(IPv4Network((block << _BITS, BLOCK_PREFIX)))
        first = max(first, end + 1)
    return ""


def merged(subnets: Iterable[IPv4Network]) -> tuple[IPv4Network, ...]:
    """Returns the same addresses in as few networks as possible, in order."""
    return tuple(collapse_addresses(subnets))


def endpoint(address: str, port: int) -> str:
    """Formats `address:port`, with an IPv6 address in brackets."""
    return f"[{address}]:{port}" if ":" in address else f"{address}:{port}"


def parse_endpoint(text: str) -> tuple[str, int]:
    """Parses `address:port` into an IP address and a port. Raises ValueError for anything else."""
    host, _, port = text.rpartition(":")
    address = ip_address(host[1:-1] if host.startswith("[") and host.endswith("]") else host)
    if not (port.isascii() and port.isdigit() and len(port) <= 5 and 0 < int(port) <= 65535):
        raise ValueError(f"{text[:80]!r} has no port")
    return str(address), int(port)
