"""Plans the next step of a running update, and the steps up to the verdict on the new images."""

from collections.abc import Mapping
from typing import Final

from cloudless.coordinator.apps.updates import health, reverting, routes, starting, volumes
from cloudless.coordinator.apps.updates.draft import TEXT_MAX, Draft
from cloudless.coordinator.apps.updates.health import Unhealthy
from cloudless.coordinator.apps.updates.verdict import judge
from cloudless.coordinator.storage.core.object_store import restored_since
from cloudless.coordinator.volumes.core.snapshots import capture_obstacle
from cloudless.coordinator.workloads.core.image_digests import digests_of
from cloudless.coordinator.workloads.core.records.runs import is_unfinished
from cloudless.core.replacing import replace
from cloudless.errors import FailedPrecondition
from cloudless.resources.app.updates import TIMEOUT_MS
from cloudless.resources.app.updates import AppUpdatePhase as Phase
from cloudless.resources.volumesnapshot.model import SnapshotPhase

_UNCHANGED: Final = (Phase.PULLING, Phase.COPYING, Phase.STOPPING, Phase.SNAPSHOTTING)  # neither images nor data
ONLY_WHILE_RUNNING: Final = ("PauseExceeded", "HookFailed", "VolumeFull", "NodeDiskFull")  # causes of failed snapshots


def advance(draft: Draft, *, pull_problems: Mapping[str, str] | None, leading_since_ms: int) -> None:
    """Plans the next step of the running update. `pull_problems` is None until the nodes have pulled the update's
    images, or have failed to."""
    phase = draft.update.phase
    if restored_since(draft.update.id, draft.index):
        # It has probably ended since the backup, so its snapshots may be much older than the volumes.
        _give_up(draft, "the coordinators were restored from a backup")
    elif phase in _UNCHANGED:
        try:
            why = _prepare(draft, pull_problems) or draft.refusal()
        except starting.UpdateImpossible as error:
            why = error.why
        if why:
            draft.reset()
            _abort(draft, why)
    elif phase is Phase.VERIFYING:
        _verify(draft, leading_since_ms)
    elif phase is Phase.RECOVERING:
        reverting.recover(draft, leading_since_ms)
    else:
        reverting.restore(draft)


def cancel(draft: Draft, *, actor: str) -> None:
    """Cancels the running update, and reverts it if it is being verified. Raises FailedPrecondition (NoUpdate,
    CannotStart)."""
    if draft.stored.running is None:
        raise FailedPrecondition(f"app {draft.name} has no update in progress", reason="NoUpdate")
    if draft.update.phase is Phase.VERIFYING:
        if draft.update.volumes:
            reverting.require_return(draft)
        reverting.revert(draft, f"{actor} cancelled it")
    else:
        _give_up(draft, f"{actor} cancelled it")


def _give_up(draft: Draft, why: str) -> None:
    """Aborts an update that has changed nothing yet, and abandons any other."""
    if draft.update.phase in _UNCHANGED:
        _abort(draft, why)
    else:
        reverting.abandon(draft, why)


def _abort(draft: Draft, why: str) -> None:
    """Ends an update that has changed nothing: deletes its snapshots, and starts the app again."""
    for volume in draft.update.volumes:
        draft.delete_snapshot(volume.copy)
        draft.delete_snapshot(volume.before)
    draft.start()
    draft.change(cause=why[:TEXT_MAX], volumes=())
    draft.end(Phase.ABORTED, f"update {draft.update.number} changed nothing: {draft.update.cause}")


