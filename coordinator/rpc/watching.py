"""Watch RPCs for any `Collection`: streams the current records, then each change."""

from __future__ import annotations

from collections.abc import AsyncIterator, Iterable
from contextlib import closing
from dataclasses import dataclass
from typing import Any, Generic, TypeVar

from cloudless.coordinator.core.state import State
from cloudless.coordinator.rpc.collection import Collection, Key
from cloudless.coordinator.rpc.listing import Query
from cloudless.coordinator.store.store import Batch, Store
from cloudless.core.replacing import replace
from cloudless.errors import InvalidArgument

T = TypeVar("T")


# In each message `revision` is up to when all was told, so that a watch which breaks goes on from the last one.


@dataclass(frozen=True, slots=True)
class Present(Generic[T]):
    """The item as it is in `state`."""

    item: T
    state: State
    revision: int


@dataclass(frozen=True, slots=True)
class Gone:
    """Deleted, or no longer what was asked for."""

    key: Key
    revision: int


@dataclass(frozen=True, slots=True)
class Synced:
    """All that there was at `revision` has been sent."""

    revision: int


async def watch(
    store: Store[State], collection: Collection[T], query: Query[T], *, from_revision: int
) -> AsyncIterator[Present[T] | Gone | Synced]:
    """From revision 0: every item that matches, ordered by key, `Synced`, then changes for ever. From a later
    revision (of a list, or of the last message of an earlier watch): the changes after it. The items before `Synced`
    have the revision 0, and of one entry's changes only the last has that of the entry: who goes on from a message in
    between gets some of them twice, and misses none.

    Each change is reported once per batch, at the batch's state; where that is no longer kept, which happens only to
    a watch that goes on from an earlier revision, at the newest: its later changes follow, and what is gone may be
    said of an item that never matched. Raises Compacted where the revision is older than what is kept and WatchLagged
    where the reader is too slow: then list again and watch from there.
    """
    if from_revision < 0:
        raise InvalidArgument("from_revision must not be negative", reason="BadRevision")
    before: State | None = None
    snapshot = store.snapshot
    start = from_revision or snapshot.index
    with closing(store.watch(start)) as batches:
        if from_revision == 0:
            before = snapshot.state
            table = collection.table(before)
            for item in sorted(table.values(), key=collection.key):
                if query.matches(collection, before, item):
                    yield Present(item, before, 0)
            yield Synced(start)
        async for batch in batches:
            state = batch.kept if batch.kept is not None else store.snapshot.state
            last: Present[T] | Gone | None = None
            for message in _changes(collection, query, batch, before, state):
                if last is not None:
                    yield last
                last = message
            if last is not None:
                yield replace(last, revision=batch.index)
            before = batch.kept  # a later one would hide what changed in between


def _changes(
    collection: Collection[T], query: Query[T], batch: Batch[State], before: State | None, state: State
) -> Iterable[Present[T] | Gone]:
    revision = batch.index - 1
    keys: dict[Key, str] = {}  # ordered, each once; its namespace
    for change in batch.changes:
        keys.update(dict.fromkeys(collection.touched(change), change.namespace))
    if before is not None:
        keys |= {key: _namespace_of(key) for key in collection.derived(before, state, batch.changes) if key not in keys}
    table: Any = collection.table(state)
    for key, namespace in keys.items():
        item = table.get(key)
        if item is not None and query.matches(collection, state, item):
            yield Present(item, state, revision)
        elif _was_shown(collection, query, before, key, namespace):
            yield Gone(key, revision)


def _namespace_of(key: Key) -> str:
    return key[0] if isinstance(key, tuple) else ""


def _was_shown(collection: Collection[T], query: Query[T], before: State | None, key: Key, namespace: str) -> bool:
    """Whether the watcher may know the item. Without the state before, its namespace decides."""
    if before is None:
        return query.visible(namespace)
    table: Any = collection.table(before)
    item = table.get(key)
    return item is not None and query.matches(collection, before, item)
