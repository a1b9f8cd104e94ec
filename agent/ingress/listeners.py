"""Resolves the proxy's listening addresses and its public addresses."""

import errno
import socket
from dataclasses import dataclass
from ipaddress import ip_address

from cloudless.agent.rootless import host as host_network
from cloudless.agent.rootless import published_ports
from cloudless.agent.storage.sockets import split
from cloudless.core.overlay.subnets import endpoint
from cloudless.errors import FailedPrecondition


@dataclass(frozen=True, slots=True)
class Listener:
    """Describes a listening port. `hosts` are IP addresses. `advertised` has host:port entries, where an empty host
    stands for the node's public address."""

    hosts: tuple[str, ...]
    port: int
    advertised: tuple[str, ...]

    @property
    def public_port(self) -> int:
        return int(self.advertised[0].rpartition(":")[2])


def listener(address: str, advertise: tuple[str, ...], *, last_port: int) -> Listener:
    """Resolves the settings. Port 0 becomes `last_port`, or else a free one. Blocks. Raises FailedPrecondition."""
    host, port = split(address)
    try:
        if host in ("", "::"):  # separate sockets, so that an IPv4 client has an IPv4 address
            hosts = ("0.0.0.0", "::") if socket.has_dualstack_ipv6() else ("0.0.0.0",)  # noqa: S104 (as configured)
        else:
            hosts = (str(socket.getaddrinfo(host, None, type=socket.SOCK_STREAM)[0][4][0]),)
        port = port or last_port or _free_port(hosts[0])
        if host_network.is_rootless():
            if not ip_address(hosts[0]).is_unspecified:
                raise OSError(errno.EADDRNOTAVAIL, "a rootless node can listen only on every address")
            published_ports.publish("tcp", port)
    except OSError as error:
        remedy = "check ingress.listen and ingress.https_listen in the node's agent.yaml"
        raise FailedPrecondition(
            f"cannot listen on {address}: {error.strerror}", reason="ProxyFailed", remedy=remedy
        ) from None
    own = endpoint("" if ip_address(hosts[0]).is_unspecified else hosts[0], port)
    return Listener(
        hosts, port, tuple(endpoint(name, stated or port) for name, stated in map(split, advertise)) or (own,)
    )


def _free_port(host: str) -> int:
    """Returns a TCP port that is free on the host address now, without reserving it."""
    with socket.socket(socket.AF_INET6 if ":" in host else socket.AF_INET) as probe:
        probe.bind((host, 0))
        return int(probe.getsockname()[1])
