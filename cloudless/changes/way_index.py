"""Finds the ways that lie above another one. A namespace may have thousands, and one change may write as many."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable, Iterator

from cloudless.changes.ways import ROUTE, Way
from cloudless.exposure.audience import Audience


class ByHost:
    def __init__(self, ways: Iterable[Way]) -> None:
        self._ways = defaultdict[tuple[str, str], list[Way]](list)
        for each in ways:
            self._ways[each.host, each.path].append(each)

    def above(self, way: Way) -> list[Way]:
        """Those of its host whose path is the start of its own, the longest first."""
        return [each for path in _prefixes(way.path) for each in self._ways.get((way.host, path), ())]

    def nearest(self, way: Way) -> list[Way]:
        """The routes that would get its requests without it."""
        routes = [each for each in self.above(way) if each.type == ROUTE] if way.type == ROUTE else []
        return [each for each in routes if each.path == routes[0].path]


class ByTarget:
    """Reads `ways` only as far as a search needs them, because the first one usually settles it."""

    def __init__(self, ways: Iterable[Way]) -> None:
        self._unread = enumerate(ways)
        self._read = defaultdict[tuple[str, str], dict[Audience, tuple[int, Way]]](dict)

    def above(self, way: Way) -> Iterator[Way]:
        """Those with its target whose path is the start of its own, in their order; one for each path and audience."""
        read = (each for path in _prefixes(way.path) for each in self._read.get((way.target, path), {}).values())
        yield from (each for _, each in sorted(read))
        for number, each in self._unread:
            if each.audience not in (alike := self._read[each.target, each.path]):
                alike[each.audience] = number, each
                if each.target == way.target and way.path.startswith(each.path):
                    yield each


def _prefixes(path: str) -> list[str]:
    return [path[:end] for end in range(len(path), -1, -1)]
