"""Applies what nodes report of their tasks, and gives out the tasks that prune repositories and retry clones."""

import re
from typing import Final

from cloudless.coordinator.access.core.quotas.limits import snapshot_excess
from cloudless.coordinator.access.core.quotas.usage import snapshot_bytes
from cloudless.coordinator.core import versions
from cloudless.coordinator.core.outcome import ApplyResult
from cloudless.coordinator.core.schemas import REVISIONS_SCHEMA
from cloudless.coordinator.core.state import State
from cloudless.coordinator.core.table import Key
from cloudless.coordinator.core.transition import Transition
from cloudless.coordinator.storage.buckets.state import remove_internal
from cloudless.coordinator.volumes.core import table
from cloudless.coordinator.volumes.core.scrubs import damage_id, is_repaired_from
from cloudless.coordinator.volumes.core.snapshots import (
    REPOSITORIES,
    SNAPSHOTS,
    UPLOAD_SCHEMA,
    is_usable,
    origin_of,
    snapshots_of,
    stored_in,
)
from cloudless.coordinator.volumes.core.standbys import round_of, sync_of
from cloudless.coordinator.volumes.core.tasks import BUCKET_PREFIX, BoundTask, tasks_of
from cloudless.coordinator.volumes.snapshots import captures, checks, rounds, scrubs, uploads
from cloudless.coordinator.volumes.snapshots import commands as c
from cloudless.coordinator.volumes.snapshots.authors import authors_of
from cloudless.core.model import Severity
from cloudless.core.replacing import replace
from cloudless.core.storage.volume_damage import COPY_DAMAGED, DAMAGE_CHANGED
from cloudless.core.storage.volume_tasks import CaptureTask, VolumeTaskState, VolumeTaskStatus
from cloudless.core.syntax.quantity import format_duration
from cloudless.errors import InvalidArgument, NotFound
from cloudless.resources.snapshotschedule.model import is_default
from cloudless.resources.volume.integrity import VolumeScrub
from cloudless.resources.volume.model import PersistentVolume, VolumePhase, is_external
from cloudless.resources.volume.partial import damage_of
from cloudless.resources.volume.standby import SyncRound
from cloudless.resources.volume.thin import full_size, size_for
from cloudless.resources.volume.transfer import TaskProgress, VolumeFill
from cloudless.resources.volumesnapshot.model import SnapshotPhase, VolumeRepository, VolumeSnapshot

PRUNE_FAILURES_MAX: Final = 10  # in a row; then a repository without snapshots is left as it is
MESSAGE_MAX: Final = 512
LABEL_MAX: Final = 64
_FILE_BYTES: Final = 4096  # that a file takes in a volume, beside its data
# A move's advance copy to a standby must be of one moment. Its last round, without replicas, needs no staging.
_NEEDS_QUIET: Final = ("NodeDiskFull", "VolumeFull", "PauseExceeded")
_AMOUNT_MAX: Final = 2**53
_ROOT: Final = re.compile(r"[!-~]{1,128}")


def assigned_task(state: State, node_id: str, task_id: str) -> BoundTask:
    """Returns the node's task with this id. Raises NotFound (TaskNotAssigned)."""
    assigned = next((assigned for assigned in tasks_of(state, node_id) if assigned.task.id == task_id), None)
    if assigned is None:
        raise NotFound(f"node {node_id} has no volume task {task_id[:128]!r}", reason="TaskNotAssigned")
    return assigned


def check_status(assigned: BoundTask, status: VolumeTaskStatus) -> None:
    """Raises InvalidArgument (BadTaskStatus) unless the reported status is valid for the task."""
    amounts = (status.done_bytes, status.total_bytes, status.transferred_bytes, status.size_bytes, status.files)
    writes = assigned.task.capture or assigned.task.upload
    rootless = writes and status.state is VolumeTaskState.DONE and not _ROOT.fullmatch(status.root)
    if (
        status.state is None
        or rootless
        or not all(0 <= amount <= _AMOUNT_MAX for amount in (*amounts, status.pause_ms))
    ):
        what = "a state, amounts that are not negative, and the root of a finished capture are required"
        raise InvalidArgument(what, reason="BadTaskStatus")
    if assigned.task.send is not None and status.state is VolumeTaskState.DONE:
        raise InvalidArgument("only the receiver of a round can report it as done", reason="BadTaskStatus")


def is_fenced(capture: CaptureTask | None, status: VolumeTaskStatus) -> bool:
    """Returns whether a finished capture has another epoch than its volume's present one, and so must not commit."""
    return capture is not None and status.state is VolumeTaskState.DONE and status.epoch != capture.epoch


