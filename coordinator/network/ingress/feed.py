"""Sends the route table to the ingress nodes that have a session here, and records their reports.

Each coordinator builds the table from its own state, and only while such a node is connected to it. A large
table is built in the work pool.
"""

import asyncio
import operator
from collections.abc import Callable, Sequence
from functools import partial
from typing import Final

import structlog

from cloudless.aio import work_pool
from cloudless.aio.clock import Clock
from cloudless.api.v1 import ingress_table_pb2 as pb
from cloudless.coordinator.access.secrets.encryption import Envelope
from cloudless.coordinator.core.outcome import Change
from cloudless.coordinator.core.state import State
from cloudless.coordinator.network.certificates import serving
from cloudless.coordinator.network.core.served import is_ingress_node
from cloudless.coordinator.network.core.subnets import host_of_peer
from cloudless.coordinator.network.ingress import table
from cloudless.coordinator.network.ingress.listeners import Listeners, OpenChannel
from cloudless.coordinator.network.ingress.reports import report_of
from cloudless.coordinator.network.ingress.state import IngressNode
from cloudless.coordinator.network.ingress.users import Users
from cloudless.coordinator.network.public_hosts import public_host
from cloudless.coordinator.sessions.role_feed import RolePeer
from cloudless.coordinator.store.snapshotter import Snapshot
from cloudless.coordinator.store.store import Store
from cloudless.core.allowance import Allowance, Exceeded
from cloudless.errors import CloudlessError
from cloudless.resources.ingress.model import Ingress
from cloudless.resources.proxyconfig.model import ProxyConfig

log = structlog.get_logger(__name__)

GATHER_S: Final = 0.02  # batches the ingresses of one `apply` into few tables
RECORD_PAUSE_S: Final = 0.2  # between two entries of one node
RETRY_S: Final = 1.0
TOKENS_MAX: Final = 1024
_SHARE: Final = "system/ingress"
_SOURCES: Final = frozenset({"ingress", "certificate", "secret", "policy", "proxyconfig"})

_Result = tuple[table.RouteTable, list[pb.IngressTable] | None]


class Feed:
    """Implements `sessions.role_feed.IngressFeed`. Event loop only."""

    def __init__(
        self,
        store: Store[State],
        clock: Clock,
        envelope: Callable[[], Envelope],
        open_channel: OpenChannel | None = None,
    ) -> None:
        self.store, self.open_channel = store, open_channel
        self.links: dict[str, Link] = {}
        self.labelled: set[Link] = set()
        self._clock = clock
        self._envelope = envelope
        self._users: Users | None = None
        self._built: table.RouteTable | None = None
        self._records: tuple[object, object] = None, None  # those that it was built from
        self._parts: list[pb.IngressTable] = []
        self._stale = True
        self._index = 0  # of the state that it was last compared with
        self._building: asyncio.Task[None] | None = None
        self._pause_s = GATHER_S
        self._gathering: asyncio.TimerHandle | None = None
        self._deadline: asyncio.TimerHandle | None = None

    def attach(self, peer: RolePeer) -> Link:
        """Creates, registers and returns the link for a node's session."""
        link = self.links[peer.node_id] = Link(self, peer)
        return link

    def changed(self, changes: Sequence[Change] | None) -> None:
        """Wakes the links of changed nodes, and schedules a rebuild if the table may differ. None means that anything
        may have changed."""
        for link in self.links.values() if changes is None else ():
            link.node_changed()
        for change in changes or ():
            if change.kind == "node" and (found := self.links.get(change.key)) is not None:
                found.node_changed()
        if changes is None or any(change.kind in _SOURCES for change in changes):
            if not self.labelled:
                self._built, self._parts, self._stale = None, [], True  # they hold private keys
                if self._building is not None:
                    self._building.cancel()
                    self._building = None
            elif self._gathering is None:
                self._gathering = asyncio.get_running_loop().call_later(self._pause_s, self._outdate)

    def _outdate(self) -> None:
        """Marks the route table as stale, and wakes the sessions of the ingress nodes."""
        self._gathering, self._stale = None, True
        self._wake()

    def _wake(self) -> None:
        """Wakes the session of every node that is labeled as an ingress node."""
        for link in self.labelled:
            link.peer.wake()

    @property
    def locked(self) -> bool:
        """Returns whether the last table lacks its certificates, because this coordinator has no master key."""
        return self._built is not None and self._built.locked

    def parts(self, *, index_min: int) -> list[pb.IngressTable] | None:
        """Returns the table; the list is the same object until it changes. Returns None while a table at `index_min` or
        later is still being built; the links are woken when it is ready."""
        if self._building is None and (self._stale or self._index < index_min):
            snapshot, envelope = self.store.snapshot, self._envelope()
            self._users = self._users or Users(envelope)
            # A status compares the revision with its ingress's, so a change of labels makes a new table too.
            is_same = all(map(operator.is_, _records(snapshot.state), self._records))
            before = self._built if is_same else None
            build = partial(_build, snapshot, envelope, self._users, before, self._clock.now_ms())
            began_ms = self._clock.monotonic_ms()
            try:
                result = Allowance().call(build)
            except Exceeded:
                self._stale = False
                self._building = asyncio.create_task(self._build_in_pool(snapshot, build), name="ingress-table")
            else:
                self._stale = False
                self._keep(snapshot, *result, began_ms=began_ms)
        return self._parts if self._built is not None and self._index >= index_min else None

    async def _build_in_pool(self, snapshot: Snapshot[State], build: Callable[[], _Result]) -> None:
        """Builds and keeps the table in the work pool, or marks it stale on an error, and wakes the nodes."""
        began_ms = self._clock.monotonic_ms()
        try:
            self._keep(snapshot, *await work_pool.run(_SHARE, build), began_ms=began_ms)
        except Exception as error:  # no session would report this error; retry, or the nodes would keep a stale table
            log.error("ingress.table_failed", exc_info=error)
            await asyncio.sleep(RETRY_S)
            self._stale = True
        self._building = None
        self._wake()

    def _keep(
        self,
        snapshot: Snapshot[State],
        built: table.RouteTable,
        parts: list[pb.IngressTable] | None,
        *,
        began_ms: float,
    ) -> None:
        """Stores a newly built table, and schedules the next build."""
        if self._deadline is not None:
            self._deadline.cancel()
        if built.stale_at_ms is not None:
            delay_s = max((built.stale_at_ms - self._clock.now_ms()) / 1000, GATHER_S)
            self._deadline = asyncio.get_running_loop().call_later(delay_s, self.changed, None)
        self._built, self._parts = built, parts or self._parts
        self._records, self._index = _records(snapshot.state), snapshot.index
        self._pause_s = min(max(GATHER_S, 3 * (self._clock.monotonic_ms() - began_ms) / 1000), 2.0)
        # Building takes at most a quarter of the coordinator's time, also if a change came meanwhile.
        if self._stale:
            self._stale = False
            self.changed(None)


