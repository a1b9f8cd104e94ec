"""Defines the session hub, which owns all agent sessions on this coordinator and runs their background loops.

It does not depend on gRPC and serves any MessageStream, so the simulator runs it unchanged. `start` launches the loops:
`dispatcher` sends committed changes to sessions, and `failure_detector` records silent nodes. With several
coordinators, `peer_sessions` tracks the nodes that are connected elsewhere, so that local reads and the leader's
decisions cover every node.
"""

import asyncio
import random
import secrets
from collections.abc import AsyncGenerator, Awaitable, Callable, Mapping, Sequence

import structlog
from prometheus_client import Counter, Gauge

from cloudless.aio.clock import Clock
from cloudless.aio.tasks import TaskSet
from cloudless.api.v1 import member_pb2, session_pb2
from cloudless.config import NetworkConfig, SessionConfig
from cloudless.coordinator.core.state import State
from cloudless.coordinator.sessions.catalog.service_catalog import Catalogue
from cloudless.coordinator.sessions.channels import (
    Channel,
    ChannelStream,
    ChannelTable,
    RelayClientStream,
    RemoteChannel,
    not_connected,
)
from cloudless.coordinator.sessions.connected_nodes import LiveNode, LiveNodes
from cloudless.coordinator.sessions.dispatcher import Dispatcher
from cloudless.coordinator.sessions.duplicate_identity import IdentityConflicts, replaced
from cloudless.coordinator.sessions.failure_detector import FailureDetector
from cloudless.coordinator.sessions.generations import SessionGeneration
from cloudless.coordinator.sessions.heartbeat_pacer import HeartbeatPacer
from cloudless.coordinator.sessions.overlay_map import NetworkMaps
from cloudless.coordinator.sessions.peer_sessions import Announcer, Observer, Peers, RemoteSession, RemoteSessions
from cloudless.coordinator.sessions.reliability import ReliabilityRecorder
from cloudless.coordinator.sessions.role_feed import AccessFeed, IngressFeed
from cloudless.coordinator.sessions.session import AgentSession, SessionStream
from cloudless.coordinator.sessions.status_recorder import ID_LENGTH_MAX, removed
from cloudless.coordinator.sessions.wake_requests import WakeRequests
from cloudless.coordinator.store.store import Store
from cloudless.core.model import Node, NodeUsage
from cloudless.errors import (
    CloudlessError,
    DeadlineExceeded,
    FailedPrecondition,
    InvalidArgument,
    Unavailable,
)
from cloudless.identity.signing import Signer

log = structlog.get_logger(__name__)

HELLO_TIMEOUT_MS = 10_000
_ADDRESS_LENGTH_MAX = 128
_LOOP_RESTART_DELAY_S = 1.0
_LEADER_KEPT_MS = 100
_CALLS_MAX = 256  # limit on concurrent requests that ask a node to start an overlay session
_STALE_MS_MIN = 5_000  # lower bound with short heartbeat intervals, because coordinators may pause

SESSIONS = Gauge("cloudless_sessions", "Agents connected to this coordinator.")
SESSIONS_ENDED = Counter("cloudless_sessions_ended_total", "Sessions that ended, by cause.", ["cause"])


class _NoPeers:
    """Stands in for the peers of a coordinator that has none."""

    def ids(self) -> Sequence[str]:
        return ()

    async def observe(self, coordinator_id: str) -> AsyncGenerator[member_pb2.ObserveResponse]:
        """Raises `Unavailable`, because there is no other coordinator."""
        raise Unavailable(f"there is no coordinator {coordinator_id}", reason="CoordinatorUnknown")
        yield  # an async generator

    def relay(self, coordinator_id: str) -> RelayClientStream:
        raise Unavailable(f"there is no coordinator {coordinator_id}", reason="CoordinatorUnknown")