def progress_of(state: State, assigned: BoundTask) -> TaskProgress | None:
    """Returns the stored progress of a capture, scrub or fill; None for a prune or without any."""
    if assigned.task.capture is not None:
        return state.table(VolumeSnapshot)[assigned.key].status.progress
    if assigned.task.scrub is not None:
        return (state.table(PersistentVolume)[assigned.key].status.scrub or VolumeScrub()).progress
    fill = state.table(PersistentVolume)[assigned.key].status.fill if assigned.task.prune is None else None
    return fill.progress if fill else None


def record_task(t: Transition, command: c.RecordVolumeTask) -> ApplyResult:
    """Validates a node's task report, and applies it and any damage according to the task's kind."""
    assigned, status = assigned_task(t.state, command.node_id, command.status.task_id), command.status
    check_status(assigned, status)
    before = t.state
    if status.damage is not None and not is_fenced(assigned.task.capture, status):
        scrubs.record_damage(t, command.node_id, assigned.task.volume_uid, status.damage)
    if assigned.task.scrub is not None:
        scrubs.record_scrub(t, t.state.table(PersistentVolume)[assigned.key], status, _cause(status))
    elif assigned.task.restore is not None:
        _record_restore(t, assigned, status, snapshot_id=assigned.task.restore.snapshot.id)
    elif assigned.task.send is not None or assigned.task.receive is not None:
        _record_round(t, assigned, status, node_id=command.node_id)
    elif assigned.task.prune is not None:
        _record_prune(t, t.state.table(VolumeRepository)[assigned.key], status)
    elif assigned.task.upload is not None:
        uploads.record_upload(t, t.state.table(VolumeSnapshot)[assigned.key], status, _cause(status))
    elif assigned.task.check is not None:
        checks.record_check(t, t.state.table(VolumeRepository)[assigned.key], status, _cause(status))
    elif not is_fenced(assigned.task.capture, status):
        _record_capture(t, assigned, status)
    return t.accepted("unchanged" if t.state is before else "updated")


def _record_capture(t: Transition, assigned: BoundTask, status: VolumeTaskStatus) -> None:
    """Applies a capture's report to its snapshot: progress, failure, or ready unless over quota."""
    snapshot = t.state.table(VolumeSnapshot)[assigned.key]
    if status.state is VolumeTaskState.FAILED:
        if not uploads.fall_back(t, snapshot, reason=status.reason):
            captures.fail(t, snapshot, _cause(status), reason=status.reason[:LABEL_MAX])
    elif status.state is VolumeTaskState.RUNNING:
        snapshot = replace(snapshot, status=replace(snapshot.status, progress=_progress(t, assigned, status)))
        t.rewrite(SNAPSHOTS, t.state.table(VolumeSnapshot).set(assigned.key, snapshot))
    else:
        volume = t.state.table(PersistentVolume)[assigned.key[0], snapshot.spec.volume]
        done = replace(
            snapshot.status,
            phase=SnapshotPhase.READY,
            root=status.root,
            parent="",
            volume_size_bytes=full_size(volume.status),  # it may have grown meanwhile
            finished_at_ms=t.now_ms,
            size_bytes=status.size_bytes,
            files=status.files,
            transferred_bytes=status.transferred_bytes,
            pause_ms=status.pause_ms,
            progress=None,
            authors=authors_of(t.state, volume) if versions.level(t.state) >= UPLOAD_SCHEMA else (),
        )
        if status.unchanged and (
            parent := t.state.table(VolumeSnapshot).get((assigned.key[0], snapshot.status.parent))
        ):
            done = replace(done, same_as=parent.status.same_as or parent.status.id)
        if is_external(volume.spec):  # it has no size, and its message names the files that it lacks
            needed_bytes = size_for(0, status.size_bytes + (status.files + 1) * _FILE_BYTES)
            done = replace(done, volume_size_bytes=needed_bytes, message=status.message[:MESSAGE_MAX])
            if status.message:
                table.emit(t, volume, "problem", f"snapshot {snapshot.metadata.name}: {done.message}", Severity.WARNING)
        more_bytes = snapshot_bytes(t.state, replace(snapshot, status=done))
        if why := snapshot_excess(t.state, assigned.key[0], more_bytes=more_bytes):
            if not uploads.fall_back(t, snapshot):
                remedy = "delete older snapshots, or ask an administrator to raise the quota"
                captures.fail(t, snapshot, f"it {why}; {remedy}")
            return
        t.put(SNAPSHOTS, replace(snapshot, status=done))
        if (repository := t.state.table(VolumeRepository)[assigned.key[0], assigned.task.repository]).failures:
            t.put(REPOSITORIES, replace(repository, failures=0))  # it is reachable again, so a prune need not wait
        text = f"snapshot {snapshot.metadata.name} is ready; replicas paused for {format_duration(status.pause_ms)}"
        if not is_default(snapshot) or done.retries:  # hourly events of every volume would displace all others
            captures.emit(t, snapshot, "snapshot_ready", text)


