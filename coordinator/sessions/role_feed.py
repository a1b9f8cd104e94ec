"""Defines how sessions use the feeds of ingress nodes and gateways, which are in a higher layer."""

from collections.abc import Callable, Sequence
from dataclasses import dataclass
from typing import Protocol

from cloudless.api.v1 import access_pb2, ingress_table_pb2
from cloudless.coordinator.core.outcome import Change
from cloudless.core.model import Node


@dataclass(frozen=True, slots=True)
class RolePeer:
    """Describes a session whose agent accepts a role's tables."""

    node_id: str
    address: str
    running: bool  # the agent has a table from an earlier session
    is_other: Callable[[Node], bool]  # whether the node with this name is now a different device
    wake: Callable[[], None]  # makes the session call `due`


class RoleLink[Table_co, Report_contra](Protocol):
    def due(self) -> Sequence[Table_co]:
        """Returns the messages to send now. Call it only when the state is current."""

    def take(self, report: Report_contra) -> None: ...

    def close(self) -> None: ...


class RoleFeed[Table_co, Report_contra](Protocol):
    def attach(self, peer: RolePeer) -> RoleLink[Table_co, Report_contra]: ...

    def changed(self, changes: Sequence[Change] | None) -> None:
        """Tells the feed of committed changes. None means that anything may have changed."""


type IngressFeed = RoleFeed[ingress_table_pb2.IngressTable, ingress_table_pb2.IngressReport]
type AccessFeed = RoleFeed[access_pb2.AccessTable, access_pb2.AccessReport]
