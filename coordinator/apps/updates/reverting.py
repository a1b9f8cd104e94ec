"""Plans the way back from a revision, and the restore of an app, once the old version has been written.

The app stays stopped until every volume is restored. No volume is restored until the present data of all is in
snapshots. A step that fails is retried: the old images must not start on a mixture of old and new data.
"""

from collections.abc import Mapping
from typing import Final

from cloudless.aio.backoff import exponential_delay
from cloudless.coordinator.apps.updates import health, volumes
from cloudless.coordinator.apps.updates.draft import TEXT_MAX, Draft
from cloudless.coordinator.apps.updates.state import AdvancePreparation
from cloudless.coordinator.apps.updates.verdict import judge
from cloudless.coordinator.volumes.core.checks import running_check
from cloudless.coordinator.volumes.core.inventory import holders
from cloudless.coordinator.volumes.core.snapshots import (
    capture_obstacle,
    flaw_of,
    history_of,
    repository_of,
)
from cloudless.coordinator.volumes.core.transfers import undecided
from cloudless.coordinator.volumes.snapshots.checks import BeginSnapshotCheck, checker_of
from cloudless.coordinator.volumes.snapshots.commands import AdvanceVolumeTransfer, TransferStep
from cloudless.coordinator.volumes.snapshots.copies import starts
from cloudless.coordinator.workloads.core.restarts import is_working
from cloudless.coordinator.workloads.core.start_obstacles import start_obstacle
from cloudless.coordinator.workloads.core.stops import USER
from cloudless.coordinator.workloads.core.waking import is_asleep
from cloudless.core.model import Severity
from cloudless.errors import FailedPrecondition
from cloudless.resources.app.updates import AppUpdate, AppUpdateVolume
from cloudless.resources.app.updates import AppUpdatePhase as Phase
from cloudless.resources.volume.model import PersistentVolume, VolumePhase
from cloudless.resources.volume.partial import damage_of
from cloudless.resources.volume.transfer import TransferPhase
from cloudless.resources.volumesnapshot.model import SnapshotPhase, VolumeSnapshot

_RETRY_MS: Final = 2_000
_RETRY_MS_MAX: Final = 600_000


def require_return(draft: Draft) -> None:
    """Raises FailedPrecondition (CannotStart) if a workload of the app works, but could not start again once the app
    has been stopped for the way back."""
    state, now_ms = draft.state, draft.deadlines.now_ms
    for record in draft.to_stop():
        name = record.metadata.name
        if is_working(state, record) and (obstacle := start_obstacle(state, record, now_ms=now_ms)) is not None:
            raise FailedPrecondition(
                f"app {draft.name} keeps running, because workload {name} could not start again: {obstacle.message}",
                reason="CannotStart",
                remedy=f"correct that first; to go back anyway, stop workload {name} and repeat this",
            )


def revert(draft: Draft, cause: str, *, unprepared: Mapping[str, int] | None = None) -> None:
    """Stops the app if the update restores volumes. `unprepared`: the generations, by workload, that then start without
    their preparation, which would run the outgoing version on the old data."""
    update = draft.update
    restores = update.restore_data and bool(update.volumes)
    if restores:
        draft.stop()
        draft.commands += (AdvancePreparation(draft.namespace, *pair) for pair in (unprepared or {}).items())
    else:
        draft.start()
    draft.enter(Phase.REVERTING if restores else Phase.RECOVERING, cause=cause[:TEXT_MAX])
    goal = "an earlier state" if update.restores else _old_version(update)
    draft.emit("update_reverting", f"returns to {goal}: {draft.update.cause}", Severity.WARNING)


def restore(draft: Draft) -> None:
    """Plans a step of the phases Reverting and Restoring: stops the app, restores its volumes, and starts it."""
    draft.stop()  # also a workload that was added or started meanwhile
    if draft.commands:
        return
    if running := health.still_running(draft.state, draft.to_stop()):
        draft.wait(health.not_stopped(draft.state, running))
    elif draft.update.restore_data and draft.update.phase is Phase.REVERTING:
        draft.enter(Phase.RESTORING)
    elif draft.update.restore_data and (waiting := _restore_volumes(draft)):
        if why := draft.refusal():
            draft.reset()
        draft.wait(why or waiting)
    else:
        draft.start()
        draft.enter(Phase.RECOVERING)


def _note_restored(draft: Draft) -> None:
    """Marks each volume of the update as restored once it has been filled from its earlier snapshot."""
    for held in draft.update.volumes:
        fill = volume.status.fill if (volume := draft.volume(held.name)) else None
        if fill is not None and fill.snapshot == held.before and fill.id > draft.update.id and fill.snapshot_id:
            if fill.damaged_files and not held.restored:
                draft.change(cause=f"volume {held.name}: {damage_of(fill)}; {draft.update.cause}"[:TEXT_MAX])
            draft.change_volume(held.name, restored=True)


