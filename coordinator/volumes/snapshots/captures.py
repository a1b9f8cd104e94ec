"""Applies the commands that create, begin, fail and delete snapshots."""

import hashlib
from collections.abc import Container
from datetime import UTC, datetime, timedelta
from itertools import count
from typing import Final

from cloudless.backups.repository.repository import ROOTS
from cloudless.coordinator.access.core.quotas.limits import count_excess, snapshot_excess
from cloudless.coordinator.access.core.quotas.pools import share_excess
from cloudless.coordinator.access.core.quotas.writes import REASON
from cloudless.coordinator.access.secrets import sealed_keys
from cloudless.coordinator.core import versions
from cloudless.coordinator.core.outcome import ApplyResult
from cloudless.coordinator.core.preconditions import expect_revision
from cloudless.coordinator.core.schemas import REVISIONS_SCHEMA
from cloudless.coordinator.core.state import State
from cloudless.coordinator.core.table import Key
from cloudless.coordinator.core.transition import Transition
from cloudless.coordinator.volumes.core import table
from cloudless.coordinator.volumes.core.checks import is_damaged
from cloudless.coordinator.volumes.core.schedules import followed_by, policy_of
from cloudless.coordinator.volumes.core.snapshots import (
    REPOSITORIES,
    SNAPSHOTS,
    capture_obstacle,
    copies_of,
    history_of,
    is_needed,
    is_sealed,
    own_snapshots,
    snapshots_of,
    stored_in,
)
from cloudless.coordinator.volumes.snapshots import commands as c
from cloudless.coordinator.volumes.snapshots import keepers
from cloudless.core.model import Severity
from cloudless.core.replacing import replace
from cloudless.core.spec import Metadata
from cloudless.core.storage.volume_tasks import RepositoryKeeper
from cloudless.errors import FailedPrecondition, NotFound, ResourceExhausted
from cloudless.resources.snapshotschedule.model import DEFAULT, TAKEN_BY, is_default
from cloudless.resources.volume.model import PersistentVolume
from cloudless.resources.volume.policy import SnapshotDestination
from cloudless.resources.volume.thin import full_size
from cloudless.resources.volumesnapshot.model import (
    SnapshotPhase,
    SnapshotTrigger,
    SnapshotUpload,
    VolumeRepository,
    VolumeSnapshot,
    VolumeSnapshotSpec,
    VolumeSnapshotStatus,
)

SNAPSHOTS_MAX: Final = 10_000  # every coordinator holds all records in memory
PER_VOLUME_MAX: Final = 256  # a prune task lists them all
_RETRIES_MAX: Final = 1000
_STEM_MAX: Final = 200  # leaves room for a suffix in a name
_EPOCH: Final = datetime(1970, 1, 1, tzinfo=UTC)
_YEAR_9000_MS: Final = 221_845_392_000_000


def put_snapshot(t: Transition, command: c.PutVolumeSnapshot) -> ApplyResult:
    """Creates a pending manual snapshot within the limits, or updates an existing one's metadata."""
    metadata, spec = command.metadata, command.spec
    resource = f"volume snapshot {metadata.namespace}/{metadata.name}"
    before = t.state.table(VolumeSnapshot).get((metadata.namespace, metadata.name))
    expect_revision(before, command.expected_revision, resource=resource)
    if before is None:
        if why := limit_reached(t.state, metadata.namespace, spec.volume):
            raise ResourceExhausted(why, reason="TooManySnapshots", remedy="delete older snapshots")
        if why := _quota_used_up(t.state, metadata.namespace, spec.volume):
            remedy = "delete older snapshots, or ask an administrator to raise the quota"
            raise FailedPrecondition(f"{resource} cannot be taken: {why}", reason=REASON, remedy=remedy)
        t.put(SNAPSHOTS, pending(t, metadata, spec.volume, SnapshotTrigger.MANUAL, stopped=command.stopped))
        return t.accepted("created")
    if before.spec != spec or before.deleting:
        raise FailedPrecondition(
            f"{resource} is {'being deleted' if before.deleting else f'of volume {before.spec.volume}'}",
            reason="SnapshotImmutable",
            remedy="use another name",
        )
    if before.metadata == metadata:
        return t.accepted("unchanged", revision=before.revision)
    t.put(SNAPSHOTS, replace(before, metadata=metadata, updated_at_ms=t.now_ms))
    return t.accepted("updated")


