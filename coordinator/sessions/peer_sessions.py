"""Shares the status of agent sessions between coordinators.

Each agent has a session with one coordinator, but reads on any coordinator, and the leader's scheduler and leases, need
all nodes. Each coordinator therefore subscribes to every other one:

    Announcer       server side: streams the status of local sessions to each subscriber
    Observer        client side: keeps one subscription open to each other coordinator
    RemoteSessions  the merged table, in which the most recent report on a node wins

The module does not depend on gRPC: `Peers` is a thin adapter in production and a function call in the simulator.
Messages carry ages instead of timestamps, so clocks need not agree; the receiver converts them to its monotonic clock.
"""

import asyncio
from collections.abc import AsyncGenerator, AsyncIterator, Callable, Iterator, Mapping, Sequence
from contextlib import aclosing
from dataclasses import KW_ONLY, dataclass
from functools import cached_property
from typing import Final, Protocol

import structlog
from prometheus_client import Counter, Gauge

from cloudless.aio.backoff import Backoff
from cloudless.aio.clock import Clock
from cloudless.aio.streams import MessageStream
from cloudless.api.v1 import member_pb2, types_pb2
from cloudless.coordinator.sessions.session import AgentSession
from cloudless.core.model import NodeUsage
from cloudless.errors import CloudlessError

log = structlog.get_logger(__name__)

CONNECT_TIMEOUT_MS: Final = 5_000
# Heartbeat intervals without a response after which a coordinator counts as lost.
SILENT_INTERVALS: Final = 2
# Connections within this time are reported together, so that a thousand reconnecting agents do not cause a thousand
# messages.
_GATHER_MS: Final = 25

OBSERVED = Gauge("cloudless_coordinators_observed", "Other coordinators whose agent sessions this one tracks.")
OBSERVATIONS_LOST = Counter(
    "cloudless_coordinator_observations_lost_total", "Times that the session stream from another coordinator was lost."
)

RelayStream = MessageStream[member_pb2.RelayChannelRequest, member_pb2.RelayChannelResponse]


class Peers(Protocol):
    """Describes how the session hub reaches the other coordinators."""

    def ids(self) -> Sequence[str]:
        """Returns the ids of the other current members that can be reached."""
        ...

    def observe(self, coordinator_id: str) -> AsyncGenerator[member_pb2.ObserveResponse]:
        """Subscribes to a coordinator's sessions (MemberService.Observe) until closed. Raises CloudlessError on
        failure."""
        ...

    def relay(self, coordinator_id: str) -> RelayStream:
        """Returns a MemberService.RelayChannel call, which opens with its first message. Its errors carry the code and
        reason that the other coordinator gave. Raises Unavailable if there is no such coordinator."""
        ...


class Listener(Protocol):
    """Receives other coordinators' reports. Times are monotonic ms of this coordinator."""

    def observed(self, remote: RemoteSession, *, new: bool) -> None:
        """Is called with each report of a remote session; `new` is true if the session just began."""
        ...

    def departed(self, remote: RemoteSession, left: str) -> None:
        """Handles the end of a remote session, whose last report was `remote`. `left` is the reason in the node's
        goodbye, or empty."""
        ...

    def coordinator_lost(self, coordinator_id: str) -> None:
        """Is called when a coordinator stops reporting, so that its nodes' status is unknown."""
        ...


@dataclass(frozen=True)
class RemoteSession:
    """Describes a node as reported by the coordinator that holds its session. Times are monotonic ms of this
    coordinator, and late by the transit time between the two. `reported` is None before the first heartbeat."""

    node_id: str
    coordinator_id: str
    heard_at_ms: int
    began_at_ms: int  # when its Hello arrived
    clock_skew_ms: int
    boot_id: str
    instance_id: str
    reported: types_pb2.NodeUsage | None
    address: str = ""  # the agent's remote address
    patience_ms: int = 0  # that coordinator's timeout for the node; 0: not reported by older versions
    interval_ms: int = 0  # the node's heartbeat interval; 0: the configured interval

    @property
    def spoke_at_ms(self) -> None:
        """Returns None: the other coordinator does not report the transit time of the last message."""

    @cached_property
    def usage(self) -> NodeUsage | None:
        # Copy field by field: the generic conversion is twenty times slower, and this runs per node each second.
        told = self.reported
        if told is None:
            return None
        return NodeUsage(
            cpu_millis=told.cpu_millis,
            memory_bytes=told.memory_bytes,
            storage_bytes=told.storage_bytes,
            battery_percent=told.battery_percent,
            power_source=told.power_source,
            metered=told.metered,
            rtt_us=told.rtt_us,
            pressure=tuple(told.pressure),
            sampled=told.sampled,
            failing_log_pushes=tuple(told.failing_log_pushes),
            volume_room_bytes=told.volume_room_bytes if told.HasField("volume_room_bytes") else None,
            pressure_detail=told.pressure_detail,
        )


