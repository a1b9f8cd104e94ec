"""Opens the listening sockets of the storage process. If a port is taken, for example by another agent, a free port is
used. It is saved, so that URLs stay valid across restarts."""

from __future__ import annotations

import contextlib
import errno
import ipaddress
import json
import socket
from collections.abc import Sequence
from pathlib import Path
from typing import Final

import structlog

from cloudless.core.overlay.subnets import endpoint
from cloudless.errors import FailedPrecondition
from cloudless.host.files import write_private

log = structlog.get_logger(__name__)

PORTS_FILE: Final = "storage-ports.json"  # stores the port of each role, in the data directory
CHUNKS, HTTPS, PLAIN, LOOPBACK, BRIDGE = "chunks", "https", "plain", "loopback", "bridge"
TAKEN: Final = ".taken"  # key suffix in that file for a role's configured port that was unavailable
_IP_FREEBIND: Final = 15
_BACKLOG: Final = 1024
_ADDRESSES_MAX: Final = 8


def remembered_ports(data_dir: Path) -> dict[str, int]:
    with contextlib.suppress(OSError, ValueError, TypeError, AttributeError):
        found = json.loads((data_dir / PORTS_FILE).read_bytes())
        return {role: port for role, port in found.items() if isinstance(port, int) and 0 < port < 65536}
    return {}


def listen(data_dir: Path, role: str, address: str) -> socket.socket:
    """Blocks. Raises FailedPrecondition."""
    host, port = split(address)
    ports = remembered_ports(data_dir)
    # Running replicas have the last port in their environment. Firewalls and clients know the configured port.
    preferred = (ports.get(role), port) if role in (LOOPBACK, BRIDGE) else (port, ports.get(role))
    try:
        listener = _first_free(host, [*filter(None, preferred), 0], free_bind=role == BRIDGE)
    except OSError as error:
        raise FailedPrecondition(
            f"cannot listen on {address}: {error.strerror}", reason="CannotListen", remedy="check the storage settings"
        ) from None
    bound = listener.getsockname()[1]
    now = {**{key: kept for key, kept in ports.items() if key != role + TAKEN}, role: bound}
    if port not in (0, bound):
        now[role + TAKEN] = port
        log.warning("storage.port_taken", listener=role, configured=port, port=bound)
    if now != ports:
        with contextlib.suppress(OSError):  # a full disk must not keep objects from being read or deleted
            write_private(data_dir / PORTS_FILE, json.dumps(now).encode())
    return listener


def advertised(bound: tuple[str, int], configured: Sequence[str], own: Sequence[str]) -> tuple[str, ...]:
    """A listener's advertised host:port: `configured`, else its bound address, else the device's `own` addresses."""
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


def _first_free(host: str, ports: Sequence[int], *, free_bind: bool) -> socket.socket:
    for port in ports[:-1]:
        try:
            return open_listener(host, port, free_bind=free_bind)
        except OSError as error:
            if error.errno != errno.EADDRINUSE:
                raise
    return open_listener(host, ports[-1], free_bind=free_bind)


def open_listener(host: str, port: int, *, free_bind: bool = False) -> socket.socket:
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