def _prepare(draft: Draft, pull_problems: Mapping[str, str] | None) -> str:
    """Plans the next step before the rollout. Returns why the update cannot go on; empty if it can."""
    for workload in draft.update.workloads:
        if workload.images and (workload.name not in draft.records or _deviates(draft, workload.name, workload.images)):
            return f"workload {workload.name} was changed meanwhile"
    for name, record in draft.records.items():
        if record.preparation is not None and draft.update.phase is Phase.PULLING:
            draft.wait(f"waits for the new version of workload {name}")
            is_stuck = record.preparation.reason or draft.is_overdue()
            return (
                f"workload {name} has a change that has not started: {record.preparation.message}" if is_stuck else ""
            )
    match draft.update.phase:
        case Phase.PULLING if pull_problems:
            return "cannot pull {}: {}".format(*min(pull_problems.items()))
        case Phase.PULLING if pull_problems is not None:
            starting.require_restartable(draft, _new_digests(draft))
            _take_snapshots(draft, volumes.COPY, Phase.COPYING)
        case Phase.COPYING:
            return _copying(draft)
        case Phase.STOPPING:
            return _stopping(draft)
        case Phase.SNAPSHOTTING:
            return _snapshotting(draft)
    return ""


def _new_digests(draft: Draft) -> dict[str, str]:
    return {image.reference: image.after for image in draft.update.images}


def _deviates(draft: Draft, workload: str, digests: Mapping[str, str]) -> bool:
    """Returns whether the workload lacks one of these digests."""
    return not digests.items() <= digests_of(draft.records[workload]).items()


def _take_snapshots(draft: Draft, purpose: str, phase: Phase) -> None:
    """Enters the phase and requests a snapshot of each volume to protect, or rolls out at once if there is none."""
    copies = {volume.name: volume.copy for volume in draft.update.volumes}
    protected = starting.volumes_to_protect(draft, restore_data=draft.update.restore_data)
    draft.enter(phase, volumes=tuple(replace(volume, copy=copies.get(volume.name, "")) for volume in protected))
    for volume in protected:
        draft.take_snapshot(volume, purpose)
    if not protected:
        _roll_out(draft)


def _awaited(draft: Draft, purpose: str) -> tuple[bool, str]:
    """Returns whether all snapshots for this purpose have ended, and why the update cannot go on, or ""."""
    for volume in draft.update.volumes:
        if (snapshot := draft.snapshot(getattr(volume, purpose))) is None:
            return False, f"the snapshot of volume {volume.name} was deleted"
        status = snapshot.status
        is_harmless = purpose == volumes.COPY and not volume.shared and status.reason in ONLY_WHILE_RUNNING
        if status.phase is SnapshotPhase.FAILED and not is_harmless:
            return False, f"the snapshot of volume {volume.name} failed: {status.message}"
        if status.phase is SnapshotPhase.PENDING and draft.is_overdue():
            why = capture_obstacle(draft.state, draft.namespace, volume.name)
            if why:
                return False, f"the snapshot of volume {volume.name} did not begin: {why}"
        if status.phase in (SnapshotPhase.PENDING, SnapshotPhase.CAPTURING):
            draft.wait(f"takes a snapshot of volume {volume.name}")
            return False, ""
    return True, ""


def _copying(draft: Draft) -> str:
    """Stops the app once its advance snapshots and its jobs have ended. Returns why the update cannot go on, or ""."""
    done, why = _awaited(draft, volumes.COPY)
    if not done:
        return why
    if busy := [
        name for name, record in draft.records.items() if not record.stopped_by and any(map(is_unfinished, record.runs))
    ]:
        draft.wait(f"waits for job {busy[0]}")
        return f"job {busy[0]} is still running" if draft.is_overdue() else ""
    starting.volumes_to_protect(draft, restore_data=draft.update.restore_data)
    starting.require_restartable(draft, _new_digests(draft))
    draft.stop()
    draft.enter(Phase.STOPPING)
    return ""


def _unavailable(draft: Draft) -> str:
    """Returns why a volume cannot get a snapshot, or "". The app is down, so the update does not wait for a node."""
    found = ((held.name, draft.volume(held.name)) for held in draft.update.volumes)
    causes = (
        volumes.snapshot_obstacle(draft.state, volume) if volume else f"volume {name} was deleted"
        for name, volume in found
    )
    return next(filter(None, causes), "")


