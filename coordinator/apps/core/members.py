"""Which resources belong to an app."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from typing import Any, Final, TypeAlias

from cloudless.changes.owners import belongs as belongs
from cloudless.changes.owners import is_owned as is_owned
from cloudless.coordinator.core.state import State
from cloudless.coordinator.volumes.core import inventory
from cloudless.core.model import WorkloadRecord
from cloudless.core.replacing import replace
from cloudless.core.spec import Metadata
from cloudless.core.syntax.labels import COMPOSE_ONE_OFF, DOMAIN
from cloudless.resources.app.model import MEMBER_KINDS
from cloudless.resources.volume.model import PersistentVolume

Name: TypeAlias = tuple[str, str]  # a kind, as in a manifest, and a name
Members: TypeAlias = Mapping[Name, Any]  # the stored records

_KINDS: Final = {kind.lower(): kind for kind in MEMBER_KINDS}


def metadata_of(record: Any) -> Metadata:
    metadata: Metadata = getattr(record, "secret", record).metadata
    return metadata


def resources_in(state: State, namespace: str) -> dict[Name, Any]:
    """Every resource of the namespace that an app could own."""
    return dict(sorted(_resources_in(state, namespace), key=lambda each: each[0]))


def _resources_in(state: State, namespace: str) -> Iterator[tuple[Name, Any]]:
    tables = ((_KINDS.get(each.table.kind), each.records) for each in state.tables.values())
    for kind, records in (("Workload", state.workloads), *tables):
        if kind is not None:
            yield from (((kind, key[1]), record) for key, record in records.items() if key[0] == namespace)


def owned(resources: Members, app: Metadata) -> dict[Name, Any]:
    """The app's resources, without those that are being deleted."""
    return {
        name: record
        for name, record in resources.items()
        if belongs(metadata_of(record), app) and not getattr(record, "deleting", False)
    }


def without_one_offs(resources: Members) -> dict[Name, Any]:
    """The job of a `compose run` is in no revision, but it is no orphan: only the app's deletion ends it."""
    return {name: each for name, each in resources.items() if metadata_of(each).labels.get(COMPOSE_ONE_OFF) != "True"}


def is_domain(record: Any) -> bool:
    """It is in no revision either."""
    return DOMAIN in metadata_of(record).annotations


def workloads_of(state: State, app: Metadata) -> list[WorkloadRecord]:
    """In the order of their names, without those that are being deleted."""
    found = (record for key, record in state.workloads.items() if key[0] == app.namespace and not record.deleting)
    return sorted((each for each in found if belongs(each.metadata, app)), key=lambda each: each.metadata.name)


def volumes_of(state: State, app: Metadata) -> list[PersistentVolume]:
    """The volumes that the app owns, and those of its workloads' `perReplica` templates, in the order of their names.
    A volume that the app only mounts is not among them."""
    templates = [
        (each.metadata.name, replace(each.spec, volumes=per_replica))
        for each in workloads_of(state, app)
        if (per_replica := tuple(v for v in each.spec.volumes if v.persistent and v.persistent.per_replica))
    ]
    return [
        volume
        for key, volume in sorted(each for each in state.table(PersistentVolume).items() if each[0][0] == app.namespace)
        if not volume.deleting
        and not volume.status.copy_of
        and (belongs(volume.metadata, app) or any(inventory.may_mount(*each, key[1]) for each in templates))
    ]
