"""Names the files of a recovery copy, and finds the copies that a list of names contains. Pure.

    KEY-CHAIN-NUMBER-INDEX-TIME.base    a backup (`file_format`)
    KEY-CHAIN-NUMBER-INDEX-TIME.log     a segment: the log entries since the previous segment (`RecoverySegment`)

A chain is the output of one leader in one term, so it has a single history. Its segments are numbered from 1. A base
has the number of the last segment that was written before it. A copy is a base and the segments that follow it without
a gap. `sealing` authenticates each file together with its name: until a file is unsealed, its name is only a claim.
"""

import re
from collections.abc import Iterable
from dataclasses import dataclass
from functools import lru_cache
from typing import Final

BUCKET_DIRECTORY: Final = "recovery/"  # below the prefix of `backup.s3`
OUTBOX: Final = "recovery-outbox"  # in the leader's data directory
FEATURE: Final = "recovery-copies"  # of a node that holds a copy if it is chosen
_NUMBER: Final = r"(0|[1-9][0-9]{0,17})"
_NAME: Final = re.compile(rf"([0-9a-f]{{24}})-([0-9a-f]{{16}})-([0-9]{{10}})-{_NUMBER}-{_NUMBER}\.(base|log)")


@dataclass(frozen=True, slots=True, kw_only=True)
class Part:
    """Describes one file of a copy. `index` is that of its last entry. With the parts before it, it holds every write
    that was acknowledged before `at_ms`, by the leader's wall clock."""

    key_id: str
    chain: str
    number: int
    index: int
    at_ms: int
    is_base: bool

    @property
    def name(self) -> str:
        suffix = "base" if self.is_base else "log"
        return f"{self.key_id}-{self.chain}-{self.number:010}-{self.index}-{self.at_ms}.{suffix}"


@dataclass(frozen=True, slots=True)
class RecoveryCopy:
    """Holds a base and the segments that follow it. Any prefix of `segments` gives an older, valid copy. The first
    segments may repeat entries that the base has."""

    base: Part
    segments: tuple[Part, ...]

    @property
    def parts(self) -> tuple[Part, ...]:
        return (self.base, *self.segments)

    @property
    def index(self) -> int:
        return max(part.index for part in (self.base, *self.segments[-1:]))

    @property
    def at_ms(self) -> int:
        return max(part.at_ms for part in (self.base, *self.segments[-1:]))


@lru_cache(maxsize=8192)  # the leader goes through the same names for every segment
def parse(name: str) -> Part | None:
    """Parses a file name, or returns None for any name that `Part.name` does not produce."""
    if (found := _NAME.fullmatch(name)) is None:
        return None
    number, index, at_ms = map(int, found.group(3, 4, 5))
    return Part(key_id=found[1], chain=found[2], number=number, index=index, at_ms=at_ms, is_base=found[6] == "base")


def copies(names: Iterable[str]) -> list[RecoveryCopy]:
    """Returns the longest copy of each base, for any key, with the highest index first. Other names are ignored."""
    parts = [part for part in map(parse, sorted(names)) if part is not None]
    segments = {(part.key_id, part.chain, part.number): part for part in parts if not part.is_base}
    found = []
    for base in (part for part in parts if part.is_base):
        following: list[Part] = []
        while segment := segments.get((base.key_id, base.chain, base.number + len(following) + 1)):
            following.append(segment)
        found.append(RecoveryCopy(base, tuple(following)))
    return sorted(found, key=lambda copy: (copy.index, copy.at_ms, copy.base.number, copy.base.index), reverse=True)
