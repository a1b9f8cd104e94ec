"""Divides a pool that all namespaces draw from, so that none can take all of it.

A namespace may hold a multiple of the free capacity (dynamic thresholds; Choudhury and Hahne, 1998). With the factor
3, a namespace that is alone gets three quarters, the next one three quarters of the rest, and namespaces that keep
asking converge to equal parts. The rule needs no setting, and no list of namespaces.
"""

from __future__ import annotations

from collections import Counter, OrderedDict
from collections.abc import Callable, Hashable
from typing import Final, Generic, TypeVar

K = TypeVar("K", bound=Hashable)

FACTOR: Final = 3


def room(pool: int, *, used: int, own: int, factor: int = FACTOR) -> int:
    """Returns how much more a namespace may take, given that it holds `own` of the pool's `used`; 0 at its limit."""
    return max(0, -((own - factor * (pool - used)) // (factor + 1)))


def has_room(pool: int, held: Counter[str], namespace: str) -> bool:
    """Returns whether a namespace may take one more unit. `held` counts by namespace."""
    return room(pool, used=held.total(), own=held[namespace]) > 0


class FairQueue(Generic[K]):
    """Queues distinct items. Namespaces take turns, and within each the oldest item is first."""

    def __init__(self) -> None:
        self._queues: OrderedDict[str, OrderedDict[K, None]] = OrderedDict()

    def __bool__(self) -> bool:
        return bool(self._queues)

    def add(self, namespace: str, item: K) -> None:
        """Queues an item. One that is already queued keeps its position."""
        self._queues.setdefault(namespace, OrderedDict())[item] = None

    def discard(self, namespace: str, item: K) -> None:
        """Removes the item from its namespace's queue if it is there, and drops the queue once empty."""
        if (queue := self._queues.get(namespace)) is not None:
            queue.pop(item, None)
            if not queue:
                del self._queues[namespace]

    def pop(self) -> K:
        """Removes and returns the next item. Raises KeyError if the queue is empty."""
        return self._pop_from(next(iter(self._queues), ""))

    def pop_if(self, may: Callable[[str], bool]) -> K | None:
        """Removes and returns the next item of a namespace that `may` have a turn; None if there is none."""
        namespace = next(filter(may, self._queues), None)
        return None if namespace is None else self._pop_from(namespace)

    def _pop_from(self, namespace: str) -> K:
        """Removes and returns a namespace's oldest item, and moves that namespace to the back of the queue."""
        queue = self._queues.pop(namespace)
        item = queue.popitem(last=False)[0]
        if queue:
            self._queues[namespace] = queue
        return item

    def clear(self) -> None:
        self._queues.clear()
