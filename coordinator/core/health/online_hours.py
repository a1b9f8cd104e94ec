"""Tracks when a device is usually online, by hour of the week in UTC: laptops sleep at night, phones charge then.

The record is updated like a node's reliability, and in the same entries (`ReportNode.presence`). Each hour holds a
moving average over the weeks that weights the newest most. An hour without observations is `UNSEEN`.
"""

from typing import Final

from cloudless.coordinator.core.health.reliability import rounded
from cloudless.core.model import Node, NodePresence, NodeState

HOURS: Final = 168
HOUR_MS: Final = 3_600_000
WEEK_MS: Final = HOURS * HOUR_MS
UNSEEN: Final = -1
_NEWEST_SHARE: Final = 0.3  # the newest week's weight in an hour's average, if the whole hour was observed
_SEEN_MS_MAX: Final = 4 * WEEK_MS  # older observations have no weight
_SHARED: Final = {permille: permille for permille in range(UNSEEN, 1001)}
_EPOCH_HOUR: Final = 72  # 1 January 1970 was a Thursday


def hour_of_week(at_ms: int) -> int:
    """Returns the hour of the week; 0 starts on Monday at 00:00 UTC."""
    return (at_ms // HOUR_MS + _EPOCH_HOUR) % HOURS


def observed(node: Node, *, now_ms: int) -> NodePresence | None:
    """Returns the node's record at `now_ms` (wall clock), or None if it has not been observed yet. Its logged state
    covers the time since the previous record. If the clock went back, no time counts as elapsed."""
    before = node.presence
    online_since_ms = node.state_since_ms if node.state is NodeState.READY else now_ms
    if before is None:
        if node.state is not NodeState.READY:
            return None
        before = NodePresence((), min(online_since_ms, now_ms))
    hours = [*before.online_permille] if len(before.online_permille) == HOURS else [UNSEEN] * HOURS
    at_ms = max(before.updated_at_ms, now_ms - _SEEN_MS_MAX)
    while at_ms < now_ms:
        until_ms = min(now_ms, (at_ms // HOUR_MS + 1) * HOUR_MS)
        online = max(until_ms - max(at_ms, online_since_ms), 0) / (until_ms - at_ms)
        hour = hour_of_week(at_ms)
        hours[hour] = _averaged(hours[hour], online, seen=(until_ms - at_ms) / HOUR_MS, now_ms=now_ms)
        at_ms = until_ms
    return NodePresence(tuple(hours), max(now_ms, before.updated_at_ms))


def compact(presence: NodePresence) -> NodePresence:
    """Returns an equal record whose integers are shared between nodes. With thousands of nodes, that takes a third of
    the memory."""
    return NodePresence(tuple(_SHARED[permille] for permille in presence.online_permille), presence.updated_at_ms)


def _averaged(permille: int, online: float, *, seen: float, now_ms: int) -> int:
    """Returns an hour's moving average after observing the fraction `seen` of it, of which `online` was online."""
    if permille == UNSEEN:
        return rounded(1000 * online, now_ms)
    return min(max(rounded(permille + _NEWEST_SHARE * seen * (1000 * online - permille), now_ms), 0), 1000)


def likely_online(presence: NodePresence | None, from_ms: int, for_ms: int) -> float | None:
    """Returns the device's expected online fraction, 0 to 1, of a period; None without observations. The period starts
    at `from_ms` (wall clock) and lasts `for_ms`, at most a week.

    An unobserved hour is estimated from the same hour on other days, or else from all observed hours.
    """
    if presence is None or len(presence.online_permille) != HOURS:
        return None
    hours = presence.online_permille
    seen = [permille for permille in hours if permille != UNSEEN]
    if not seen:
        return None
    usual = sum(seen) / len(seen)
    until_ms = from_ms + min(max(for_ms, 1), WEEK_MS)
    total, at_ms = 0.0, from_ms
    while at_ms < until_ms:
        next_ms = min(until_ms, (at_ms // HOUR_MS + 1) * HOUR_MS)
        total += (next_ms - at_ms) * _expected(hours, hour_of_week(at_ms), usual)
        at_ms = next_ms
    return total / (until_ms - from_ms) / 1000


def _expected(hours: tuple[int, ...], hour: int, usual: float) -> float:
    """Returns the hour's online permille; if unseen, the mean of that hour on other days, or else `usual`."""
    if hours[hour] != UNSEEN:
        return hours[hour]
    alike = [permille for permille in hours[hour % 24 :: 24] if permille != UNSEEN]
    return sum(alike) / len(alike) if alike else usual
