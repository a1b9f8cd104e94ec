"""Computes how long the replicas of an unreachable node wait to be replaced: `disruption.offlineGrace`.

`auto` weighs downtime against needless replacements. A stable node that falls silent is probably gone. A node that
shut down gracefully, has just joined or has a record of short absences will probably return. When half of the nodes
fall silent together the fault is probably near the coordinators, and the rest could not take the load anyway.
"""

from bisect import bisect_left, bisect_right
from dataclasses import dataclass
from typing import Final

from cloudless.coordinator.core.health.liveness import ALONE, LEFT, is_mass
from cloudless.coordinator.core.persistent import Map
from cloudless.core.model import Node, NodeState
from cloudless.core.remembered import remembered
from cloudless.core.spec import AUTO, Disruption

# Nodes that are cut off together are detected up to one heartbeat interval, plus jitter, apart. Without this wait, the
# first node of a mass disconnect would look like a single failure, unless the detector has ruled that out (`ALONE`).
CORRELATION_MS: Final = 1_500
RETURN_MS: Final = 30_000  # the grace period of a node that is expected back
UPGRADE_MS: Final = 300_000  # of a node that tries a release: its replicas run on, even while it rolls back
STABLE_AFTER_MS: Final = 60_000  # a node counts as new for this long after it was first ready
FLAPPING_MILLI: Final = 1_500  # the score of two short absences, if the older is within the half-life
MASS_WINDOW_MS: Final = 10_000  # absences that begin this close to each other have one cause


@dataclass(frozen=True, slots=True)
class _Absences:
    """Holds the latest absence of each node that is not lost, ordered by its start."""

    nodes: int
    ongoing_since_ms: list[int]
    ended_since_ms: list[int]
    ended_at_ms: list[int]  # in the order of `ended_since_ms`


def grace_ms(disruption: Disruption, node: Node, nodes: Map[str, Node]) -> int | None:
    """Returns the wait, counted from `node.state_since_ms`, for a node that is not ready. It is None during a mass
    disconnect: nothing is replaced until that ends or the node is lost."""
    wait_ms = _usual_grace_ms(disruption, node, nodes)
    is_upgrading = node.device.release is not None and bool(node.device.release.installing)
    return max(wait_ms, UPGRADE_MS) if is_upgrading and wait_ms is not None else wait_ms


def _usual_grace_ms(disruption: Disruption, node: Node, nodes: Map[str, Node]) -> int | None:
    """Returns the grace period without regard to upgrades: the stated one, or for `auto` one by recent absences."""
    if disruption.offline_grace_ms != AUTO:
        return disruption.offline_grace_ms
    absences, since_ms = _absences(nodes), node.state_since_ms
    ongoing, ended = _near(absences.ongoing_since_ms, since_ms), _near(absences.ended_since_ms, since_ms)
    away, returns_ms = ongoing.stop - ongoing.start, absences.ended_at_ms[ended]
    if is_mass(away, absences.nodes):
        return None
    if is_mass(away + len(returns_ms), absences.nodes):
        # Agents reconnect with backoff, so the nodes of a mass disconnect return one by one.
        return max(_own_grace_ms(node), max(returns_ms) - since_ms + RETURN_MS)
    return _own_grace_ms(node)


def _own_grace_ms(node: Node) -> int:
    """Returns the grace period by the node's own record: longer if it is new, flaps or has left gracefully."""
    record = node.reliability
    if record is None or not record.first_ready_at_ms:
        return RETURN_MS
    if record.short_absences_milli >= FLAPPING_MILLI:
        return max(RETURN_MS, 2 * record.short_absence_ms)
    is_new = node.state_since_ms - record.first_ready_at_ms < STABLE_AFTER_MS
    # An agent that is restarted or upgraded says goodbye, and its replicas keep running.
    if is_new or node.state_reason.startswith(LEFT):
        return RETURN_MS
    return 0 if node.state_reason.endswith(ALONE) else CORRELATION_MS


def _near(times_ms: list[int], at_ms: int) -> slice:
    """Returns the slice of the sorted times that are within `MASS_WINDOW_MS` of `at_ms`."""
    return slice(bisect_left(times_ms, at_ms - MASS_WINDOW_MS), bisect_right(times_ms, at_ms + MASS_WINDOW_MS))


@remembered  # called for each replica of each unreachable node
def _absences(nodes: Map[str, Node]) -> _Absences:
    """Summarizes the nodes' ongoing and last ended absences, with their start and end times."""
    ready = [node for node in nodes.values() if node.state is NodeState.READY]
    ongoing = sorted(node.state_since_ms for node in nodes.values() if node.state is NodeState.UNREACHABLE)
    ended = sorted(
        (node.reliability.absent_since_ms, node.state_since_ms)
        for node in ready
        if node.reliability is not None and node.reliability.absent_since_ms
    )
    return _Absences(len(ready) + len(ongoing), ongoing, [since for since, _ in ended], [at for _, at in ended])
