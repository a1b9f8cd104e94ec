"""Maps past times to log indexes, so that a retried request can be distinguished from a new one.

The deduplication cache is bounded by count, not by age. A client that retries reports how long ago it first sent the
request; no entry that was in the log by then can be an earlier attempt. The new entry records the index after which an
earlier attempt may exist (`Entry.since_index`), so all members agree on whether the response would still be cached.
Wall clocks are used only for periods that a coordinator did not observe; their times come from the events in the state.
"""

from collections import deque
from collections.abc import Iterable
from typing import Final

from cloudless.core.model import Event

# Allowance for transit time: a request may have been sent this much earlier than it reports.
TRANSIT_S: Final = 5.0
_STEP_S: Final = 0.25
_MARKS_MAX: Final = 8192  # covers at least half an hour; earlier times count as unknown


class IndexTimeline:
    """Records the log's index over time. One per store; times are seconds of the store's monotonic timer."""

    def __init__(self) -> None:
        self._marks: deque[tuple[float, int]] = deque(maxlen=_MARKS_MAX)  # (time, index), both ascending
        self._next_s = float("-inf")

    @classmethod
    def by(cls, events: Iterable[Event], *, now_ms: int, at_s: float) -> IndexTimeline:
        """Builds the history from the timestamps of `events`, newest first. `now_ms` is the fabric time at `at_s`."""
        timeline = cls()
        latest_ms = 0  # running maximum, so that a slow clock cannot make an event older than its predecessors
        for event in reversed(list(events)):
            latest_ms = max(latest_ms, event.time_ms)
            if latest_ms > now_ms:
                break  # a clock was ahead, so the remaining timestamps are unreliable
            timeline.note(event.index, at_s - (now_ms - latest_ms) / 1000)
        return timeline

    def note(self, index: int, at_s: float) -> None:
        """Records that the entry at `index` is in the log at this time."""
        if at_s < self._next_s:
            self._marks[-1] = at_s, index  # keep the last entry of each step: a long idle period may follow
        else:
            self._marks.append((at_s, index))
            self._next_s = at_s + _STEP_S

    def since(self, sent_s: float) -> int:
        """Returns the earliest index at which a request first sent at `sent_s` can be in the log; at least 1."""
        until_s = sent_s - TRANSIT_S
        return next((index + 1 for at_s, index in reversed(self._marks) if at_s < until_s), 1)
