"""Opens listening sockets, and names their addresses. It imports little, because each round of a volume needs it."""

import ipaddress
import socket
from collections.abc import Sequence
from typing import Final

from cloudless.core.overlay.subnets import endpoint

_IP_FREEBIND: Final = 15
_BACKLOG: Final = 1024
_ADDRESSES_MAX: Final = 8


def advertised(bound: tuple[str, int], configured: Sequence[str], own: Sequence[str]) -> tuple[str, ...]:
    """Returns a listener's advertised endpoints: `configured`, else its bound address, else the `own` addresses."""
    host, port = bound
    if configured:
        return tuple(endpoint(name, stated or port) for name, stated in map(split, configured))
    if not ipaddress.ip_address(host).is_unspecified:
        return (endpoint(host, port),)
    usable = [address for address in own if ":" in host or ":" not in address]
    return tuple(endpoint(address, port) for address in usable[:_ADDRESSES_MAX] or ["127.0.0.1"])


def split(address: str) -> tuple[str, int]:
    """Parses HOST:PORT, or HOST with port 0."""
    host, _, port = address.rpartition(":")
    if not port.isdigit() or not host or (":" in host and not host.endswith("]")):
        host, port = (address, "0") if host or not port.isdigit() else ("", port)
    return host.strip("[]"), int(port)


def open_listener(host: str, port: int, *, free_bind: bool = False) -> socket.socket:
    """Returns a listening TCP socket; an empty host or `::` means all addresses of both families."""
    if host in ("", "::"):
        host = "::" if socket.has_dualstack_ipv6() else "0.0.0.0"  # noqa: S104 (as configured)
    listener = socket.socket(socket.AF_INET6 if ":" in host else socket.AF_INET, socket.SOCK_STREAM)
    try:
        listener.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        if ":" in host:
            listener.setsockopt(socket.IPPROTO_IPV6, socket.IPV6_V6ONLY, 0)
        if free_bind:  # the bridge gets its address with the first replica
            listener.setsockopt(socket.IPPROTO_IP, _IP_FREEBIND, 1)
        listener.bind((host, port))
        listener.listen(_BACKLOG)
    except OSError:
        listener.close()
        raise
    return listener
