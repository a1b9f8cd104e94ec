"""Knows which images have had a volume's data, also after their workloads are deleted.

Every workload of an app or a Compose project counts for all its volumes, because a migration writes through the
database.
"""

from collections.abc import Collection, Iterable, Sequence
from typing import Final

from cloudless.coordinator.core import versions
from cloudless.coordinator.core.schemas import REVISIONS_SCHEMA
from cloudless.coordinator.core.state import State
from cloudless.coordinator.core.transition import Transition
from cloudless.coordinator.volumes.core.inventory import claims, has_volumes, may_mount
from cloudless.coordinator.volumes.core.table import TABLE
from cloudless.coordinator.workloads.core.generations import failure_of
from cloudless.coordinator.workloads.core.preparation import moving_tags
from cloudless.coordinator.workloads.core.records.rollouts import images_differ, revision_of
from cloudless.core.model import WorkloadRecord
from cloudless.core.replacing import replace
from cloudless.core.rules.image import references_of
from cloudless.core.spec import WorkloadSpec, WorkloadType, all_containers
from cloudless.core.syntax.labels import APP, COMPOSE_ONE_OFF, COMPOSE_PROJECT
from cloudless.resources.volume.model import PersistentVolume, VolumeWriter

_WRITERS_MAX: Final = 100  # in the record of one volume


def writable(spec: WorkloadSpec) -> WorkloadSpec:
    """Returns the spec without the volumes that it only reads."""
    names = {
        mount.name for container in all_containers(spec) for mount in container.volume_mounts if not mount.read_only
    }
    return replace(spec, volumes=tuple(volume for volume in spec.volumes if volume.name in names))


def remember(t: Transition, record: WorkloadRecord) -> None:
    """Notes the images of a workload that is about to be deleted, and of its project, on their volumes."""
    if not _matters(t.state, record):
        return
    group = _group(t.state, record)
    volumes = _used(t.state, group)
    # An earlier deletion has noted its workload, which has looked stopped ever since.
    leaving = _writers(t.state, (member for member in group if volumes and not member.deleting))
    names = {writer.workload for writer in leaving}
    for volume in volumes:
        if any(writer not in volume.status.left_by for writer in leaving):
            earlier = (writer for writer in volume.status.left_by if writer.workload not in names)
            left_by = (*earlier, *leaving)[-_WRITERS_MAX:]
            t.put(TABLE, replace(volume, status=replace(volume.status, left_by=left_by)))


def after_attaching(record: WorkloadRecord, spec: WorkloadSpec, volume: PersistentVolume) -> tuple[VolumeWriter, ...]:
    """Returns the volume's `left_by` once this workload is attached. It is emptied if another image gets the data,
    because the earlier ones are then new to it again."""
    left_by = volume.status.left_by
    if left_by and _counts(record) and may_mount(record.metadata.name, writable(spec), volume.metadata.name):
        return left_by if references_of(spec) <= {name for writer in left_by for name in writer.references} else ()
    return left_by


def is_new_to_data(state: State, record: WorkloadRecord, *, besides: Collection[str] | None = None) -> bool:
    """Returns whether a workload that has not started would bring another image to existing data. With `besides`, only
    the other volumes of its own spec count."""
    if not _matters(state, record):
        return False
    name, group = record.metadata.name, _group(state, record)
    own = {volume.metadata.name for volume in _used(state, [record], besides or ())}
    peers = [peer for peer in group if peer.metadata.name != name and not peer.deleting]
    for volume in _used(state, group):
        left_by, is_own = volume.status.left_by, volume.metadata.name in own
        if not is_own and (besides is not None or not left_by):
            continue
        sharing = _sharing(state, volume, name) if is_own else []
        if not is_own or any(map(_has_run, sharing)):
            known, new = [*left_by, *_writers(state, filter(_has_run, (*sharing, *peers)))], [record]
        elif sharing and not left_by:
            continue  # they begin its data together
        else:  # the peers reach the data only through this workload, so they may be new to it too
            known, new = [*left_by], [record, *(peer for peer in peers if not peer.preparation)]
        if not all(_is_known(candidate, known) for candidate in new):
            return True
    return False


