"""Defines the allowed state transitions of nodes and replicas. Any other is rejected or ignored with a reason.

    replica   Pending -> Assigned -> Preparing -> Starting -> Running <-> Ready
              any running phase -> Succeeded | Failed -> Stopping -> (deleted);  any placed phase -> Lost -> (deleted)
    node      Enrolling -> Ready <-> Unreachable -> Lost -> Ready

Only the coordinator sets Pending, Assigned and Lost; nodes never report them.
"""

from typing import Final

from cloudless.core.model import NodeState as N
from cloudless.core.model import ReplicaPhase as P

_REPORTED: Final = frozenset({P.PREPARING, P.STARTING, P.RUNNING, P.READY, P.STOPPING, P.SUCCEEDED, P.FAILED})

# Maps the recorded phase to the phases that a node may report next. A restart in place leads back to Starting or
# Preparing. A terminated replica never restarts: the reconciler replaces it.
REPLICA: Final[dict[P, frozenset[P]]] = {
    P.PENDING: frozenset(),
    P.ASSIGNED: _REPORTED,
    P.PREPARING: _REPORTED,
    P.STARTING: _REPORTED,
    P.RUNNING: _REPORTED,
    P.READY: _REPORTED,
    P.STOPPING: frozenset({P.SUCCEEDED, P.FAILED}),
    P.SUCCEEDED: frozenset({P.STOPPING}),
    P.FAILED: frozenset({P.STOPPING}),
    P.LOST: frozenset(),
}

# A node that leaves gracefully goes from Ready to Lost at once.
NODE: Final[dict[N, frozenset[N]]] = {
    N.ENROLLING: frozenset({N.READY}),
    N.READY: frozenset({N.UNREACHABLE, N.LOST}),
    N.UNREACHABLE: frozenset({N.READY, N.LOST}),
    N.LOST: frozenset({N.READY}),
}


def replica_may(before: P, after: P) -> bool:
    """Returns whether a replica may go from one phase to the other; staying is always allowed."""
    return before is after or after in REPLICA[before]


def node_may(before: N, after: N) -> bool:
    """Returns whether a node may go from one state to the other; staying is always allowed."""
    return before is after or after in NODE[before]
