"""Maps past times to log indexes, so that a retried request can be distinguished from a new one.

The deduplication cache is bounded by count, not by age. A client that retries reports how long ago it first sent the
request; no entry that was in the log by then can be an earlier attempt. The new entry records the index after which an
earlier attempt may exist (`Entry.since_index`), so every member reaches the same decision on whether the response would
still be cached. Wall clocks are used only for periods that a coordinator did not observe itself, which it derives from
the events in the state.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Iterable
from typing import Final

from cloudless.core.model import Event

# A request may have been sent so much earlier than it says, for nobody knows how long it was on its way.
ON_ITS_WAY_S: Final = 5.0
_STEP_S: Final = 0.25
_MARKS_MAX: Final = 8192  # half an hour at least; what is older counts as unknown


class Reached:
    """One per store. Times are s of its monotonic timer."""

    def __init__(self) -> None:
        self._marks: deque[tuple[float, int]] = deque(maxlen=_MARKS_MAX)  # ascending in both
        self._next_s = float("-inf")

    @classmethod
    def by(cls, events: Iterable[Event], *, now_ms: int, at_s: float) -> Reached:
        """As the stamps of these events, the newest first, tell it. `now_ms` is the fabric's time at `at_s`."""
        reached = cls()
        latest_ms = 0  # a clock that was behind makes nothing older than what stands before it
        for event in reversed(list(events)):
            latest_ms = max(latest_ms, event.time_ms)
            if latest_ms > now_ms:
                break  # a clock was ahead: what it says of the past is not known
            reached.note(event.index, at_s - (now_ms - latest_ms) / 1000)
        return reached

    def note(self, index: int, at_s: float) -> None:
        """The entry at `index` is in the log at this time."""
        if at_s < self._next_s:
            self._marks[-1] = at_s, index  # the last one of each step counts: behind it may be a long silence
        else:
            self._marks.append((at_s, index))
            self._next_s = at_s + _STEP_S

    def since(self, sent_s: float) -> int:
        """Where the first attempt of a request that was sent at this time may stand at the earliest; 1 or more."""
        until_s = sent_s - ON_ITS_WAY_S
        return next((index + 1 for at_s, index in reversed(self._marks) if at_s < until_s), 1)