def _counts(record: WorkloadRecord) -> bool:
    """Returns whether the workload counts as a writer. Steps, one-offs and jobs outside apps do not: they are created
    for each run, and cannot wait for a snapshot every time."""
    labels = record.metadata.labels
    if record.spec.step is not None or labels.get(COMPOSE_ONE_OFF) == "True":
        return False
    return record.spec.type is not WorkloadType.JOB or _is_member(record)


def _is_member(record: WorkloadRecord) -> bool:
    """Returns whether a workload belongs to an app or a Compose project."""
    return APP in record.metadata.labels or COMPOSE_PROJECT in record.metadata.labels


def _matters(state: State, record: WorkloadRecord) -> bool:
    """Returns whether the workload may write any volume's data. This spares most writes the search through all
    workloads."""
    if not (has_volumes(record.spec) or _is_member(record)) or not _counts(record):
        return False
    return bool(state.table(PersistentVolume)) and versions.level(state) >= REVISIONS_SCHEMA


def _group(state: State, record: WorkloadRecord) -> list[WorkloadRecord]:
    """Returns the workload and the others of its app or project, with those being deleted, in the order of their
    names."""
    if not _is_member(record):
        return [record]
    labels = record.metadata.labels
    label = APP if APP in labels else COMPOSE_PROJECT
    namespace = record.metadata.namespace
    names = (
        name for name in state.links.find("Workload", namespace, (label, labels[label])) if name != record.metadata.name
    )
    members = filter(_counts, (state.workloads[namespace, name] for name in names))
    return sorted((record, *members), key=lambda member: member.metadata.name)


def _others(state: State, namespace: str, name: str) -> Iterable[WorkloadRecord]:
    """Yields the namespace's other workloads that count as writers, leaving out the named one."""
    return (
        record for key, record in state.workloads.items() if key[0] == namespace and key[1] != name and _counts(record)
    )


def _sharing(state: State, volume: PersistentVolume, name: str) -> list[WorkloadRecord]:
    """Returns the workloads that can write the volume, apart from `name`."""
    others = (
        other
        for other in _others(state, volume.metadata.namespace, name)
        if has_volumes(other.spec) and not other.deleting
    )
    return [other for other in others if may_mount(other.metadata.name, writable(other.spec), volume.metadata.name)]


def _used(state: State, records: Sequence[WorkloadRecord], besides: Collection[str] = ()) -> list[PersistentVolume]:
    """Returns the volumes that these workloads can write and that a replica has had, by name. `besides` has names in
    their specs."""
    volumes, keys = state.table(PersistentVolume), set[tuple[str, str]]()
    for record in (record for record in records if has_volumes(record.spec)):
        namespace, name, spec = record.metadata.namespace, record.metadata.name, writable(record.spec)
        spec = replace(spec, volumes=tuple(volume for volume in spec.volumes if volume.name not in besides))
        keys.update((namespace, claimed) for _, claimed in claims(name, spec, None))
        if any(volume.persistent and volume.persistent.per_replica for volume in spec.volumes):
            keys.update(key for key in volumes if key[0] == namespace and may_mount(name, spec, key[1]))
    found = (volumes.get(key) for key in sorted(keys))
    return [volume for volume in found if volume is not None and volume.status.epoch and not volume.deleting]


def _has_run(record: WorkloadRecord) -> bool:
    """Returns whether a workload has completed a rollout or a successful run."""
    return any(revision.completed_at_ms for revision in record.history) or any(run.succeeded for run in record.runs)


def _writers(state: State, records: Iterable[WorkloadRecord]) -> list[VolumeWriter]:
    """Returns the images with which each workload has had its data. A generation that is still prepared has not had
    it."""
    found = []
    for record in records:
        pending = record.preparation
        if (revision := revision_of(record, pending.previous if pending else record.generation)) is not None:
            references = tuple(sorted(references_of(revision.spec)))
            failed = bool(revision.failure if pending else failure_of(state, record))
            found.append(VolumeWriter(record.metadata.name, references, revision.image_digests, failed))
    return found


def _is_known(record: WorkloadRecord, writers: Sequence[VolumeWriter]) -> bool:
    """Returns whether these writers have already run all of the workload's newest images."""
    new = record.history[-1]
    if moving_tags(new) or any(images_differ(writer.image_digests, new.image_digests) for writer in writers):
        return False
    return references_of(new.spec) <= {name for writer in writers for name in writer.references}
