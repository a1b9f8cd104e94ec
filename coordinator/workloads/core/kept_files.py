"""Hands the files that a replica's containers wrote on to its successor, as Docker keeps a stopped container.

A stop, a restart, an owner's pause or an eviction ends a replica. Its node then sets its files aside, and the
workload's record lists them (`KeptFiles`). The next replica that is placed on that node continues with them. A node
deletes the files that no record lists, so they end with their workload, or when its containers are defined anew.
"""

from itertools import pairwise
from typing import Final

from cloudless.coordinator.core import versions
from cloudless.coordinator.core.schemas import KEPT_FILES_SCHEMA
from cloudless.coordinator.core.state import State
from cloudless.coordinator.core.transition import Transition
from cloudless.coordinator.workloads.core.records import rollouts
from cloudless.coordinator.workloads.core.records.resources import template_of
from cloudless.coordinator.workloads.core.records.runs import RUN_TYPES
from cloudless.core.batch import is_batch
from cloudless.core.model import KeptFiles, Replica, ReplicaStatus, WorkloadRecord, WorkloadRevision
from cloudless.core.replacing import replace
from cloudless.core.rules.file import is_file_volume
from cloudless.core.spec import Metadata, Volume, WorkloadSpec, WorkloadType
from cloudless.core.syntax.labels import COMPOSE_SERVICE
from cloudless.core.translated.config_digest import KUBERNETES_KIND
from cloudless.core.translated.image_volumes import DECLINED

DELETED: Final = "Deleted"  # the stop reason of a replica that a user has deleted, with its files
ROTATION_CAUSE: Final = "secret "  # begins the cause of a generation that a new version of a secret has started
_OF_UPLOADS: Final = ".compose.cloudless.dev/"  # in the keys of the annotations that follow mounted files


def keeps_layers(metadata: Metadata, spec: WorkloadSpec) -> bool:
    """Returns whether a container that starts again has the files that it wrote. Batch work and Pods begin anew."""
    return not _is_repeatable(metadata, spec) and KUBERNETES_KIND not in spec.replica_annotations


def leaves_files(state: State, metadata: Metadata, spec: WorkloadSpec) -> bool:
    """Returns whether replicas hand their files on: those of Compose, and those whose image's VOLUME gets no volume."""
    is_lasting = COMPOSE_SERVICE in metadata.labels or spec.type is WorkloadType.SYSTEM
    if not (is_lasting or DECLINED in spec.replica_annotations) or _is_repeatable(metadata, spec):
        return False
    return versions.level(state) >= KEPT_FILES_SCHEMA


def _is_repeatable(metadata: Metadata, spec: WorkloadSpec) -> bool:
    return spec.type in RUN_TYPES or spec.batch is not None or is_batch(spec, metadata.labels)


def files_id(state: State, replica: Replica) -> str:
    """Returns the name under which the replica's files outlast it, or "" if they do not."""
    record, spec = state.workloads.get((replica.namespace, replica.workload)), state.spec_of(replica)
    if record is None or spec is None or not leaves_files(state, record.metadata, spec):
        return ""
    return replica.files_id or replica.id


def left_by(state: State, replica: Replica, status: ReplicaStatus) -> KeptFiles | None:
    """Returns the files that a placed replica with this last status leaves when it is removed, or None."""
    if not replica.node_id or replica.stop_reason == DELETED or not (name := files_id(state, replica)):
        return None
    written = any(container.wrote_files for container in status.containers)
    has_run = any(container.started_at_ms for container in status.containers)
    # One that ended before its first start passes on what it inherited, which its node has not examined.
    inherited = bool(replica.files_id) and not has_run
    has_volumes = any(container.has_image_volumes for container in status.containers)
    return KeptFiles(name, replica.node_id, replica.generation, replica.ordinal, written or inherited, has_volumes)


def suits(record: WorkloadRecord, files: KeptFiles, *, generation: int, ordinal: int | None) -> bool:
    """Returns whether a replica of this generation and ordinal may continue with the files."""
    if files.ordinal != ordinal or files.generation > generation:
        return False
    steps = [revision for revision in record.history if files.generation <= revision.generation <= generation]
    is_whole = len(steps) == generation - files.generation + 1
    return is_whole and all(_changes_only_uploads(before, after) for before, after in pairwise(steps))


