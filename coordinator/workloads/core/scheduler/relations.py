"""Indexes the workloads that affect each other's placement: by labels, anti-affinity terms and host ports.

A `Relations` belongs to one version of `state.workloads` and is persistent like it: the next version is derived from
the changed workloads, and the previous one stays valid.
"""

from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass
from typing import Final

from cloudless.coordinator.core.persistent import Map
from cloudless.coordinator.core.state import Ids, State, Touched, WorkloadKey, touched_since
from cloudless.coordinator.workloads.core.records import resources
from cloudless.core.model import WorkloadRecord
from cloudless.core.spec import Affinity, AntiAffinity
from cloudless.core.syntax.label_matching import meets_all, replica_labels

type Label = tuple[str, str, str]  # (namespace, key, value)
type Repulsion = tuple[int, AntiAffinity]  # (generation, required term about other workloads)

_KEPT: Final = 4  # cached versions; forecasts alternate between several states

_ANY: Final = ("", "")  # a label that every workload has in the indexes


def by_labels(term: Affinity | AntiAffinity) -> bool:
    """Returns whether the term selects by labels or expressions rather than by a workload's name."""
    return bool(term.match_labels or term.match_expressions)


def label_sets(record: WorkloadRecord) -> list[Mapping[str, str]]:
    """Returns the replica labels of the present generation and of each one that is kept."""
    return [replica_labels(record.metadata, spec) for spec in (record.spec, *(r.spec for r in record.history))]


def selects(term: Affinity | AntiAffinity, *, owner: str, name: str, labels: Mapping[str, str]) -> bool:
    """Returns whether a term of the workload `owner` matches the workload `name` in the same namespace, whose replicas
    have these labels."""
    if by_labels(term):
        equal = all(labels.get(key) == value for key, value in term.match_labels.items())
        return equal and meets_all(term.match_expressions, labels)
    return name == (term.workload or owner)


def required_about_others(record: WorkloadRecord) -> Iterator[Repulsion]:
    """Yields the required anti-affinity terms of each retained generation that may match other workloads."""
    name = record.metadata.name
    for revision in record.history:
        for term in revision.spec.placement.anti_affinity:
            if term.required and (by_labels(term) or term.workload not in ("", name)):
                yield revision.generation, term


def host_ports(record: WorkloadRecord) -> bool:
    """Returns whether any retained generation of the workload takes host ports."""
    return any(resources.host_ports_of(revision.spec) for revision in record.history)


