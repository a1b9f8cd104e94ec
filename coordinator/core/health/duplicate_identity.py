"""Decides which of two agents with the same identity is the node.

A copied data directory or a cloned VM duplicates an identity. The connected agent (the incumbent) stays and the
newcomer is rejected. But a restarted agent meets its own previous connection, which may look alive for a while, so the
incumbent is probed. It counts as a separate, live agent if it sends two messages after the newcomer's arrival, the
second at least one heartbeat interval after that arrival. Messages from an agent that has died arrive sooner than that,
or late and all at once. If the incumbent's connection breaks, or stays silent until its last report expires, the
newcomer replaces it.

The boot id does not help here: containers on one machine share it, and so does a clone of a running machine.
"""

from dataclasses import dataclass
from enum import Enum
from typing import Final

SAME_TIME_MS: Final = 1_000  # the precision of session times that coordinators report to each other


class Resolution(Enum):
    ADMITTED = "admitted"
    REFUSED = "refused"
    WAITS = "waits"


@dataclass(frozen=True, slots=True)
class SessionClaim:
    """Describes one agent's session. Times are monotonic ms of this coordinator. `spoke_at_ms`: when the agent sent its
    last received message; None if unknown."""

    instance_id: str
    began_at_ms: int
    heard_at_ms: int
    spoke_at_ms: int | None = None


def spoke_at_ms(claim: SessionClaim) -> int:
    """Returns when the claimant last sent a heartbeat, or when it was last heard if that is unknown."""
    return claim.heard_at_ms if claim.spoke_at_ms is None else claim.spoke_at_ms


def is_alive(claim: SessionClaim, *, came_at_ms: int, first_at_ms: int, interval_ms: int) -> bool:
    """Returns whether `claim` is a separate live agent, rather than a previous process of the newcomer that arrived at
    `came_at_ms`. `first_at_ms`: the time of its first message since then."""
    last_at_ms = spoke_at_ms(claim)
    return last_at_ms >= came_at_ms + interval_ms and last_at_ms - first_at_ms >= interval_ms // 2


def resolve(
    incumbent: SessionClaim, *, arrived_at_ms: int, interval_ms: int, timeout_ms: int, now_ms: int, first_at_ms: int = 0
) -> Resolution:
    """Decides whether to admit a newcomer while a different instance is connected. `timeout_ms`: how long the
    incumbent's last report is valid. `first_at_ms`: see `is_alive`."""
    if is_alive(incumbent, came_at_ms=arrived_at_ms, first_at_ms=first_at_ms, interval_ms=interval_ms):
        return Resolution.REFUSED
    return Resolution.ADMITTED if now_ms >= incumbent.heard_at_ms + timeout_ms else Resolution.WAITS


def came_first(one: SessionClaim, other: SessionClaim) -> bool:
    """Returns whether the claim `one` is the incumbent. Both coordinators reach the same result."""
    if abs(one.began_at_ms - other.began_at_ms) > SAME_TIME_MS:
        return one.began_at_ms < other.began_at_ms
    return one.instance_id < other.instance_id