def _restore_volumes(draft: Draft) -> str:
    """Plans the next step in restoring the volumes. Returns what it waits for; empty when all have their old data."""
    _note_restored(draft)
    left = []
    for held in (held for held in draft.update.volumes if not held.restored):
        volume = draft.volume(held.name)
        if volume is None or draft.snapshot(held.before) is None:
            return f"volume {held.name} or its snapshot {held.before} was deleted"
        if undecided(volume) is not None:
            return f"restores volume {held.name}"
        if why := volumes.sharing(draft.state, draft.app, held.name):
            return why
        if users := holders(draft.state, volume):
            return f"{users[0].id} still uses volume {held.name}"
        if _is_as_before(draft, held, volume):
            draft.delete_snapshot(held.kept)
            draft.change_volume(held.name, restored=True, kept="")
        else:
            left.append((held, volume))
    for _, volume in left:
        last = volume.status.transfer
        failed = last is not None and last.id > draft.update.id and last.phase is TransferPhase.FAILED
        if last is not None and failed and not _may_retry(draft, last.phase_since_ms):
            return f"the restore of volume {volume.metadata.name} failed, and is retried: {last.message}"
    if waiting := [why for held, volume in left if (why := _keep(draft, held, volume))]:
        return waiting[0]
    for held, volume in left[:1]:  # one at a time, because each needs its size a second time
        command = starts.restore(draft.state, volume, held.before)
        if command.obstacle:
            return f"volume {held.name} cannot be restored yet: {command.obstacle}"
        draft.commands.append(command)
        return f"restores volume {held.name}"
    return ""


def _is_as_before(draft: Draft, held: AppUpdateVolume, volume: PersistentVolume) -> bool:
    """Returns whether the failed version has changed no file, which spares the copy and the wait for it."""
    kept, before = draft.snapshot(held.kept), draft.snapshot(held.before)
    if kept is None or before is None or draft.update.was_asked_to_return or volume.status.epoch != held.epoch:
        return False
    return kept.status.phase is SnapshotPhase.READY and kept.status.same_as == (
        before.status.same_as or before.status.id
    )


def _may_retry(draft: Draft, failed_at_ms: int) -> bool:
    """Returns whether the backoff delay since a failure has passed."""
    delay_ms = exponential_delay(min(draft.update.retries, 20), first=_RETRY_MS, limit=_RETRY_MS_MAX)
    return draft.deadlines.passed(draft.deadlines.since(failed_at_ms) + delay_ms)


def _keep(draft: Draft, held: AppUpdateVolume, volume: PersistentVolume) -> str:
    """Saves the volume's present data in a snapshot. Returns what it waits for; empty once a snapshot has all of it."""
    snapshot, waiting = draft.snapshot(held.kept), f"keeps the present data of volume {held.name} as a snapshot"
    if volume.status.phase is VolumePhase.LOST:
        if snapshot is not None and snapshot.status.phase is not SnapshotPhase.READY:
            draft.delete_snapshot(held.kept)
            draft.change_volume(held.name, kept="")
        return ""
    if snapshot is not None:
        status = snapshot.status
        if status.phase is SnapshotPhase.PENDING:
            return capture_obstacle(draft.state, draft.namespace, held.name) or waiting
        if status.phase is SnapshotPhase.CAPTURING:
            return waiting
        is_current = status.phase is SnapshotPhase.READY and volume.status.epoch == held.epoch
        if is_current and (unverified := _verify(draft, snapshot)) is not None:
            return unverified
        if status.phase is SnapshotPhase.FAILED and not _may_retry(draft, status.finished_at_ms):
            return f"the snapshot of the present data of volume {held.name} failed, and is retried: {status.message}"
        if status.phase is SnapshotPhase.FAILED or status.history == history_of(volume):
            draft.delete_snapshot(held.kept)  # the volume has all of it
        draft.change(retries=draft.update.retries + 1)
    draft.keep_present_data(held)
    return waiting


