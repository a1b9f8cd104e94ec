"""Buffers recent batches of changes for the store's watchers, and delivers each batch once, in order.

All watches share one ring buffer, so a slow watcher has bounded cost; it gets an error when it falls out of the ring. A
batch keeps its resulting state only while an open watch has yet to read it, because thousands of old states would cost
memory and garbage collection time.
"""

import asyncio
import weakref
from collections.abc import AsyncIterator

from prometheus_client import Gauge

from cloudless.coordinator.core.outcome import Change
from cloudless.coordinator.wal.machine import Applied
from cloudless.core.model import Event
from cloudless.core.quick import quick_frozen
from cloudless.errors import Compacted, Unavailable, WatchLagged

WATCHERS = Gauge("cloudless_store_watchers", "Open watches of the store.")

WATCH_BATCHES = 8192  # batches kept for watchers; a watcher further behind gets WatchLagged
# A batch may hold hundreds of changes and events. Beyond this many in all, only unread batches are kept.
WATCH_ITEMS = 32_768
TAKEN_MAX = 256  # batches per `take_several`
_RELEASE_EVERY = 64  # batches between two releases of old states


@quick_frozen
class Batch[S]:
    """Holds the changes of the entry at `index`, and the state after it. An entry without changes has no batch.

    `kept` is that state, or None if it was released because no open watch needed it. Only a watch that starts from a
    past index sees such a batch. `traceparent`: the entry's trace context, or empty.
    """

    index: int
    changes: tuple[Change, ...]
    events: tuple[Event, ...]
    kept: S | None
    traceparent: str = ""

    @property
    def state(self) -> S:
        """Returns the state after the entry. It is always available to a watch that was opened at the newest index."""
        assert self.kept is not None, f"the state of {self.index} was released"
        return self.kept