class RemoteSessions:
    """Tracks the nodes that are connected to other coordinators. A lost coordinator's reports are kept until they are
    `stale_ms` old: they are the best information until its agents reconnect elsewhere."""

    def __init__(self, clock: Clock, listener: Listener, *, stale_ms: int) -> None:
        self._clock = clock
        self._listener = listener
        self._stale_ms = stale_ms
        self._tables: dict[str, dict[str, RemoteSession]] = {}  # by coordinator, then node
        self._lost: dict[str, None] = {}  # coordinators that fell silent
        self._usages: dict[str, NodeUsage] | None = None  # a cache; None: must be rebuilt

    def get(self, node_id: str) -> RemoteSession | None:
        """Returns the newest report on a node, or None if no other coordinator has its session."""
        freshest: RemoteSession | None = None
        for table in self._tables.values():
            remote = table.get(node_id)
            if remote is None or self._is_stale(remote):
                continue
            if freshest is None or remote.heard_at_ms > freshest.heard_at_ms:
                freshest = remote
        return freshest

    def all(self) -> Iterator[RemoteSession]:
        """Yields the newest report on each node."""
        names = dict.fromkeys(name for table in self._tables.values() for name in table)
        for name in names:
            remote = self.get(name)
            if remote is not None:
                yield remote

    def usages(self) -> Mapping[str, NodeUsage]:
        """Returns the usage of the nodes that have reported it, by node id. It is cached until the next response."""
        if self._usages is None:
            self._usages = {remote.node_id: remote.usage for remote in self.all() if remote.usage is not None}
        return self._usages

    def is_lost(self, coordinator_id: str) -> bool:
        return coordinator_id in self._lost

    def take(self, coordinator_id: str, answer: member_pb2.ObserveResponse) -> None:
        """Merges one response from a coordinator."""
        now_ms = self._clock.monotonic_ms()
        self._usages = None
        table = self._tables.setdefault(coordinator_id, {})
        # The coordinator may have restarted, so a node that it no longer lists has not necessarily disconnected.
        returned = coordinator_id in self._lost
        self._lost.pop(coordinator_id, None)
        for departure in answer.departures:
            ended = table.pop(departure.node_id, None)
            if ended is not None:
                self._listener.departed(ended, departure.left)
        for node in answer.nodes:
            before = table.get(node.node_id)
            reported = node.usage if node.HasField("usage") else before.reported if before is not None else None
            remote = table[node.node_id] = RemoteSession(
                node_id=node.node_id,
                coordinator_id=coordinator_id,
                heard_at_ms=now_ms - max(node.heartbeat_age_ms, 0),
                began_at_ms=now_ms - max(node.session_age_ms, 0),
                clock_skew_ms=node.clock_skew_ms,
                boot_id=node.boot_id,
                instance_id=node.instance_id,
                reported=reported,
                address=node.address,
                patience_ms=max(node.patience_ms, 0),
                interval_ms=max(node.heartbeat_interval_ms, 0),
            )
            self._listener.observed(remote, new=before is None)
        if answer.partial:
            return
        named = {node.node_id for node in answer.nodes}
        for name in [name for name in table if name not in named]:
            ended = table.pop(name)
            if not returned:
                self._listener.departed(ended, "")

    def lost(self, coordinator_id: str) -> None:
        """Marks a coordinator as lost when its subscription breaks or times out, and drops its stale reports."""
        if coordinator_id not in self._tables:
            return
        if coordinator_id not in self._lost:
            self._lost[coordinator_id] = None
            self._listener.coordinator_lost(coordinator_id)
        self._usages = None
        table = self._tables[coordinator_id]
        for name in [name for name, remote in table.items() if self._is_stale(remote)]:
            del table[name]

    def forget(self, coordinator_id: str) -> None:
        """Drops a coordinator that is no longer a member."""
        self.lost(coordinator_id)
        self._tables.pop(coordinator_id, None)
        self._lost.pop(coordinator_id, None)

    def _is_stale(self, remote: RemoteSession) -> bool:
        return remote.coordinator_id in self._lost and self._clock.monotonic_ms() - remote.heard_at_ms >= self._stale_ms


