"""Caches the newest log entries in memory, for up-to-date followers and for the applier."""

from collections.abc import Iterable

from cloudless.coordinator.wal.record import LogEntry

# Twice a follower's maximum backlog (`replication`). A follower that lags further is served from the log.
CACHE_BYTES_MAX = 16 * 2**20
# Approximate memory per entry besides its data: two Python objects and a list slot.
ENTRY_OVERHEAD_BYTES = 160
# The slots of evicted entries are freed once there are more than this many.
_SPARE_PLACES = 4096


class RecentEntries:
    """Caches a contiguous suffix of the log, including entries that are not on disk yet. Only durable entries are
    evicted, so every entry is in the cache or on disk."""

    def __init__(self, *, last_index: int, bytes_max: int = CACHE_BYTES_MAX) -> None:
        self._bytes_max = bytes_max
        self._bytes = 0
        self._entries: list[LogEntry | None] = []
        self._dropped = 0  # slots at the front whose entries were evicted
        self._origin = last_index + 1  # the log index of slot 0
        self._sliced: tuple[int, int, int, tuple[LogEntry, ...]] = (0, 0, 0, ())

    @property
    def first_index(self) -> int:
        return self._origin + self._dropped

    @property
    def last_index(self) -> int:
        return self._origin + len(self._entries) - 1

    @property
    def size_bytes(self) -> int:
        return self._bytes

    @property
    def crowded(self) -> bool:
        """Returns whether the cache exceeds its size limit and needs `shrink`."""
        return self._bytes > self._bytes_max

    def extend(self, entries: Iterable[LogEntry]) -> None:
        """Appends the entries, which must follow the last cached one, without evicting any."""
        for entry in entries:
            assert entry.index == self._origin + len(self._entries), (entry.index, self.last_index)
            self._entries.append(entry)
            self._bytes += len(entry.data) + ENTRY_OVERHEAD_BYTES

    def truncate_from(self, index: int) -> None:
        """Removes the entry at `index` and all later ones."""
        self._sliced = (0, 0, 0, ())
        if index <= self.first_index:
            self.reset(last_index=index - 1)
            return
        place = index - self._origin
        self._bytes -= sum(len(entry.data) + ENTRY_OVERHEAD_BYTES for entry in self._entries[place:] if entry)
        del self._entries[place:]

    def reset(self, *, last_index: int) -> None:
        """Empties the cache. The next entry follows `last_index`."""
        self._sliced = (0, 0, 0, ())
        self._entries.clear()
        self._bytes = self._dropped = 0
        self._origin = last_index + 1

    def get(self, index: int) -> LogEntry | None:
        """Returns the cached entry at this index, or None if it is evicted or not yet there."""
        place = index - self._origin
        return self._entries[place] if self._dropped <= place < len(self._entries) else None

    def span(self, from_index: int, to_index: int) -> list[LogEntry]:
        """Returns the entries from `from_index` to `to_index` inclusive; empty if the first is not cached."""
        place = from_index - self._origin
        if place < self._dropped:
            return []
        return self._entries[place : to_index - self._origin + 1]  # type: ignore[return-value]

    def slice(self, from_index: int, to_index: int, *, bytes_max: int) -> tuple[LogEntry, ...]:
        """Returns the entries of `span` that fit in `bytes_max`, and at least one. The last result is reused, so
        followers at the same position share one tuple."""
        if self._sliced[:3] == (from_index, to_index, bytes_max):
            return self._sliced[3]
        place = from_index - self._origin
        if not self._dropped <= place < len(self._entries):
            return ()
        found: list[LogEntry] = self._entries[place : to_index - self._origin + 1]  # type: ignore[assignment]
        size = 0
        for count, entry in enumerate(found):
            size += len(entry.data)
            if size > bytes_max and count:
                del found[count:]
                break
        self._sliced = (from_index, to_index, bytes_max, tuple(found))
        return self._sliced[3]

    def shrink(self, *, durable_index: int) -> None:
        """Evicts the oldest entries, up to `durable_index`, until the cache is within its size limit."""
        while self._bytes > self._bytes_max and self._dropped < len(self._entries):
            entry = self._entries[self._dropped]
            assert entry is not None
            if entry.index > durable_index:
                break
            self._entries[self._dropped] = None
            self._dropped += 1
            self._bytes -= len(entry.data) + ENTRY_OVERHEAD_BYTES
        if self._dropped > _SPARE_PLACES:
            del self._entries[: self._dropped]
            self._origin += self._dropped
            self._dropped = 0
