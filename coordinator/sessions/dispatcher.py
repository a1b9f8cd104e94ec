"""Dispatches committed changes to the affected local sessions and to the failure detector.

One entry can affect thousands of sessions, so they are notified in small batches.
"""

import asyncio
import itertools
from collections.abc import Callable, Mapping, Sequence
from dataclasses import KW_ONLY, dataclass

import structlog

from cloudless.coordinator.core.outcome import Change
from cloudless.coordinator.core.state import State
from cloudless.coordinator.network.core.policies import has_policies
from cloudless.coordinator.sessions.catalog.service_catalog import Catalogue
from cloudless.coordinator.sessions.overlay_map import NetworkMaps
from cloudless.coordinator.sessions.reliability import ReliabilityRecorder
from cloudless.coordinator.sessions.role_feed import AccessFeed, IngressFeed
from cloudless.coordinator.sessions.session import AgentSession
from cloudless.coordinator.store.store import Store
from cloudless.coordinator.workloads.core.assignments import nodes_to_notify
from cloudless.core.containers.references import reads_labels
from cloudless.core.model import NodeState
from cloudless.core.policy import Policy
from cloudless.core.service import Service
from cloudless.errors import Compacted, Unavailable, WatchLagged
from cloudless.resources.hostgrant.model import HostGrant

log = structlog.get_logger(__name__)

# Limits a broadcast to about a thousand sessions per second. Their responses and the resulting log writes take as long
# as the broadcast itself, and heartbeats must be answered meanwhile.
_CALLS_PER_TURN = 32
_BETWEEN_CALLS_S = 0.03