class SessionHub:
    """Owns all sessions of one coordinator. `coordinator_addresses` is called for each Welcome and whenever the
    coordinators' records change. `peers` reaches the other coordinators. `signer` signs the assignments that nodes
    store. `services_network` is the range of virtual IPs. `new_channel_id` returns
    unguessable ids, and `jitter` returns numbers in [0, 1). `admit` may refuse a node by its Hello."""

    def __init__(
        self,
        store: Store[State],
        clock: Clock,
        config: SessionConfig,
        coordinator_addresses: Callable[[], Sequence[str]] | Sequence[str],
        *,
        signer: Signer,
        coordinator_id: str = "",
        peers: Peers | None = None,
        services_network: str = "",
        network: NetworkConfig = NetworkConfig(),  # noqa: B008 (frozen)
        new_channel_id: Callable[[], str] = lambda: secrets.token_urlsafe(24),
        jitter: Callable[[], float] = random.random,
        storage_role: Callable[[str], tuple[bool, bool]] = lambda node_id: (False, False),
        ingress: IngressFeed | None = None,
        access: AccessFeed | None = None,
        on_session: Callable[[str, str, int], None] = lambda node_id, address, call_port: None,
        admit: Callable[[str, session_pb2.Hello], Awaitable[None]] | None = None,
    ) -> None:
        self._admit_history = admit
        self._ingress = ingress
        self._access = access
        self._on_session = on_session
        self._storage_role = storage_role  # whether a node should run a storage process, and whether as a gateway
        self._store = store
        self._clock = clock
        self._config = config
        self._addresses = (
            coordinator_addresses if callable(coordinator_addresses) else lambda: tuple(coordinator_addresses)
        )
        self._coordinator_id = coordinator_id
        self._peers: Peers = peers if peers is not None else _NoPeers()
        self._signer = signer
        self._maps = NetworkMaps(network.replicas, network.own_subnets, whole_nodes_max=network.whole_map_nodes_max)
        self._sessions: dict[str, AgentSession] = {}
        interval_ms = config.heartbeat_interval_ms
        self.pacer = HeartbeatPacer(clock, config, lambda: store.snapshot.state.nodes)
        self._remote_sessions = RemoteSessions(
            clock, self, stale_ms=max(interval_ms * (config.heartbeat_misses + 1), _STALE_MS_MIN)
        )
        self._live_nodes = LiveNodes(
            self._sessions,
            self._remote_sessions,
            clock,
            coordinator_id=coordinator_id,
            heartbeat_interval_ms=interval_ms,
        )
        self._detector = FailureDetector(
            store,
            clock,
            config,
            actor=f"coordinator/{coordinator_id}",
            connected_nodes=self._connected_nodes,
            shared=lambda: bool(self._peers.ids()),
            on_silent=lambda node_id: self._announcer.connected(node_id),
            fabric_interval_ms=lambda: self.pacer.interval_ms,
        )
        self._health = ReliabilityRecorder(store, clock, actor=f"coordinator/{coordinator_id}")
        self._conflicts = IdentityConflicts(
            clock,
            config,
            incumbent=self._live_nodes.incumbent,
            propose=lambda event: store.propose(event, actor=f"coordinator/{coordinator_id}"),
        )
        self._channels = ChannelTable(new_channel_id)
        self._catalogue = Catalogue(services_network, replicas=network.replicas)
        self._announcer = Announcer(
            self._sessions,
            clock,
            interval_ms=interval_ms,
            patience_ms=self._detector.patience_ms,
            fabric_interval_ms=lambda: self.pacer.interval_ms,
        )
        self._observer = Observer(self._remote_sessions, self._peers, interval_ms=interval_ms, jitter=jitter)
        self._leader, self._leader_known_until_ms = "", 0
        self._dispatcher = Dispatcher(
            store,
            self._sessions,
            catalogue=self._catalogue,
            maps=self._maps,
            health=self._health,
            node_ready=self._detector.recorded_ready,
            node_removed=self._removed,
            on_coordinators_changed=self._observer.members_changed,
            feeds=[feed for feed in (ingress, access) if feed is not None],
        )
        self._tasks: list[asyncio.Task[None]] = []
        self._calls = TaskSet()
        self._wake_requests = WakeRequests(store)
        self._closing = False

    async def start(self) -> None:
        """Starts watching the store and detecting failures. The return grace of ready nodes starts now."""
        self._detector.start()
        self._health.start()
        self._tasks = [
            asyncio.create_task(self._keep(self._dispatcher.run), name="sessions-follow"),
            asyncio.create_task(self._keep(self._observer.run), name="sessions-observe"),
            asyncio.create_task(self._keep(self._dispatcher.call_in_turns), name="sessions-call"),
            asyncio.create_task(self._keep(self._dispatcher.keep_catalogue), name="sessions-catalogue"),
            asyncio.create_task(self._keep(self.pacer.run), name="sessions-pace"),
        ]

    async def close(self) -> None:
        """Ends every session and channel with Unavailable, so that the agents reconnect. Writes nothing to the log."""
        self._closing = True
        self._announcer.close()
        await self._detector.stop()
        await self._health.stop()
        for task in self._tasks:
            task.cancel()
        for session in list(self._sessions.values()):
            session.end(Unavailable("the coordinator is shutting down", reason="ShuttingDown"))
        self._channels.end_all()
        self._conflicts.close()
        for call in self._calls:
            call.cancel()
        await asyncio.gather(*self._tasks, *self._calls, return_exceptions=True)
        await self._wake_requests.close()
        self._tasks = []

    async def serve(
        self,
        node_id: str,
        stream: SessionStream,
        *,
        address: str = "",
        is_other: Callable[[Node], bool] = lambda node: False,
    ) -> None:
        """Runs one agent's session; `node_id` comes from its certificate, and `address` is its source. `is_other`:
        whether the log's node of that name is now a different device.

        Returns when the session ends, breaks, or is superseded by the same agent. Raises PermissionDenied
        (`NodeRemoved`), InvalidArgument (`HelloExpected`), DeadlineExceeded (no Hello), FailedPrecondition
        (`IdentityInUse`: another agent with this identity is connected; `SessionReplaced`: this one was silent, and
        another connected; `NodeOlder`: its disk is older than the log remembers), Unavailable (`ShuttingDown`,
        `NoLeader`: the agent wants a coordinator that knows a leader).
        """
        if self._closing:
            raise Unavailable("the coordinator is shutting down", reason="ShuttingDown")
        await self._admit(node_id)
        hello = await self._hello(stream)
        if hello is None:
            return
        if hello.only_with_leader and self._leaderless():
            raise Unavailable("this coordinator has no leader either", reason="NoLeader")
        if self._admit_history is not None:
            await self._admit_history(node_id, hello)
        address = address[:_ADDRESS_LENGTH_MAX]
        generation = SessionGeneration(node_id, hello, address=address, store=self._store, clock=self._clock)
        try:
            await self._conflicts.settle(
                node_id,
                instance_id=hello.instance_id[:ID_LENGTH_MAX],
                boot_id=hello.boot_id[:ID_LENGTH_MAX],
                address=address,
            )
        except FailedPrecondition:
            await generation.record_refusal(older=False)
            raise
        await generation.admit()
        if self._closing:
            raise Unavailable("the coordinator is shutting down", reason="ShuttingDown")
        session = AgentSession(
            node_id,
            stream,
            hello,
            store=self._store,
            clock=self._clock,
            config=self._config,
            coordinator_id=self._coordinator_id,
            addresses=self._addresses,
            leaderless=self._leaderless,
            fabric_interval_ms=lambda: self.pacer.interval_ms,
            signer=self._signer,
            catalogue=self._catalogue,
            maps=self._maps,
            call=lambda other: self._call_back(other, node_id),
            wake=self._wake_requests.take,
            address=address,
            is_other=is_other,
            storage_role=self._storage_role,
            ingress=self._ingress,
            access=self._access,
            generation=generation,
        )
        self._replace(node_id, session)
        self._on_session(node_id, address, hello.call_port)
        cause = "failed"
        try:
            await session.run(lambda: self._heard(session))
            cause = "left" if session.left else "closed"
        except asyncio.CancelledError:
            cause = "broke"
            raise
        except CloudlessError as error:
            # No error can be sent on a broken stream.
            cause = "broke" if isinstance(error, Unavailable) and error.reason != "ShuttingDown" else error.reason
            if cause == "IdentityInUse":  # another coordinator had the first device
                await generation.record_refusal(older=False)
            if cause != "broke":
                raise
        finally:
            self._ended(session, cause)
            await stream.close()

    def live(self, node_id: str) -> LiveNode | None:
        """Returns the node's latest status, or None while it is disconnected."""
        return self._live_nodes.get(node_id)

    def usages(self) -> Mapping[str, NodeUsage]:
        """Returns the live usage of every connected node that has sent a heartbeat, by node id, for the scheduler."""
        return self._live_nodes.usages()

    def connected(self) -> frozenset[str]:
        """Returns the ids of the nodes that have a session, here or with another coordinator."""
        return self._live_nodes.ids()

    def return_grace_ms(self) -> int:
        """Returns how long a node has to connect to a new leader."""
        return self._detector.return_grace_ms()

    def sessions(self) -> frozenset[str]:
        """Returns the ids of the nodes that have a session here."""
        return frozenset(self._sessions)

    def observe(self) -> AsyncGenerator[member_pb2.ObserveResponse]:
        """Streams the status of the local sessions to a subscribing coordinator."""
        return self._announcer.observe()

    async def open_channel(self, node_id: str, request: session_pb2.OpenChannel) -> Channel:
        """Opens a channel to a node, wherever it is connected; `request` gives its purpose, and its id is filled in.
        The caller must close the channel.

        Raises FailedPrecondition with reason `NodeNotConnected`, Unavailable with reason `ChannelNotOpened` when the
        node does not dial in time, ResourceExhausted with reason `TooManyChannels`.
        """
        remote = self._live_nodes.elsewhere(node_id)
        if remote is not None:
            return await RemoteChannel.open(node_id, request, self._peers.relay(remote.coordinator_id))
        return await self.open_channel_here(node_id, request)

    async def open_channel_here(self, node_id: str, request: session_pb2.OpenChannel) -> Channel:
        """Opens a channel like `open_channel`, but only to a local session, so that a request is never relayed
        twice."""
        session = self._sessions.get(node_id)
        if session is None:
            raise not_connected(node_id)
        return await self._channels.open(node_id, request, session.open_channel)

    def pulled_by_hand(self, node_id: str) -> list[str]:
        """Returns the images that a locally connected node is pulling at a user's request."""
        return [
            request.pull_image.reference
            for request in self._channels.requests(node_id)
            if request.HasField("pull_image")
        ]

    def _call_back(self, node_id: str, wanted: str) -> None:
        """Asks a node to start an overlay session with the node `wanted`. Best effort."""
        if len(self._calls) >= _CALLS_MAX:
            return

        async def call() -> None:
            """Opens the channel that asks the node to meet `wanted`, and waits for its end. A failure is only
            logged."""
            try:
                request = session_pb2.OpenChannel(meet=session_pb2.MeetOpen(node_id=wanted))
                async with await self.open_channel(node_id, request) as channel:
                    while await channel.receive() is not None:
                        pass
            except CloudlessError as error:
                log.debug("sessions.not_called", node=node_id, wanted=wanted, reason=error.reason, cause=error.message)

        self._calls.spawn(call())

    async def accept_channel(self, node_id: str, stream: ChannelStream) -> None:
        """Serves one Channel call of a node until it ends. Raises PermissionDenied (`ChannelUnknown`,
        `NodeRemoved`)."""
        await self._admit(node_id)
        await self._channels.accept(node_id, stream)

    async def _admit(self, node_id: str) -> None:
        """Raises PermissionDenied (NodeRemoved) unless the node is in the fabric."""
        if node_id in self._store.snapshot.state.nodes:
            return
        await self._store.read_barrier()  # another coordinator may have enrolled it just now
        if node_id not in self._store.snapshot.state.nodes:
            raise removed(node_id)

    def _leaderless(self) -> bool:
        """Returns whether this coordinator knows no leader. Every heartbeat calls it, so the result is cached
        briefly."""
        if self._store.leading:
            return False
        now_ms = self._clock.monotonic_ms()
        if now_ms >= self._leader_known_until_ms:
            self._leader = self._store.leader_id
            self._leader_known_until_ms = now_ms + _LEADER_KEPT_MS
        return not self._leader

    async def _hello(self, stream: SessionStream) -> session_pb2.Hello | None:
        """Waits for the session's Hello and returns it; None if the stream ends first. Raises if it is late or
        absent."""
        try:
            async with asyncio.timeout(HELLO_TIMEOUT_MS / 1000):
                first = await stream.receive()
        except TimeoutError:
            raise DeadlineExceeded("no hello was received", reason="HelloExpected") from None
        except Unavailable:
            return None
        if first is None:
            return None
        if first.WhichOneof("message") != "hello":
            raise InvalidArgument("a session must start with a hello", reason="HelloExpected")
        return first.hello

    def _replace(self, node_id: str, session: AgentSession) -> None:
        """Registers the node's new session, and ends its previous one."""
        older = self._sessions.get(node_id)
        self._sessions[node_id] = session
        self._detector.connected(node_id, at_ms=session.heard_at_ms, interval_ms=session.interval_ms)
        self._announcer.connected(node_id)
        SESSIONS.set(len(self._sessions))
        log.info(
            "session.connected",
            node=node_id,
            instance=session.instance_id,
            boot=session.boot_id,
            clock_skew_ms=session.clock_skew_ms,
        )
        if older is None:
            return
        if older.instance_id == session.instance_id:
            older.end()  # the agent itself moved to a new connection
            return
        self._end_replaced(older, session.instance_id, replaced(node_id))

    def _end_replaced(self, older: AgentSession, other_instance: str, error: CloudlessError) -> None:
        """Logs that the older session was replaced, and ends it with the error."""
        log.warning(
            "session.replaced",
            node=older.node_id,
            instance=older.instance_id,
            other_instance=other_instance,
            reason=error.reason,
        )
        older.end(error)

    def _heard(self, session: AgentSession) -> None:
        """Passes a session's latest message on to the failure detector and the usage cache."""
        if session.pressure_changed:
            session.pressure_changed = False
            self._live_nodes.usages_changed()
        if self._sessions.get(session.node_id) is session:
            self._detector.heard(
                session.node_id, at_ms=session.heard_at_ms, late_ms=session.late_ms, interval_ms=session.interval_ms
            )

    def _ended(self, session: AgentSession, cause: str) -> None:
        """Unregisters a session that ended, and tells the failure detector and the other coordinators."""
        node_id = session.node_id
        SESSIONS_ENDED.labels(cause).inc()
        log.info("session.ended", node=node_id, instance=session.instance_id, cause=cause)
        if self._sessions.get(node_id) is not session:
            return
        del self._sessions[node_id]
        self._live_nodes.usages_changed()
        SESSIONS.set(len(self._sessions))
        self._channels.session_ended(node_id)
        if self._detector.disconnected(node_id, left=session.left):
            self._restore_contact(session)
        self._announcer.departed(node_id, session.left)
        self._conflicts.ended(node_id)

    # Reports from other coordinators (`peer_sessions.Listener`)

    def observed(self, remote: RemoteSession, *, new: bool) -> None:
        """Passes another coordinator's report to the failure detector, and ends a local session that it supersedes."""
        tell = self._detector.connected if new else self._detector.heard
        tell(
            remote.node_id,
            at_ms=remote.heard_at_ms,
            holder=remote.coordinator_id,
            patience_ms=remote.patience_ms,
            interval_ms=remote.interval_ms,
        )
        session = self._sessions.get(remote.node_id)
        if session is None:
            return
        if remote.instance_id == session.instance_id:
            if remote.began_at_ms > session.began_at_ms:
                session.end()  # the agent moved, and this connection is stale
            return
        error = self._conflicts.yields(session, remote)
        if error is not None:
            self._end_replaced(session, remote.instance_id, error)

    def departed(self, remote: RemoteSession, left: str) -> None:
        """Tells the failure detector and the conflict tracker that a remote session has ended."""
        if self._detector.disconnected(remote.node_id, left=left, holder=remote.coordinator_id):
            self._restore_contact(remote)
        self._conflicts.ended(remote.node_id)

    def _restore_contact(self, ended: AgentSession | RemoteSession) -> None:
        """Restores the node's contact if the same agent has a newer session. A stalled coordinator may have mistaken
        the ended, stale session for the current one."""
        session, remote = self._sessions.get(ended.node_id), self._remote_sessions.get(ended.node_id)
        if session is not None and _is_newer(session, ended):
            self._detector.connected(ended.node_id, at_ms=session.heard_at_ms, interval_ms=session.interval_ms)
        elif (
            remote is not None and _is_newer(remote, ended) and not self._remote_sessions.is_lost(remote.coordinator_id)
        ):
            self._detector.connected(
                ended.node_id,
                at_ms=remote.heard_at_ms,
                holder=remote.coordinator_id,
                patience_ms=remote.patience_ms,
                interval_ms=remote.interval_ms,
            )

    def coordinator_lost(self, coordinator_id: str) -> None:
        self._detector.holder_lost(coordinator_id)

    def _connected_nodes(self) -> Mapping[str, tuple[str, int]]:
        """Updates the heartbeat pacer, and returns when each connected node was last heard, and where."""
        self.pacer.update()  # a term begins, and the time that nodes have to return depends on the interval
        return self._live_nodes.heard()

    async def _keep(self, job: Callable[[], Awaitable[None]]) -> None:
        """Runs a loop. After an unexpected exception, logs it and restarts the loop from the current state."""
        while True:
            try:
                return await job()
            except Exception:
                log.error("sessions.loop_failed", exc_info=True)
                await asyncio.sleep(_LOOP_RESTART_DELAY_S)

    def _removed(self, node_id: str) -> None:
        """Forgets a removed node, and ends its channels and its session."""
        self._detector.forget(node_id)
        self._channels.end_all(node_id)
        session = self._sessions.get(node_id)
        if session is not None:
            session.dismiss(removed(node_id))


def _is_newer(session: AgentSession | RemoteSession, ended: AgentSession | RemoteSession) -> bool:
    """Returns whether `session` is a later session of the same agent process as `ended`."""
    return session.instance_id == ended.instance_id and session.began_at_ms > ended.began_at_ms
