"""Converts client addresses to gRPC's name for a peer, and to the source that limits apply to."""

import ipaddress
from typing import Any, Final
from urllib.parse import quote, unquote

_IPV4_MAPPED: Final = "::ffff:"
_IPV6_SUBSCRIBER_BITS: Final = 64  # a subscriber gets at least a whole prefix of this length


def peer_name(address: Any) -> str:
    """Formats a socket address as gRPC does: `ipv4:192.0.2.7:40000`, `ipv6:%5B2001:db8::7%5D:40000`."""
    if not address:
        return ""
    host, port = address[0], address[1]
    if ":" not in host:
        return f"ipv4:{host}:{port}"
    if host.lower().startswith(_IPV4_MAPPED) and "." in host:
        return f"ipv4:{host[len(_IPV4_MAPPED) :]}:{port}"
    return f"ipv6:{quote(f'[{host}]', safe=':')}:{port}"


def source_of(peer: str) -> str:
    """Returns the address in a gRPC peer name without the port, or for IPv6 the subscriber's network."""
    host = unquote(peer.partition(":")[2].rpartition(":")[0]).strip("[]").partition("%")[0]
    try:
        address = ipaddress.ip_address(host)
    except ValueError:
        return host
    if isinstance(address, ipaddress.IPv4Address):
        return str(address)
    if address.ipv4_mapped is not None:
        return str(address.ipv4_mapped)
    return str(ipaddress.ip_network((address, _IPV6_SUBSCRIBER_BITS), strict=False))
