"""Describes a replica on the node's bridge. An agent passes these records to its stand-in."""

from dataclasses import dataclass
from ipaddress import IPv4Address
from pathlib import Path

from cloudless.core.spec import Egress


@dataclass(frozen=True, slots=True)
class NameServers:
    """Holds a replica's own upstream DNS servers, and the file of its network namespace."""

    addresses: tuple[str, ...]
    namespace: Path


@dataclass(frozen=True, slots=True)
class AttachedReplica:
    """Describes a replica of this node, and the name of its link on the bridge."""

    link: str
    address: IPv4Address
    namespace: str
    egress: Egress | None = None  # None: anywhere
    nameservers: NameServers | None = None  # None: the node's
    network: Path | None = None  # the file of its network namespace