class Feed[S]:
    """Keeps a ring of the latest batches, numbered consecutively. Each watch is a position in it."""

    def __init__(self, index: int) -> None:
        self._batches: dict[int, Batch[S]] = {}  # by number, ascending without a gap
        self._items = 0  # changes and events in the ring
        self._oldest = 0
        self._next = 0
        self._known_from = index  # every batch with a greater index is in the ring
        self._newest_index = index
        self._with_state_from = 0  # batches before this number have lost their states
        self._watches: weakref.WeakSet[Watch[S]] = weakref.WeakSet()  # the open watches
        self._waiting: dict[asyncio.Future[None], None] = {}  # woken in arrival order
        self._replaced_at = 0  # positions before this number were invalidated by an installed snapshot
        self._loop: asyncio.AbstractEventLoop | None = None  # the waiters' loop
        self._closed = False

    def advance(self, index: int) -> None:
        """Advances past an entry that changed nothing and so has no batch."""
        self._newest_index = index

    def replace(self, index: int) -> None:
        """Resets the feed to a snapshot at `index`. The changes in between are unknown, so every watcher gets Compacted
        and must list again."""
        self._batches.clear()
        self._items = 0
        self._next += 1  # even a watch that had read everything is behind now
        self._oldest = self._replaced_at = self._next
        self._known_from = self._newest_index = index
        self.wake()

    def add(self, index: int, applied: Applied[S]) -> None:
        """Advances the index, and buffers a batch and wakes the watchers if it has changes or events."""
        self._newest_index = index
        if not applied.changes and not applied.events:
            return
        self._batches[self._next] = Batch(index, applied.changes, applied.events, applied.state, applied.traceparent)
        self._next += 1
        self._items += len(applied.changes) + len(applied.events)
        if len(self._batches) > WATCH_BATCHES:
            self._drop_oldest()
        if self._next % _RELEASE_EVERY == 0:
            self._release()
        if self._waiting:  # of consecutive entries, only the first finds waiters
            self.wake()

    def _drop_oldest(self) -> None:
        batch = self._batches.pop(self._oldest)
        self._items -= len(batch.changes) + len(batch.events)
        self._known_from = batch.index
        self._oldest += 1

    def _release(self) -> None:
        """Releases the states, and the excess of batches, that every open watch has read."""
        unread = min((watch.number for watch in self._watches), default=self._next)
        while self._items > WATCH_ITEMS and self._oldest < min(unread, self._next - _RELEASE_EVERY):
            self._drop_oldest()
        for number in range(max(self._with_state_from, self._oldest), unread):
            batch = self._batches[number]
            self._batches[number] = Batch(batch.index, batch.changes, batch.events, None, batch.traceparent)
        self._with_state_from = max(self._with_state_from, unread)

    def watch(self, from_index: int) -> Watch[S]:
        """Returns a watch of the batches after the index, or raises Compacted if it is too old or ahead."""
        if from_index < self._known_from:
            raise Compacted(
                f"changes are kept from index {self._known_from}; index {from_index} is too old",
                remedy="list again and watch from the index of that list",
            )
        if from_index > self._newest_index:
            raise Compacted(
                f"index {from_index} is ahead of this coordinator, which is at {self._newest_index}",
                remedy="list again and watch from the index of that list",
            )
        watch = Watch(self, self._behind(from_index))
        self._watches.add(watch)
        return watch

    def _behind(self, index: int) -> int:
        """Returns the number of the first batch with a greater index."""
        low, high = self._oldest, self._next
        while low < high:
            middle = (low + high) // 2
            if self._batches[middle].index <= index:
                low = middle + 1
            else:
                high = middle
        return low

    def traceparent(self, index: int) -> str:
        """Returns the trace context of the entry at `index`, if it has one and is still in the ring."""
        batch = self._batches.get(self._behind(index) - 1)
        return batch.traceparent if batch is not None and batch.index == index else ""

    def closed(self, watch: Watch[S]) -> None:
        """Forgets a watch that was closed, and wakes the waiters."""
        self._watches.discard(watch)
        self.wake()

    def take(self, number: int) -> Batch[S] | None:
        """Returns the batch with this number, or None if it does not exist yet. Raises WatchLagged, Compacted,
        Unavailable."""
        if number < self._replaced_at:
            raise Compacted(
                f"this coordinator installed a snapshot of index {self._known_from}, "
                "so earlier changes are unavailable",
                remedy="list again and watch from the index of that list",
            )
        if number < self._oldest:
            raise WatchLagged(
                f"the watcher is {self._next - number} changes behind; only {WATCH_BATCHES} are kept",
                remedy="list again and watch from the index of that list",
            )
        if number == self._next and self._closed:
            raise Unavailable("the store is closed", reason="StoreClosed")
        return self._batches.get(number)

    def take_several(self, number: int) -> list[Batch[S]]:
        """Returns up to TAKEN_MAX available batches from this number on; empty if there is none yet. Raises as
        `take`."""
        if self.take(number) is None:
            return []
        return [self._batches[at] for at in range(number, min(number + TAKEN_MAX, self._next))]

    async def wait(self) -> None:
        """Waits until a batch arrives, or the feed or a watch closes."""
        if self._loop is None:  # cached, because each lookup costs a system call
            self._loop = asyncio.get_running_loop()
        future: asyncio.Future[None] = self._loop.create_future()
        self._waiting[future] = None
        try:
            await future
        finally:
            self._waiting.pop(future, None)

    def close(self) -> None:
        self._closed = True
        self.wake()

    def wake(self) -> None:
        waiting, self._waiting = self._waiting, {}
        for future in waiting:
            if not future.done():
                future.set_result(None)


class Watch[S](AsyncIterator[Batch[S]]):
    """Tracks one reader's position in the changes. One task at a time may iterate."""

    def __init__(self, feed: Feed[S], number: int) -> None:
        self._feed = feed
        self.number = number  # the number of the next batch to read
        self._open = True
        WATCHERS.inc()

    def ready(self) -> Batch[S] | None:
        """Takes the next batch, if it is already available. Raises the same errors as iteration."""
        batch = self._feed.take(self.number)
        if batch is not None:
            self.number += 1
        return batch

    async def __anext__(self) -> Batch[S]:
        while True:
            if not self._open:
                raise StopAsyncIteration
            batch = self.ready()
            if batch is not None:
                return batch
            await self._feed.wait()

    async def wait(self) -> None:
        """Returns when a batch may be ready, without taking it. Raises the same errors as iteration."""
        if self._feed.take(self.number) is None:
            await self._feed.wait()

    async def several(self) -> list[Batch[S]]:
        """Waits for the next batch and returns all available batches; empty if the watch was closed. Raises the same
        errors as iteration, and is much cheaper under load."""
        while self._open:
            batches = self._feed.take_several(self.number)
            if batches:
                self.number += len(batches)
                return batches
            await self._feed.wait()
        return []

    def close(self) -> None:
        """Ends the watch; safe to call twice."""
        if self._open:
            self._open = False
            self._feed.closed(self)
            WATCHERS.dec()
