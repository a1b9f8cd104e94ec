"""Decides which snapshots are taken locally first, when each is copied to its destination, and which stay local too."""

from collections.abc import Iterator, Sequence
from typing import Final

from cloudless.aio.backoff import exponential_delay
from cloudless.coordinator.access.core.quotas.limits import snapshot_excess
from cloudless.coordinator.core.commands import Command
from cloudless.coordinator.core.state import State
from cloudless.coordinator.core.table import Key
from cloudless.coordinator.core.versions import level
from cloudless.coordinator.volumes.core.inventory import is_available
from cloudless.coordinator.volumes.core.protection import protection_of
from cloudless.coordinator.volumes.core.schedules import policy_of
from cloudless.coordinator.volumes.core.snapshots import (
    SNAPSHOTS,
    UPLOAD_SCHEMA,
    flaw_of,
    is_needed,
    is_restorable,
    is_usable,
    local_copy,
    own_snapshots,
    snapshots_of,
)
from cloudless.coordinator.volumes.snapshots import default_snapshots, keepers
from cloudless.coordinator.volumes.snapshots.commands import AdvanceSnapshotUpload, UploadStep
from cloudless.coordinator.workloads.core.reconcile.replica_groups import Deadlines
from cloudless.core.model import NodeState
from cloudless.core.syntax.labels import SNAPSHOT_PURPOSE, TAKEN_AHEAD
from cloudless.resources.snapshotschedule.model import DEFAULT_RECENT, is_default
from cloudless.resources.volume.model import PersistentVolume, is_external
from cloudless.resources.volumesnapshot.model import SnapshotTrigger, VolumeSnapshot

_RETRY_MS, _RETRY_MS_MAX = 15_000, 600_000
_LOCAL_KEPT: Final = DEFAULT_RECENT  # of a volume's snapshots that are at their destination


def is_local_first(state: State, volume: PersistentVolume, snapshot: VolumeSnapshot) -> bool:
    """Returns whether a snapshot that has a destination is taken into the fabric's object store first. Otherwise it
    goes straight there, as a directory's does, which may be far larger than that store."""
    if policy_of(state, volume).destination is None or is_external(volume.spec) or not _uploads(state, volume):
        return False
    used_bytes = volume.status.used_bytes
    if not is_default(snapshot) and snapshot_excess(state, volume.metadata.namespace, more_bytes=used_bytes):
        return False
    has_parent = any(other.status.local or other.status.upload for other in own_snapshots(state, volume))
    # A user or a deployment waits for any other, so only a scheduled one gives way early.
    limit = keepers.TAKING if snapshot.status.trigger is SnapshotTrigger.SCHEDULE else keepers.KEEPING_ONE
    return not default_snapshots.store_obstacle(state, volume, limit, more_bytes=0 if has_parent else used_bytes)


def _uploads(state: State, volume: PersistentVolume) -> bool:
    """Returns whether the coordinators and the volume's node know uploads."""
    return min(level(state), state.nodes[volume.status.node_id].device.spec_schema) >= UPLOAD_SCHEMA


def plan_uploads(state: State, key: Key, deadlines: Deadlines) -> Iterator[Command]:
    """Yields the next steps for the snapshots of one volume name. The volume may not exist."""
    volume = state.table(PersistentVolume).get(key)
    usable = list(filter(is_usable, snapshots_of(state, *key)))
    own = list(filter(is_usable, own_snapshots(state, volume))) if volume and not volume.deleting else []
    kept = _kept_locally(state, volume, own, deadlines) if volume and own else []
    has_destination = volume is not None and policy_of(state, volume).destination is not None
    for snapshot in usable:
        upload = snapshot.status.upload
        if upload is not None and upload.id:
            if (node := state.nodes.get(upload.node_id)) is None or node.state is NodeState.LOST:
                yield _step(snapshot, UploadStep.FAIL, f"node {upload.node_id} is Lost")
        elif upload is not None and not (has_destination and snapshot in own):
            yield _step(snapshot, UploadStep.CANCEL)
        elif snapshot.status.local is not None and snapshot not in kept:
            if is_needed(state, snapshot):
                deadlines.passed(deadlines.now_ms + default_snapshots.RECHECK_MS)
            else:
                yield _step(snapshot, UploadStep.RELEASE)
    if volume is not None and has_destination and (due := _next_upload(state, volume, own, deadlines)):
        yield _step(due, UploadStep.BEGIN)


def _next_upload(
    state: State, volume: PersistentVolume, own: Sequence[VolumeSnapshot], deadlines: Deadlines
) -> VolumeSnapshot | None:
    """Returns the snapshot whose upload begins now. The newest goes first, because it protects the most, and the others
    wait for it, so that an outage costs one attempt at a time."""
    awaiting = [(snapshot, snapshot.status.upload) for snapshot in own if snapshot.status.upload is not None]
    if any(upload.id for _, upload in awaiting) or not awaiting:
        return None
    # One that is taken ahead of a change is deleted in a moment, and the prune of its upload would delay the others.
    lasting = (pair for pair in awaiting if pair[0].metadata.labels.get(SNAPSHOT_PURPOSE) != TAKEN_AHEAD)
    intact = [(snapshot, upload) for snapshot, upload in lasting if is_restorable(state, snapshot)]
    if not intact or not is_available(state, volume) or not _uploads(state, volume):
        return None
    (snapshot, upload), target = intact[-1], protection_of(state).offsite
    if not upload.failures or (target is not None and upload.failed_at_ms < target.since_ms <= deadlines.now_ms):
        return snapshot
    delay_ms = exponential_delay(upload.failures - 1, first=_RETRY_MS, limit=_RETRY_MS_MAX)
    return snapshot if deadlines.passed(deadlines.since(upload.failed_at_ms) + delay_ms) else None


def _kept_locally(
    state: State, volume: PersistentVolume, own: Sequence[VolumeSnapshot], deadlines: Deadlines
) -> list[VolumeSnapshot]:
    """Returns the snapshots that stay in the fabric although their destination has them: the next one builds on the
    newest, and a restore of a recent one then needs no destination."""
    local = [snapshot for snapshot in own if snapshot.status.local and _is_intact(state, local_copy(snapshot))]
    if not local:
        return []
    deadlines.passed(deadlines.now_ms + default_snapshots.RECHECK_MS)
    if default_snapshots.has_room(state, volume, keepers.KEEPING_ALL):
        return local[-_LOCAL_KEPT:]
    return local[-1:] if default_snapshots.has_room(state, volume, keepers.KEEPING_ONE) else []


def _is_intact(state: State, copy: VolumeSnapshot) -> bool:
    """Returns whether a local copy is not known to be damaged, or to have gone with the node that took it."""
    node = state.nodes.get(copy.status.node_id)
    return node is not None and node.enrolled_at_ms <= copy.status.started_at_ms and not flaw_of(state, copy)


def _step(snapshot: VolumeSnapshot, step: UploadStep, message: str = "") -> AdvanceSnapshotUpload:
    return AdvanceSnapshotUpload(*SNAPSHOTS.key(snapshot), step, message)
