"""Tracks the nodes that are connected to any coordinator, and the latest status report of each.

If a node has a session both here and on another coordinator, the most recent report wins: an agent that moved may have
left behind a connection that only looks alive.
"""

from collections.abc import Mapping
from dataclasses import dataclass

from cloudless.aio.clock import Clock
from cloudless.coordinator.sessions.failure_detector import HERE
from cloudless.coordinator.sessions.peer_sessions import RemoteSession, RemoteSessions
from cloudless.coordinator.sessions.session import AgentSession
from cloudless.coordinator.workloads.core.scheduler.table import Usages
from cloudless.core.model import NodeUsage

# Up to this many remote nodes, usages are not cached, because `usages_changed` misses their pressure changes.
_ALWAYS_CURRENT_MAX = 200


@dataclass(frozen=True, slots=True)
class LiveNode:
    """Holds the live status of a connected node, which is not replicated. `usage` is None before the first heartbeat;
    `heartbeat_age_ms` counts from the last message; `clock_skew_ms` is how far the node's wall clock was ahead of its
    coordinator's at its Hello, including transit time. `coordinator_id` is the coordinator that it is connected to."""

    usage: NodeUsage | None
    heartbeat_age_ms: int
    heartbeat_at_monotonic_ms: int
    clock_skew_ms: int
    boot_id: str
    instance_id: str
    coordinator_id: str
    heartbeat_interval_ms: int = 0


class LiveNodes:
    """Merges the hub's `sessions`, by node id, with other coordinators' reports. Use it only on the event loop."""

    def __init__(
        self,
        sessions: Mapping[str, AgentSession],
        remote_sessions: RemoteSessions,
        clock: Clock,
        *,
        coordinator_id: str,
        heartbeat_interval_ms: int,
    ) -> None:
        self._sessions = sessions
        self._remote_sessions = remote_sessions
        self._clock = clock
        self._coordinator_id = coordinator_id
        self._interval_ms = heartbeat_interval_ms
        self._usages, self._usages_until_ms = Usages(), 0

    def get(self, node_id: str) -> LiveNode | None:
        """Returns the node's latest status, or None while it is disconnected."""
        remote = self.elsewhere(node_id)
        if remote is not None:
            return self._live(remote.coordinator_id, remote, remote.usage)
        session = self._sessions.get(node_id)
        return None if session is None else self._live(self._coordinator_id, session, session.usage)

    def _live(self, coordinator_id: str, said: AgentSession | RemoteSession, usage: NodeUsage | None) -> LiveNode:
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
        """Returns the ids of all connected nodes."""
        return frozenset(self._sessions) | {remote.node_id for remote in self._remote_sessions.all()}

    def elsewhere(self, node_id: str) -> RemoteSession | None:
        """Returns another coordinator's report on the node if it is newer than the local session's, else None."""
        session, remote = self._sessions.get(node_id), self._remote_sessions.get(node_id)
        fresher = remote is not None and (session is None or remote.heard_at_ms > session.heard_at_ms)
        return remote if fresher else None

    def incumbent(self, node_id: str, instance_id: str) -> tuple[AgentSession | RemoteSession, int] | None:
        """Returns the node's current session and its reporting delay in ms, or None. A session of `instance_id` does
        not count. Another coordinator's reports are up to one interval old."""
        session = self._sessions.get(node_id)
        if session is not None:
            return None if session.instance_id == instance_id else (session, 0)
        remote = self._remote_sessions.get(node_id)
        if remote is None or remote.instance_id == instance_id:
            return None
        return remote, self._interval_ms

    def heard(self) -> dict[str, tuple[str, int]]:
        """Returns each node's holder (see `failure_detector`) and last contact time. Omits the reports of lost
        coordinators, whose nodes get time to reconnect elsewhere."""
        heard = {
            remote.node_id: (remote.coordinator_id, remote.heard_at_ms)
            for remote in self._remote_sessions.all()
            if not self._remote_sessions.is_lost(remote.coordinator_id)
        }
        for name, session in self._sessions.items():
            if name not in heard or session.heard_at_ms >= heard[name][1]:
                heard[name] = (HERE, session.heard_at_ms)
        return heard

    def usages(self) -> Mapping[str, NodeUsage]:
        """Returns the live usage of every connected node that has sent a heartbeat, by node id. The scheduler reads it
        for each plan, with thousands of nodes, so it is cached for half a configured interval or until
        `usages_changed`."""
        now_ms = self._clock.monotonic_ms()
        few_elsewhere = 0 < len(observed := self._remote_sessions.usages()) <= _ALWAYS_CURRENT_MAX
        if now_ms < self._usages_until_ms and not few_elsewhere:
            return self._usages
        usages = self._usages = Usages(observed)
        for name, session in self._sessions.items():
            if session.usage is not None and (name not in observed or self.elsewhere(name) is None):
                usages[name] = session.usage
        self._usages_until_ms = 0 if few_elsewhere else now_ms + self._interval_ms // 2
        return usages

    def usages_changed(self) -> None:
        """Invalidates the cached usages, because a node connected, disconnected or changed its pressure."""
        self._usages_until_ms = 0
