"""Opens and reads the mesh's UDP port. A node without the overlay takes a coordinator's calls there too."""

import errno
import socket as sockets
from collections.abc import Callable
from typing import Final

import structlog

from cloudless.agent.rootless import host as host_network
from cloudless.aio.datagrams import UdpSocket, bound
from cloudless.core.overlay.paths import Endpoint

log = structlog.get_logger(__name__)

_BATCH: Final = 64


def bind(listen: str) -> UdpSocket:
    """Binds the configured port, or a free one if that is in use. Peers are told the actual port. Raises OSError."""
    return UdpSocket(opened=open_socket(listen))


def open_socket(listen: str) -> sockets.socket:
    """Binds a UDP socket in the host's network, on a free port if the given one is in use."""
    host, _, port = listen.rpartition(":")
    host = host.strip("[]")
    try:
        return host_network.call(lambda: bound(host, int(port)))
    except OSError as error:
        if error.errno != errno.EADDRINUSE:
            raise
    socket = host_network.call(lambda: bound(host, 0))
    log.warning("mesh.port_in_use", port=int(port), used=socket.getsockname()[1])
    return socket


def read_into(socket: UdpSocket, take: Callable[[bytes, Endpoint], None]) -> None:
    """Receives one batch of datagrams, and passes each to `take` with its source."""
    for datagram, source in socket.receive(_BATCH):
        take(datagram, source)
