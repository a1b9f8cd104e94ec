"""Derives the IPv6 addresses of replicas and services from their IPv4 addresses.

The IPv4 address is embedded in the last 32 bits (RFC 6052, 2.2) of the fabric's unique local prefix (RFC 4193). Either
address determines the other, so nothing has to be allocated, replicated or announced.
"""

from __future__ import annotations

import hashlib
from ipaddress import IPv4Address, IPv4Network, IPv6Network
from typing import Final

PREFIX_BITS: Final = 96
IPV6_MTU_MIN: Final = 1280  # the minimum link MTU (RFC 8200, 5)


class Embedding:
    """Describes a fabric's IPv6 prefix. `network` contains all its embedded addresses."""

    def __init__(self, trust_domain: str) -> None:
        digits = hashlib.sha256(trust_domain.encode()).hexdigest()
        self._prefix = f"fd{digits[:2]}:{digits[2:6]}:{digits[6:10]}::"
        self.network = IPv6Network(f"{self._prefix}/{PREFIX_BITS}")
        self.prefix = self.network.network_address.packed[: PREFIX_BITS // 8]

    def of(self, address: IPv4Address | IPv4Network | str) -> str:
        """Returns the IPv6 address or network that corresponds to an IPv4 one."""
        host, _, length = str(address).partition("/")
        one, two, three, four = map(int, host.split("."))
        found = f"{self._prefix}{one << 8 | two:x}:{three << 8 | four:x}"
        return f"{found}/{PREFIX_BITS + int(length)}" if length else found

    def read(self, address: bytes) -> bytes:
        """Returns the IPv4 address (4 bytes) within an IPv6 address (16 bytes); empty if that is outside the fabric."""
        return address[len(self.prefix) :] if address.startswith(self.prefix) else b""
