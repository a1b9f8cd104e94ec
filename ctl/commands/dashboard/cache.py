"""Caches the latest state of each resource for the dashboard, and whether the coordinators are reachable."""

import threading
from collections import defaultdict
from collections.abc import Sequence
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any, Final

from cloudless.ctl.output.formats import field_word
from cloudless.ctl.resources import Resource
from cloudless.ctl.resources.event.resource import EVENT
from cloudless.ctl.resources.node.resource import NODE
from cloudless.ctl.resources.workload.resource import WORKLOAD
from cloudless.errors import CloudlessError

if TYPE_CHECKING:
    from google.protobuf.message import Message

    from cloudless.api.v1 import control_pb2

EVENTS_KEPT: Final = 1_000

Key = tuple[str, str]  # namespace (empty where names are unique without it), name


def key_of(resource: Resource, item: Message | None) -> Key:
    """Returns the item's (namespace, name), in which only a workload's namespace is filled in."""
    return resource.namespace(item) if resource is WORKLOAD else "", resource.name(item)


@dataclass(frozen=True)
class Outage:
    """Records that no coordinator is reachable. `heard_ms` is the monotonic time of the last response, if any."""

    heard_ms: int | None
    error: CloudlessError


class ResourceCache:
    """Holds the resources that the feeds' threads write and the screen reads. A stored item is never changed."""

    def __init__(self) -> None:
        self._lock = threading.Lock()
        self._tables: defaultdict[str, dict[Key, Any]] = defaultdict(dict)
        self._versions: defaultdict[str, int] = defaultdict(int)
        self._named: dict[str, set[Key]] = {}  # during a full listing: the keys received so far
        self._complete: set[str] = set()
        self.refusals: dict[str, CloudlessError] = {}  # by kind: why the caller may not see it
        self.outage: Outage | None = None

    def begin(self, resource: Resource) -> None:
        """Starts a full listing. Known items stay until it is complete."""
        with self._lock:
            self._named[resource.plural] = set()

    def put(self, resource: Resource, item: Message) -> None:
        """Stores the item and bumps its kind's version, dropping the oldest event beyond the limit."""
        with self._lock:
            key, table = key_of(resource, item), self._tables[resource.plural]
            table[key] = item
            if resource is EVENT and len(table) > EVENTS_KEPT:
                del table[next(iter(table))]
            if resource.plural in self._named:
                self._named[resource.plural].add(key)
            self._versions[resource.plural] += 1

    def drop(self, resource: Resource, key: Key) -> None:
        """Removes one item from the cache and increments the version of its kind."""
        with self._lock:
            self._tables[resource.plural].pop(key, None)
            self._versions[resource.plural] += 1

    def complete(self, resource: Resource) -> None:
        """Ends a full listing, and drops the items that it did not include."""
        with self._lock:
            named, table = self._named.pop(resource.plural, None), self._tables[resource.plural]
            if named is not None:
                for key in table.keys() - named:
                    del table[key]
            self._complete.add(resource.plural)
            self.refusals.pop(resource.plural, None)
            self._versions[resource.plural] += 1

    def refuse(self, resource: Resource, error: CloudlessError) -> None:
        """Records why the user may not list a kind."""
        with self._lock:
            self.refusals[resource.plural] = error
            self._versions[resource.plural] += 1

    def measure(self, views: Sequence[control_pb2.NodeView]) -> None:
        """Updates the nodes' resource usage. Only the watch adds and removes nodes."""
        with self._lock:
            table = self._tables[NODE.plural]
            for view in views:
                known = table.get(("", view.node.id))
                if known is not None and view.node.revision >= known.node.revision:
                    table["", view.node.id] = view
            self._versions[NODE.plural] += 1

    def items(self, resource: Resource) -> list[Any]:
        """Returns the items of a kind, in order of arrival."""
        with self._lock:
            return list(self._tables[resource.plural].values())

    def get(self, resource: Resource, key: Key) -> object:
        with self._lock:
            return self._tables[resource.plural].get(key)

    def version(self, *resources: Resource) -> tuple[int, ...]:
        """Returns a value that changes whenever an item of these kinds changes."""
        with self._lock:
            return tuple(self._versions[resource.plural] for resource in resources)

    def is_complete(self, resource: Resource) -> bool:
        """Returns whether the first full listing has completed."""
        with self._lock:
            return resource.plural in self._complete

    def away(self) -> dict[str, str]:
        """Returns the state of each node that is not ready, by name; see `resources.away`."""
        states = {view.node.id: field_word(view.node, "state") for view in self.items(NODE)}
        return {name: state for name, state in states.items() if state != "Ready"}