def _record_restore(t: Transition, assigned: BoundTask, status: VolumeTaskStatus, *, snapshot_id: int) -> None:
    """Applies a restore's report to the volume's fill, and makes a finished clone ready."""
    volume = t.state.table(PersistentVolume)[assigned.key]
    fill, phase, is_clone = volume.status.fill, volume.status.phase, not volume.status.copy_of
    assert fill is not None, "a restore task has a fill"
    if status.state is VolumeTaskState.RUNNING:
        fill = replace(fill, progress=_progress(t, assigned, status))
        captures.note_volume(t, replace(volume, status=replace(volume.status, fill=fill)))
        return
    source = t.state.table(VolumeSnapshot)[assigned.key[0], fill.snapshot]
    has_other_copy = assigned.task.repository != source.status.repository
    if status.state is VolumeTaskState.FAILED and has_other_copy and uploads.release_local(t, source):
        return  # its next task reads the copy at the destination
    if status.state is VolumeTaskState.FAILED:
        fill = replace(fill, failure=_cause(status) + _older(t.state, (assigned.key[0], fill.snapshot), status))
        if is_clone:
            table.emit(t, volume, "problem", f"cannot restore {fill.snapshot}: {fill.failure}", Severity.WARNING)
    else:
        fill = replace(fill, snapshot_id=snapshot_id)
        fill = replace(fill, damaged_files=max(0, status.damaged_files), damaged_paths=status.damaged_paths)
        phase = VolumePhase.READY if is_clone else phase
        origin = origin_of(t.state, assigned.key[0], fill.snapshot)
        if origin != (volume.status.copy_of or volume.metadata.name) and versions.level(t.state) >= REVISIONS_SCHEMA:
            volume = replace(volume, status=replace(volume.status, origin_volume=origin))
        if is_clone and fill.damaged_files:
            table.emit(t, volume, "restored_partly", damage_of(fill), Severity.WARNING)
        elif is_clone:
            table.emit(t, volume, "restored", f"has the contents of snapshot {fill.snapshot}")
    fill = replace(fill, finished_at_ms=t.now_ms, progress=None)
    t.put(table.TABLE, replace(volume, status=replace(volume.status, phase=phase, fill=fill)))


def _older(state: State, key: Key, status: VolumeTaskStatus) -> str:
    """Names the snapshot before one that is unreadable as a whole."""
    failed = state.table(VolumeSnapshot)[key]
    if status.reason != "SnapshotCorrupt" or versions.level(state) < REVISIONS_SCHEMA:
        return ""
    same = (snapshot for snapshot in snapshots_of(state, key[0], failed.spec.volume) if is_usable(snapshot))
    older = [snapshot.metadata.name for snapshot in same if snapshot.status.id < failed.status.id]
    return f"; the one before it is {older[-1]}" if older else ""


def _record_round(t: Transition, assigned: BoundTask, status: VolumeTaskStatus, *, node_id: str) -> None:
    """Applies a sync round's report to the copy: progress, or completes, repeats, skips or fails it."""
    copy = t.state.table(PersistentVolume)[assigned.key]
    volume = t.state.table(PersistentVolume)[assigned.key[0], copy.status.copy_of]
    if status.state is VolumeTaskState.RUNNING:
        fill = replace(round_of(copy), progress=_progress(t, assigned, status))
        captures.note_volume(t, replace(copy, status=replace(copy.status, fill=fill)))
        return
    failed, send = status.state is VolumeTaskState.FAILED, assigned.task.send
    # Its source has only told of damage, which is now recorded.
    is_news = (
        failed and status.reason == DAMAGE_CHANGED and send is not None and send.damage != damage_id(t.state, volume)
    )
    if is_repaired_from(volume, copy):
        scrubs.finish(t, volume, _cause(status) if failed and status.reason != DAMAGE_CHANGED else "")
    if not failed:
        rounds.complete(t, volume, copy, status)
    elif is_news:
        rounds.repeat(t, volume, copy)
    elif send is not None and send.moving and status.reason in _NEEDS_QUIET and _is_only_ahead(t.state, copy):
        rounds.skip(t, copy)
    else:
        rounds.fail(t, volume, copy, _cause(status), node_id=node_id)
        if status.reason == COPY_DAMAGED and status.damage is not None and not sync_of(copy).failures:
            rounds.repeat(t, volume, t.state.table(PersistentVolume)[assigned.key])


