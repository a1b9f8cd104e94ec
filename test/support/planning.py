"""A state for tests of the planner that need no coordinator."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Any

from cloudless.changes.change import Indexed, Key, Resource
from cloudless.changes.links import Link


class MemoryStore(dict[Key, Any]):
    """Holds resources by their keys, as a `changes.change.Stored`. A deleted resource may remain as None."""

    _indexed: tuple[Resource, ...] = ()
    _index = Indexed(())

    def all(self, kind: str, namespace: str) -> list[Resource]:
        return [resource for key, resource in self.items() if resource and key[:2] == (kind, namespace)]

    def linked(self, kind: str, namespace: str, link: Link) -> Iterable[Resource]:
        if (present := tuple(filter(None, self.values()))) != self._indexed:
            self._indexed, self._index = present, Indexed(present)
        return self._index.linked(kind, namespace, link)
