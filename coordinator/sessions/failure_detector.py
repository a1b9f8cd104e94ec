"""Detects silent nodes from the heartbeats that any coordinator received, and proposes their state transitions.

Leases are local to the leader and use its monotonic clock; only transitions are written to the log.
`core.health.liveness` decides the transition. The coordinator that holds a node's session learns its timeout
(`core.health.accrual_detector`) and shares it with the others. A node has one contact record wherever its session is,
so an agent that moves to another coordinator within the grace period never counts as unreachable.
"""

import asyncio
import functools
from collections.abc import Callable, Iterable, Mapping
from typing import Any, NamedTuple

import structlog
from prometheus_client import Counter

from cloudless.aio.clock import Clock
from cloudless.config import SessionConfig
from cloudless.coordinator.core.commands import ReportNode
from cloudless.coordinator.core.health.accrual_detector import (
    Arrivals,
    CorrelatedDelays,
    ReadDelay,
    stretch_patience_ms,
)
from cloudless.coordinator.core.health.liveness import (
    ALONE,
    NO_CONTACT,
    Contact,
    LivenessDecision,
    SessionLocation,
    Timeouts,
    extended_grace_start,
    fell_silent_alone,
    is_heard,
    judge,
    leased,
)
from cloudless.coordinator.core.health.records import with_health
from cloudless.coordinator.core.state import State
from cloudless.coordinator.store.leader_loop import LEADERSHIP_LOST, LeaderLoop
from cloudless.coordinator.store.store import Store
from cloudless.core.model import Node, NodeState
from cloudless.core.replacing import replace
from cloudless.errors import CloudlessError
from cloudless.observe.counters import from_zero

log = structlog.get_logger(__name__)

_LOOK_INTERVAL_MS_MIN = 20
_LOOK_INTERVAL_MS_MAX = 10_000
_LOOK_REST = 20  # pause after a scan, as a multiple of its duration; matters with thousands of nodes
_PROPOSALS_AT_ONCE = 128
_terms_of = functools.lru_cache(maxsize=256)(Timeouts.adapted)
HERE = ""  # the holder value for local sessions

TRANSITIONS = from_zero(
    Counter("cloudless_node_transitions_total", "Nodes recorded as unreachable or lost.", ["state"]),
    NodeState.UNREACHABLE,
    NodeState.LOST,
)


class _PeerReport(NamedTuple):
    """Holds another coordinator's report on a node: its timeout, and whether that has expired. `current`: that
    coordinator is itself still reporting."""

    patience_ms: int
    silent: bool
    current: bool = True