def _stopping(draft: Draft) -> str:
    """Requests the snapshots once all replicas have stopped. Returns why the update cannot go on, or ""."""
    if why := _unavailable(draft):
        return why
    draft.stop()  # also a workload that was added meanwhile
    if replica := health.still_running(draft.state, draft.records.values()):
        draft.wait(running := health.not_stopped(draft.state, replica))
        grace_ms = sum(record.spec.termination.grace_period_ms for record in draft.records.values())
        return running if not draft.state.is_ready(replica.node_id) or draft.is_overdue(more_ms=grace_ms) else ""
    if not draft.commands:
        _take_snapshots(draft, volumes.BEFORE, Phase.SNAPSHOTTING)
    return ""


def _snapshotting(draft: Draft) -> str:
    """Rolls out the new images once the snapshots have ended. Returns why the update cannot go on, or ""."""
    if why := _unavailable(draft):
        return why
    for held in draft.update.volumes:
        if not held.shared and (volume := draft.volume(held.name)) and volume.status.epoch != held.epoch:
            return f"volume {held.name} was used or moved during its snapshot"
    done, why = _awaited(draft, volumes.BEFORE)
    if done:
        _roll_out(draft)
    return why


def _roll_out(draft: Draft) -> None:
    """Switches the workloads to the new images, starts them, and enters the verifying phase."""
    draft.switch(new=True, cause=f"update {draft.update.number}")
    draft.start()
    draft.enter(Phase.VERIFYING, revision=draft.app.current.number + 1)


def _late_answer(draft: Draft, outage: str, *, leading_since_ms: int) -> Unhealthy | None:
    """Returns a route's outage as a finding, but only after the timeout: a program may need long before it listens."""
    draft.wait(outage[:TEXT_MAX])
    end_ms = max(draft.phase_began_ms(), leading_since_ms) + (draft.policy.timeout_ms or TIMEOUT_MS)
    name = next((workload.name for workload in draft.update.workloads if workload.images), "")
    return Unhealthy(name, outage) if draft.deadlines.passed(end_ms) else None


def _verify(draft: Draft, leading_since_ms: int) -> None:
    """Judges the updated workloads and routes, and ends the update as succeeded, reverts it, or keeps waiting."""
    update, new = draft.update, _new_digests(draft)
    # A workload that was unhealthy before, and keeps its image, is not the update's concern.
    watched = [
        workload
        for workload in update.workloads
        if workload.condition != health.STOPPED and (workload.condition or workload.images)
    ]
    healthy, failure = judge(draft, watched, leading_since_ms=leading_since_ms)
    if healthy and (outage := routes.outage(draft.state, draft.namespace, update.watched_routes)):
        healthy, failure = False, _late_answer(draft, outage, leading_since_ms=leading_since_ms)
    for workload in update.workloads:
        if workload.name in draft.records and _deviates(
            draft, workload.name, {tag: new[tag] for tag in workload.images}
        ):
            failure = Unhealthy(workload.name, "no longer has its new image, as after a rollback of its own")
    if failure is not None and failure.final and not failure.own:
        # A stop says nothing about the images, so it must not cost the data that they have written.
        reverting.abandon(draft, f"workload {failure.workload} {failure.message}")
    elif failure is not None:
        own = next((workload.images for workload in update.workloads if workload.name == failure.workload), {})
        draft.blame(new[tag] for tag in (own or new if failure.own else ()))
        placed = (replica for replica in draft.state.replicas_of(draft.namespace, failure.workload) if replica.node_id)
        newest = max(placed, key=lambda replica: (replica.generation, replica.status.restart_count), default=None)
        draft.change(replica=newest.id if newest else "")
        reverting.revert_or_abandon(draft, f"workload {failure.workload}: {failure.message}")
    elif healthy:
        draft.stored = replace(
            draft.stored,
            available=tuple(image for image in draft.stored.available if image not in update.images),
            failed_digests=tuple(digest for digest in draft.stored.failed_digests if digest not in new.values()),
        )
        draft.end(Phase.SUCCEEDED, f"update {update.number} succeeded: revision {update.revision} is healthy")
