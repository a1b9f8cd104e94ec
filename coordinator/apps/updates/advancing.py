"""Plans the next step of a running update, and the steps up to the verdict on the new images."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final

from cloudless.coordinator.apps.updates import health, reverting, routes, starting, volumes
from cloudless.coordinator.apps.updates.draft import TEXT_MAX, Draft
from cloudless.coordinator.apps.updates.health import Finding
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
    """`pull_problems` is None until the nodes have pulled the update's images, or have failed to."""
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
    """Raises FailedPrecondition (NoUpdate)."""
    if draft.stored.running is None:
        raise FailedPrecondition(f"app {draft.name} has no update in progress", reason="NoUpdate")
    if draft.update.phase is Phase.VERIFYING:
        reverting.revert(draft, f"{actor} cancelled it")
    else:
        _give_up(draft, f"{actor} cancelled it")


def _give_up(draft: Draft, why: str) -> None:
    if draft.update.phase in _UNCHANGED:
        _abort(draft, why)
    else:
        reverting.abandon(draft, why)


def _abort(draft: Draft, why: str) -> None:
    for each in draft.update.volumes:
        draft.delete_snapshot(each.copy)
        draft.delete_snapshot(each.before)
    draft.start()
    draft.change(cause=why[:TEXT_MAX], volumes=())
    draft.end(Phase.ABORTED, f"update {draft.update.number} changed nothing: {draft.update.cause}")


def _prepare(draft: Draft, pull_problems: Mapping[str, str] | None) -> str:
    """Returns why the update cannot go on; empty if it can."""
    for each in draft.update.workloads:
        if each.images and (each.name not in draft.records or _deviates(draft, each.name, each.images)):
            return f"workload {each.name} was changed meanwhile"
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
    return {each.reference: each.after for each in draft.update.images}


def _deviates(draft: Draft, workload: str, digests: Mapping[str, str]) -> bool:
    return not digests.items() <= digests_of(draft.records[workload]).items()


def _take_snapshots(draft: Draft, purpose: str, phase: Phase) -> None:
    copies = {each.name: each.copy for each in draft.update.volumes}
    protected = starting.volumes_to_protect(draft, restore_data=draft.update.restore_data)
    draft.enter(phase, volumes=tuple(replace(each, copy=copies.get(each.name, "")) for each in protected))
    for each in protected:
        draft.take_snapshot(each, purpose)
    if not protected:
        _roll_out(draft)


def _awaited(draft: Draft, purpose: str) -> tuple[bool, str]:
    """Whether all snapshots have ended, and why the update cannot go on."""
    for each in draft.update.volumes:
        if (snapshot := draft.snapshot(getattr(each, purpose))) is None:
            return False, f"the snapshot of volume {each.name} was deleted"
        status = snapshot.status
        is_harmless = purpose == volumes.COPY and not each.shared and status.reason in ONLY_WHILE_RUNNING
        if status.phase is SnapshotPhase.FAILED and not is_harmless:
            return False, f"the snapshot of volume {each.name} failed: {status.message}"
        if status.phase is SnapshotPhase.PENDING and draft.is_overdue():
            why = capture_obstacle(draft.state, draft.namespace, each.name)
            if why:
                return False, f"the snapshot of volume {each.name} did not begin: {why}"
        if status.phase in (SnapshotPhase.PENDING, SnapshotPhase.CAPTURING):
            draft.wait(f"takes a snapshot of volume {each.name}")
            return False, ""
    return True, ""


def _copying(draft: Draft) -> str:
    done, why = _awaited(draft, volumes.COPY)
    if not done:
        return why
    if busy := [
        name for name, each in draft.records.items() if not each.stopped_by and any(map(is_unfinished, each.runs))
    ]:
        draft.wait(f"waits for job {busy[0]}")
        return f"job {busy[0]} is still running" if draft.is_overdue() else ""
    starting.volumes_to_protect(draft, restore_data=draft.update.restore_data)
    starting.require_restartable(draft, _new_digests(draft))
    draft.stop()
    draft.enter(Phase.STOPPING)
    return ""


