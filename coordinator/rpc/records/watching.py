"""Implements watch RPCs for any `Collection`: streams the current records, then each change."""

from collections.abc import AsyncIterator, Iterable
from contextlib import closing
from dataclasses import dataclass
from typing import Any

from cloudless.coordinator.core.state import State
from cloudless.coordinator.rpc.records.collection import Collection, Key
from cloudless.coordinator.rpc.records.listing import Query
from cloudless.coordinator.store.store import Batch, Store
from cloudless.core.replacing import replace
from cloudless.errors import InvalidArgument

# All changes up to a message's `revision` have been sent, so a broken watch can resume from that revision.


@dataclass(frozen=True, slots=True)
class Present[T]:
    """Reports an item as it is in `state`."""

    item: T
    state: State
    revision: int


@dataclass(frozen=True, slots=True)
class Gone:
    """Reports that an item was deleted, or no longer matches the query."""

    key: Key
    revision: int

    def fields(self) -> dict[str, Any]:
        """Returns the fields of the watch response."""
        if isinstance(self.key, str):
            return {"revision": self.revision, "deleted_id": self.key}
        return {"revision": self.revision, "deleted_namespace": self.key[0], "deleted_name": self.key[1]}


@dataclass(frozen=True, slots=True)
class Synced:
    """Reports that all items that existed at `revision` have been sent."""

    revision: int

    def fields(self) -> dict[str, Any]:
        return {"revision": self.revision, "synced": True}


async def watch[T](
    store: Store[State], collection: Collection[T], query: Query[T], *, from_revision: int
) -> AsyncIterator[Present[T] | Gone | Synced]:
    """Streams a collection. From revision 0: every matching item ordered by key, then `Synced`, then changes. From a
    later revision (from a list, or from an earlier watch's last message): the changes after it.

    Items before `Synced` have revision 0, and only the last change of an entry has that entry's revision. A client that
    resumes from a message in between gets some duplicates, but misses nothing.

    Each change is reported once per batch, with the batch's state. A resumed watch may find that state released, and
    then uses the newest state. Later changes still follow, and `Gone` may name an item that never matched. Raises
    Compacted if the revision is too old, and WatchLagged if the reader is too slow. The client must then list again.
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
            before = batch.kept  # a later state would hide the changes in between


def _changes[T](
    collection: Collection[T], query: Query[T], batch: Batch[State], before: State | None, state: State
) -> Iterable[Present[T] | Gone]:
    """Yields `Present` or `Gone` for each record of the query that the batch affected."""
    revision = batch.index - 1
    keys: dict[Key, str] = {}  # key -> namespace, in order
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


def _was_shown[T](collection: Collection[T], query: Query[T], before: State | None, key: Key, namespace: str) -> bool:
    """Returns whether the watcher may know the item. If `before` is None, decides by the item's namespace."""
    if before is None:
        return query.visible(namespace)
    table: Any = collection.table(before)
    item = table.get(key)
    return item is not None and query.matches(collection, before, item)