def delete_snapshot(t: Transition, command: c.DeleteVolumeSnapshot) -> ApplyResult:
    """Deletes a snapshot and releases its data, or only marks it while it is still needed."""
    resource = f"volume snapshot {command.namespace}/{command.name}"
    snapshot = t.state.table(VolumeSnapshot).get((command.namespace, command.name))
    if snapshot is None:
        raise NotFound(f"{resource} does not exist", reason="SnapshotNotFound")
    expect_revision(snapshot, command.expected_revision, resource=resource)
    if command.notice:
        emit(t, snapshot, "snapshots_gave_way", command.notice, Severity.WARNING)
    if not is_needed(t.state, snapshot):
        t.remove(SNAPSHOTS, SNAPSHOTS.key(snapshot))
        for copy in copies_of(snapshot):
            release_data(t, copy)
    elif snapshot.deleting:
        return t.accepted("unchanged", revision=snapshot.revision)
    else:
        t.put(SNAPSHOTS, replace(snapshot, deleting=True))
    return t.accepted("deleted")


def schedule_snapshot(t: Transition, command: c.ScheduleVolumeSnapshot) -> ApplyResult:
    """Records a schedule's due time, and creates a pending snapshot unless a limit prevents it."""
    namespace, name = key = (command.namespace, command.volume)
    volume = t.state.table(PersistentVolume).get(key)
    if volume is None or not 0 < command.due_at_ms < _YEAR_9000_MS:
        return t.accepted("unchanged")
    if volume.status.scheduled_until_ms == command.due_at_ms:
        return t.accepted("unchanged", revision=volume.revision)
    note_volume(t, replace(volume, status=replace(volume.status, scheduled_until_ms=command.due_at_ms)))
    schedule, why = followed_by(t.state, volume), limit_reached(t.state, namespace, name)
    by_default = schedule is not None and schedule.metadata.name == DEFAULT
    if not by_default:
        why = why or _quota_used_up(t.state, namespace, name) or count_excess(t.state, namespace, SNAPSHOTS.kind)
    if why:
        table.emit(t, volume, "snapshot_skipped", f"a scheduled snapshot was skipped: {why}", Severity.WARNING)
    else:
        when = f"{_EPOCH + timedelta(milliseconds=command.due_at_ms):%Y%m%d-%H%M}"
        metadata = free_name(t.state.table(VolumeSnapshot), key, when)
        if schedule is not None:
            metadata = replace(metadata, labels={TAKEN_BY: schedule.metadata.name})
        snapshot, failed = pending(t, metadata, name, SnapshotTrigger.SCHEDULE), failed_schedule(t.state, volume)
        if failed is not None and versions.level(t.state) >= REVISIONS_SCHEMA:
            retries = min(failed.status.retries + 1, _RETRIES_MAX)
            snapshot = replace(snapshot, status=replace(snapshot.status, retries=retries))
        t.put(SNAPSHOTS, replace(snapshot, updated_at_ms=0) if by_default else snapshot)  # 0: no quota counts it
    return t.accepted("updated")


def failed_schedule(state: State, volume: PersistentVolume) -> VolumeSnapshot | None:
    """Returns the volume's latest scheduled snapshot if it has failed, or else None."""
    scheduled = [
        snapshot for snapshot in own_snapshots(state, volume) if snapshot.status.trigger is SnapshotTrigger.SCHEDULE
    ]
    return scheduled[-1] if scheduled and scheduled[-1].status.phase is SnapshotPhase.FAILED else None


def begin_snapshot(t: Transition, command: c.BeginVolumeSnapshot) -> ApplyResult:
    """Starts the capture of a pending snapshot, and changes nothing if there is an obstacle."""
    snapshot = t.state.table(VolumeSnapshot).get((command.namespace, command.name))
    if snapshot is None or snapshot.status.phase is not SnapshotPhase.PENDING:
        return t.accepted("unchanged")
    if capture_obstacle(t.state, command.namespace, snapshot.spec.volume):
        return t.accepted("unchanged", revision=snapshot.revision)
    volume = t.state.table(PersistentVolume)[command.namespace, snapshot.spec.volume]
    begin(t, snapshot, volume, local_first=command.local_first)
    return t.accepted("updated")


