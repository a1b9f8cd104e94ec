"""The interface through which sessions use `network.ingress.feed`, which is in a higher layer."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from dataclasses import dataclass
from typing import Protocol

from cloudless.api.v1 import ingress_table_pb2
from cloudless.coordinator.core.outcome import Change
from cloudless.core.model import Node


@dataclass(frozen=True, slots=True)
class IngressPeer:
    """A session whose agent accepts route tables."""

    node_id: str
    address: str
    running: bool  # the agent has a table from an earlier session
    is_other: Callable[[Node], bool]  # whether the node with this name is now a different device
    wake: Callable[[], None]  # makes the session call `due`


class IngressLink(Protocol):
    def due(self) -> Sequence[ingress_table_pb2.IngressTable]:
        """The messages to send now. Call it only when the state is current."""

    def take(self, report: ingress_table_pb2.IngressReport) -> None: ...

    def close(self) -> None: ...


class IngressFeed(Protocol):
    def attach(self, peer: IngressPeer) -> IngressLink: ...

    def changed(self, changes: Sequence[Change] | None) -> None:
        """None: anything may have changed."""