class Observer:
    """Keeps one subscription per other coordinator until cancelled. `jitter` gives numbers in [0, 1)."""

    def __init__(
        self,
        remote_sessions: RemoteSessions,
        peers: Peers,
        *,
        interval_ms: int,
        jitter: Callable[[], float],
    ) -> None:
        self._remote_sessions = remote_sessions
        self._peers = peers
        self._silence_s = SILENT_INTERVALS * interval_ms / 1000
        self._jitter = jitter
        self._tasks: dict[str, asyncio.Task[None]] = {}
        self._look = asyncio.Event()

    def members_changed(self) -> None:
        """Schedules a reread of `Peers.ids`."""
        self._look.set()

    async def run(self) -> None:
        """Keeps one task that observes each other coordinator, as the membership changes."""
        try:
            while True:
                self._look.clear()
                members = self._peers.ids()
                for name in [name for name in self._tasks if name not in members]:
                    await _cancel(self._tasks.pop(name))
                    self._remote_sessions.forget(name)
                for name in members:
                    if name not in self._tasks or self._tasks[name].done():
                        self._tasks[name] = asyncio.create_task(self._follow(name), name=f"observe-{name}")
                await self._look.wait()
        finally:
            tasks, self._tasks = list(self._tasks.values()), {}
            for task in tasks:
                await _cancel(task)
            OBSERVED.set(0)

    async def _follow(self, name: str) -> None:
        """Subscribes to one coordinator's sessions, and resubscribes with backoff, until cancelled."""
        backoff = Backoff(first_s=0.1, max_s=2.0)
        while True:
            answered, cause = False, "it closed the stream"
            try:
                async with aclosing(self._peers.observe(name)) as answers:
                    async for answer in _with_timeouts(answers, CONNECT_TIMEOUT_MS / 1000, self._silence_s):
                        if not answered:
                            answered = True
                            backoff.reset()
                            OBSERVED.inc()
                            log.info("coordinator.observed", coordinator=name, nodes=len(answer.nodes))
                        self._remote_sessions.take(name, answer)
            except CloudlessError as error:
                cause = error.message
            except TimeoutError:
                cause = "it stopped responding"
            except Exception as error:
                # A bug must not end the subscription; the hub's other work depends on it.
                log.error("coordinator.observation_failed", coordinator=name, exc_info=error)
                cause = type(error).__name__
            finally:
                if answered:
                    OBSERVED.dec()
            self._remote_sessions.lost(name)
            if answered:
                OBSERVATIONS_LOST.inc()
                log.warning("coordinator.observation_lost", coordinator=name, cause=cause)
            await asyncio.sleep(backoff.fail() * (0.5 + 0.5 * self._jitter()))


async def _with_timeouts(
    answers: AsyncIterator[member_pb2.ObserveResponse], first_s: float, then_s: float
) -> AsyncIterator[member_pb2.ObserveResponse]:
    """Yields the responses. Raises TimeoutError if a response is late."""
    patience_s = first_s
    while True:
        try:
            async with asyncio.timeout(patience_s):
                answer = await anext(answers)
        except StopAsyncIteration:
            return
        patience_s = then_s
        yield answer


async def _cancel(task: asyncio.Task[None]) -> None:
    """Cancels the task and waits for it to end, without raising its error."""
    task.cancel()
    await asyncio.wait([task])


class _Subscription:
    """Holds the updates that are pending for one subscribing coordinator."""

    def __init__(self) -> None:
        self.connected: dict[str, None] = {}
        self.departed: dict[str, str] = {}
        self.due = asyncio.Event()
        self.told: dict[str, types_pb2.NodeUsage | None] = {}  # the usage last sent, by node