def _unavailable(draft: Draft) -> str:
    """The app is down, so the update does not wait for a node."""
    found = ((each.name, draft.volume(each.name)) for each in draft.update.volumes)
    causes = (volumes.snapshot_obstacle(draft.state, v) if v else f"volume {name} was deleted" for name, v in found)
    return next(filter(None, causes), "")


def _stopping(draft: Draft) -> str:
    if why := _unavailable(draft):
        return why
    draft.stop()  # also a workload that was added meanwhile
    if replica := health.still_running(draft.state, draft.records.values()):
        draft.wait(running := health.not_stopped(draft.state, replica))
        grace_ms = sum(each.spec.termination.grace_period_ms for each in draft.records.values())
        return running if not draft.state.is_ready(replica.node_id) or draft.is_overdue(more_ms=grace_ms) else ""
    if not draft.commands:
        _take_snapshots(draft, volumes.BEFORE, Phase.SNAPSHOTTING)
    return ""


def _snapshotting(draft: Draft) -> str:
    if why := _unavailable(draft):
        return why
    for each in draft.update.volumes:
        if not each.shared and (volume := draft.volume(each.name)) and volume.status.epoch != each.epoch:
            return f"volume {each.name} was used or moved during its snapshot"
    done, why = _awaited(draft, volumes.BEFORE)
    if done:
        _roll_out(draft)
    return why


def _roll_out(draft: Draft) -> None:
    draft.switch(new=True, cause=f"update {draft.update.number}")
    draft.start()
    draft.enter(Phase.VERIFYING, revision=draft.app.current.number + 1)


def _late_answer(draft: Draft, outage: str, *, leading_since_ms: int) -> Finding | None:
    """Returns None until the timeout, because a program may need long before it listens."""
    draft.wait(outage[:TEXT_MAX])
    end_ms = max(draft.phase_began_ms(), leading_since_ms) + (draft.policy.timeout_ms or TIMEOUT_MS)
    name = next((workload.name for workload in draft.update.workloads if workload.images), "")
    return Finding(name, outage) if draft.deadlines.passed(end_ms) else None


def _verify(draft: Draft, leading_since_ms: int) -> None:
    update, new = draft.update, _new_digests(draft)
    # A workload that was unhealthy before, and keeps its image, is not the update's concern.
    watched = [
        each for each in update.workloads if each.condition != health.STOPPED and (each.condition or each.images)
    ]
    healthy, failure = judge(draft, watched, leading_since_ms=leading_since_ms)
    if healthy and (outage := routes.outage(draft.state, draft.namespace, update.watched_routes)):
        healthy, failure = False, _late_answer(draft, outage, leading_since_ms=leading_since_ms)
    for each in update.workloads:
        if each.name in draft.records and _deviates(draft, each.name, {tag: new[tag] for tag in each.images}):
            failure = Finding(each.name, "no longer has its new image, as after a rollback of its own")
    if failure is not None and failure.final and not failure.own:
        # A stop says nothing about the images, so it must not cost the data that they have written.
        reverting.abandon(draft, f"workload {failure.workload} {failure.message}")
    elif failure is not None:
        own = next((each.images for each in update.workloads if each.name == failure.workload), {})
        draft.blame(new[tag] for tag in (own or new if failure.own else ()))
        placed = (each for each in draft.state.replicas_of(draft.namespace, failure.workload) if each.node_id)
        newest = max(placed, key=lambda each: (each.generation, each.status.restart_count), default=None)
        draft.change(replica=newest.id if newest else "")
        reverting.revert(draft, f"workload {failure.workload}: {failure.message}")
    elif healthy:
        draft.stored = replace(
            draft.stored,
            available=tuple(each for each in draft.stored.available if each not in update.images),
            failed_digests=tuple(each for each in draft.stored.failed_digests if each not in new.values()),
        )
        draft.end(Phase.SUCCEEDED, f"update {update.number} succeeded: revision {update.revision} is healthy")