@dataclass(eq=False, repr=False)
class Dispatcher:
    """Notifies sessions of committed changes. `sessions`: the live table, by node id. `node_ready` and `node_removed`
    are called when the log records those transitions, and `on_coordinators_changed` when the membership may have
    changed."""

    store: Store[State]
    sessions: Mapping[str, AgentSession]
    _: KW_ONLY
    catalogue: Catalogue
    maps: NetworkMaps
    health: ReliabilityRecorder
    node_ready: Callable[[str], None]
    node_removed: Callable[[str], None]
    on_coordinators_changed: Callable[[], None]
    feeds: Sequence[IngressFeed | AccessFeed] = ()

    def __post_init__(self) -> None:
        self._to_call: dict[Callable[[], None], None] = {}  # pending session notifications, in order
        self._to_call_last: dict[Callable[[], None], None] = {}  # broadcasts, which follow the per-node notifications
        self._broadcast_done = asyncio.Event()  # pulsed whenever the broadcasts are done
        self._changed_nodes: dict[str, None] = {}  # nodes that changed since the broadcasts began
        self._map_state = self.store.snapshot.state  # the state after the newest node change
        self._call_due = asyncio.Event()

    async def run(self) -> None:
        """Watches the log and dispatches its changes, until the store is closed."""
        while True:
            snapshot = self.store.snapshot
            state = snapshot.state
            self._coordinators_changed()
            self.catalogue.restart(state)
            for feed in self.feeds:
                feed.changed(None)
            self._nodes_changed(state)
            for session in list(self.sessions.values()):
                self._after_gap(session, state)
            try:
                watch = self.store.watch(snapshot.index)
                try:
                    while batches := await watch.several():
                        for batch in batches:
                            before, state = state, batch.state
                            if not _affects_no_session(batch.changes, state):
                                self._on_batch(before, state, batch.changes)
                finally:
                    watch.close()
            except (WatchLagged, Compacted) as error:
                log.info("sessions.watch_restarted", cause=error.message)
            except Unavailable:
                return  # the store is closed, so this coordinator is shutting down

    def _after_gap(self, session: AgentSession, state: State) -> None:
        """Resyncs a session after changes may have been missed, or reports its node as removed."""
        if session.node_id in state.nodes:
            session.assignments_changed()
            session.replicas_changed()
        else:
            self.node_removed(session.node_id)

    def _on_batch(self, before: State, after: State, changes: Sequence[Change]) -> None:
        """Passes a committed batch to the catalog, the feeds, the affected sessions and node health."""
        self.catalogue.note(before, after, changes)
        for feed in self.feeds:
            feed.changed(changes)
        told = nodes_to_notify(before, after, changes)
        self._to_each([s.assignments_changed for node_id in told if (s := self.sessions.get(node_id)) is not None])
        if any(change.kind in ("bucket", "bucketkey") for change in changes):
            self._to_all([session.roles_changed for session in self.sessions.values() if session.is_slow])
        nodes = [change.key for change in changes if change.kind == "node"]
        if nodes:
            self._nodes_changed(after, nodes)
        for change in changes:
            if change.kind == "node":
                self._node_changed(change, before, after)
            elif change.kind == "replica":
                self.health.replica_changed(change, before, after)
                replica = after.replicas.get(change.key)
                session = self.sessions.get(replica.node_id) if replica is not None else None
                if session is not None:
                    session.replicas_changed()
            elif change.kind == "coordinator":
                self._coordinators_changed()

    def _node_changed(self, change: Change, before: State, after: State) -> None:
        """Calls `node_removed` or `node_ready` if the change deleted the node or made it ready again."""
        if change.deleted:
            self.node_removed(change.key)
            return
        was, node = before.nodes.get(change.key), after.nodes.get(change.key)
        returned = was is not None and was.state is not NodeState.READY
        if node is not None and node.state is NodeState.READY and returned:
            self.node_ready(change.key)

    def _nodes_changed(self, state: State, changed: Sequence[str] | None = None) -> None:
        """Broadcasts changes of the overlay network's nodes. Later changes wait while one is being sent to thousands of
        nodes. All nodes then need the same message, which is built once."""
        self._map_state = state
        if changed is not None and self._to_call_last:
            self._changed_nodes.update(dict.fromkeys(changed))
            return
        if self.maps.follow(state.nodes, changed):
            self._to_all([session.network_changed for session in self.sessions.values() if session.needs_network()])

    def _coordinators_changed(self) -> None:
        """Calls the hook for changed coordinators, and queues a notification for every session."""
        self.on_coordinators_changed()
        self._to_all([session.coordinators_changed for session in self.sessions.values()])

    async def keep_catalogue(self) -> None:
        """Keeps the service catalog current and notifies the sessions. Runs until cancelled."""

        def present() -> tuple[State, int]:
            """Returns the current state and its log index."""
            snapshot = self.store.snapshot
            return snapshot.state, snapshot.index

        async def broadcast_done() -> None:  # as in `_nodes_changed`
            """Waits until no broadcast is queued."""
            if self._to_call_last:
                await self._broadcast_done.wait()

        await self.catalogue.run(
            present,
            lambda: self._to_all(
                [session.catalogue_changed for session in self.sessions.values() if session.needs_catalogue()]
            ),
            ready=broadcast_done,
        )

    def _to_each(self, calls: Sequence[Callable[[], None]]) -> None:
        """Notifies the affected sessions, a few at a time if there are many. Each session signs and writes, so
        thousands at once would block heartbeats for seconds."""
        if self._to_call or len(calls) > _CALLS_PER_TURN:
            self._to_call.update(dict.fromkeys(calls))
            self._call_due.set()
            return
        for call in calls:
            call()

    def _to_all(self, calls: Sequence[Callable[[], None]]) -> None:
        """Notifies sessions like `_to_each`, for broadcasts. These can take seconds, so they have their own queue and
        never delay assignments."""
        if self._to_call_last or len(calls) > _CALLS_PER_TURN:
            self._to_call_last.update(dict.fromkeys(calls))
            self._call_due.set()
        else:
            self._to_each(calls)

    async def call_in_turns(self) -> None:
        """Sends the queued notifications. Runs until cancelled."""
        while True:
            await self._call_due.wait()
            self._call_due.clear()
            while self._to_call or self._to_call_last:
                for waiting in (self._to_call, self._to_call_last):
                    for call in list(itertools.islice(waiting, _CALLS_PER_TURN)):
                        del waiting[call]
                        call()
                if not self._to_call_last:
                    self._broadcast_done.set()
                    self._broadcast_done.clear()
                    changed, self._changed_nodes = list(self._changed_nodes), {}
                    self._nodes_changed(self._map_state, changed)
                await asyncio.sleep(_BETWEEN_CALLS_S)


def _affects_no_session(changes: Sequence[Change], state: State) -> bool:
    """Returns whether a batch affects no session. Workload changes matter only through labels: services select by
    label, and running replicas depend on labels if policies or the downward API can read them."""
    if len(state.table(Service)) or has_policies(state) or len(state.table(HostGrant)):
        return False
    for change in changes:
        runs = (change.namespace, change.key) in state.replicas_by_workload
        if change.kind != "workload" or (runs and (state.table(Policy) or not change.metadata_only)):
            return False
        if runs and _reads_labels(state, change):
            return False
    return True


def _reads_labels(state: State, workload: Change) -> bool:
    """Returns whether the spec of any of the workload's replicas reads labels."""
    replicas = (state.replicas[key] for key in state.replicas_by_workload[workload.namespace, workload.key])
    return any(reads_labels(spec) for replica in replicas if (spec := state.spec_of(replica)) is not None)
