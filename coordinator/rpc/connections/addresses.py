"""Parses listen addresses, and derives the addresses to advertise to clients."""

import ipaddress
import socket
from typing import Final

from cloudless.errors import FailedPrecondition, InvalidArgument

NO_ROUTE: Final = "127.0.0.1"


def split(address: str, setting: str) -> tuple[str, int]:
    """Splits `HOST:PORT` or `[V6]:PORT`; port 0 means any. Raises InvalidArgument (BadSetting) that names the
    setting."""
    host, separator, port = address.rpartition(":")
    if not separator or not host or not port.isascii() or not port.isdigit() or int(port) > 65535:
        raise InvalidArgument(
            f"{setting} {address!r} is not HOST:PORT", reason="BadSetting", remedy="for example 0.0.0.0:8443"
        )
    return host, int(port)


def joined(host: str, port: int) -> str:
    bare = host.removeprefix("[").removesuffix("]")
    return f"[{bare}]:{port}" if ":" in bare else f"{bare}:{port}"


def in_use(address: str, setting: str) -> FailedPrecondition:
    """Returns the PortInUse error for a listen address."""
    return FailedPrecondition(
        f"cannot listen on {address} ({setting}): the port is in use, or the address is not this host's",
        reason="PortInUse",
        remedy=f"stop the process that uses it, or set {setting} to another address",
    )


def check_free(address: str, setting: str) -> None:
    """Raises FailedPrecondition (PortInUse) if the address cannot be bound now, or InvalidArgument (BadSetting)."""
    host, port = split(address, setting)
    try:
        found = socket.getaddrinfo(host.strip("[]"), port, type=socket.SOCK_STREAM, flags=socket.AI_PASSIVE)
        family, kind, protocol, _, target = found[0]
        with socket.socket(family, kind, protocol) as probe:
            probe.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
            probe.bind(target)
            probe.listen(1)
    except OSError as error:
        raise in_use(address, setting) from error


def advertised(configured: tuple[str, ...], listening: str, *, own: str = "") -> list[str]:
    """Returns the addresses to advertise: the configured ones, or else the listener's own. A missing or zero port
    becomes the listener's port. A wildcard listener advertises `own`, by default this host's outbound address."""
    host, port = split(listening, "listen")
    if configured:
        result = []
        for address in configured:
            given_host, separator, given_port = address.rpartition(":")
            plain = not separator or not given_port.isdigit()
            result.append(joined(address, port) if plain else joined(given_host, int(given_port) or port))
        return result
    return [joined((own or own_host()) if is_wildcard(listening) else host, port)]


def is_wildcard(listening: str) -> bool:
    """Returns whether the host of `HOST:PORT` is an unspecified IP address, such as 0.0.0.0 or ::."""
    try:
        return ipaddress.ip_address(listening.rpartition(":")[0].strip("[]")).is_unspecified
    except ValueError:
        return False


def own_host() -> str:
    """Returns this host's outbound address; `NO_ROUTE` if it has none."""
    return source_towards("192.0.2.1") or source_towards("2001:db8::1") or NO_ROUTE


def source_towards(host: str) -> str:
    """Returns the source address of a packet to this IP address; "" without a route. Nothing is sent."""
    try:
        with socket.socket(socket.AF_INET6 if ":" in host else socket.AF_INET, socket.SOCK_DGRAM) as probe:
            probe.connect((host, 9))
            return str(probe.getsockname()[0])
    except OSError:
        return ""
