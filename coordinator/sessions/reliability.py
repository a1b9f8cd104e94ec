"""Refreshes the reliability records of stable nodes, and counts the replicas that failed to start on each node.

A record is written with each transition of its node, and otherwise every few hours. Refreshes are limited to a few per
second, so that thousands of nodes cause no burst.
"""

from collections import deque

import structlog
from prometheus_client import Histogram

from cloudless.aio.clock import Clock
from cloudless.coordinator.core.commands import ReportNode
from cloudless.coordinator.core.health import records
from cloudless.coordinator.core.outcome import Change
from cloudless.coordinator.core.state import State
from cloudless.coordinator.store.leader_loop import LeaderLoop
from cloudless.coordinator.store.store import Store
from cloudless.errors import CloudlessError

log = structlog.get_logger(__name__)

START_SECONDS = Histogram(
    "cloudless_replica_start_seconds",
    "Time from the placement of a replica until it runs, including image pulls.",
    buckets=(0.5, 1, 2, 3, 5, 10, 20, 30, 60, 120, 300, 600),
)

_TURN_S = 1.0
_ENTRIES_PER_TURN = 3
_LOOK_MS = 60_000


class ReliabilityRecorder(LeaderLoop):
    def __init__(self, store: Store[State], clock: Clock, *, actor: str) -> None:
        super().__init__(store, "reliability", period_s=_TURN_S, first_s=_TURN_S)
        self._store = store
        self._clock = clock
        self._actor = actor
        self._failed_starts: dict[str, int] = {}  # counts by node that are not recorded yet
        self._old: deque[str] = deque()
        self._look_at_ms = 0  # monotonic

    def replica_changed(self, change: Change, before: State, after: State) -> None:
        """Counts a failed start, or observes the start latency, from a committed replica change."""
        was, replica = before.replicas.get(change.key), after.replicas.get(change.key)
        if was is None or replica is None or not self.leading:
            return
        if records.failed_to_start(was.status, replica.status):
            self._failed_starts[replica.node_id] = self._failed_starts.get(replica.node_id, 0) + 1
        elif records.started(was.status, replica.status):
            START_SECONDS.observe(max(0, replica.phase_since_ms - replica.assigned_at_ms) / 1000)

    async def follow(self) -> None:
        """Discards the pending work while this coordinator is not the leader."""
        self._failed_starts.clear()
        self._old.clear()
        self._look_at_ms = 0

    def on_bug(self, error: Exception) -> None:
        log.error("sessions.loop_failed", exc_info=error)

    async def lead(self, term: int) -> None:
        """Records the reliability of a few nodes: those with failed starts first, then those with stale records."""
        state = self._store.snapshot.state
        now_ms = self._clock.monotonic_ms()
        if now_ms >= self._look_at_ms and not self._old:
            self._look_at_ms = now_ms + _LOOK_MS
            self._old.extend(records.to_refresh(state.nodes.values(), now_ms=self._clock.now_ms()))
        for _ in range(_ENTRIES_PER_TURN):
            if self._failed_starts:
                node_id = next(iter(self._failed_starts))
            elif self._old:
                node_id = self._old.popleft()
            else:
                return
            await self._record(node_id, self._failed_starts.pop(node_id, 0), term)

    async def _record(self, node_id: str, failed_starts: int, term: int) -> None:
        """Proposes an update of the node's health record with its failed starts, ignoring errors."""
        state = self._store.snapshot.state
        if node_id not in state.nodes:
            return
        report = records.with_health(
            ReportNode(node_id), state, now_ms=self._clock.now_ms(), failed_starts=failed_starts
        )
        try:
            await self._store.propose(report, actor=self._actor, term=term)
        except CloudlessError as error:
            # Little is lost: the record is still stale at the next scan, and is retried then.
            log.debug("node.health_not_recorded", node=node_id, reason=error.reason, cause=error.message)
