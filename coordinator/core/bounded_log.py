"""Implements a persistent log that keeps only its newest entries. An append does not copy it."""

from collections.abc import Iterable, Iterator
from dataclasses import field
from typing import Final

from cloudless.core.quick import quick_frozen

_PART: Final = 1024  # entries per part; the last part may have fewer


@quick_frozen
class BoundedLog[T]:
    """Holds an immutable sequence of the last `limit` entries, oldest first.

    A log shares its parts with the logs that it was derived from. An append writes past the end of all of them, and
    each log reads only up to its own end. The last part is copied only if another log was already extended from the
    same end. A log can therefore be read in one thread while another appends. Only one thread may append: a second
    thread that applies entries needs its own state, decoded from a snapshot.

    Eviction depends only on the sequence of entries, never on part boundaries. A member that started from a snapshot
    thus drops the same entries as a member that applied the whole log.
    """

    limit: int  # 1 or more
    parts: tuple[list[T], ...] = field(default_factory=lambda: ([],))
    first: int = 0  # the start offset in the first part
    end: int = 0  # the end offset in the last part
    length: int = 0

    def __len__(self) -> int:
        return self.length

    def __iter__(self) -> Iterator[T]:
        first = self.first
        for part in self.parts[:-1]:
            yield from part[first:]
            first = 0
        yield from self.parts[-1][first : self.end]

    def __eq__(self, other: object) -> bool:
        return type(other) is type(self) and self.limit == other.limit and list(self) == list(other)

    __hash__ = None  # type: ignore[assignment]

    def newest_first(self) -> Iterator[T]:
        end: int | None = self.end
        for number in reversed(range(len(self.parts))):
            yield from reversed(self.parts[number][0 if number else self.first : end])
            end = None

    @property
    def oldest(self) -> T:
        """Returns the oldest entry. The log must not be empty."""
        return self.parts[0][self.first]

    @property
    def newest(self) -> T:
        return self.parts[-1][self.end - 1] if self.end else self.parts[-2][-1]

    @property
    def is_last(self) -> bool:
        """Returns whether no other log has been extended from this log's end."""
        return len(self.parts[-1]) == self.end

    def appended(self, entry: T) -> BoundedLog[T]:
        """Returns this log with `entry` appended, and without the oldest entry if it is full."""
        parts, first, end, length = self.parts, self.first, self.end, self.length
        last = parts[-1]
        if len(last) != end:
            last = last[:end]
            parts = (*parts[:-1], last)
        last.append(entry)
        end += 1
        if length < self.limit:
            length += 1
        else:
            first += 1
            if first == _PART:
                parts, first = parts[1:], 0
        if end == _PART:
            parts, end = (*parts, []), 0
        return BoundedLog(self.limit, parts, first, end, length)

    def extended(self, entries: Iterable[T]) -> BoundedLog[T]:
        """Returns this log with all of `entries` appended in order, as by `appended`."""
        log = self
        for entry in entries:
            log = log.appended(entry)
        return log
