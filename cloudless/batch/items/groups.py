"""Gives each item several rows: a fixed number as with -N, or a share of the pool's slots as with -X."""

from __future__ import annotations

import contextlib
import hashlib
import math
from collections import Counter, defaultdict, deque
from collections.abc import Callable, Iterator, Sequence
from pathlib import Path
from typing import Final, TypeAlias

import msgspec

from cloudless.batch.items import inputs
from cloudless.batch.items.sources import Row
from cloudless.host.files import write_atomic

SPREAD_VALUES_MAX: Final = 1000  # so that a script which names them all several times fits into one argument

Groups: TypeAlias = list[tuple[Row, ...]]


def of_size(rows: Sequence[Row], size: int) -> Groups:
    """Splits the rows into consecutive groups of `size`, of which the last may be shorter."""
    return [tuple(rows[at : at + size]) for at in range(0, len(rows), size)]


def spread(rows: Sequence[Row], slots: Callable[[], int], earlier: Groups) -> Groups:
    """Keeps each earlier group whose rows all remain, so that its result counts, and divides the other rows among the
    slots. The groups are in the order of their first rows."""
    unused: dict[Row, deque[int]] = defaultdict(deque)
    for at, row in enumerate(rows):
        unused[row].append(at)
    found: list[list[int]] = []
    for group in earlier:
        if all(len(unused[row]) >= count for row, count in Counter(group).items()):
            found.append([unused[row].popleft() for row in group])
    if rest := sorted(at for positions in unused.values() for at in positions):
        found += _filled(rows, rest, math.ceil(len(rest) / slots()))
    return [tuple(rows[at] for at in indices) for indices in sorted(filter(None, found))]


def _filled(rows: Sequence[Row], positions: Sequence[int], size: int) -> Iterator[list[int]]:
    """Yields groups of at most `size` positions, each within the limits on an item's values."""
    group: list[int] = []
    values = size_bytes = 0
    for at in positions:
        values, size_bytes = values + len(rows[at]), size_bytes + inputs.size_of(rows[at])
        if group and (len(group) == size or values > SPREAD_VALUES_MAX or size_bytes > inputs.VALUES_BYTES_MAX):
            yield group
            group, values, size_bytes = [], len(rows[at]), inputs.size_of(rows[at])
        group.append(at)
    yield group


class Record:
    """Stores, in a file in `directory`, the groups of the last call that had the same `identity`."""

    def __init__(self, directory: Path, identity: object) -> None:
        self.path = directory / f"groups-{hashlib.sha256(msgspec.json.encode(identity)).hexdigest()[:16]}"

    def read(self) -> Groups:
        """Returns the saved groups, or an empty list if the file is missing or corrupt."""
        with contextlib.suppress(FileNotFoundError, msgspec.DecodeError):
            return msgspec.json.decode(self.path.read_bytes(), type=Groups)
        return []

    def write(self, groups: Groups) -> None:
        self.path.parent.mkdir(parents=True, exist_ok=True)
        write_atomic(self.path, msgspec.json.encode(groups), durable=True)
