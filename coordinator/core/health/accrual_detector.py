"""Learns from heartbeat arrivals how long a node may be silent before it is suspected.

This is an accrual failure detector (Hayashibara et al., "The phi accrual failure detector", 2004) with a loss model:
heartbeats arrive on time, or the link has a high or a low loss rate. The suspicion level of a silence is

    phi = -log10( max over high and low of: P(the link has that rate) * P(this many consecutive losses | that rate) )

The node's timeout (its patience) is the silence at which phi reaches `PHI`. On a link that has been clean for minutes,
it is two heartbeats plus some slack. After the first late heartbeat, or for a node with little history, it is many
times longer. A high loss rate shows quickly, so 45 s without a loss rules it out. Ruling out a low rate takes twice as
long, but such a link loses few heartbeats in a row. `CorrelatedDelays` covers causes that many nodes share, such as the
coordinator's own link or CPU load. ADR 0015 explains why the usual normal distribution does not fit.

Everything is counted in configured intervals. If a node was asked to send less often, the extra time is its stretch.
The stretch is counted separately, because TCP's delay on a lossy link does not depend on the heartbeat rate.

Each node has one `Arrivals`, on the coordinator that holds its session; it is never replicated. It is a few numbers
that are updated in place, because thousands of heartbeats arrive per second.
"""

import itertools
import math
from typing import Final

# A lossy link produces about one silence per second, so this threshold gives one false positive in three years.
PHI: Final = 8.0
# The assumed loss rate of a lossy link, unless a higher one was observed. A lower value would save a second or two on
# lossy links, but cause a false positive whenever a clean link degrades.
LOSS_PRESUMED: Final = 0.4
_PER_HEARTBEAT_PRESUMED: Final = -math.log10(LOSS_PRESUMED)
LOSS_LIGHT: Final = 0.1
_PER_HEARTBEAT_LIGHT: Final = -math.log10(LOSS_LIGHT)
# log10 of the probability of an on-time heartbeat at 30 % and 10 % loss. Each such heartbeat makes that loss rate less
# likely by this factor.
_CLEAN: Final = math.log10(0.7)
_CLEAN_LIGHT: Final = math.log10(0.9)
_ON_TIME: Final = 0.15  # lateness below this fraction of an interval is jitter on either side
# Lateness above this fraction of an interval means that a heartbeat was lost, or came after the next was due.
_MISSED: Final = 0.6
_LATE_EVIDENCE: Final = 3.0
_MISSED_EVIDENCE: Final = 5.0
# Caps the confidence that a link is clean: even after a good day, it can degrade suddenly.
_CLEAN_AT_MOST: Final = -PHI
_MEMORY: Final = 0.995  # decay of the loss statistics per heartbeat; they cover about three minutes
_SHARE_PRIOR: Final = (2.0, 5.0)  # the prior, as (lost, total)
_LONGEST_TIMES: Final = 2.0  # the timeout is at least this many times the longest gap that the node survived
_SLACK: Final = 0.4  # extra time for the last heartbeat, as a fraction of an interval
_SLACK_MS_MIN: Final = 400  # a process can be this late on a busy machine, however short the interval
_LOSSY_IF_CORRELATED: Final = -4.0  # log10 of the minimum probability that a link is lossy while many nodes are late
_CORRELATION_INTERVALS: Final = 5
_CORRELATION_NODES_MIN: Final = 2
_CORRELATION_SHARE: Final = 0.05
_UNKNOWN: Final = math.log10(0.5)
_UNKNOWN_LIGHT: Final = math.log10(0.01)  # low-loss links are rare, and a wrongly suspected node returns at once
_BACKLOG_WINDOW_MS: Final = 500


