"""A persistent log that keeps only its newest entries. An append does not copy it."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from dataclasses import field
from typing import Final, Generic, TypeVar

from cloudless.core.quick import quick_frozen

T = TypeVar("T")

_PART: Final = 1024  # entries of each but the last


@quick_frozen
class BoundedLog(Generic[T]):
    """An immutable sequence of the last `limit` entries, oldest first.

    A log shares its parts with those that it was made from. An append writes behind the end of all of them, and none
    looks further than its own end; only where another log went on from the same end is the last part copied. So a log
    may be read in a thread while others are made from it. To make them belongs to one thread: a second one that applies
    entries to a state needs a state of its own, decoded from a snapshot.

    Which entries are kept depends on their sequence alone, never on where parts begin: a member that started from a
    snapshot drops the same entries as one that applied everything.
    """

    limit: int  # 1 or more
    parts: tuple[list[T], ...] = field(default_factory=lambda: ([],))
    first: int = 0  # where this log begins in its first part
    end: int = 0  # where it ends in its last part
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
        """The entries from the newest to the oldest."""
        end: int | None = self.end
        for number in reversed(range(len(self.parts))):
            yield from reversed(self.parts[number][0 if number else self.first : end])
            end = None

    @property
    def oldest(self) -> T:
        """Of a log that is not empty."""
        return self.parts[0][self.first]

    @property
    def newest(self) -> T:
        return self.parts[-1][self.end - 1] if self.end else self.parts[-2][-1]

    @property
    def is_last(self) -> bool:
        """Whether no other log went on from the end of this one yet."""
        return len(self.parts[-1]) == self.end

    def appended(self, entry: T) -> BoundedLog[T]:
        """This log with `entry` at its end, and without the oldest one where that has to leave."""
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
        """As `appended`, with one after the other."""
        log = self
        for entry in entries:
            log = log.appended(entry)
        return log
