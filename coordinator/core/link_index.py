"""Finds the records that name something, such as the workloads of an app or the ingresses of a host."""

from collections.abc import Collection
from typing import Any, Final, NamedTuple

from cloudless.changes.links import AUDIENCE, UNOWNED, Link, links_of, used_by
from cloudless.changes.owners import KINDS
from cloudless.coordinator.core.persistent import Map
from cloudless.coordinator.core.table import Key, Table
from cloudless.core.model import WorkloadRecord

type _Record = tuple[str, str, str]  # a kind as in a manifest, a namespace and a name

INDEXED: Final = {kind.lower(): kind for kind in (*KINDS, "App", "SnapshotSchedule", AUDIENCE)}  # by `Table.kind`
_NONE: Final = frozenset[Link]()
_PLAIN: Final = frozenset({UNOWNED})


class LinkIndex(NamedTuple):
    """Holds an immutable index of `changes.links`. Neither map has empty entries."""

    names: Map[tuple[str, str, Link], Map[str, bool]]  # by kind, namespace and link
    links: Map[_Record, frozenset[Link]]

    @classmethod
    def empty(cls) -> LinkIndex:
        return cls(Map(), Map())

    def find(self, kind: str, namespace: str, link: Link) -> Collection[str]:
        """Returns the names of the namespace's records of this kind that have the link, in no particular order."""
        return self.names.get((kind, namespace, link), ())

    def with_workload(self, record: WorkloadRecord) -> LinkIndex:
        """Returns the index with a workload's links, including those of its earlier versions, one of which may still
        run."""
        key = "Workload", record.metadata.namespace, record.metadata.name
        links = links_of("Workload", record.metadata, record.spec)
        if links == _PLAIN == self.links.get(key):  # no version has other links, so the history need not be read
            return self
        return self.updated(key, links.union(*(used_by(key[2], earlier.spec) for earlier in record.history[:-1])))

    def with_record(self, table: Table[Any], key: Key, record: Any | None) -> LinkIndex:
        """Returns the index with a record's current links. `record` is None if it is deleted."""
        kind = INDEXED[table.kind]
        links = _NONE if record is None else links_of(kind, table.metadata(record), getattr(record, "spec", None))
        return self.updated((kind, *key), links)

    def updated(self, key: _Record, links: frozenset[Link] = _NONE) -> LinkIndex:
        """Returns the index with the record's links replaced by these; no links removes the record."""
        kind, namespace, name = key
        if (earlier := self.links.get(key, _NONE)) == links:
            return self
        names = self.names.mutate()
        for link in earlier ^ links:
            found = names.get((kind, namespace, link), Map[str, bool]())
            if found := found.set(name, True) if link in links else found.delete(name):
                names[kind, namespace, link] = found
            else:
                del names[kind, namespace, link]
        return LinkIndex(names.finish(), self.links.set(key, links) if links else self.links.delete(key))
