"""The golden log of host grants."""

from __future__ import annotations

from collections.abc import Iterator

from cloudless.coordinator.access.host_grants.state import DeleteHostGrant, PutHostGrant
from cloudless.coordinator.core.commands import Command
from cloudless.core.model import NodeGrant
from cloudless.core.spec import Metadata
from cloudless.resources.hostgrant.model import HostGrantSpec


def commands() -> Iterator[tuple[str, Command]]:
    """The actor and command of each entry, from index 1. Append only."""
    admin, media = "user/admin", Metadata("media", "home")
    every = NodeGrant("nas", ("/srv:ro",), ("/dev/dri",), ("network",), ("NET_ADMIN",), ("net.ipv4.tcp_ecn",), True)
    yield admin, PutHostGrant(media, HostGrantSpec((every,)), 0)
    yield admin, PutHostGrant(media, HostGrantSpec((every,)), 0)  # rejected: it exists
    yield admin, PutHostGrant(media, HostGrantSpec((NodeGrant("pi", devices=("/dev/ttyUSB*",)),)))
    yield admin, DeleteHostGrant("home", "media")
    yield admin, DeleteHostGrant("home", "media")  # rejected: it is gone