def _records(state: State) -> tuple[object, object]:
    """Returns the tables of ingresses and proxy configs."""
    return state.table(Ingress), state.table(ProxyConfig)


def _build(
    snapshot: Snapshot[State], envelope: Envelope, users: Users, before: table.RouteTable | None, now_ms: int
) -> _Result:
    """Builds the route table and its parts. The parts are None if the table equals that of `before`."""
    built = table.build(snapshot.state, envelope, users, now_ms=now_ms)
    same = before is not None and built.table == before.table
    return built, None if same else table.parts_of(built.table, snapshot.index)


class Link:
    """Holds the feed's state for one session."""

    def __init__(self, feed: Feed, peer: RolePeer) -> None:
        self.peer = peer
        self._feed = feed
        self._sent: list[pb.IngressTable] | None = None
        self._index_min = 0  # lowest index of its first table; 0 until it asks for one
        self._running = peer.running
        self._report: pb.IngressReport | None = None
        self._listeners = Listeners(feed.open_channel)
        self._recording: asyncio.Task[None] | None = None

    def _is_labelled(self) -> bool:
        """Returns whether the session's node is an ingress node, and still the same enrolled node."""
        node = self._feed.store.snapshot.state.nodes.get(self.peer.node_id)
        return node is not None and is_ingress_node(node) and not self.peer.is_other(node)

    def node_changed(self) -> None:
        """Wakes the session if its node has become, or ceased to be, an ingress node."""
        if self._is_labelled() != (self in self._feed.labelled):
            self.peer.wake()

    def due(self) -> Sequence[pb.IngressTable]:
        """Returns the table parts to send now, which then count as sent. A node that has lost its label gets an empty
        table."""
        feed = self._feed
        if not self._is_labelled():
            feed.labelled.discard(self)
            running, self._running, self._sent, self._index_min = self._running, False, None, 0
            return [pb.IngressTable(revision=feed.store.snapshot.index)] if running else ()
        feed.labelled.add(self)
        # The node's previous coordinator may have sent it a newer table than the last one built here.
        self._index_min = self._index_min or feed.store.snapshot.index
        parts = feed.parts(index_min=self._index_min)
        if parts is None or parts is self._sent:
            return ()
        if feed.locked and self._running:  # older routes are better than no HTTPS
            return ()
        if self._sent is None:
            log.info("security.ingress_keys_given", node=self.peer.node_id)
        self._sent, self._running = parts, True
        return parts

    def take(self, report: pb.IngressReport) -> None:
        """Accepts a node's report, and records the newest one in the background."""
        self._report = report
        if self._recording is None or self._recording.done():
            self._recording = asyncio.create_task(self._record(), name="ingress-report")

    def close(self) -> None:
        """Cancels the recording of the node's report, and removes this link from the feed."""
        if self._recording is not None:
            self._recording.cancel()
        self._feed.labelled.discard(self)
        if self._feed.links.get(self.peer.node_id) is self:
            del self._feed.links[self.peer.node_id]

    async def _record(self) -> None:
        """Writes the newest report and the challenges that it answers to the log, and retries failures."""
        store, node_id = self._feed.store, self.peer.node_id
        while (report := self._report) is not None and self._is_labelled():
            state = store.snapshot.state
            seen_at = public_host(state, host_of_peer(self.peer.address))
            command = await self._listeners.added(state, report_of(node_id, report, seen_at=seen_at))
            known = state.table(IngressNode).get(("", node_id))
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
