"""Sends the table to the gateways that have a session here, and records their reports."""

import asyncio
from collections.abc import Sequence
from typing import Final

import structlog

from cloudless.api.v1 import access_pb2 as pb
from cloudless.coordinator.core.outcome import Change
from cloudless.coordinator.core.state import State
from cloudless.coordinator.network.core.subnets import host_of_peer
from cloudless.coordinator.network.devices import gateways, table
from cloudless.coordinator.network.public_hosts import public_host
from cloudless.coordinator.sessions.role_feed import RolePeer
from cloudless.coordinator.store.store import Store
from cloudless.core.model import Node
from cloudless.errors import CloudlessError

log = structlog.get_logger(__name__)

_GATHER_S: Final = 0.1  # batches the ingresses of one `apply` into few tables
_RECORD_PAUSE_S: Final = 1.0  # between two entries of one node
_SOURCES: Final = frozenset({"accessdevice", "account", "apitoken", "ingress", "proxyconfig", "service", "user"})


class GatewayFeed:
    """Implements `sessions.role_feed.AccessFeed`. Event loop only."""

    def __init__(self, store: Store[State], network: str) -> None:
        self.store, self.network = store, network
        self.links: dict[str, Link] = {}
        self.serving: set[Link] = set()
        self._gathering: asyncio.TimerHandle | None = None

    def attach(self, peer: RolePeer) -> Link:
        """Creates, registers and returns the link for a node's session."""
        link = self.links[peer.node_id] = Link(self, peer)
        return link

    def changed(self, changes: Sequence[Change] | None) -> None:
        """Marks the sessions whose table these changes may affect as stale. None means that anything may have
        changed."""
        for node_id in self.links if changes is None else (change.key for change in changes if change.kind == "node"):
            if (link := self.links.get(node_id)) is not None and (link.gateway() is None) == (link in self.serving):
                link.outdate()
        if (
            self.serving
            and self._gathering is None
            and (changes is None or any(change.kind in _SOURCES for change in changes))
        ):
            self._gathering = asyncio.get_running_loop().call_later(_GATHER_S, self._outdate_serving)

    def _outdate_serving(self) -> None:
        """Marks the table of every serving gateway as outdated."""
        self._gathering = None
        for link in self.serving:
            link.outdate()


class Link:
    """Holds the feed's state for one session."""

    def __init__(self, feed: GatewayFeed, peer: RolePeer) -> None:
        self._feed, self._peer = feed, peer
        self._sent = None if peer.running else pb.AccessTable()  # None: the node's table is unknown
        self._stale = True
        self._report: pb.AccessReport | None = None
        self._recording: asyncio.Task[None] | None = None

    def gateway(self) -> Node | None:
        """Returns the session's node if it is a gateway, and None otherwise."""
        node = self._feed.store.snapshot.state.nodes.get(self._peer.node_id)
        return node if node is not None and gateways.is_gateway(node) and not self._peer.is_other(node) else None

    def outdate(self) -> None:
        """Marks the link's table as stale, and wakes its session."""
        self._stale = True
        self._peer.wake()

    def due(self) -> Sequence[pb.AccessTable]:
        """Returns the table to send, or nothing if it has not changed. It counts as sent afterwards."""
        if not self._stale:
            return ()
        feed, before, self._stale = self._feed, self._sent, False
        if self.gateway() is None:
            feed.serving.discard(self)
            self._sent = pb.AccessTable()
        else:
            feed.serving.add(self)
            self._sent = table.build(feed.store.snapshot.state, feed.network)
        return () if self._sent == before else (self._sent,)

    def take(self, report: pb.AccessReport) -> None:
        """Accepts a gateway's report, and records the newest one in the background."""
        self._report = report
        if self._recording is None or self._recording.done():
            self._recording = asyncio.create_task(self._record(), name="access-report")

    def close(self) -> None:
        """Cancels the recording of the gateway's report, and removes this link from the feed."""
        if self._recording is not None:
            self._recording.cancel()
        self._feed.serving.discard(self)
        if self._feed.links.get(self._peer.node_id) is self:
            del self._feed.links[self._peer.node_id]

    async def _record(self) -> None:
        """Proposes the gateway's latest report to the log, with pauses, until none is pending."""
        while (report := self._report) is not None and (node := self.gateway()) is not None:
            if await self._propose(node, report) and self._report is report:
                self._report = None
            await asyncio.sleep(_RECORD_PAUSE_S)

    async def _propose(self, node: Node, report: pb.AccessReport) -> bool:
        """Proposes the report if it is worth a log entry. Returns False if that must be retried."""
        state = self._feed.store.snapshot.state
        command = gateways.command_for(
            state, node, report, seen_at=public_host(state, host_of_peer(self._peer.address))
        )
        try:
            if command is not None:
                await self._feed.store.propose(command, actor=f"node/{node.id}")
        except CloudlessError as error:
            log.warning("access.report_not_recorded", node=node.id, reason=error.reason, cause=error.message)
            return False
        return True
