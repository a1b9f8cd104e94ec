"""Applies the steps in which a snapshot is copied from the fabric's object store to its destination (ADR 0117).

Until the copy is complete, the record names the local repository, and has an `upload`. Afterwards it names the one at
the destination, so that only a snapshot that is there counts as off-site, and `local` names the other.
"""

from typing import Final

from cloudless.coordinator.core.outcome import ApplyResult
from cloudless.coordinator.core.transition import Transition
from cloudless.coordinator.volumes.core.inventory import is_available
from cloudless.coordinator.volumes.core.schedules import policy_of
from cloudless.coordinator.volumes.core.snapshots import (
    REPOSITORIES,
    SNAPSHOTS,
    copies_of,
    is_parent,
    is_usable,
    local_copy,
    repository_of,
    snapshots_of,
    stored_in,
)
from cloudless.coordinator.volumes.snapshots import captures
from cloudless.coordinator.volumes.snapshots.commands import AdvanceSnapshotUpload, UploadStep
from cloudless.core.model import Severity
from cloudless.core.replacing import replace
from cloudless.core.storage.volume_tasks import SnapshotCheck, VolumeTaskState, VolumeTaskStatus
from cloudless.resources.volume.model import PersistentVolume
from cloudless.resources.volumesnapshot.model import LocalSnapshot, SnapshotUpload, VolumeSnapshot

_FAILURES_MAX: Final = 1000
_OF_THE_VOLUME: Final = ("PauseExceeded", "HookFailed", "VolumeFull")  # a capture into any repository would fail so


def advance_upload(t: Transition, command: AdvanceSnapshotUpload) -> ApplyResult:
    snapshot, before = t.state.table(VolumeSnapshot).get((command.namespace, command.name)), t.state
    if snapshot is None or not is_usable(snapshot):
        return t.accepted("unchanged")
    upload = snapshot.status.upload
    if command.step is UploadStep.RELEASE:
        release_local(t, snapshot)
    elif upload is not None and command.step is UploadStep.BEGIN and not upload.id:
        _begin(t, snapshot, upload)
    elif upload is not None and command.step is UploadStep.FAIL and upload.id:
        fail(t, snapshot, command.message)
    elif upload is not None and command.step is UploadStep.CANCEL:
        _store(t, snapshot, None)
    return t.accepted("unchanged" if t.state is before else "updated")


def _begin(t: Transition, snapshot: VolumeSnapshot, upload: SnapshotUpload) -> None:
    """Gives the upload to the volume's node, which has the data, and so may have the keys."""
    volume = t.state.table(PersistentVolume).get((snapshot.metadata.namespace, snapshot.spec.volume))
    if volume is None or not is_available(t.state, volume):
        return
    if (destination := policy_of(t.state, volume).destination) is not None:
        repository, parent = captures.open_repository(t, volume, destination)
        node_id = volume.status.node_id
        _store(t, snapshot, replace(upload, id=t.index, node_id=node_id, repository=repository, parent=parent))


def _store(t: Transition, snapshot: VolumeSnapshot, upload: SnapshotUpload | None) -> None:
    """Stores the upload's new state, and lets a prune delete what it wrote into a repository that it has left."""
    t.put(SNAPSHOTS, replace(snapshot, status=replace(snapshot.status, upload=upload)))
    for copy in copies_of(snapshot)[1:]:
        if upload is None or copy.status.repository != upload.repository:
            captures.release_data(t, copy)


def fail(t: Transition, snapshot: VolumeSnapshot, cause: str) -> None:
    """Ends the running attempt. Only the first failure of an outage is an event."""
    upload = snapshot.status.upload
    assert upload is not None
    others = snapshots_of(t.state, snapshot.metadata.namespace, snapshot.spec.volume)
    if not any(other.status.upload and other.status.upload.failure for other in others):
        text = f"snapshot {snapshot.metadata.name} is only in the fabric, because its upload failed: {cause}"
        captures.emit(t, snapshot, "upload_failed", text, Severity.WARNING)
    failures = min(upload.failures + 1, _FAILURES_MAX)
    _store(
        t,
        snapshot,
        SnapshotUpload(repository=upload.repository, failure=cause, failures=failures, failed_at_ms=t.now_ms),
    )


def record_upload(t: Transition, snapshot: VolumeSnapshot, status: VolumeTaskStatus, cause: str) -> None:
    """Applies the result of an upload."""
    before = snapshot.status
    assert before.upload is not None, "an upload task has an upload"
    if status.state is VolumeTaskState.DONE:
        local = LocalSnapshot(before.repository, before.root)
        done = replace(before, repository=before.upload.repository, root=status.root, upload=None, local=local)
        uploaded = replace(snapshot, status=replace(done, transferred_bytes=status.transferred_bytes, restored=None))
        t.put(SNAPSHOTS, uploaded)
        if (repository := repository_of(t.state, uploaded)).failures:
            t.put(REPOSITORIES, replace(repository, failures=0))  # it is reachable again, so a prune need not wait
    elif status.state is VolumeTaskState.FAILED:
        fail(t, snapshot, cause)
        if status.reason == "SnapshotCorrupt":  # later snapshots must not build on the damaged chunks
            source = repository_of(t.state, snapshot)
            check = replace(source.check or SnapshotCheck(), finished_at_ms=t.now_ms, failure=cause, damaged=True)
            t.put(REPOSITORIES, replace(source, check=check))


def release_local(t: Transition, snapshot: VolumeSnapshot) -> bool:
    """Deletes the local copy of a snapshot that is at its destination, and returns whether it did."""
    if snapshot.status.local is None or is_parent(t.state, local_copy(snapshot)):
        return False
    t.put(SNAPSHOTS, replace(snapshot, status=replace(snapshot.status, local=None)))
    captures.release_data(t, local_copy(snapshot))
    return True


def fall_back(t: Transition, snapshot: VolumeSnapshot, *, reason: str = "") -> bool:
    """Takes a snapshot straight to its destination after the fabric's object store has failed to take it, and returns
    whether it does. The local copies of earlier ones are given up, so that the next does not build on them."""
    if snapshot.status.upload is None or reason in _OF_THE_VOLUME:
        return False
    captures.release_data(t, snapshot)
    volume = t.state.table(PersistentVolume)[snapshot.metadata.namespace, snapshot.spec.volume]
    captures.begin(t, replace(snapshot, status=replace(snapshot.status, progress=None)), volume)
    for earlier in stored_in(t.state, snapshot.status.repository):
        release_local(t, t.state.table(VolumeSnapshot)[SNAPSHOTS.key(earlier)])
    return True
