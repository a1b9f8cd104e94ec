"""Describes IPv4 and IPv6 in nftables syntax.

Each table of the agent exists once per address family of the node, with the same rules. A fabric address in one family
is derived from its counterpart in the other (`core.overlay.embedded`).
"""

import functools
from collections.abc import Iterable
from dataclasses import dataclass
from ipaddress import IPv4Address, IPv4Network, ip_address
from pathlib import Path
from typing import Final

from cloudless.agent.network.kernel import netfilter, nft
from cloudless.core.overlay.embedded import Embedding

_SETTINGS: Final = Path("/proc/sys/net/ipv6/conf")


@dataclass(frozen=True, slots=True)
class Family:
    """Describes an address family. `name` is also the header's name in nft (`ip saddr`), `icmp_number` the protocol
    number of its ICMP, and `loopback` its loopback addresses."""

    name: str
    address_type: str
    icmp: str
    icmp_number: int
    loopback: str
    embedding: Embedding | None = None

    def address(self, address: IPv4Address | IPv4Network | str) -> str:
        """Converts a fabric address or network to this family."""
        return str(address) if self.embedding is None else self.embedding.of(address)

    def end(self, address: str, port: int) -> str:
        """Formats a fabric address with a port in this family."""
        return f"{address}:{port}" if self.embedding is None else f"[{self.embedding.of(address)}]:{port}"

    def element(self, text: str) -> str:
        """Converts a set element that starts with a fabric IPv4 address to this family."""
        address, dot, rest = text.partition(" . ")
        return f"{self.address(address)}{dot}{rest}"

    def known(self, text: str) -> str:
        """Returns the IPv4 form of a fabric address, and any other address unchanged."""
        carried = self.embedding.read(ip_address(text).packed) if self.embedding is not None else b""
        return str(ip_address(carried)) if carried else text

    def own(self, addresses: Iterable[str]) -> frozenset[str]:
        """Returns the addresses or networks that belong to this family."""
        return frozenset(address for address in addresses if (":" in address) == (self.embedding is not None))


IPV4: Final = Family("ip", "ipv4_addr", "icmp", 1, "127.0.0.0/8")


def families(embedding: Embedding | None) -> tuple[Family, ...]:
    """Returns the node's address families. `embedding` is None if it has no IPv6."""
    if embedding is None:
        return (IPV4,)
    return IPV4, Family("ip6", "ipv6_addr", "icmpv6", 58, "::1", embedding)


def remove_tables(*names: str) -> None:
    """Deletes the agent's tables with these names, in all families. Idempotent. Does not run nft if there are none, as
    a device that never ran a container may lack it."""
    try:
        found = sorted(table for table in netfilter.tables() if table.partition(" ")[2] in names)
    except OSError:  # the kernel has no nftables
        return
    if found:
        nft.run("".join(f"add table {table}\ndelete table {table}\n" for table in found))


@functools.cache
def why_no_ipv6() -> str:
    """Returns why replicas on this node have only IPv4, or "" if they have IPv6. Blocks for about 10 ms the first
    time."""
    try:
        # `default` applies to new links, `all` to existing ones.
        if any((_SETTINGS / name / "disable_ipv6").read_text().strip() != "0" for name in ("all", "default")):
            return "IPv6 is disabled on this device (net.ipv6.conf.default.disable_ipv6)"
    except OSError:
        return "the kernel has no IPv6"
    table = f"ip6 cloudless_{nft.probe_name()}"
    chain = f"add chain {table} c {{ type nat hook postrouting priority srcnat; }}\nadd rule {table} c masquerade\n"
    return nft.probe(f"add table {table}\n{chain}delete table {table}\n")
