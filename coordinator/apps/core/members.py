"""Finds the resources that belong to an app."""

from collections.abc import Collection, Iterable, Iterator, Mapping
from functools import cached_property
from typing import Any, Final

from cloudless.changes.links import Link
from cloudless.changes.owners import belongs as belongs
from cloudless.changes.owners import is_owned as is_owned
from cloudless.coordinator.core.state import State
from cloudless.coordinator.volumes.core import inventory
from cloudless.core.model import WorkloadRecord
from cloudless.core.replacing import replace
from cloudless.core.spec import Metadata
from cloudless.core.syntax.labels import APP, COMPOSE_ONE_OFF, COMPOSE_PROJECT, DOMAIN
from cloudless.resources.app.model import MEMBER_KINDS
from cloudless.resources.volume.model import PersistentVolume

Name = tuple[str, str]  # a kind, as in a manifest, and a name
type Members = Mapping[Name, Any]  # the stored records

_KINDS: Final = {kind.lower(): kind for kind in MEMBER_KINDS}


def metadata_of(record: Any) -> Metadata:
    metadata: Metadata = getattr(record, "secret", record).metadata
    return metadata


class Namespace(Mapping[Name, Any]):
    """Maps kind and name to each resource of a namespace that an app could own. Only an iteration reads all."""

    def __init__(self, state: State, name: str) -> None:
        self.state, self.name = state, name
        tables = ((_KINDS.get(contents.table.kind), contents.records) for contents in state.tables.values())
        self._tables: dict[str, Any] = {"Workload": state.workloads} | {kind: found for kind, found in tables if kind}

    def __getitem__(self, name: Name) -> Any:
        return self._tables[name[0]][self.name, name[1]]

    def __iter__(self) -> Iterator[Name]:
        return iter(self._names)

    def __len__(self) -> int:
        return len(self._names)

    @cached_property
    def _names(self) -> list[Name]:
        return sorted((kind, key[1]) for kind, found in self._tables.items() for key in found if key[0] == self.name)

    def linked(self, links: Collection[Link], kinds: Iterable[str] = MEMBER_KINDS) -> dict[Name, Any]:
        """Returns the resources that have one of these links, in the order of their kinds and names."""
        find = self.state.links.find
        names = {(kind, name) for kind in kinds for link in links for name in find(kind, self.name, link)}
        return {name: self[name] for name in sorted(names)}


def resources_in(state: State, namespace: str) -> Namespace:
    """Returns a view of all resources in the namespace, whichever app they belong to."""
    return Namespace(state, namespace)


def owned(resources: Namespace, app: Metadata, kinds: Iterable[str] = MEMBER_KINDS) -> dict[Name, Any]:
    """Returns the app's resources, without those that are being deleted."""
    links = (APP, app.name), (COMPOSE_PROJECT, app.labels.get(COMPOSE_PROJECT, ""))
    return {
        name: record
        for name, record in resources.linked(links, kinds).items()
        if belongs(metadata_of(record), app) and not getattr(record, "deleting", False)
    }


def without_one_offs(resources: Members) -> dict[Name, Any]:
    """Drops the jobs of `compose run`. They are in no revision, but are no orphans: only the app's deletion ends
    them."""
    return {
        name: record for name, record in resources.items() if metadata_of(record).labels.get(COMPOSE_ONE_OFF) != "True"
    }


def is_domain(record: Any) -> bool:
    """Returns whether the resource belongs to a domain of its app, and is therefore in no revision."""
    return DOMAIN in metadata_of(record).annotations


def workloads_of(state: State, app: Metadata) -> list[WorkloadRecord]:
    """Returns the app's workloads in the order of their names, without those that are being deleted."""
    return list(owned(Namespace(state, app.namespace), app, ["Workload"]).values())


def volumes_of(state: State, app: Metadata) -> list[PersistentVolume]:
    """Returns the volumes that the app owns, and those of its workloads' `perReplica` templates, in the order of their
    names. A volume that the app only mounts is not among them."""
    templates = [
        (workload.metadata.name, replace(workload.spec, volumes=per_replica))
        for workload in workloads_of(state, app)
        if (
            per_replica := tuple(
                volume for volume in workload.spec.volumes if volume.persistent and volume.persistent.per_replica
            )
        )
    ]
    found = {name: volume for (_, name), volume in owned(Namespace(state, app.namespace), app, ["Volume"]).items()}
    for (namespace, name), volume in state.table(PersistentVolume).items() if templates else ():
        if namespace == app.namespace and any(inventory.may_mount(*template, name) for template in templates):
            found[name] = volume
    return [volume for _, volume in sorted(found.items()) if not (volume.deleting or volume.status.copy_of)]
