"""Keeps the one sorted index of the times at which triggers have work."""

import asyncio
import heapq
from typing import Final, NamedTuple

# Kinds of subject, besides the kinds of record that have one: SCHEDULE, TIMERS, QUEUE, BACKFILL, DUE, CONSUMED
# and POOL, whose `name` is that of a pool.
FRESHNESS: Final = "freshness"
CLEANUP: Final = "cleanup"
TOPIC: Final = "topic"  # `name` is that of a message, and `item` a correlation key
EXPIRY: Final = "expiry"  # `name` is that of a record


class Subject(NamedTuple):
    kind: str
    namespace: str
    name: str  # of a workflow
    item: str = ""


class Agenda:
    """Orders subjects by the time of their next work. A time may be too early, never too late: looking at a subject
    gives its next time."""

    def __init__(self) -> None:
        self.changed = asyncio.Event()
        self._times: dict[Subject, int] = {}
        self._heap: list[tuple[int, Subject]] = []  # entries that differ from `_times` are outdated

    def add(self, subject: Subject, time_ms: int = 0) -> None:
        """Schedules the subject for the time, unless it is already scheduled no later."""
        if subject not in self._times or time_ms < self._times[subject]:
            self._times[subject] = time_ms
            heapq.heappush(self._heap, (time_ms, subject))
            self.changed.set()
        if len(self._heap) > 2 * len(self._times) + 1000:
            self._heap = [(time_ms, pending) for pending, time_ms in self._times.items()]
            heapq.heapify(self._heap)

    def discard(self, subject: Subject) -> None:
        self._times.pop(subject, None)

    def next_ms(self) -> int | None:
        """Returns the earliest due time, or None, after dropping outdated entries from the heap."""
        while self._heap and self._times.get(self._heap[0][1]) != self._heap[0][0]:
            heapq.heappop(self._heap)
        return self._heap[0][0] if self._heap else None

    def take_due(self, now_ms: int) -> Subject | None:
        """Removes and returns the earliest subject if it is due, and otherwise returns None."""
        due_ms = self.next_ms()
        if due_ms is None or due_ms > now_ms:
            return None
        subject = heapq.heappop(self._heap)[1]
        del self._times[subject]
        return subject