def _is_only_ahead(state: State, copy: PersistentVolume) -> bool:
    """Returns whether the copy's round is a consistent one, not the final one after the replicas stop."""
    return sync_of(copy).round is SyncRound.CONSISTENT and versions.level(state) >= REVISIONS_SCHEMA


def _record_prune(t: Transition, repository: VolumeRepository, status: VolumeTaskStatus) -> None:
    """Applies a prune's report: clears the pruner, counts a failure, or removes an empty repository."""
    namespace, name = key = REPOSITORIES.key(repository)
    empty = not stored_in(t.state, name)
    is_news = status.state is VolumeTaskState.DONE and status.message not in ("", repository.warning)
    if is_news and versions.level(t.state) >= REVISIONS_SCHEMA:
        resource, text = f"{REPOSITORIES.kind}/{namespace}/{name}", status.message[:MESSAGE_MAX]
        t.emit("volume.prune_freed_nothing", resource, text, namespace=namespace, severity=Severity.WARNING)
    if status.state is VolumeTaskState.DONE and empty:
        _remove(t, repository)
    elif status.state is VolumeTaskState.DONE:
        # A prune that deleted nothing has not learned whether the bucket keeps versions.
        is_known = status.size_bytes and versions.level(t.state) >= REVISIONS_SCHEMA
        warning = status.message[:MESSAGE_MAX] if is_known else repository.warning
        t.put(REPOSITORIES, replace(repository, horizon=0, pruner="", failures=0, warning=warning))
    elif status.state is VolumeTaskState.FAILED:
        given_up = empty and repository.failures + 1 >= PRUNE_FAILURES_MAX
        text = f"cannot delete the data of deleted volume snapshots: {_cause(status)}"
        text += f"; delete the objects below {name}/ by hand" if given_up else ""
        resource = f"{REPOSITORIES.kind}/{namespace}/{name}"
        t.emit("volume.prune_failed", resource, text, namespace=namespace, severity=Severity.WARNING)
        if given_up:
            t.remove(REPOSITORIES, key)
        else:
            failures = min(repository.failures + 1, PRUNE_FAILURES_MAX)
            t.put(REPOSITORIES, replace(repository, pruner="", failed_at_ms=t.now_ms, failures=failures))


def prune_repository(t: Transition, command: c.PruneVolumeRepository) -> ApplyResult:
    """Assigns a repository's prune to a node, or removes an empty repository in the fabric's store."""
    repository = t.state.table(VolumeRepository).get((command.namespace, command.name))
    if repository is not None and repository.horizon and command.node_id in t.state.nodes:
        t.put(REPOSITORIES, replace(repository, pruner=command.node_id, prune_id=t.index))
    elif repository is not None and repository.destination is None and not stored_in(t.state, command.name):
        _remove(t, repository)
    else:
        return t.accepted("unchanged")
    return t.accepted("updated")


def retry_fill(t: Transition, command: c.RetryVolumeFill) -> ApplyResult:
    """Restarts a volume's failed fill from the same snapshot, and otherwise changes nothing."""
    volume = t.state.table(PersistentVolume).get((command.namespace, command.name))
    if volume is None or volume.status.fill is None or not volume.status.fill.failure:
        return t.accepted("unchanged")
    fill = VolumeFill(volume.status.fill.snapshot, t.index, t.now_ms)
    t.put(table.TABLE, replace(volume, status=replace(volume.status, fill=fill)))
    return t.accepted("updated")


def _remove(t: Transition, repository: VolumeRepository) -> None:
    """Removes a repository's record, and its internal bucket if it is in the fabric's store."""
    t.remove(REPOSITORIES, REPOSITORIES.key(repository))
    if repository.destination is None:
        remove_internal(t, repository.metadata.namespace, BUCKET_PREFIX + repository.metadata.name)


def _progress(t: Transition, assigned: BoundTask, status: VolumeTaskStatus) -> TaskProgress:
    """Returns the reported progress, keeping the earlier time of advance if nothing has moved."""
    before, step = progress_of(t.state, assigned), status.step[:LABEL_MAX]
    stalled = before is not None and (before.step, before.done_bytes) == (step, status.done_bytes)
    advanced_at_ms = before.advanced_at_ms if before is not None and stalled else t.now_ms
    message = status.message[:MESSAGE_MAX]
    return TaskProgress(step, status.done_bytes, status.total_bytes, message, advanced_at_ms, t.now_ms)


def _cause(status: VolumeTaskStatus) -> str:
    return ": ".join(filter(None, (status.reason[:LABEL_MAX], status.message[:MESSAGE_MAX]))) or "no cause was given"
