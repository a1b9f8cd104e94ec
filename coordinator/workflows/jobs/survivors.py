"""Tracks the copies of a step that may still succeed: its current attempt, and earlier ones that are suspended.
Pure."""

from cloudless.coordinator.core.state import State
from cloudless.coordinator.workflows.jobs.jobs import name_of
from cloudless.core.model import Replica, ReplicaPhase
from cloudless.errors import Unavailable
from cloudless.workflow.engine.model.run import Run, Token


def copies(state: State, namespace: str, run: Run, token: Token) -> list[Replica]:
    """Returns the placed replicas of a step's current and suspended attempts, unless they are stopping."""
    names = (name_of(run, token, attempt) for attempt in sorted({*token.survivors, token.attempt}))
    return [
        replica
        for name in names
        for replica in state.replicas_of(namespace, name)
        if replica.node_id and not replica.stopping
    ]


def require_turn(state: State, replica: Replica, run: Run, token: Token) -> None:
    """Raises Unavailable unless this replica is the first copy to succeed. Only that one may store files, because all
    use the same keys. The others retry until they are stopped or its node goes away."""
    if not token.survivors:
        return
    found = copies(state, replica.namespace, run, token)
    done = (other for other in found if other.status.phase is ReplicaPhase.SUCCEEDED and state.is_ready(other.node_id))
    first = min(done, key=lambda other: (other.phase_since_ms, other.id), default=None)
    if first is None or first.id != replica.id:
        raise Unavailable("another attempt of the step may be storing its files", reason="AttemptNotFirst")