class FailureDetector(LeaderLoop):
    """Tracks each node's contact with any coordinator. Event loop only.

    While this coordinator is leader, it records the nodes that time out. Otherwise it calls `on_silent` when a local
    session times out. `shared` returns whether there are other coordinators, and `fabric_interval_ms` the current
    heartbeat interval. `connected_nodes` returns each connected node's holder and last contact time.
    """

    def __init__(
        self,
        store: Store[State],
        clock: Clock,
        config: SessionConfig,
        *,
        actor: str,
        connected_nodes: Callable[[], Mapping[str, tuple[str, int]]],
        shared: Callable[[], bool] = lambda: False,
        on_silent: Callable[[str], None] = lambda node_id: None,
        fabric_interval_ms: Callable[[], int] | None = None,
    ) -> None:
        super().__init__(store, "leases")
        self._connected_nodes = connected_nodes
        self._store = store
        self._clock = clock
        self._config = config
        self._actor = actor
        self._shared = shared
        self._on_silent = on_silent
        interval_ms = config.heartbeat_interval_ms
        self._fabric_interval_ms = fabric_interval_ms or (lambda: interval_ms)
        self._stretch: dict[str, int] = {}  # by node: how far its interval exceeds the configured interval
        # The minimum number of missed heartbeats before any node times out.
        self._least_misses = min(config.silence_misses_min, config.heartbeat_misses)
        self._contacts: dict[str, Contact] = {}
        self._arrivals: dict[str, Arrivals] = {}  # for each node that has or had a session here
        self._delays = CorrelatedDelays()
        self._backlog = ReadDelay()
        self._correlated, self._behind_ms, self._delays_known_until_ms = False, 0, 0
        self._told: dict[str, _PeerReport] = {}  # reports from the coordinator that holds each session
        self._said_silent: dict[str, int | None] = {}  # nodes passed to `on_silent`, with their last contact
        self._holders: dict[str, str] = {}  # by node: the coordinator that holds or last held its session
        self._began_at_ms = clock.monotonic_ms()
        self._to_judge: dict[str, None] = {}
        self._look_again_at_ms = 0  # monotonic; the earliest deadline of any node
        self._rest_until_ms = 0  # monotonic; no full scan before this
        self._waiting: tuple[int, int] | None = None  # when the current wait began, and its longest duration

    # Inputs. Times are monotonic; `holder` is the reporting coordinator.

    def connected(
        self, node_id: str, *, at_ms: int, holder: str = HERE, patience_ms: int = 0, interval_ms: int = 0
    ) -> None:
        """Records a new session, last heard from at `at_ms`. Ignored if another holder has a newer session.
        `patience_ms`, `interval_ms`: see `heard`."""
        if holder == HERE:
            arrivals = self._arrivals_of(node_id)
            arrivals.pause()
            arrivals.arrived(at_ms=at_ms, interval_ms=self._config.heartbeat_interval_ms)
        else:
            self._note_peer_report(node_id, at_ms=at_ms, patience_ms=patience_ms)
        known = self._contacts.get(node_id, NO_CONTACT)
        if holder != self._holders.get(node_id, holder) and known.connected and (known.heard_at_ms or 0) > at_ms:
            return
        if known.heard_at_ms is None:
            self._began_at_ms = extended_grace_start(
                self._terms(node_id, shared=False), began_at_ms=self._began_at_ms, now_ms=self._clock.monotonic_ms()
            )
        self._contacts[node_id] = Contact(heard_at_ms=at_ms)
        self._holders[node_id] = holder
        self._note_interval(node_id, interval_ms)
        self._judge_soon(node_id)

    def heard(
        self,
        node_id: str,
        *,
        at_ms: int,
        holder: str = HERE,
        patience_ms: int = 0,
        late_ms: int | None = None,
        interval_ms: int = 0,
    ) -> None:
        """Records a message on a node's session. The current holder's latest report counts; another coordinator becomes
        the holder if it heard from the node later.

        `patience_ms`: the other coordinator's timeout for the node, or 0 if not reported. `late_ms`: how much longer
        the heartbeat took than the node's others, or None if unknown. `interval_ms`: when the next heartbeat is due, or
        0 for the configured interval.
        """
        if holder == HERE:
            if late_ms is not None:
                self._backlog.read(late_ms, at_ms=at_ms)
            arrivals = self._arrivals.get(node_id) or self._arrivals_of(node_id)
            stretch_ms = self._stretch.get(node_id, 0)
            if arrivals.arrived(at_ms=at_ms, interval_ms=self._config.heartbeat_interval_ms, stretch_ms=stretch_ms):
                self._delays.late(node_id, at_ms=at_ms)
        else:
            self._note_peer_report(node_id, at_ms=at_ms, patience_ms=patience_ms)
        contact = self._contacts.get(node_id, NO_CONTACT)
        if self._holders.get(node_id, holder) == holder:
            self._holders[node_id] = holder
            self._contacts[node_id] = replace(contact, heard_at_ms=at_ms)
            self._note_interval(node_id, interval_ms)
        elif at_ms > max(contact.heard_at_ms or 0, contact.broke_at_ms or 0):
            self.connected(node_id, at_ms=at_ms, holder=holder, interval_ms=interval_ms)

    def _note_interval(self, node_id: str, interval_ms: int) -> None:
        """Records by how much the node's heartbeat interval exceeds the configured one."""
        stretch_ms = max(interval_ms - self._config.heartbeat_interval_ms, 0)
        if stretch_ms < self._stretch.get(node_id, 0):
            self._judge_soon(node_id)  # the node's deadline may precede the next scan
        if stretch_ms:
            self._stretch[node_id] = stretch_ms
        else:
            self._stretch.pop(node_id, None)

    def _stretch_patience_ms(self, node_id: str) -> int:
        """Returns the extra timeout of a node whose heartbeat interval exceeds the configured one."""
        return stretch_patience_ms(self._stretch.get(node_id, 0), misses_min=self._config.silence_misses_min)

    def _arrivals_of(self, node_id: str) -> Arrivals:
        """Returns the node's heartbeat history, creating it if necessary from another coordinator's report, which it
        drops."""
        arrivals = self._arrivals.get(node_id)
        told = self._told.pop(node_id, None)
        if arrivals is None and told is not None and told.patience_ms:
            learned_ms = told.patience_ms - self._stretch_patience_ms(node_id)
            arrivals = Arrivals.presumed(learned_ms, interval_ms=self._config.heartbeat_interval_ms)
        if arrivals is None:
            arrivals = Arrivals()
        self._arrivals[node_id] = arrivals
        return arrivals

    def _note_peer_report(self, node_id: str, *, at_ms: int, patience_ms: int) -> None:
        """Records whether a peer's report shows the node as silent, and if so queues it for evaluation."""
        silent = 0 < patience_ms <= self._clock.monotonic_ms() - at_ms
        self._told[node_id] = _PeerReport(patience_ms, silent)
        if silent:
            self._judge_soon(node_id)

    def disconnected(self, node_id: str, *, left: str, holder: str = HERE) -> bool:
        """Records the end of a session. `left` is the reason in the node's goodbye, or empty. Returns False, changing
        nothing, if the node has connected elsewhere meanwhile."""
        if self._holders.get(node_id, holder) != holder:
            return False
        self._holders[node_id] = holder
        contact = self._contacts.get(node_id, NO_CONTACT)
        self._contacts[node_id] = replace(contact, broke_at_ms=self._clock.monotonic_ms(), left=left)
        self._judge_soon(node_id)
        return True

    def recorded_ready(self, node_id: str) -> None:
        """Counts a heartbeat when the log records the node as ready again. That shows that some coordinator hears from
        it, even if that coordinator's reports do not arrive here."""
        contact = self._contacts.get(node_id, NO_CONTACT)
        now_ms = self._clock.monotonic_ms()
        if is_heard(contact, self._terms(node_id, shared=False), now_ms=now_ms):
            return
        self._contacts[node_id] = Contact(heard_at_ms=now_ms)
        self._holders.pop(node_id, None)
        self._note_interval(node_id, self._fabric_interval_ms())
        self._judge_soon(node_id)

    def holder_lost(self, holder: str) -> None:
        """Gives each node of a coordinator that stopped reporting a heartbeat timeout, from now, to reconnect
        elsewhere."""
        now_ms = self._clock.monotonic_ms()
        for node_id, its_holder in self._holders.items():
            contact = self._contacts.get(node_id, NO_CONTACT)
            if its_holder == holder and contact.connected:
                self._contacts[node_id] = replace(contact, heard_at_ms=now_ms)
                if (told := self._told.get(node_id)) is not None:
                    self._told[node_id] = told._replace(silent=False, current=False)

    def forget(self, node_id: str) -> None:
        """Drops all records of a node that was removed."""
        tables: tuple[dict[str, Any], ...]
        tables = (self._contacts, self._holders, self._arrivals, self._told, self._said_silent, self._stretch)
        for table in tables:
            table.pop(node_id, None)

    def begin_term(self) -> None:
        """Resets the leases. They are local to a leader, so a new leader must first hear from every node."""
        heard = self._connected_nodes()
        self._began_at_ms = self._look_again_at_ms = self._clock.monotonic_ms()
        self._contacts = {node_id: Contact(heard_at_ms=at_ms) for node_id, (_, at_ms) in heard.items()}
        self._holders = {node_id: holder for node_id, (holder, _) in heard.items()}

    def end_term(self) -> None:
        self._look_again_at_ms = self._clock.monotonic_ms()

    async def lead(self, term: int) -> float:
        """Scans the nodes and proposes their state transitions. Returns the seconds until the next scan."""
        verdicts, rest_ms = self._evaluate(self._look)
        for start in range(0, len(verdicts), _PROPOSALS_AT_ONCE):
            await self._record_all(verdicts[start : start + _PROPOSALS_AT_ONCE], term)
        if verdicts:
            # Check again soon: a proposal may have failed.
            soon_ms = self._clock.monotonic_ms() + self._config.heartbeat_interval_ms
            self._look_again_at_ms = min(self._look_again_at_ms, soon_ms)
        return self._wait_s(rest_ms)

    async def follow(self) -> float:
        """Reports silent local nodes to the leader. Returns the seconds until the next scan."""
        _, rest_ms = self._evaluate(self._report_silent)
        return self._wait_s(rest_ms)

    def on_bug(self, error: Exception) -> None:
        """Logs the unexpected error, and schedules another scan at once."""
        log.error("sessions.loop_failed", exc_info=error)
        self._look_again_at_ms = self._clock.monotonic_ms()

    def _evaluate(
        self, scan: Callable[[], list[tuple[Node, LivenessDecision]]]
    ) -> tuple[list[tuple[Node, LivenessDecision]], int]:
        """Returns the verdicts of `scan`, and the shortest pause before the next."""
        self._detect_stall()
        began_ms = self._clock.monotonic_ms()
        verdicts = scan()
        now_ms = self._clock.monotonic_ms()
        rest_ms = _LOOK_REST * (now_ms - began_ms)
        self._rest_until_ms = now_ms + rest_ms
        return verdicts, rest_ms

    def _wait_s(self, rest_ms: int) -> float:
        """Returns the seconds to wait until the next scan, and notes the wait for stall detection."""
        now_ms = self._clock.monotonic_ms()
        # Wake at least once per interval, to detect a stall of this process.
        wait_ms = min(self._look_again_at_ms - now_ms, self._config.heartbeat_interval_ms)
        wait_ms = max(wait_ms, _LOOK_INTERVAL_MS_MIN, rest_ms)
        self._waiting = now_ms, wait_ms
        return wait_ms / 1000

    def _detect_stall(self) -> None:
        """Discounts a stall of this process if the last wait took much longer than it should have."""
        if self._waiting is None:
            return
        (began_ms, wait_ms), self._waiting = self._waiting, None
        late_ms = self._clock.monotonic_ms() - began_ms - wait_ms
        if late_ms > self._config.heartbeat_interval_ms:
            self._discount_stall(late_ms + wait_ms)  # the stall may have begun anywhere in the wait

    def _discount_stall(self, late_ms: int) -> None:
        """Discounts the time for which this process was suspended or stalled, because the messages sent meanwhile are
        still unread. Timestamps move forward by that time, but not past now."""
        log.warning("leases.stood_still", late_ms=late_ms)
        now_ms = self._clock.monotonic_ms()

        def later(at_ms: int | None) -> int | None:
            """Moves a timestamp forward by the stall, but not past now."""
            return None if at_ms is None else min(at_ms + late_ms, now_ms)

        self._began_at_ms = min(self._began_at_ms + late_ms, now_ms)
        self._look_again_at_ms += late_ms
        for arrivals in self._arrivals.values():
            arrivals.pause()
        self._told = {node_id: told._replace(silent=False) for node_id, told in self._told.items()}
        for node_id, contact in self._contacts.items():
            self._contacts[node_id] = replace(
                contact,
                heard_at_ms=later(contact.heard_at_ms),
                broke_at_ms=later(contact.broke_at_ms),
                unreachable_since_ms=later(contact.unreachable_since_ms),
            )

    def _judge_soon(self, node_id: str) -> None:
        """Queues the node for a liveness decision, and wakes the loop."""
        self._to_judge[node_id] = None
        self.wake()

    def _terms(self, node_id: str, *, shared: bool) -> Timeouts:
        """Returns the timeouts that apply to the node. `shared`: there are other coordinators."""
        config = self._config
        place = SessionLocation.HERE if self._holders.get(node_id, HERE) == HERE else SessionLocation.ELSEWHERE
        return _terms_of(
            configured_ms=config.heartbeat_interval_ms,
            fabric_ms=self._fabric_interval_ms(),
            node_ms=config.heartbeat_interval_ms + self._stretch.get(node_id, 0),
            misses=config.heartbeat_misses,
            lease_ms=config.node_lease_ms,
            held=place if shared else SessionLocation.ALONE,
        )

    def return_grace_ms(self) -> int:
        return self._terms("", shared=False).return_grace_ms  # the same for all nodes

    def patience_ms(self, node_id: str) -> int:
        """Returns the timeout of a node with a local session; 0 if it has no history."""
        arrivals = self._arrivals.get(node_id)
        return 0 if arrivals is None else self._learned_ms(node_id, arrivals, correlated=self._are_delays_correlated())

    def _are_delays_correlated(self) -> bool:
        """Returns whether many nodes are late. It is called per node, so the result is cached briefly, as is the
        backlog."""
        now_ms = self._clock.monotonic_ms()
        if now_ms >= self._delays_known_until_ms:
            interval_ms = self._config.heartbeat_interval_ms
            self._delays_known_until_ms = now_ms + interval_ms // 20
            # A clock that was set back also looks like a backlog. The cap lets that delay a verdict, but not prevent
            # it.
            behind_ms = self._backlog.behind_ms(now_ms=now_ms)
            self._behind_ms = min(behind_ms, self._config.silence_misses_max * interval_ms)
            fabric_ms = self._fabric_interval_ms()
            self._correlated = self._delays.are_present(nodes=len(self._arrivals), interval_ms=fabric_ms, now_ms=now_ms)
        return self._correlated

    def _learned_ms(self, node_id: str, arrivals: Arrivals, *, correlated: bool) -> int:
        """Returns the timeout learned from the node's heartbeats, plus allowances for its interval and the backlog."""
        patience_ms = arrivals.patience_ms(
            interval_ms=self._config.heartbeat_interval_ms,
            misses_min=self._config.silence_misses_min,
            misses_max=self._config.silence_misses_max,
            correlated=correlated,
        )
        return patience_ms + self._stretch_patience_ms(node_id) + self._behind_ms

    def _patience_ms(self, node_id: str, *, correlated: bool) -> int | None:
        """Returns the timeout to pass to `judge`, or None if unknown. A remote report is up to an interval old, so one
        interval is added unless the node is already reported silent."""
        if self._holders.get(node_id, HERE) == HERE:
            arrivals = self._arrivals.get(node_id)
            return None if arrivals is None else self._learned_ms(node_id, arrivals, correlated=correlated)
        told = self._told.get(node_id)
        if told is None or not told.patience_ms or not told.current:
            return None
        return told.patience_ms if told.silent else told.patience_ms + self._config.heartbeat_interval_ms

    def _report_silent(self) -> list[tuple[Node, LivenessDecision]]:
        """On a follower, reports silent local nodes to the leader at once. Returns no verdicts."""
        now_ms = self._clock.monotonic_ms()
        happened, self._to_judge = self._to_judge, {}
        nodes = self._store.snapshot.state.nodes
        for node_id in happened:
            if node_id not in nodes:
                self.forget(node_id)  # the node was removed before its session ended
        if now_ms < self._look_again_at_ms:
            return []
        self._look_again_at_ms = now_ms + self._config.heartbeat_interval_ms
        correlated = self._are_delays_correlated()
        for node_id, arrivals in self._arrivals.items():
            contact = self._contacts.get(node_id, NO_CONTACT)
            heard_at_ms = contact.heard_at_ms
            if heard_at_ms is None or not contact.connected or self._holders.get(node_id) != HERE:
                continue
            due_ms = heard_at_ms + self._learned_ms(node_id, arrivals, correlated=correlated)
            if now_ms < due_ms:
                self._look_again_at_ms = min(self._look_again_at_ms, due_ms)
            elif self._said_silent.get(node_id) != heard_at_ms:
                self._said_silent[node_id] = heard_at_ms
                self._on_silent(node_id)
        return []

    def _look(self) -> list[tuple[Node, LivenessDecision]]:
        """Returns the transitions to record, sorted by node id. Scans all nodes only when the earliest deadline is due,
        and otherwise only nodes with new events. Many connecting agents thus do not cause as many full scans."""
        now_ms = self._clock.monotonic_ms()
        nodes = self._store.snapshot.state.nodes
        shared = self._shared()
        chosen: Iterable[str] = self._to_judge
        if now_ms >= max(self._look_again_at_ms, self._rest_until_ms):
            chosen = nodes
            self._look_again_at_ms = now_ms + _LOOK_INTERVAL_MS_MAX
        correlated = self._are_delays_correlated()
        verdicts: list[tuple[Node, LivenessDecision]] = []
        for node_id in chosen:
            node = nodes.get(node_id)
            if node is None:
                self.forget(node_id)  # the node was removed before its session ended
                continue
            before = self._contacts.get(node_id, NO_CONTACT)
            heard_at_ms = before.heard_at_ms
            least_ms = self._least_misses * (self._config.heartbeat_interval_ms + self._stretch.get(node_id, 0))
            if (
                heard_at_ms is not None
                and now_ms < heard_at_ms + least_ms
                and node.state is NodeState.READY
                and before.connected
                and before.unreachable_since_ms is None
            ):
                # The fast path for nearly all nodes: too recently heard from to time out.
                self._look_again_at_ms = min(self._look_again_at_ms, heard_at_ms + least_ms)
                continue
            contact = leased(before, node.state, now_ms=now_ms)
            if contact is not before:
                self._contacts[node_id] = contact
            terms = self._terms(node_id, shared=shared)
            verdict = judge(
                node.state,
                contact,
                terms,
                began_at_ms=self._began_at_ms,
                now_ms=now_ms,
                patience_ms=self._patience_ms(node_id, correlated=correlated),
            )
            if verdict.state is not None:
                verdicts.append((node, verdict))
            elif verdict.again_at_ms is not None:
                self._look_again_at_ms = min(self._look_again_at_ms, verdict.again_at_ms)
        self._to_judge = {}
        verdicts.sort(key=lambda row: row[0].id)
        return [self._mark_alone(*verdicts[0], now_ms)] if len(verdicts) == 1 else verdicts

    def _mark_alone(self, node: Node, verdict: LivenessDecision, now_ms: int) -> tuple[Node, LivenessDecision]:
        """Returns the node and its verdict, with a note in the reason if only this node fell silent."""
        others = [
            self._contacts.get(other.id, NO_CONTACT)
            for other in self._store.snapshot.state.nodes.values()
            if other.id != node.id and other.state in (NodeState.READY, NodeState.UNREACHABLE)
        ]
        interval_ms = self._config.heartbeat_interval_ms + self._stretch.get(node.id, 0)
        alone = fell_silent_alone(
            self._contacts.get(node.id, NO_CONTACT), others, interval_ms=interval_ms, now_ms=now_ms
        )
        return node, replace(verdict, reason=verdict.reason + ALONE) if alone else verdict

    async def _record_all(self, verdicts: list[tuple[Node, LivenessDecision]], term: int) -> None:
        """Proposes all state transitions concurrently, and checks for a stall while it waits."""
        pending = {self.spawn(self._record(node, verdict, term)) for node, verdict in verdicts}
        while pending:
            self._waiting = self._clock.monotonic_ms(), self._config.heartbeat_interval_ms
            _, pending = await asyncio.wait(pending, timeout=self._config.heartbeat_interval_ms / 1000)
            self._detect_stall()

    async def _record(self, node: Node, verdict: LivenessDecision, term: int) -> None:
        """Proposes the node's state transition, and logs the outcome."""
        assert verdict.state is not None
        try:
            command = with_health(
                ReportNode(node.id, verdict.state, verdict.reason),
                self._store.snapshot.state,
                now_ms=self._clock.now_ms(),
            )
            await self._store.propose(command, actor=self._actor, term=term)
        except CloudlessError as error:
            if error.reason == LEADERSHIP_LOST:
                return  # left to the next leader
            log.warning("node.transition_not_recorded", node=node.id, to=verdict.state, cause=error.message)
            return
        TRANSITIONS.labels(verdict.state).inc()
        log.info(
            f"node.{verdict.state.lower()}",
            node=node.id,
            transition=f"{node.state}->{verdict.state}",
            cause=verdict.reason,
        )
        self._judge_soon(node.id)  # the node's lease begins now
