"""Computes a node's reliability from its logged history, with less weight on older observations.

The proposer of a node transition computes the record from the previous one and the elapsed time, and puts it in the
entry (`ReportNode.reliability`). Apply only stores it, so the computation may use floats and may change between
versions.

Ratios are whole permille, and a step can be far smaller than one. Steps are therefore rounded stochastically, with the
proposal time as the seed. Many small steps are then correct on average. Uptime never lowers the ratio and downtime
never raises it.
"""

from typing import Final

from cloudless.coordinator.core.health.liveness import LEFT
from cloudless.core.model import Node, NodeReliability, NodeState
from cloudless.core.replacing import replace

HALF_LIFE_MS: Final = 7 * 86_400_000
ABSENCE_HALF_LIFE_MS: Final = 86_400_000
SHORT_ABSENCE_MS_MAX: Final = 60_000
AVAILABLE_PERMILLE_FIRST: Final = 750  # a new node ranks above a node that is intermittently online
COUNT_MILLI_MAX: Final = 1_000_000
_ONE: Final = 1_000


def observed(
    node: Node, *, now_ms: int, state: NodeState, lost: bool = False, failed_starts: int = 0
) -> NodeReliability:
    """Returns the node's record at `now_ms` (wall clock), when it enters, or stays in, `state`. `lost`: it has just
    timed out, without a goodbye; `failed_starts`: replicas that failed to start there since the previous record.

    A node that was never ready has no observations yet. If the clock went back, no time counts as elapsed.
    """
    before = node.reliability
    if before is None or not before.first_ready_at_ms:
        first_ms = now_ms if state is NodeState.READY else 0
        if node.state is NodeState.READY:  # it became ready before records were kept
            first_ms = min(node.state_since_ms, now_ms)
        before = NodeReliability(
            available_permille=AVAILABLE_PERMILLE_FIRST, updated_at_ms=first_ms, first_ready_at_ms=first_ms
        )
        if not first_ms:
            return replace(before, updated_at_ms=now_ms)
    elapsed_ms = max(now_ms - before.updated_at_ms, 0)
    ready_ms = 0
    if node.state is NodeState.READY:
        ready_ms = max(min(now_ms - node.state_since_ms, elapsed_ms), 0)
    share = _moved(before.available_permille, 0, elapsed_ms - ready_ms)
    share = _moved(share, _ONE, ready_ms)
    kept = _kept(elapsed_ms)
    return NodeReliability(
        available_permille=_bounded(rounded(share, now_ms), _ONE),
        losses_milli=_bounded(rounded(before.losses_milli * kept, now_ms) + (_ONE if lost else 0), COUNT_MILLI_MAX),
        failed_starts_milli=_bounded(
            rounded(before.failed_starts_milli * kept, now_ms) + _ONE * failed_starts, COUNT_MILLI_MAX
        ),
        updated_at_ms=max(now_ms, before.updated_at_ms),
        first_ready_at_ms=before.first_ready_at_ms,
    )


def with_absences(record: NodeReliability, node: Node, *, now_ms: int, state: NodeState) -> NodeReliability:
    """Adds the node's short absences, including one that ends now, to a `record` from `observed`."""
    before = node.reliability or record
    kept = 0.5 ** (max(now_ms - before.updated_at_ms, 0) / ABSENCE_HALF_LIFE_MS)
    count = rounded(before.short_absences_milli * kept, now_ms)
    longest_ms = rounded(before.short_absence_ms * kept, now_ms)
    since_ms = before.absent_since_ms
    if node.state is NodeState.UNREACHABLE and state is NodeState.READY:
        since_ms = node.state_since_ms
        if 0 <= now_ms - since_ms <= SHORT_ABSENCE_MS_MAX and not node.state_reason.startswith(LEFT):
            count, longest_ms = _bounded(count + _ONE, COUNT_MILLI_MAX), max(longest_ms, now_ms - since_ms)
    return replace(record, short_absences_milli=count, short_absence_ms=longest_ms, absent_since_ms=since_ms)


def _kept(elapsed_ms: int) -> float:
    """Returns the remaining weight of an observation after `elapsed_ms`."""
    return float(0.5 ** (elapsed_ms / HALF_LIFE_MS))


def _moved(share: float, goal: int, elapsed_ms: int) -> float:
    """Returns `share` after it has decayed towards `goal` for `elapsed_ms`."""
    return goal + (share - goal) * _kept(elapsed_ms)


def _bounded(value: int, most: int) -> int:
    return min(max(value, 0), most)


def rounded(value: float, now_ms: int) -> int:
    """Rounds stochastically, so that the result equals `value` on average. The threshold depends only on `now_ms`, so
    rounding at the same time preserves order."""
    # Knuth's multiplicative hash: times that are near each other give thresholds that are far apart.
    threshold = (now_ms * 2_654_435_761 % 2**32) / 2**32
    whole = int(value // 1)
    return whole + (value - whole > threshold)
