"""Keeps fabric time: a wall clock that coordinators share closely enough for deadlines.

A deadline compares a time that one leader wrote to the log with another leader's clock. If the clocks disagree, it can
expire hours late or minutes early. A follower therefore learns the leader's time from the timestamps of the leader's
own entries, and continues from it when it becomes leader. The rules:

- Fabric time advances with the monotonic clock, so it ignores jumps of the wall clock.
- It slews towards the local wall clock by at most a tenth of the elapsed time. A deadline is off by at most a tenth,
  and an earlier leader's clock error is corrected within ten times that error.
- It is never behind a time that a leader wrote. It steps back to a leader's time only after two observations with the
  same offset, because a single old entry may just have arrived late.
- These rules apply only within FAR_MS of the local wall clock. Beyond that, the wall clock takes over immediately, so
  that one badly wrong clock cannot freeze or advance the others.

The module is pure: every call receives both clocks. Nothing is stored; a restarted member starts from its wall clock
and the times in the log and snapshot.
"""

from dataclasses import dataclass
from typing import Final

from cloudless.core.model import Event

LEADER_ACTOR: Final = "system/reconciler"
_DETECTOR_EVENTS: Final = ("node.unreachable", "node.lost")  # events that the leader's failure detector emits
FAR_MS: Final = 10 * 60_000
SLEW: Final = 10  # fabric time slews 1 ms towards the wall clock per this many ms elapsed
_SAME_MS: Final = 1_000
_APART_MS: Final = 500  # minimum time between two observations, because replayed entries arrive all at once


def has_leader_time(event: Event) -> bool:
    """Returns whether an event comes from leader-only work, and therefore carries the leader's time."""
    return event.actor == LEADER_ACTOR or event.type in _DETECTOR_EVENTS


@dataclass(frozen=True, slots=True)
class ClockStability:
    """Records the last jump of the clock. `since_ms`: the start of this member's current period without a jump beyond
    FAR_MS; 0 if unknown. `before_ms`: the start and end of the period before that jump; None if this member saw no
    jump, though another coordinator may have."""

    since_ms: int = 0
    before_ms: tuple[int, int] | None = None

    def corrected(self, stamp_ms: int, *, now_ms: int) -> int:
        """Converts a log timestamp to the current clock, so that a jump does not count as elapsed time. After a
        backward jump, an old timestamp can be distinguished from a new one only while it is in the future."""
        if not stamp_ms or self.before_ms is None or not self.before_ms[0] <= stamp_ms <= self.before_ms[1]:
            return stamp_ms
        jump_ms = self.since_ms - self.before_ms[1]
        return stamp_ms if jump_ms < 0 and stamp_ms <= now_ms else stamp_ms + jump_ms


class FabricTime:
    """Tracks the fabric time of one store. All times are ms; `wall_ms` since the epoch, `monotonic_ms` from any
    origin."""

    def __init__(self) -> None:
        self._time_ms = 0
        self._at_ms: int | None = None  # monotonic time of `_time_ms`; None before the first call
        self._passed_ms = 0  # elapsed time not yet used for slewing
        self._behind: tuple[int, int] | None = None  # (skew, time first seen) of a leader that may be behind
        self.clock_stability = ClockStability()

    def now_ms(self, *, wall_ms: int, monotonic_ms: int) -> int:
        """Returns the fabric time. It goes back only if it was more than FAR_MS ahead of the wall clock."""
        if monotonic_ms == self._at_ms and -FAR_MS <= wall_ms - self._time_ms <= FAR_MS:
            return self._time_ms  # a repeated call within one millisecond
        if self._at_ms is None:
            self._time_ms, self._at_ms = wall_ms, monotonic_ms
            self.clock_stability = ClockStability(wall_ms)
            return wall_ms
        passed_ms = max(0, monotonic_ms - self._at_ms)
        self._at_ms = monotonic_ms
        self._time_ms += passed_ms
        gap_ms = wall_ms - self._time_ms
        if abs(gap_ms) > FAR_MS:
            self.clock_stability = ClockStability(wall_ms, (self.clock_stability.since_ms, self._time_ms))
            self._time_ms, self._passed_ms = wall_ms, 0
            return wall_ms
        steps_ms, self._passed_ms = divmod(self._passed_ms + passed_ms, SLEW)
        steps_ms = min(steps_ms, abs(gap_ms), passed_ms)
        self._time_ms += steps_ms if gap_ms > 0 else -steps_ms
        return self._time_ms

    def heard(self, time_ms: int, *, wall_ms: int, monotonic_ms: int, following: bool) -> None:
        """Observes a time that a leader wrote. `following`: another coordinator is leader and may have just written the
        time. It is False during log replay."""
        now_ms = self.now_ms(wall_ms=wall_ms, monotonic_ms=monotonic_ms)
        skew_ms = time_ms - wall_ms  # the leader's clock offset, underestimated if the entry was delayed
        if abs(skew_ms) > FAR_MS:
            return
        if time_ms >= now_ms:
            self._time_ms, self._behind = time_ms, None
        elif following and time_ms < now_ms - _SAME_MS:
            before = self._behind
            if before is None or abs(before[0] - skew_ms) > _SAME_MS:
                self._behind = (skew_ms, monotonic_ms)
            elif monotonic_ms - before[1] >= _APART_MS:
                self._time_ms, self._behind = time_ms, None
