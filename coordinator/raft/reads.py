"""Serves linearizable reads (§6.4): finds the index that this member must apply before it responds."""

import asyncio
from collections.abc import Callable
from typing import Final

from cloudless.coordinator.raft.proposals import copy_of, no_leader
from cloudless.errors import CloudlessError

PATIENCE_S: Final = 5.0  # how long to wait for a leader; longer than any election on good links
RETRY_S: Final = 0.02  # pause before retrying a read that no leader could confirm
ASK_AGAIN_S: Final = 1.0  # pause before an unanswered request is repeated


class _Group:
    """Holds the reads that share one ReadIndex request."""

    __slots__ = ("asked_s", "futures", "since_s")

    def __init__(self, since_s: float) -> None:
        self.since_s = since_s
        self.asked_s = 0.0
        self.futures: list[asyncio.Future[int]] = []


class ReadBatcher:
    """Batches reads. `seconds` is a monotonic timer; `wake` asks for a turn, in which `ask` is called."""

    def __init__(self, *, seconds: Callable[[], float], wake: Callable[[], None]) -> None:
        self._seconds = seconds
        self._wake = wake
        self._loop = asyncio.get_running_loop()
        self._next_id = 0  # identifies requests to the local core, which uses its own ids on the wire
        self._new: _Group | None = None
        self._asked: dict[int, _Group] = {}
        self._again: list[_Group] = []  # groups to request in the next turn
        self._resting: list[_Group] = []  # groups to request after a pause
        self._confirmed: list[tuple[int, _Group]] = []  # each group waits for its index to be applied

    @property
    def idle(self) -> bool:
        return not (self._new or self._asked or self._again or self._resting or self._confirmed)

    def add(self) -> asyncio.Future[int]:
        """Adds a read to the next batch, and returns a future for its read index."""
        if self._new is None:
            self._new = _Group(self._seconds())
        future: asyncio.Future[int] = self._loop.create_future()
        self._new.futures.append(future)
        return future

    def ask(self) -> list[int]:
        """Marks the due groups as asked, and returns the ids of the read requests to pass to the core now."""
        groups, self._again = self._again, []
        if self._new is not None:
            groups.append(self._new)
            self._new = None
        if not groups:
            return []
        now_s = self._seconds()
        ids = []
        for group in groups:
            group.asked_s = now_s
            self._next_id += 1
            self._asked[self._next_id] = group
            ids.append(self._next_id)
        return ids

    def answered(self, number: int, index: int, *, applied_index: int) -> None:
        """Resolves a batch of reads once `index` is applied, or schedules a retry if it is 0."""
        group = self._asked.pop(number, None)
        if group is None:
            return
        if not index:
            if group in self._asked.values():  # a retry is still pending
                return
            if not self._resting:
                self._loop.call_later(RETRY_S, self._rested)
            self._resting.append(group)
        elif index <= applied_index:
            _resolve(group, index)
        else:
            self._confirmed.append((index, group))

    def applied(self, applied_index: int) -> None:
        """Resolves the confirmed reads whose index has now been applied."""
        if self._confirmed:
            for index, group in self._confirmed:
                if index <= applied_index:
                    _resolve(group, index)
            self._confirmed = [waiting for waiting in self._confirmed if waiting[0] > applied_index]

    def leader_is(self, leader: str) -> None:
        """Retries the paused reads once a leader is known; `leader` is "" if unknown."""
        if leader and self._resting:
            self._rested()

    def sweep(self) -> None:
        """Repeats unanswered requests, and fails the reads that have waited too long."""
        now_s = self._seconds()
        # keep the first request too: it may just be late, and either response will do
        for group in self._asked.values():
            if group.asked_s + ASK_AGAIN_S <= now_s:
                group.asked_s = now_s
                self._again.append(group)
        for group in self._groups():
            if group.since_s + PATIENCE_S <= now_s:
                _refuse(group, no_leader())
        self._again = [group for group in self._again if not _over(group)]
        self._resting = [group for group in self._resting if not _over(group)]
        self._confirmed = [(index, group) for index, group in self._confirmed if not _over(group)]
        for number in [n for n, group in self._asked.items() if _over(group)]:
            del self._asked[number]
        if self._again:
            self._wake()

    def refuse_all(self, error: CloudlessError) -> None:
        for group in self._groups():
            _refuse(group, error)
        self._new = None
        self._asked.clear()
        self._again.clear()
        self._resting.clear()
        self._confirmed.clear()

    def _rested(self) -> None:
        """Moves the batches whose retry delay has passed back to be asked again."""
        self._again += self._resting
        self._resting.clear()
        if self._again:
            self._wake()

    def _groups(self) -> list[_Group]:
        new = [self._new] if self._new else []
        confirmed = [group for _, group in self._confirmed]
        return [*new, *self._asked.values(), *self._again, *self._resting, *confirmed]


def _resolve(group: _Group, index: int) -> None:
    for future in group.futures:
        if not future.done():
            future.set_result(index)


def _refuse(group: _Group, error: CloudlessError) -> None:
    for future in group.futures:
        if not future.done():
            future.set_exception(copy_of(error))


def _over(group: _Group) -> bool:
    """Returns whether every read of the group is settled."""
    return all(future.done() for future in group.futures)
