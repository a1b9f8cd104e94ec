"""Determines the devices that a gateway admits. The table is saved, for an agent that starts without a coordinator."""

import contextlib
from collections.abc import Mapping
from dataclasses import dataclass
from ipaddress import IPv4Network
from pathlib import Path
from typing import Final

import structlog
from google.protobuf.message import DecodeError

from cloudless.agent.state.journal import frame, unframe
from cloudless.api.v1.access_pb2 import AccessTable
from cloudless.core.overlay.subnets import holds
from cloudless.errors import Corrupt
from cloudless.host.files import write_private
from cloudless.resources.access.model import ALL_NAMESPACES, is_key

log = structlog.get_logger(__name__)
_VERSION: Final = 1


@dataclass(frozen=True, slots=True)
class Device:
    """Describes an admitted device. The last three fields are the parts of its apps, as in `AccessPeer`."""

    public_key: str
    namespaces: frozenset[str]
    services: frozenset[str] = frozenset()
    ingresses: frozenset[str] = frozenset()
    hosts: frozenset[str] = frozenset()

    def may_use(self, namespace: str) -> bool:
        return namespace in self.namespaces or ALL_NAMESPACES in self.namespaces

    def reaches(self, namespace: str, service: str) -> bool:
        return self.may_use(namespace) or f"{namespace}/{service}" in self.services


@dataclass(frozen=True, slots=True)
class Devices:
    """Holds the admitted devices and their network. `hosts` is as in `AccessTable`."""

    network: IPv4Network
    by_address: Mapping[str, Device]
    hosts: Mapping[str, str]

    @property
    def gateway(self) -> str:
        """Returns the address of the resolver and of private ingresses, which is the same on every gateway."""
        return str(self.network[1])


def admitted(table: AccessTable, *, now_ms: int) -> Devices:
    """Returns the valid devices that have not expired. Pure. Raises ValueError for an invalid network."""
    found = {
        peer.address: Device(
            peer.public_key, *map(frozenset, (peer.namespaces, peer.services, peer.ingresses, peer.hosts))
        )
        for peer in table.peers
        if is_key(peer.public_key) and holds([table.network], peer.address) and not 0 < peer.expires_at_ms <= now_ms
    }
    return Devices(IPv4Network(table.network), found, dict(table.hosts))


def save(table: AccessTable, path: Path, *, fabric: str) -> bool:
    """Saves the table and returns whether that worked. If not, the old copy is emptied, because it may have a revoked
    device. Blocks."""
    try:
        write_private(path, frame(table.SerializeToString(), fabric=fabric, version=_VERSION))
    except OSError as error:
        log.warning("access.table_not_kept", cause=error.strerror)
        with contextlib.suppress(OSError):
            path.write_bytes(b"")
        return False
    return True


def load(path: Path, *, fabric: str) -> AccessTable | None:
    """Reads the saved table; None if there is no intact copy. Blocks."""
    table = AccessTable()
    try:
        table.ParseFromString(unframe(path.read_bytes(), fabric=fabric, version=_VERSION))
        IPv4Network(table.network)
    except OSError, Corrupt, DecodeError, ValueError:
        return None
    return table