class Arrivals:
    """Holds the arrival statistics of one node's heartbeats. Times are monotonic ms of one clock."""

    __slots__ = ("_light", "_longest", "_lossy", "_lost", "_seen", "at_ms")

    def __init__(self) -> None:
        self.at_ms: int | None = None  # the last arrival; None: ignore the next gap
        self._lossy = _UNKNOWN  # log10 of the probability that the link has a high loss rate
        self._light = _UNKNOWN_LIGHT  # log10 of the probability that it has a low loss rate
        self._lost, self._seen = _SHARE_PRIOR
        self._longest = 1.0  # the longest gap seen, in intervals; decays like the loss statistics

    @classmethod
    def presumed(cls, patience_ms: int, *, interval_ms: int) -> Arrivals:
        """Starts from the timeout that the session's previous coordinator learned, because the node's link is
        unchanged. `patience_ms` excludes `stretch_patience_ms`."""
        arrivals = cls()
        missed = (patience_ms - _slack_ms(interval_ms)) / interval_ms
        arrivals._lossy = min(max(missed * _PER_HEARTBEAT_PRESUMED - PHI, _CLEAN_AT_MOST), 0.0)
        arrivals._light = min(max(missed * _PER_HEARTBEAT_LIGHT - PHI, _CLEAN_AT_MOST), _UNKNOWN_LIGHT)
        return arrivals

    def pause(self) -> None:
        """Ignores the next gap, because the session changed or this coordinator was not listening."""
        self.at_ms = None

    def arrived(self, *, at_ms: int, interval_ms: int, stretch_ms: int = 0) -> bool:
        """Records a heartbeat, or another message in its place, and returns whether it was late. `stretch_ms` is the
        value that the previous heartbeat announced."""
        before_ms, self.at_ms = self.at_ms, at_ms
        if before_ms is None:
            return False
        gap = (at_ms - before_ms - stretch_ms) / interval_ms
        if gap < 0.5:
            return False  # a burst of delayed messages, or a message between heartbeats: no evidence
        late = gap - 1.0
        missed = 0
        if late <= _ON_TIME:
            self._lossy = max(self._lossy + _CLEAN, _CLEAN_AT_MOST)
            self._light = max(self._light + _CLEAN_LIGHT, _CLEAN_AT_MOST)
        else:
            evidence = _LATE_EVIDENCE if late <= _MISSED else _MISSED_EVIDENCE
            self._lossy = min(self._lossy + evidence, 0.0)
            self._light = min(self._light + evidence, 0.0)
            missed = math.ceil(late - _ON_TIME) if late > _MISSED else 0
        self._longest = max(self._longest * _MEMORY, gap)
        self._lost = self._lost * _MEMORY + missed
        self._seen = self._seen * _MEMORY + missed + 1
        return late > _ON_TIME

    def phi(self, missed: int) -> float:
        """Returns the suspicion level after `missed` consecutive missing heartbeats."""
        many = -self._lossy - missed * math.log10(self._share())
        return min(many, -self._light + missed * _PER_HEARTBEAT_LIGHT)

    def _share(self) -> float:
        """Returns the assumed loss rate of the link: the observed one, between `LOSS_PRESUMED` and 0.9."""
        return min(max(self._lost / self._seen, LOSS_PRESUMED), 0.9)

    def patience_ms(self, *, interval_ms: int, misses_min: int, misses_max: int, correlated: bool = False) -> int:
        """Returns the node's timeout: the number of missed heartbeats at which `phi` reaches `PHI`, within the bounds,
        plus slack for the last one. With `correlated`, no link counts as clean."""
        lossy = max(self._lossy, _LOSSY_IF_CORRELATED) if correlated else self._lossy
        share = self._share()
        per_heartbeat = _PER_HEARTBEAT_PRESUMED if share == LOSS_PRESUMED else -math.log10(share)
        missed = math.ceil(max((PHI + lossy) / per_heartbeat, (PHI + self._light) / _PER_HEARTBEAT_LIGHT))
        learned_ms = max(missed, misses_min) * interval_ms + _slack_ms(interval_ms)
        survived_ms = round(_LONGEST_TIMES * self._longest * interval_ms)
        return min(max(learned_ms, survived_ms), misses_max * interval_ms + _slack_ms(interval_ms))


def stretch_patience_ms(stretch_ms: int, *, misses_min: int) -> int:
    """Returns the extra timeout for a stretch, which counts once for each of the `misses_min` heartbeats."""
    return misses_min * stretch_ms


def _slack_ms(interval_ms: int) -> int:
    """Returns the tolerance for a heartbeat interval: a fixed share of it, with a minimum."""
    return max(round(_SLACK * interval_ms), _SLACK_MS_MIN)


class CorrelatedDelays:
    """Detects late heartbeats from many nodes at once, which indicate a shared cause."""

    __slots__ = ("_late",)

    def __init__(self) -> None:
        self._late: dict[str, int] = {}  # when each node was last late, most recent last

    def late(self, node_id: str, *, at_ms: int) -> None:
        """Records that a heartbeat of the node was late."""
        self._late.pop(node_id, None)
        self._late[node_id] = at_ms

    def are_present(self, *, nodes: int, interval_ms: int, now_ms: int) -> bool:
        """Returns whether many of the `nodes` that send heartbeats to this coordinator were late recently."""
        since_ms = now_ms - _CORRELATION_INTERVALS * interval_ms
        for node_id in [name for name, at_ms in itertools.takewhile(lambda row: row[1] < since_ms, self._late.items())]:
            del self._late[node_id]
        return len(self._late) >= max(_CORRELATION_NODES_MIN, nodes * _CORRELATION_SHARE)


class ReadDelay:
    """Estimates how late this coordinator reads heartbeats, as the median delay of the recent ones.

    An overloaded coordinator reads all heartbeats late, so it overestimates each silence by that delay. The delay comes
    from comparing each node's timestamps with each other; nodes that send none are ignored. If no heartbeats arrive at
    all, the estimate is 0, because a backlog is not the cause.
    """

    __slots__ = ("_behind_ms", "_late_ms", "_since_ms")

    def __init__(self) -> None:
        self._behind_ms = 0
        self._late_ms: list[int] = []
        self._since_ms = 0

    def read(self, late_ms: int, *, at_ms: int) -> None:
        """Records a heartbeat that took `late_ms` longer than that node's fastest."""
        self._turn(at_ms)
        self._late_ms.append(late_ms)

    def behind_ms(self, *, now_ms: int) -> int:
        """Advances the measurement to `now_ms`, and returns how far reading is behind."""
        self._turn(now_ms)
        return self._behind_ms

    def _turn(self, now_ms: int) -> None:
        """Once a window has passed, takes its median delay as the estimate and starts a new window."""
        if now_ms - self._since_ms < _BACKLOG_WINDOW_MS:
            return
        late_ms = sorted(self._late_ms)
        self._behind_ms = late_ms[len(late_ms) // 2] if late_ms else 0
        self._late_ms.clear()
        self._since_ms = now_ms