def fail_snapshot(t: Transition, command: c.FailVolumeSnapshot) -> ApplyResult:
    """Marks the snapshot as failed if it is still in the capture that the command names."""
    snapshot = t.state.table(VolumeSnapshot).get((command.namespace, command.name))
    if snapshot is None or (snapshot.status.phase, snapshot.status.id) != (SnapshotPhase.CAPTURING, command.id):
        return t.accepted("unchanged")
    fail(t, snapshot, command.message)
    return t.accepted("updated")


def pending(
    t: Transition, metadata: Metadata, volume: str, trigger: SnapshotTrigger, *, stopped: bool = False
) -> VolumeSnapshot:
    """Returns a new snapshot record in the pending phase, without storing it."""
    status = VolumeSnapshotStatus(SnapshotPhase.PENDING, trigger, stopped=stopped)
    updated_at_ms = 0 if trigger is SnapshotTrigger.MOVE else t.now_ms  # 0: no quota counts it
    return VolumeSnapshot(metadata, VolumeSnapshotSpec(volume), 0, t.now_ms, updated_at_ms, status)


def begin(t: Transition, snapshot: VolumeSnapshot, volume: PersistentVolume, *, local_first: bool = False) -> None:
    """Stores the snapshot as being captured by the volume's node. With `local_first`, it goes into the fabric's object
    store, and is copied to its destination afterwards."""
    destination = None if local_first else policy_of(t.state, volume).destination
    is_local = keepers.is_alone(t.state, volume) if local_first else keepers.begins_locally(t.state, volume, snapshot)
    repository, parent = open_repository(t, volume, destination, is_local=is_local)
    status = replace(
        snapshot.status,
        phase=SnapshotPhase.CAPTURING,
        id=t.index,
        repository=repository,
        parent=parent,
        upload=SnapshotUpload() if local_first else None,
        node_id=volume.status.node_id,
        volume_uid=volume.status.uid,
        history=history_of(volume),
        volume_created_at_ms=volume.created_at_ms,
        volume_size_bytes=full_size(volume.status),
        started_at_ms=t.now_ms,
    )
    t.put(SNAPSHOTS, replace(snapshot, status=status))


def fail(t: Transition, snapshot: VolumeSnapshot, message: str, *, reason: str = "") -> None:
    """Marks a snapshot as failed, releases its data, and emits a warning event."""
    status = replace(
        snapshot.status, phase=SnapshotPhase.FAILED, message=message, finished_at_ms=t.now_ms, parent="", progress=None
    )
    if versions.level(t.state) >= REVISIONS_SCHEMA:
        status = replace(status, reason=reason)
    t.put(SNAPSHOTS, replace(snapshot, status=replace(status, upload=None)))
    release_data(t, snapshot)
    if not (is_default(snapshot) and status.retries):
        emit(t, snapshot, "snapshot_failed", f"snapshot {snapshot.metadata.name} failed: {message}", Severity.WARNING)


def emit(t: Transition, snapshot: VolumeSnapshot, word: str, text: str, severity: Severity = Severity.INFO) -> None:
    """Emits an event of the snapshot's volume, unless the snapshot is part of a move, which has its own events."""
    namespace = snapshot.metadata.namespace
    if snapshot.status.trigger is not SnapshotTrigger.MOVE:
        resource, metadata = f"volume/{namespace}/{snapshot.spec.volume}", {"snapshot": snapshot.metadata.name}
        t.emit(f"volume.{word}", resource, text, namespace=namespace, severity=severity, metadata=metadata)


def note_volume(t: Transition, volume: PersistentVolume) -> None:
    """Stores bookkeeping without a new revision, which would make edits of the volume conflict."""
    t.rewrite(table.TABLE, t.state.table(PersistentVolume).set(table.TABLE.key(volume), volume))


