"""Maps addresses to their owners, to route a packet and to check its source address."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from dataclasses import dataclass
from typing import Final

from cloudless.core.overlay.subnets import blocks, lies_in

_BLOCK_BITS: Final = 8
RELAYS_MAX: Final = 4  # a node uses the first relay nodes, by id


@dataclass(frozen=True, slots=True)
class Peer:
    """Describes an overlay node, as described by the coordinators. `key_sha256` (hex) is the hash of its certificate's
    key. `endpoints` are UDP addresses and ports in the order to try; `nat_addresses` are the addresses that belong to a
    NAT. `relays`: it relays datagrams between other nodes."""

    node_id: str
    key_sha256: str = ""
    subnets: tuple[str, ...] = ()
    endpoints: tuple[tuple[str, int], ...] = ()
    nat_addresses: tuple[str, ...] = ()
    relays: bool = False


def owners(peers: Iterable[Peer]) -> Mapping[int, str]:
    """Returns the id of the node that owns each block of addresses (`subnets.blocks`)."""
    return {block: peer.node_id for peer in peers for subnet in peer.subnets for block in blocks(subnet)}


def beside(peers: Iterable[Peer], network: str) -> dict[str, list[str]]:
    """Returns the subnets outside the fabric's replica network `network`, by node."""
    known = [network] if network else []
    found = {peer.node_id: [subnet for subnet in peer.subnets if not lies_in(subnet, known)] for peer in peers}
    return {node_id: subnets for node_id, subnets in found.items() if subnets}


def owner(known: Mapping[int, str], address: bytes) -> str:
    """Returns the id of the node that owns this IPv4 address (4 bytes); empty if none does."""
    return known.get(int.from_bytes(address, "big") >> _BLOCK_BITS, "")


def block_of(address: bytes) -> int:
    """Returns the number of the block that holds this IPv4 address (4 bytes)."""
    return int.from_bytes(address, "big") >> _BLOCK_BITS