@dataclass(frozen=True, slots=True)
class Relations:
    workloads: Map[WorkloadKey, WorkloadRecord]
    touched: Touched | None
    by_label: Map[Label, Ids]  # names of the workloads whose replicas may have the label
    repelling: Map[WorkloadKey, tuple[Repulsion, ...]]
    repelling_name: Map[WorkloadKey, Ids]  # names of the workloads that repel this workload by name
    repelling_label: Map[Label, Ids]  # names of the workloads with an anti-affinity term that includes this label
    with_host_ports: Map[WorkloadKey, bool]

    @classmethod
    def empty(cls) -> Relations:
        return cls(Map(), None, Map(), Map(), Map(), Map(), Map())

    def matching(self, namespace: str, labels: Mapping[str, str]) -> list[WorkloadKey]:
        """Returns the sorted workloads of the namespace whose replicas may have all these labels."""
        found = [self.by_label.get((namespace, key, value), _NONE) for key, value in labels.items() or (_ANY,)]
        fewest, *others = sorted(found, key=len)
        return [(namespace, name) for name in sorted(fewest) if all(name in names for names in others)]

    def repulsions(self, record: WorkloadRecord) -> list[tuple[WorkloadKey, int, AntiAffinity]]:
        """Returns other workloads' required anti-affinity terms that match `record`, as sorted (workload, generation,
        term)."""
        namespace, me = record.metadata.namespace, record.metadata.name
        labels = replica_labels(record.metadata, record.spec)
        names = set(self.repelling_name.get((namespace, me), _NONE))
        for key, value in (_ANY, *labels.items()):
            names |= set(self.repelling_label.get((namespace, key, value), _NONE))
        names.discard(me)
        return [
            ((namespace, name), generation, term)
            for name in sorted(names)
            for generation, term in self.repelling[(namespace, name)]
            if selects(term, owner=name, name=me, labels=labels)
        ]

    def derived(self, state: State, keys: Iterable[WorkloadKey]) -> Relations:
        """Returns the relations of `state`, in which at most the workloads `keys` have changed."""
        by_label, by_name, by_other = self.by_label, self.repelling_name, self.repelling_label
        repelling, ports = self.repelling, self.with_host_ports
        for key in dict.fromkeys(keys):
            before, after = self.workloads.get(key), state.workloads.get(key)
            if before is after:
                continue
            old_labels, new_labels = _labels(key, before), _labels(key, after)
            by_label = _moved(by_label, key[1], old_labels, new_labels)
            old, new = repelling.get(key, ()), () if after is None else tuple(required_about_others(after))
            if old != new:
                by_name = _moved(by_name, key[1], _names(key, old), _names(key, new))
                by_other = _moved(by_other, key[1], _first_labels(key, old), _first_labels(key, new))
                repelling = repelling.set(key, new) if new else repelling.delete(key)
            if after is not None and host_ports(after):
                ports = ports.set(key, True)
            elif key in ports:
                ports = ports.delete(key)
        return Relations(state.workloads, state.touched_workloads, by_label, repelling, by_name, by_other, ports)


_NONE: Final[Ids] = Map()


def _labels(key: WorkloadKey, record: WorkloadRecord | None) -> list[Label]:
    """Returns the index keys of the workload's labels in its namespace, with a wildcard key."""
    if record is None:
        return []
    return [(key[0], *_ANY), *{(key[0], *label) for labels in label_sets(record) for label in labels.items()}]


def _names(key: WorkloadKey, repulsions: Iterable[Repulsion]) -> list[WorkloadKey]:
    """Returns the workloads that the terms repel by name."""
    return [(key[0], term.workload) for _, term in repulsions if not by_labels(term)]


def _first_labels(key: WorkloadKey, repulsions: Iterable[Repulsion]) -> list[Label]:
    """Returns one label of each term, as the term's index key: a workload without that label cannot match."""
    return [(key[0], *min(term.match_labels.items(), default=_ANY)) for _, term in repulsions if by_labels(term)]


def _moved[K](index: Map[K, Ids], name: str, old: Iterable[K], new: Iterable[K]) -> Map[K, Ids]:
    """Returns the index with `name` listed under the `new` keys instead of the `old` ones."""
    kept = dict.fromkeys(new)
    gone = [key for key in dict.fromkeys(old) if key not in kept]
    for key in gone:
        names = index[key].delete(name)
        index = index.set(key, names) if names else index.delete(key)
    for key in kept:
        members: Ids = index.get(key, _NONE)
        if name not in members:
            index = index.set(key, members.set(name, True))
    return index


_recent: Final[list[Relations]] = []  # a cache of recent versions, newest last


def relations_of(state: State) -> Relations:
    """Returns the state's relations from a small cache, or derives them from those of an earlier state."""
    for known in reversed(_recent):
        if known.workloads is state.workloads:
            return known
    for position in range(len(_recent) - 1, -1, -1):
        keys = touched_since(state.touched_workloads, _recent[position].touched)
        if keys is not None:
            return _remembered(_remembered(_recent.pop(position)).derived(state, keys))
    known = _recent[-1] if _recent else Relations.empty()
    return _remembered(known.derived(state, [*known.workloads, *state.workloads]))


def _remembered(relations: Relations) -> Relations:
    """Adds the relations to the cache of recent versions, and returns them."""
    _recent.append(relations)
    del _recent[:-_KEPT]
    return relations