def _changes_only_uploads(before: WorkloadRevision, after: WorkloadRevision) -> bool:
    """Returns whether only mounted files or secrets differ, whose edit gives no new container in Docker. A generation
    in which nothing differs was asked for to get new containers."""
    if rollouts.images_differ(before.image_digests, after.image_digests):
        return False
    old, new = template_of(before.spec), template_of(after.spec)
    return (old != new or after.change_cause.startswith(ROTATION_CAUSE)) and _without_uploads(old) == _without_uploads(
        new
    )


def _without_uploads(spec: WorkloadSpec) -> WorkloadSpec:
    annotations = {key: text for key, text in spec.replica_annotations.items() if _OF_UPLOADS not in key}
    volumes = tuple(Volume(volume.name) if is_file_volume(volume) else volume for volume in spec.volumes)
    return replace(spec, replica_annotations=annotations, volumes=volumes)


def usable(state: State, record: WorkloadRecord) -> list[KeptFiles]:
    """Returns the workload's kept files that a replica may still continue with."""
    if record.deleting or not record.kept_files:
        return []
    serving = rollouts.serving_revision(record)
    generations = {record.generation, serving.generation if serving else record.generation}
    return [
        files
        for files in record.kept_files
        if files.node_id in state.nodes
        if any(suits(record, files, generation=generation, ordinal=files.ordinal) for generation in generations)
    ]


def kept_on(state: State, node_id: str) -> tuple[str, ...]:
    """Returns the sorted ids of the files that the node must keep, beside those of its replicas."""
    records = (state.workloads[key] for key in state.workloads_with_files)
    return tuple(sorted(files.id for record in records for files in usable(state, record) if files.node_id == node_id))


def remember(t: Transition, replica: Replica, status: ReplicaStatus) -> None:
    """Lists the files of a stopping replica that its node has removed."""
    if (files := left_by(t.state, replica, status)) is not None:
        record = t.state.workloads[replica.namespace, replica.workload]
        _store(t, record, (files, *record.kept_files))


def inherit(t: Transition, replica: Replica) -> None:
    """Gives a replica that has just been placed the files that its node keeps for it, and drops those whose place it
    takes."""
    record = t.state.workloads[replica.namespace, replica.workload]
    if not record.kept_files:
        return
    here = (files for files in record.kept_files if files.node_id == replica.node_id)
    own = next((f for f in here if suits(record, f, generation=replica.generation, ordinal=replica.ordinal)), None)
    if own is not None:
        t.put_replica(replace(replica, files_id=own.id))
    _store(t, record, tuple(files for files in record.kept_files if files is not own))


def follow_generation(t: Transition, metadata: Metadata, *, earlier: int, generation: int) -> None:
    """Moves the files of an earlier generation to one that has its spec again."""
    record = t.state.workloads[metadata.namespace, metadata.name]
    if record.kept_files:
        moved = (replace(f, generation=generation) if f.generation == earlier else f for f in record.kept_files)
        _store(t, record, tuple(moved))


def _store(t: Transition, record: WorkloadRecord, listed: tuple[KeptFiles, ...]) -> None:
    """Stores the usable ones of these files whose place no replica has taken."""
    replicas = t.state.replicas_of(record.metadata.namespace, record.metadata.name)
    placed = [replica for replica in replicas if replica.node_id and not replica.stopping]
    left = sorted(usable(t.state, replace(record, kept_files=listed)), key=lambda files: not files.written)
    if record.spec.type is WorkloadType.SYSTEM:
        taken = {replica.node_id for replica in placed}
        left = list({files.node_id: files for files in reversed(left) if files.node_id not in taken}.values())
    else:
        numbers = {replica.ordinal for replica in placed} - {None}
        left = [files for files in left if files.ordinal not in numbers][: max(0, record.spec.replicas - len(placed))]
    if tuple(left) != record.kept_files:
        t.note_workload(replace(record, kept_files=tuple(left)))
