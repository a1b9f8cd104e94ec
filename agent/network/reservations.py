"""Reserves a port of this host with a socket that is bound and never listens.

Port 53 is shared. Local name servers bind it on single addresses: the agent's resolver on the bridge, systemd-resolved
on 127.0.0.53, libvirt's and LXD's on their bridges. They keep those addresses, and must be able to bind them again
after a restart. So that port is reserved on the loopback address alone, and forwarding skips their addresses.
"""

import errno
import socket
from collections.abc import Collection, Iterator
from typing import Final

from cloudless.agent.network.kernel.families import Family
from cloudless.agent.network.kernel.netlink import Netlink
from cloudless.agent.rootless import published_ports
from cloudless.aio.datagrams import has_ipv6
from cloudless.core.service import WILDCARDS

DNS_PORT: Final = 53
_IP_FREEBIND: Final = 15
_SOCKETS: Final = {"tcp": socket.SOCK_STREAM, "udp": socket.SOCK_DGRAM}


def reserve(protocol: str, port: int, address: str = "") -> socket.socket:
    """Holds a port (tcp or udp) on every address, or on one address, which may not exist yet. Raises OSError."""
    held = _reserve(protocol, port, address)
    if not address or address == "0.0.0.0":  # noqa: S104 (a rootless node has none of the device's addresses)
        try:
            published_ports.publish(protocol, port)
        except OSError:
            held.close()
            raise
    return held


def release(held: socket.socket) -> None:
    """Gives a port up. Closing the socket instead leaves it forwarded, for the next agent."""
    published_ports.withdraw("tcp" if held.type == socket.SOCK_STREAM else "udp", held.getsockname()[1])
    held.close()


def _reserve(protocol: str, port: int, address: str) -> socket.socket:
    """Returns a socket that reserves the port; for wildcard DNS, it binds only the loopback."""
    if port != DNS_PORT or (address and address not in WILDCARDS):
        return _bind(protocol, port, address)
    for own in _addresses(bridges=False):
        if not address or (":" in address) == (":" in own):
            _bind(protocol, port, own).close()
    return _bind(protocol, port, "::1" if ":" in address else "127.0.0.1")


def name_servers() -> frozenset[str]:
    """Returns the addresses of this host's bridges on which a program has bound port 53. Raises OSError."""
    found = set()
    for address in _addresses(bridges=True):
        try:
            _bind("udp", DNS_PORT, address).close()
        except OSError:
            found.add(address)
    return frozenset(found)


def sparing(family: Family, addresses: Collection[str]) -> list[str]:
    """Returns the nft rules that leave port 53 to the name servers on loopback and at these addresses. Pure."""
    spared = sorted(family.own(addresses)) + ([] if family.embedding else ["127.0.0.2-127.255.255.255"])
    rule = f"    meta l4proto {{ tcp, udp }} th dport {DNS_PORT} {family.name} daddr {{ {', '.join(spared)} }} return"
    return [rule] if spared else []


def _addresses(*, bridges: bool) -> Iterator[str]:
    """Yields the host's addresses on bridges, or on other links, except loopback and link-local."""
    with Netlink() as kernel:
        for link in kernel.links():
            if not link.master and (link.kind == "bridge") == bridges:
                for version in (4, 6) if has_ipv6() else (4,):
                    found = (interface.ip for interface in kernel.addresses(link.index, version=version))
                    yield from (str(ip) for ip in found if not (ip.is_loopback or ip.is_link_local))


def _bind(protocol: str, port: int, address: str) -> socket.socket:
    """Returns a socket bound to the port, on all addresses of both families if `address` is empty."""
    bound = address or ("::" if has_ipv6() else "0.0.0.0")  # noqa: S104
    family = socket.AF_INET6 if ":" in bound else socket.AF_INET
    held = socket.socket(family, _SOCKETS[protocol] | socket.SOCK_CLOEXEC)
    try:
        if family == socket.AF_INET6:
            held.setsockopt(socket.IPPROTO_IPV6, socket.IPV6_V6ONLY, int(bool(address)))
        if address:
            held.setsockopt(socket.IPPROTO_IP, _IP_FREEBIND, 1)
        try:
            held.bind((bound, port))
        except OSError as error:
            if protocol != "tcp" or error.errno != errno.EADDRINUSE:
                raise
            # The closed connections of a server that has exited would keep its port for a minute.
            held.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
            held.bind((bound, port))
            held.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 0)
    except OSError:
        held.close()
        raise
    return held