def _verify(draft: Draft, kept: VolumeSnapshot) -> str | None:
    """Has a node read all of the snapshot that becomes the only copy of the present data, because it shares chunks with
    older ones that may have rotted. Returns what it waits for, an empty string if it is whole, and None if it must be
    taken again. The data of a failed update is not worth that delay."""
    state, name = draft.state, kept.metadata.name
    if not draft.update.was_asked_to_return or not checker_of(state, kept):
        return ""
    repository = repository_of(state, kept)
    check, waiting = repository.check, f"reads back snapshot {name}, which keeps the present data"
    draft.deadlines.passed(draft.deadlines.now_ms + _RETRY_MS)  # a change of the repository marks no app
    if check is not None and check.snapshot == name and check.urgent:
        if check.node_id and running_check(state, repository):
            return waiting
        if not check.node_id and flaw_of(state, kept):
            return None if _may_retry(draft, check.finished_at_ms) else f"snapshot {name} is damaged"
        if not check.node_id and not check.failure:
            return ""
        if not _may_retry(draft, check.finished_at_ms):
            return f"{check.failure}; it is retried"
        draft.change(retries=draft.update.retries + 1)
    draft.commands.append(BeginSnapshotCheck(draft.namespace, name, urgent=True))
    return waiting


def recover(draft: Draft, leading_since_ms: int) -> None:
    """Judges the app after its return, and ends the update as rolled back if it is healthy, or else as failed."""
    update = draft.update
    if update.revision and draft.app.current.number > update.revision + 1:
        draft.end(
            Phase.ROLLED_BACK, f"{failed_part(update)} failed ({update.cause}), and another revision has followed"
        )
        draft.change(phase_since_ms=update.phase_since_ms)  # so that the new revision counts as the answer to it
        return
    active = {name for name, record in draft.records.items() if is_asleep(record) or not record.stopped_by}
    healthy_before = (health.RUNNING, health.COMPLETED, health.AVAILABLE)
    watched = [
        workload
        for workload in draft.update.workloads
        if workload.condition in healthy_before and workload.name in active
    ]
    is_proven = not update.was_asked_to_return and all(held.restored for held in update.volumes)
    healthy, failure = judge(draft, watched, leading_since_ms=leading_since_ms, is_proven=is_proven)
    if failure is not None:
        why = f"workload {failure.workload}: {failure.message}"[:TEXT_MAX]
        draft.end(Phase.FAILED, f"{_summary(draft)}, but is not healthy: {why}")
    elif healthy:
        draft.end(Phase.ROLLED_BACK, _summary(draft))


def abandon(draft: Draft, why: str) -> None:
    """Ends an update that has changed images. If its data may be a mixture, the app stays stopped for a user."""
    _note_restored(draft)
    update = draft.update
    if update.phase in (Phase.SNAPSHOTTING, Phase.VERIFYING):
        draft.end(Phase.FAILED, f"update {update.number} was not verified, and the app keeps its new images: {why}")
        return
    is_unfinished = update.restore_data and not all(held.restored for held in update.volumes)
    has_earlier_revision = not update.restores or draft.app.current.created_at_ms >= update.started_at_ms
    is_mixed = is_unfinished and (has_earlier_revision or any(held.restored for held in update.volumes))
    if is_mixed:
        draft.stop(USER)
    if is_unfinished:
        for held in update.volumes:
            if (volume := draft.volume(held.name)) and (it := undecided(volume)) and it.snapshot == held.before:
                step = AdvanceVolumeTransfer(draft.namespace, held.name, it.id, it.phase, TransferStep.FAIL, "", why)
                draft.commands.append(step)
    draft.start()
    rest = "it stays stopped" if is_mixed else "its health was not checked"
    draft.end(Phase.FAILED, f"{_summary(draft)}; {rest}, because {why}")


def failed_part(update: AppUpdate) -> str:
    return f"update {update.number}" if update.images else f"revision {update.revision}"


def _old_version(update: AppUpdate) -> str:
    return "the old images" if update.images or update.was_asked_to_return else "the previous version"


def _summary(draft: Draft) -> str:
    """Describes why the app has returned, and which version and data it has now."""
    update = draft.update
    restored = [held.name for held in update.volumes if held.restored]
    outside = volumes.unprotected(draft.state, draft.app, (held.name for held in update.volumes))
    if update.restores:
        left = f"; not restored: {', '.join(outside + [held.name for held in update.volumes if not held.restored])}"
        is_whole = not outside and len(restored) == len(update.volumes)
        return update.cause + ("; the app has its data" if is_whole else left[:TEXT_MAX])
    data = f" on the data that the new {'ones' if update.images else 'one'} left" if update.volumes or outside else ""
    if restored and outside:
        data = f", and only volume {', '.join(restored)} was restored"
    elif restored:
        data = " and the old data" + ("" if len(restored) == len(update.volumes) else f" of only {', '.join(restored)}")
    if outside and update.restore_data and not update.stops:
        data += f"; not restored, because no snapshot has it: {', '.join(outside)[:TEXT_MAX]}"
    lead = update.cause if update.was_asked_to_return else f"{failed_part(update)} failed ({update.cause})"
    return f"{lead}; the app has {_old_version(update)}{data}"
