"""Sends the route table to the ingress nodes that have a session here, and records their reports.

Each coordinator builds the table from its own state, and only while such a node is connected to it.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Sequence
from typing import Final

import structlog

from cloudless.aio.clock import Clock
from cloudless.api.v1 import ingress_table_pb2 as pb
from cloudless.coordinator.access.secrets.encryption import Envelope
from cloudless.coordinator.core import versions
from cloudless.coordinator.core.outcome import Change
from cloudless.coordinator.core.state import State
from cloudless.coordinator.network.certificates import serving
from cloudless.coordinator.network.core.subnets import host_of_peer
from cloudless.coordinator.network.ingress import table
from cloudless.coordinator.network.ingress.reports import report_of
from cloudless.coordinator.network.ingress.state import SCHEMA, IngressNode
from cloudless.coordinator.network.ingress.users import Users
from cloudless.coordinator.network.ingress.wanted import is_ingress_node
from cloudless.coordinator.sessions.ingress_link import IngressPeer
from cloudless.coordinator.store.store import Store
from cloudless.errors import CloudlessError
from cloudless.resources.ingress.model import Ingress

log = structlog.get_logger(__name__)

GATHER_S: Final = 0.02  # so that the ingresses of one `apply` make few tables
RECORD_PAUSE_S: Final = 0.2  # between two entries of one node
RETRY_S: Final = 1.0
TOKENS_MAX: Final = 1024
_SOURCES: Final = frozenset({"ingress", "certificate", "secret", "policy"})


class Feed:
    """Implements `sessions.ingress_link.IngressFeed`. Event loop only."""

    def __init__(self, store: Store[State], clock: Clock, envelope: Callable[[], Envelope]) -> None:
        self.store = store
        self.links: dict[str, Link] = {}
        self.labelled: set[Link] = set()
        self._clock = clock
        self._envelope = envelope
        self._users: Users | None = None
        self._built: table.Built | None = None
        self._ingresses: object = None  # the records that it was built from
        self._parts: list[pb.IngressTable] = []
        self._stale = True
        self._index = 0  # of the state that it was last compared with
        self._pause_s = GATHER_S
        self._gathering: asyncio.TimerHandle | None = None
        self._deadline: asyncio.TimerHandle | None = None

    def attach(self, peer: IngressPeer) -> Link:
        link = self.links[peer.node_id] = Link(self, peer)
        return link

    def changed(self, changes: Sequence[Change] | None) -> None:
        for link in self.links.values() if changes is None else ():
            link.node_changed()
        for change in changes or ():
            if change.kind == "node" and (found := self.links.get(change.key)) is not None:
                found.node_changed()
        if changes is None or any(change.kind in _SOURCES for change in changes):
            if not self.labelled:
                self._built, self._parts, self._stale = None, [], True  # they hold keys
            elif self._gathering is None:
                self._gathering = asyncio.get_running_loop().call_later(self._pause_s, self._outdate)

    def _outdate(self) -> None:
        self._gathering, self._stale = None, True
        for link in self.labelled:
            link.peer.wake()

    @property
    def locked(self) -> bool:
        """Whether the last table lacks its certificates, because this coordinator has no master key."""
        return self._built is not None and self._built.locked

    def parts(self, *, current: bool) -> list[pb.IngressTable]:
        """The table, as the same list until it changes. `current`: it may not lag behind the state at all."""
        snapshot = self.store.snapshot
        if self._stale or (current and self._index != snapshot.index):
            began_ms = self._clock.monotonic_ms()
            envelope = self._envelope()
            self._users = self._users or Users(envelope)
            built = table.build(snapshot.state, envelope, self._users, now_ms=self._clock.now_ms())
            ingresses = snapshot.state.table(Ingress)
            # A status compares the revision with its ingress's, so a change of labels makes a new table too.
            if self._built is None or built.table != self._built.table or ingresses is not self._ingresses:
                self._parts = table.parts_of(built.table, snapshot.index)
            if self._deadline is not None:
                self._deadline.cancel()
            if built.stale_at_ms is not None:
                delay_s = max((built.stale_at_ms - self._clock.now_ms()) / 1000, GATHER_S)
                self._deadline = asyncio.get_running_loop().call_later(delay_s, self.changed, None)
            self._built, self._ingresses, self._index, self._stale = built, ingresses, snapshot.index, False
            # Building takes at most a quarter of the coordinator's time.
            self._pause_s = min(max(GATHER_S, 3 * (self._clock.monotonic_ms() - began_ms) / 1000), 2.0)
        return self._parts


class Link:
    """One session's share of the feed."""

    def __init__(self, feed: Feed, peer: IngressPeer) -> None:
        self.peer = peer
        self._feed = feed
        self._sent: list[pb.IngressTable] | None = None
        self._running = peer.running
        self._report: pb.IngressReport | None = None
        self._recording: asyncio.Task[None] | None = None

    def _is_labelled(self) -> bool:
        node = self._feed.store.snapshot.state.nodes.get(self.peer.node_id)
        return node is not None and is_ingress_node(node) and not self.peer.is_other(node)

    def node_changed(self) -> None:
        if self._is_labelled() != (self in self._feed.labelled):
            self.peer.wake()

    def due(self) -> Sequence[pb.IngressTable]:
        feed = self._feed
        if not self._is_labelled():
            feed.labelled.discard(self)
            running, self._running, self._sent = self._running, False, None
            return [pb.IngressTable(revision=feed.store.snapshot.index)] if running else ()
        feed.labelled.add(self)
        # The node may come from a coordinator that has shown it a later state than the last table here.
        parts = feed.parts(current=self._sent is None)
        if parts is self._sent or (feed.locked and self._running):  # older routes are better than no HTTPS
            return ()
        if self._sent is None:
            log.info("security.ingress_keys_given", node=self.peer.node_id)
        self._sent, self._running = parts, True
        return parts

    def take(self, report: pb.IngressReport) -> None:
        self._report = report
        if self._recording is None or self._recording.done():
            self._recording = asyncio.create_task(self._record(), name="ingress-report")

    def close(self) -> None:
        if self._recording is not None:
            self._recording.cancel()
        self._feed.labelled.discard(self)
        if self._feed.links.get(self.peer.node_id) is self:
            del self._feed.links[self.peer.node_id]

    async def _record(self) -> None:
        store, node_id = self._feed.store, self.peer.node_id
        while (report := self._report) is not None and self._is_labelled():
            state = store.snapshot.state
            command = report_of(node_id, report, seen_at=host_of_peer(self.peer.address))
            known = state.table(IngressNode).get(("", node_id))
            if versions.schema_of_all(state) < SCHEMA:  # during an upgrade
                await asyncio.sleep(RETRY_S)
                continue
            try:
                await serving.acknowledge(store, node_id, report.challenge_tokens[:TOKENS_MAX])
                enrolled_at_ms = state.nodes[node_id].enrolled_at_ms
                if known is None or (known.report, known.enrolled_at_ms) != (command.report, enrolled_at_ms):
                    await store.propose(command, actor=f"node/{node_id}")
            except CloudlessError as error:
                log.warning("ingress.report_not_recorded", node=node_id, reason=error.reason, cause=error.message)
                await asyncio.sleep(RETRY_S)
                continue
            if self._report is report:
                self._report = None
            await asyncio.sleep(RECORD_PAUSE_S)