def free_name(taken: Container[Key], volume: Key, suffix: str) -> Metadata:
    """Returns metadata with the name VOLUME.SUFFIX, and a number after it if that name is taken."""
    namespace, stem = volume[0], f"{volume[1][:_STEM_MAX].rstrip('.-')}.{suffix}"
    names = (f"{stem}-{number}" if number > 1 else stem for number in count(1))
    return Metadata(next(name for name in names if (namespace, name) not in taken), namespace)


def open_repository(
    t: Transition, volume: PersistentVolume, destination: SnapshotDestination | None, *, is_local: bool = False
) -> tuple[str, str]:
    """Stores the repository into which the volume's node writes next. Returns its name, and that of the snapshot to
    build on, which is empty if there is none."""
    repository = _repository(t, volume, destination, is_local=is_local)
    t.put(REPOSITORIES, replace(repository, writer=volume.status.node_id))
    stored = stored_in(t.state, repository.metadata.name)
    ready = [snapshot.metadata.name for snapshot in stored if snapshot.status.phase is SnapshotPhase.READY]
    return repository.metadata.name, ready[-1] if ready else ""


def _repository(
    t: Transition, volume: PersistentVolume, destination: SnapshotDestination | None, *, is_local: bool
) -> VolumeRepository:
    """Returns the repository of the volume's earlier snapshots at this destination, or else a new one."""
    namespace, name = table.TABLE.key(volume)
    seals = destination is not None and versions.level(t.state) >= table.RESTORE_SCHEMA
    for earlier in (copy for snapshot in reversed(own_snapshots(t.state, volume)) for copy in copies_of(snapshot)):
        repository = t.state.table(VolumeRepository).get((namespace, earlier.status.repository))
        if repository is None or is_damaged(repository) or (seals and is_sealed(repository, t.index)):
            continue
        if any(loss.altered or loss.object.startswith(ROOTS) for loss in repository.losses):
            continue  # a capture would reuse an altered pack, and a prune needs every root
        if repository.destination == destination and not repository.stranded and bool(repository.keepers) == is_local:
            return repository
    seed = "/".join((t.state.trust_domain, "repository", str(t.index), str(t.now_ms), namespace, name))
    metadata = Metadata(hashlib.sha256(seed.encode()).hexdigest()[:32], namespace)
    own = (RepositoryKeeper(volume.status.node_id),) if is_local else ()
    return VolumeRepository(metadata, destination, known_at=t.index if seals else 0, keepers=own)


def release_data(t: Transition, snapshot: VolumeSnapshot) -> None:
    """Lets the next prune delete the snapshot's data, or forgets an imported repository."""
    repository = t.state.table(VolumeRepository).get((snapshot.metadata.namespace, snapshot.status.repository))
    if repository is not None and repository.imported_from:  # its data belongs to the fabric that wrote it
        t.remove(REPOSITORIES, REPOSITORIES.key(repository))
        if repository.destination is not None and repository.destination.is_sealed:
            sealed_keys.remove(t, repository.destination.secret)
    elif repository is not None and snapshot.status.phase is not SnapshotPhase.FAILED:
        t.put(REPOSITORIES, replace(repository, horizon=t.index))


def limit_reached(state: State, namespace: str, volume: str) -> str:
    """Returns which limit on the number of snapshots a new one would exceed, or ""."""
    if len(state.table(VolumeSnapshot)) >= SNAPSHOTS_MAX:
        return f"the limit of {SNAPSHOTS_MAX} volume snapshots is reached"
    if len(snapshots_of(state, namespace, volume)) >= PER_VOLUME_MAX:
        return f"volume {volume} has reached the limit of {PER_VOLUME_MAX} snapshots"
    held = ((key[0], 1) for key, snapshot in state.table(VolumeSnapshot).items() if not is_default(snapshot))
    return share_excess(state, namespace, held, pool=SNAPSHOTS_MAX, what=f"{SNAPSHOTS_MAX} volume snapshots")


def _quota_used_up(state: State, namespace: str, name: str) -> str:
    """Returns why the quota has no space for a snapshot, or "". `results` checks again once its size is known."""
    volume = state.table(PersistentVolume).get((namespace, name))
    if volume is not None and policy_of(state, volume).destination:
        return ""
    why = snapshot_excess(state, namespace, more_bytes=1)
    return why and f"even one byte {why}"
