"""Defines how sessions use the feeds of ingress nodes and gateways, which are in a higher layer."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from dataclasses import dataclass
from typing import Protocol, TypeAlias, TypeVar

from cloudless.api.v1 import access_pb2, ingress_table_pb2
from cloudless.coordinator.core.outcome import Change
from cloudless.core.model import Node

Table_co = TypeVar("Table_co", covariant=True)
Report_contra = TypeVar("Report_contra", contravariant=True)


@dataclass(frozen=True, slots=True)
class RolePeer:
    """Describes a session whose agent accepts a role's tables."""

    node_id: str
    address: str
    running: bool  # the agent has a table from an earlier session
    is_other: Callable[[Node], bool]  # whether the node with this name is now a different device
    wake: Callable[[], None]  # makes the session call `due`


class RoleLink(Protocol[Table_co, Report_contra]):
    def due(self) -> Sequence[Table_co]:
        """Returns the messages to send now. Call it only when the state is current."""

    def take(self, report: Report_contra) -> None: ...

    def close(self) -> None: ...


class RoleFeed(Protocol[Table_co, Report_contra]):
    def attach(self, peer: RolePeer) -> RoleLink[Table_co, Report_contra]: ...

    def changed(self, changes: Sequence[Change] | None) -> None:
        """Tells the feed of committed changes. None means that anything may have changed."""


IngressFeed: TypeAlias = RoleFeed[ingress_table_pb2.IngressTable, ingress_table_pb2.IngressReport]
AccessFeed: TypeAlias = RoleFeed[access_pb2.AccessTable, access_pb2.AccessReport]
