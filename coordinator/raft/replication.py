"""Fills the core's outgoing messages with entries, from memory or, for lagging members, from the log.

A message that only advances the commit index is delayed briefly, because the next entries usually follow soon and carry
the index too. With one sequential writer, this saves two of three messages.
"""

import asyncio
import functools
from collections import deque
from collections.abc import Callable, Coroutine
from dataclasses import KW_ONLY, dataclass
from typing import Any, Final

from cloudless.coordinator.engine.interface import RunBlocking
from cloudless.coordinator.raft.cache import RecentEntries
from cloudless.coordinator.raft.core.effects import Send
from cloudless.coordinator.raft.core.events import Compacted as LogCompacted
from cloudless.coordinator.raft.core.events import Event, Unreachable
from cloudless.coordinator.raft.core.messages import AppendEntries, RequestVote
from cloudless.coordinator.raft.latency import RoundTrips
from cloudless.coordinator.raft.link import AnyMessage, Transport
from cloudless.coordinator.wal.log import Log
from cloudless.coordinator.wal.record import LogEntry
from cloudless.errors import Compacted

MESSAGE_ENTRIES_MAX: Final = 1024
MESSAGE_BYTES_MAX: Final = 2**20
LATER_S: Final = 0.010  # longer than a remote caller takes to send its next proposal, even on a busy machine
BACKLOG_BYTES_MAX: Final = 8 * 2**20  # per member: no entries are sent while its backlog is larger


@dataclass(eq=False, repr=False)
class Replication:
    """Sends the core's messages. `leads_in` returns the term in which this member leads, or 0."""

    wal: Log
    cache: RecentEntries
    transport: Transport
    round_trips: RoundTrips
    _: KW_ONLY
    run_blocking: RunBlocking
    spawn: Callable[[Coroutine[Any, Any, None]], None]
    feed: Callable[[Event], None]
    leads_in: Callable[[], int]
    now_ms: Callable[[], float]

    def __post_init__(self) -> None:
        self._rounds: dict[str, tuple[int, int]] = {}  # the last (term, round) sent to each member
        self._later: dict[str, AppendEntries] = {}
        self._later_due_s = 0.0
        self._later_armed = False
        self._loop = asyncio.get_running_loop()
        self._reading: dict[str, deque[Send]] = {}  # members with a log read in progress, and the sends queued after it

    def send(self, effect: Send) -> bool:
        """Sends a message with its entries. Returns False if it only carries the commit index and was deferred."""
        message, to = effect.message, effect.to
        if type(message) is not AppendEntries:
            if self.tell(to, message) and type(message) is RequestVote:
                self.round_trips.sent(to, 0, self.now_ms())
            return True
        told = (message.term, message.round)
        last = effect.fill_to
        if not last and self._rounds.get(to) == told:
            if not self._later:
                self._later_due_s = self._loop.time() + LATER_S
                if not self._later_armed:
                    self._later_armed = True
                    self._loop.call_at(self._later_due_s, self._send_later)
            self._later[to] = message
            return False
        self._rounds[to] = told
        if self._later:
            self._later.pop(to, None)
        self.round_trips.sent(to, message.round, self.now_ms())
        if not last:
            if not self.transport.send(to, message):
                self.round_trips.lost(to)
        elif to in self._reading:
            self._reading[to].append(effect)
        else:
            self._fill(effect)
        return True

    def tell(self, to: str, message: AnyMessage) -> bool:
        """Sends any other message, after the deferred commit index if there is one: the peer may be waiting for
        both."""
        later = self._later.pop(to, None)
        if later is not None:
            self.transport.send(to, later)
        return self.transport.send(to, message)

    def _send_later(self) -> None:
        """Sends the deferred messages of the current term, or rearms the timer if they are not due."""
        self._later_armed = False
        if not self._later:
            return
        # the timer was set for earlier messages, which are no longer deferred
        if self._loop.time() < self._later_due_s:
            self._later_armed = True
            self._loop.call_at(self._later_due_s, self._send_later)
            return
        later, self._later = self._later, {}
        for to, message in later.items():
            if message.term == self.leads_in():
                self.transport.send(to, message)

    def _fill(self, effect: Send) -> None:
        """Adds the entries and sends them, split into several messages if necessary."""
        message = effect.message
        assert isinstance(message, AppendEntries)
        to, last = effect.to, effect.fill_to
        previous, previous_term = message.previous_index, message.previous_term
        while previous < last:
            if self.transport.backlog_bytes(to) > BACKLOG_BYTES_MAX:
                return  # the core detects the missing entries at the next heartbeat
            stop = min(last, previous + MESSAGE_ENTRIES_MAX)
            entries = self.cache.slice(previous + 1, stop, bytes_max=MESSAGE_BYTES_MAX)
            if not entries:
                self._reading[to] = deque()
                self.spawn(self._from_log(effect, previous, previous_term))
                return
            if not self._send(to, message, previous, previous_term, entries):
                return
            previous, previous_term = entries[-1].index, entries[-1].term

    def _send(
        self, to: str, message: AppendEntries, previous: int, previous_term: int, entries: tuple[LogEntry, ...]
    ) -> bool:
        """Sends the message with these entries, or reports the peer as unreachable and returns False."""
        filled = AppendEntries(message.term, previous, previous_term, message.commit_index, message.round, entries)
        if self.transport.send(to, filled):
            return True
        self.round_trips.lost(to)
        self.feed(Unreachable(to))
        return False

    async def _from_log(self, effect: Send, previous: int, previous_term: int) -> None:
        """Sends entries from disk. A leader's log only grows within a term, so the entries read are valid while this
        member leads that term."""
        message = effect.message
        assert isinstance(message, AppendEntries)
        to, last = effect.to, effect.fill_to
        try:
            while previous < last and self.cache.get(previous + 1) is None:
                first, stop = previous + 1, min(last, previous + MESSAGE_ENTRIES_MAX, self.cache.first_index - 1)
                found = await self.run_blocking(functools.partial(self.wal.entries, first, stop + 1))
                if self.leads_in() != message.term or not found:
                    return
                for entries in _by_size(found):
                    if self.transport.backlog_bytes(to) > BACKLOG_BYTES_MAX:
                        return
                    if not self._send(to, message, previous, previous_term, entries):
                        return
                    previous, previous_term = entries[-1].index, entries[-1].term
        except Compacted:
            self.feed(LogCompacted(self.wal.first_index, 0, 0))
            self.feed(Unreachable(to))  # the member now needs a snapshot
            return
        finally:
            waiting = self._reading.pop(to)
        if previous < last:
            rest = AppendEntries(message.term, previous, previous_term, message.commit_index, message.round)
            waiting.appendleft(Send(to, rest, 0, last))
        for send in waiting:
            if send.message.term == self.leads_in():
                self.send(send)


def _by_size(entries: list[LogEntry]) -> list[tuple[LogEntry, ...]]:
    """Splits entries into groups of at most MESSAGE_BYTES_MAX, each with at least one entry."""
    groups: list[list[LogEntry]] = [[]]
    size = 0
    for entry in entries:
        size += len(entry.data)
        if groups[-1] and size > MESSAGE_BYTES_MAX:
            groups.append([])
            size = len(entry.data)
        groups[-1].append(entry)
    return [tuple(group) for group in groups]