@dataclass(eq=False, repr=False)
class Announcer:
    """Reports the local sessions to other coordinators: all of them once per interval, and connects and disconnects at
    once. `sessions` is the hub's table, by node id. `patience_ms` returns a node's timeout.

    While the fabric's heartbeat interval exceeds `interval_ms`, the full list is sent only once per fabric interval.
    Reports in between list only the nodes that were heard from since, or are overdue.
    """

    sessions: Mapping[str, AgentSession]
    clock: Clock
    _: KW_ONLY
    interval_ms: int
    patience_ms: Callable[[str], int] = lambda node_id: 0
    fabric_interval_ms: Callable[[], int] = int

    def __post_init__(self) -> None:
        self._subscriptions: dict[_Subscription, None] = {}
        self._closed = False

    def connected(self, node_id: str) -> None:
        """Queues a report on a local session that began or became silent."""
        for subscription in self._subscriptions:
            subscription.connected[node_id] = None
            subscription.due.set()

    def departed(self, node_id: str, left: str) -> None:
        """Queues the end of a node's session for every subscribed coordinator."""
        for subscription in self._subscriptions:
            subscription.departed[node_id] = left
            subscription.due.set()

    def close(self) -> None:
        """Ends every subscription. Later session changes are not reported, because a coordinator's shutdown is no
        evidence about its nodes."""
        self._closed = True
        for subscription in self._subscriptions:
            subscription.due.set()

    async def observe(self) -> AsyncGenerator[member_pb2.ObserveResponse]:
        """Yields the reports for one subscriber, until `close`. A slow reader gets fewer updates."""
        subscription = _Subscription()
        self._subscriptions[subscription] = None
        told_at_ms, partial_rounds = 0, 0
        try:
            while not self._closed:
                subscription.due.clear()
                since_ms, told_at_ms = told_at_ms, self.clock.monotonic_ms()
                if partial_rounds > 0:
                    partial_rounds -= 1
                    self._note_updates(subscription, since_ms=since_ms, now_ms=told_at_ms)
                    yield self._answer(subscription, partial=True)
                else:
                    partial_rounds = self.fabric_interval_ms() // self.interval_ms - 1
                    yield self._answer(subscription, partial=False)
                until_ms = self.clock.monotonic_ms() + self.interval_ms
                while await self._happened(subscription, until_ms):
                    yield self._answer(subscription, partial=True)
        finally:
            del self._subscriptions[subscription]

    def _note_updates(self, subscription: _Subscription, *, since_ms: int, now_ms: int) -> None:
        """Queues a report on each session that was heard from since `since_ms`, or is overdue."""
        for node_id, session in self.sessions.items():
            if not now_ms - session.interval_ms < session.heard_at_ms < since_ms:
                subscription.connected[node_id] = None

    async def _happened(self, subscription: _Subscription, until_ms: int) -> bool:
        """Waits until `until_ms` for an update, and returns whether there is one."""
        left_ms = until_ms - self.clock.monotonic_ms()
        if left_ms <= 0 or self._closed:
            return False
        try:
            async with asyncio.timeout(left_ms / 1000):
                await subscription.due.wait()
        except TimeoutError:
            return False
        if self._closed:
            return False
        await asyncio.sleep(min(_GATHER_MS, left_ms) / 1000)
        subscription.due.clear()
        return not self._closed

    def _answer(self, subscription: _Subscription, *, partial: bool) -> member_pb2.ObserveResponse:
        """Builds the next report for a subscriber, and clears its pending updates."""
        now_ms = self.clock.monotonic_ms()
        answer = member_pb2.ObserveResponse(partial=partial)
        for node_id, left in subscription.departed.items():
            answer.departures.add(node_id=node_id, left=left)
        names = list(subscription.connected) if partial else list(self.sessions)
        subscription.connected.clear()
        subscription.departed.clear()
        told: dict[str, types_pb2.NodeUsage | None] = {}
        for name in names:
            session = self.sessions.get(name)
            if session is None:
                continue  # the node has disconnected again
            node = answer.nodes.add(
                node_id=name,
                heartbeat_age_ms=now_ms - session.heard_at_ms,
                clock_skew_ms=session.clock_skew_ms,
                boot_id=session.boot_id,
                instance_id=session.instance_id,
                session_age_ms=now_ms - session.began_at_ms,
                address=session.address,
                patience_ms=self.patience_ms(name),
                heartbeat_interval_ms=session.interval_ms,
            )
            reported = told[name] = session.reported
            if reported is not None and reported is not subscription.told.get(name):
                node.usage.CopyFrom(reported)
        if partial:
            subscription.told.update(told)
        else:
            subscription.told = told
        return answer
