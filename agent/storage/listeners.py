"""Opens the listening sockets of the storage process. If a port is taken, for example by another agent, a free port is
used. It is saved, so that URLs stay valid across restarts."""

import contextlib
import errno
import json
import socket
from collections.abc import Sequence
from functools import partial
from pathlib import Path
from typing import Final

import structlog

from cloudless.agent.rootless import host as host_network
from cloudless.agent.storage.sockets import open_listener, split
from cloudless.errors import FailedPrecondition
from cloudless.host.files import write_private

log = structlog.get_logger(__name__)

PORTS_FILE: Final = "storage-ports.json"  # stores the port of each role, in the data directory
CHUNKS, HTTPS, PLAIN, LOOPBACK, BRIDGE = "chunks", "https", "plain", "loopback", "bridge"
TAKEN: Final = ".taken"  # key suffix in that file for a role's configured port that was unavailable


def remembered_ports(data_dir: Path) -> dict[str, int]:
    """Returns the saved valid ports by role, or nothing if their file is missing or malformed."""
    with contextlib.suppress(OSError, ValueError, TypeError, AttributeError):
        found = json.loads((data_dir / PORTS_FILE).read_bytes())
        return {role: port for role, port in found.items() if isinstance(port, int) and 0 < port < 65536}
    return {}


def listen(data_dir: Path, role: str, address: str) -> socket.socket:
    """Opens a role's listening socket, on another port if that is taken, and saves the port. Blocks. Raises
    FailedPrecondition."""
    host, port = split(address)
    ports = remembered_ports(data_dir)
    # Running replicas have the last port in their environment. Firewalls and clients know the configured port.
    preferred = (ports.get(role), port) if role in (LOOPBACK, BRIDGE) else (port, ports.get(role))
    try:
        opening = partial(_first_free, host, [*filter(None, preferred), 0], free_bind=role == BRIDGE)
        listener = opening() if role in (LOOPBACK, BRIDGE) else host_network.call(opening)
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


def _first_free(host: str, ports: Sequence[int], *, free_bind: bool) -> socket.socket:
    """Returns a socket that listens on the first of the ports that is not in use."""
    for port in ports[:-1]:
        try:
            return open_listener(host, port, free_bind=free_bind)
        except OSError as error:
            if error.errno != errno.EADDRINUSE:
                raise
    return open_listener(host, ports[-1], free_bind=free_bind)
