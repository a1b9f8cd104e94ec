"""Computes the loopback addresses of replicas that run under proot, and the ports at which they really listen.

Such a replica shares the device's network. Its listeners are moved to an address of its own in `NETWORK`, so that no
other machine reaches them and replicas do not collide. Only root may bind a port below 1024, so those are moved too.
"""

from __future__ import annotations

import zlib
from collections.abc import Container
from typing import Final

NETWORK: Final = "127.77."  # a /16
PRIVILEGED_PORTS: Final = 1024
PORT_OFFSET: Final = 61_000  # above Linux's default range of ephemeral ports
_HOSTS: Final = 254


def address_for(replica_id: str, *, taken: Container[str]) -> str:
    """Returns a free loopback address, derived from the id so that agents on one machine rarely choose the same."""
    first = zlib.crc32(replica_id.encode())
    numbers = (divmod((first + step) % (256 * _HOSTS), _HOSTS) for step in range(256 * _HOSTS))
    addresses = (f"{NETWORK}{high}.{low + 1}" for high, low in numbers)
    return next(address for address in addresses if address not in taken)


def listening_port(address: str, port: int) -> int:
    """Returns the port to connect to on the replica's node, for the replica's own `port` at its `address`."""
    return port + PORT_OFFSET if 0 < port < PRIVILEGED_PORTS and address.startswith(NETWORK) else port
