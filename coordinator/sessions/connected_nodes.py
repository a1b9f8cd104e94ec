"""Tracks the nodes that are connected to any coordinator, and the latest status report of each.

If a node has a session both here and on another coordinator, the most recent report wins: an agent that moved may have
left behind a connection that only looks alive.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass

from cloudless.aio.clock import Clock
from cloudless.coordinator.sessions.failure_detector import HERE
from cloudless.coordinator.sessions.peer_sessions import Observations, Sighting
from cloudless.coordinator.sessions.session import AgentSession
from cloudless.coordinator.workloads.core.scheduler.table import Usages
from cloudless.core.model import NodeUsage

_ALWAYS_CURRENT_MAX = 200  # nodes at other coordinators, whose changes of pressure `usages_changed` does not announce


@dataclass(frozen=True, slots=True)
class LiveNode:
    """What is known of a connected node and is in no log. `usage` is None before the first heartbeat;
    `heartbeat_age_ms` counts from the last message; `clock_skew_ms` is how far the node's wall clock was ahead of
    its coordinator's at its Hello, the way there included. `coordinator_id` is the coordinator that it is connected
    to."""

    usage: NodeUsage | None
    heartbeat_age_ms: int
    heartbeat_at_monotonic_ms: int
    clock_skew_ms: int
    boot_id: str
    instance_id: str
    coordinator_id: str
    heartbeat_interval_ms: int = 0


class LiveNodes:
    """A view of `sessions`, the hub's own table by node id, and of what other coordinators say. Event loop only."""

    def __init__(
        self,
        sessions: Mapping[str, AgentSession],
        observations: Observations,
        clock: Clock,
        *,
        coordinator_id: str,
        heartbeat_interval_ms: int,
    ) -> None:
        self._sessions = sessions
        self._observations = observations
        self._clock = clock
        self._coordinator_id = coordinator_id
        self._interval_ms = heartbeat_interval_ms
        self._usages, self._usages_until_ms = Usages(), 0

    def get(self, node_id: str) -> LiveNode | None:
        """What the node last said of itself; None while it is connected nowhere."""
        sighting = self.elsewhere(node_id)
        if sighting is not None:
            return self._live(sighting.coordinator_id, sighting, sighting.usage)
        session = self._sessions.get(node_id)
        return None if session is None else self._live(self._coordinator_id, session, session.usage)

    def _live(self, coordinator_id: str, said: AgentSession | Sighting, usage: NodeUsage | None) -> LiveNode:
        return LiveNode(
            usage=usage,
            heartbeat_age_ms=self._clock.monotonic_ms() - said.heard_at_ms,
            heartbeat_at_monotonic_ms=said.heard_at_ms,
            clock_skew_ms=said.clock_skew_ms,
            boot_id=said.boot_id,
            instance_id=said.instance_id,
            coordinator_id=coordinator_id,
            heartbeat_interval_ms=said.interval_ms or self._interval_ms,
        )

    def ids(self) -> frozenset[str]:
        """Of every connected node."""
        return frozenset(self._sessions) | {sighting.node_id for sighting in self._observations.all()}

    def elsewhere(self, node_id: str) -> Sighting | None:
        """The word of another coordinator on a node, where that is the freshest."""
        session, sighting = self._sessions.get(node_id), self._observations.get(node_id)
        fresher = sighting is not None and (session is None or sighting.heard_at_ms > session.heard_at_ms)
        return sighting if fresher else None

    def incumbent(self, node_id: str, instance_id: str) -> tuple[AgentSession | Sighting, int] | None:
        """Who has the node's session, unless it is of this instance, and how late its word is in ms: what other
        coordinators say is an interval old."""
        session = self._sessions.get(node_id)
        if session is not None:
            return None if session.instance_id == instance_id else (session, 0)
        sighting = self._observations.get(node_id)
        if sighting is None or sighting.instance_id == instance_id:
            return None
        return sighting, self._interval_ms

    def heard(self) -> dict[str, tuple[str, int]]:
        """The holder of each node, as `failure_detector` calls it, and when that heard it last. Of a coordinator
        that is away nothing is known: its nodes have time to come to another."""
        heard = {
            sighting.node_id: (sighting.coordinator_id, sighting.heard_at_ms)
            for sighting in self._observations.all()
            if not self._observations.is_lost(sighting.coordinator_id)
        }
        for name, session in self._sessions.items():
            if name not in heard or session.heard_at_ms >= heard[name][1]:
                heard[name] = (HERE, session.heard_at_ms)
        return heard

    def usages(self) -> Mapping[str, NodeUsage]:
        """The live use of every connected node that has sent a heartbeat, by node id; for the scheduler. Asked for each
        plan, with thousands of nodes: so it may be half a configured interval old, unless `usages_changed` was
        called."""
        now_ms = self._clock.monotonic_ms()
        few_elsewhere = 0 < len(observed := self._observations.usages()) <= _ALWAYS_CURRENT_MAX
        if now_ms < self._usages_until_ms and not few_elsewhere:
            return self._usages
        usages = self._usages = Usages(observed)
        for name, session in self._sessions.items():
            if session.usage is not None and (name not in observed or self.elsewhere(name) is None):
                usages[name] = session.usage
        self._usages_until_ms = 0 if few_elsewhere else now_ms + self._interval_ms // 2
        return usages

    def usages_changed(self) -> None:
        """A node came, went or came under another pressure: the scheduler has to know at once."""
        self._usages_until_ms = 0
