"""Defines the phases of a replica on its node, and the allowed transitions.

    Assigned -> Preparing -> Starting -> Running <-> Ready
    any of them -> Succeeded | Failed -> Stopping -> (gone)

A restart returns to Starting; a lost sandbox (after a reboot) returns to Preparing. Only the coordinator uses Pending
(not placed) and Lost (the node is gone).
"""

from typing import Final

from cloudless.core.model import ReplicaPhase as P

_ALIVE: Final = frozenset({P.PREPARING, P.STARTING, P.RUNNING, P.READY, P.SUCCEEDED, P.FAILED, P.STOPPING})

TRANSITIONS: Final[dict[P, frozenset[P]]] = {
    P.PENDING: frozenset(),
    P.ASSIGNED: _ALIVE,
    P.PREPARING: _ALIVE,
    P.STARTING: _ALIVE,
    P.RUNNING: _ALIVE,
    P.READY: _ALIVE,
    P.SUCCEEDED: frozenset({P.STOPPING}),
    P.FAILED: frozenset({P.STOPPING}),
    P.STOPPING: frozenset(),
    P.LOST: frozenset(),
}


class IllegalTransition(Exception):
    """Signals a bug: `TRANSITIONS` does not allow this transition. The message names the replica and the event."""


def move(before: P, after: P, *, context: str) -> P:
    """Returns `after`. Raises IllegalTransition if the phase changes and `TRANSITIONS` does not allow it."""
    if before is after or after in TRANSITIONS[before]:
        return after
    allowed = ", ".join(sorted(TRANSITIONS[before])) or "nothing"
    raise IllegalTransition(f"{before} -> {after} is not allowed (from {before}: {allowed}); {context}")
