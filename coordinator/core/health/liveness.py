"""Derives the node state to record from the heartbeats that a coordinator has received.

Leases are local to the leader and use its monotonic clock. A new leader has no heartbeats yet, so it gives every node a
grace period to reconnect. This module also decides which of a node's reports contain a change.
"""

from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from enum import Enum, auto
from typing import Final

from cloudless.coordinator.core import lifecycle
from cloudless.coordinator.core.commands import ReportedReplica
from cloudless.coordinator.core.state import State
from cloudless.core.model import NodeState, Replica
from cloudless.core.replacing import replace

LEFT = "left"
ALONE: Final = ", while other nodes were heard"  # ends the reason of a silence that is no mass disconnect
# Agents pause for up to 10 s between two attempts to connect (`agent.session`), however short the heartbeat interval.
RETURN_MS_MIN: Final = 12_000
_BREAK_GRACE_PERCENT: Final = 170  # percent of the heartbeat interval; applies with several coordinators


class SessionLocation(Enum):
    """Names the holder of a node's session: the sole coordinator, this coordinator among several, or another one."""

    ALONE = auto()
    HERE = auto()
    ELSEWHERE = auto()


@dataclass(frozen=True, slots=True)
class Timeouts:
    """Holds the failure detector's timeouts in ms, derived from the `session.*` settings.

    - `heartbeat_timeout_ms`: how long a node's last report is valid. It is also the default for a node without a
      learned timeout (`accrual_detector`), which is passed to `judge` separately.
    - `break_grace_ms`: a node that reconnects within this time after a broken stream stays ready.
    - `prompt_ms`: when a node's process exits, its stream breaks within this time of its last message.
    - `return_grace_ms`: how long a ready node has to connect after this coordinator becomes leader.
    - `crowded`: so many nodes are reconnecting that sessions may break again, so no node times out within the return
      grace.
    """

    heartbeat_timeout_ms: int
    break_grace_ms: int
    prompt_ms: int
    return_grace_ms: int
    lease_ms: int
    crowded: bool = False

    @classmethod
    def of(cls, *, heartbeat_interval_ms: int, heartbeat_misses: int, node_lease_ms: int) -> Timeouts:
        """Derives the liveness timeouts from the heartbeat interval, the allowed misses and the lease."""
        timeout_ms = heartbeat_interval_ms * heartbeat_misses
        return_ms = max(3 * timeout_ms, RETURN_MS_MIN)
        return cls(timeout_ms, heartbeat_interval_ms, 2 * heartbeat_interval_ms, return_ms, node_lease_ms)

    @classmethod
    def adapted(
        cls, *, configured_ms: int, fabric_ms: int, node_ms: int, misses: int, lease_ms: int, held: SessionLocation
    ) -> Timeouts:
        """Returns the timeouts for a node whose heartbeat interval is `node_ms`. The time allowed to reconnect follows
        the fabric's interval instead, because it depends on how many other nodes reconnect."""
        own = cls.of(heartbeat_interval_ms=node_ms, heartbeat_misses=misses, node_lease_ms=lease_ms)
        fabric = cls.of(heartbeat_interval_ms=fabric_ms, heartbeat_misses=misses, node_lease_ms=lease_ms)
        terms = replace(
            own, break_grace_ms=fabric_ms, return_grace_ms=fabric.return_grace_ms, crowded=fabric_ms > configured_ms
        )
        if held is SessionLocation.ALONE:
            return terms
        # After a broken session, the agent must find another coordinator, and that coordinator must report it.
        terms = replace(terms, break_grace_ms=_BREAK_GRACE_PERCENT * fabric_ms // 100)
        if held is SessionLocation.HERE:
            return terms
        # Other coordinators report their sessions once per configured interval.
        return replace(
            terms,
            heartbeat_timeout_ms=own.heartbeat_timeout_ms + configured_ms,
            prompt_ms=own.prompt_ms + configured_ms,
        )


@dataclass(frozen=True, slots=True)
class Contact:
    """Holds this coordinator's view of one node. Times are its monotonic ms; None: no such event in this term.

    `broke_at_ms` is None while the node has a session. `left` is the reason in its goodbye, or empty if it sent none.
    `unreachable_since_ms` is when it was first seen recorded as unreachable.
    """

    heard_at_ms: int | None = None
    broke_at_ms: int | None = None
    left: str = ""
    unreachable_since_ms: int | None = None

    @property
    def connected(self) -> bool:
        return self.heard_at_ms is not None and self.broke_at_ms is None and not self.left


NO_CONTACT = Contact()


@dataclass(frozen=True, slots=True)
class LivenessDecision:
    """Holds the verdict on a node. `state`: the state to record, or None for no change. `reason` is human-readable.
    `again_at_ms`: when to evaluate the node again (monotonic ms), or None to wait for an event."""

    state: NodeState | None = None
    reason: str = ""
    again_at_ms: int | None = None


def extended_grace_start(terms: Timeouts, *, began_at_ms: int, now_ms: int) -> int:
    """Returns the `began_at_ms` to use after a node's first connection. While many nodes are still reconnecting, the
    others get time for two more attempts, however slowly this coordinator admits them."""
    if not terms.crowded or now_ms >= began_at_ms + terms.return_grace_ms:
        return began_at_ms
    return min(max(began_at_ms, now_ms + 2 * RETURN_MS_MIN - terms.return_grace_ms), now_ms)


def leased(contact: Contact, recorded: NodeState | None, *, now_ms: int) -> Contact:
    """Starts the contact's lease when its node is first seen recorded as unreachable, and clears it in any
    other state."""
    unreachable = recorded is NodeState.UNREACHABLE
    if unreachable == (contact.unreachable_since_ms is not None):
        return contact
    return replace(contact, unreachable_since_ms=now_ms if unreachable else None)


def judge(
    recorded: NodeState | None,
    contact: Contact,
    terms: Timeouts,
    *,
    began_at_ms: int,
    now_ms: int,
    patience_ms: int | None = None,
) -> LivenessDecision:
    """Returns the transition that elapsed time causes for a node. `began_at_ms`: when this coordinator became leader.
    `patience_ms`: the node's timeout, or None for the heartbeat timeout. Never returns READY: only the node's own
    report makes it ready."""
    if recorded is NodeState.READY:
        silence_ms = terms.heartbeat_timeout_ms if patience_ms is None else patience_ms
        return _judge_ready(contact, terms, began_at_ms=began_at_ms, now_ms=now_ms, silence_ms=silence_ms)
    if recorded is NodeState.UNREACHABLE:
        if is_heard(contact, terms, now_ms=now_ms):
            return LivenessDecision(again_at_ms=(contact.heard_at_ms or now_ms) + terms.heartbeat_timeout_ms)
        since_ms = contact.unreachable_since_ms
        lost_at_ms = (now_ms if since_ms is None else since_ms) + terms.lease_ms
        if now_ms >= lost_at_ms:
            return LivenessDecision(
                NodeState.LOST, f"unreachable for longer than its lease of {terms.lease_ms // 1000} s"
            )
        return LivenessDecision(again_at_ms=lost_at_ms)
    if contact.connected:
        return LivenessDecision(again_at_ms=(contact.heard_at_ms or now_ms) + terms.heartbeat_timeout_ms)
    return LivenessDecision()


def _judge_ready(
    contact: Contact, terms: Timeouts, *, began_at_ms: int, now_ms: int, silence_ms: int
) -> LivenessDecision:
    """Decides that a ready node is unreachable, or returns when to check it again."""
    if contact.left:
        return LivenessDecision(NodeState.UNREACHABLE, contact.left)
    if contact.heard_at_ms is None:
        due_ms, reason = began_at_ms + terms.return_grace_ms, "has not connected since the coordinator started"
    else:
        due_ms = contact.heard_at_ms + silence_ms
        reason = f"no heartbeat for {silence_ms} ms"
        if contact.broke_at_ms is not None and _broke_promptly(contact.broke_at_ms, contact.heard_at_ms, terms):
            broke_due_ms = contact.broke_at_ms + terms.break_grace_ms
            if broke_due_ms <= due_ms:
                due_ms, reason = broke_due_ms, "its connection broke"
    if terms.crowded:
        due_ms = max(due_ms, began_at_ms + terms.return_grace_ms)
    if now_ms >= due_ms:
        return LivenessDecision(NodeState.UNREACHABLE, reason)
    return LivenessDecision(again_at_ms=due_ms)


def _broke_promptly(broke_at_ms: int, heard_at_ms: int, terms: Timeouts) -> bool:
    """Returns whether the connection broke so soon after the last heartbeat that it is stronger evidence than silence.
    A process that exits does that. A connection that either side drops after a silence indicates a lossy link, on which
    reconnecting takes longer."""
    return broke_at_ms - heard_at_ms <= terms.prompt_ms


def is_mass(count: int, nodes: int) -> bool:
    """Returns whether `count` absent nodes out of `nodes` are a mass disconnect."""
    return count >= 2 and 2 * count >= nodes


def fell_silent_alone(contact: Contact, others: Sequence[Contact], *, interval_ms: int, now_ms: int) -> bool:
    """Returns whether most nodes were heard after this one's heartbeat was overdue, which rules out a mass disconnect.

    Only for a link so clean that it timed out within three intervals. After a broken connection the agent may be
    restarting, and on a worse link the silence is weaker evidence.
    """
    if contact.heard_at_ms is None or not contact.connected or now_ms - contact.heard_at_ms >= 3 * interval_ms:
        return False
    overdue_ms = contact.heard_at_ms + interval_ms * 5 // 4
    heard = sum(other.connected and (other.heard_at_ms or 0) > overdue_ms for other in others)
    return heard > 0 and not is_mass(1 + len(others) - heard, 1 + len(others))


def is_heard(contact: Contact, terms: Timeouts, *, now_ms: int) -> bool:
    """Returns whether the node has a session that is not silent."""
    heard_at_ms = contact.heard_at_ms
    return contact.connected and heard_at_ms is not None and now_ms < heard_at_ms + terms.heartbeat_timeout_ms


def changed_reports(state: State, node_id: str, reports: Iterable[ReportedReplica]) -> tuple[ReportedReplica, ...]:
    """Returns the reports that would change the state, sorted by replica id. Duplicates, reports on other nodes'
    replicas, and transitions that the lifecycle forbids are not logged."""
    worthwhile = {}
    for report in reports:
        replica = state.replicas.get(report.replica_id)
        if replica is not None and replica.node_id == node_id and _is_change(replica, report):
            worthwhile[report.replica_id] = report
    return tuple(worthwhile[replica_id] for replica_id in sorted(worthwhile))


def _is_change(replica: Replica, report: ReportedReplica) -> bool:
    """Returns whether the report is a legal change of status, or says a stopping replica is gone."""
    if report.gone:
        return replica.stopping
    was, phase = replica.status.phase, report.status.phase
    if was is None or phase is None or not lifecycle.replica_may(was, phase):
        return False
    return report.status != replica.status
