"""Follows an update: it has the nodes pull its images, becomes an ordinary revision, and then reports on that."""

from collections.abc import Mapping

from cloudless.coordinator.apps.core.history import unjudged
from cloudless.coordinator.apps.updates import reverting, routes, starting, trial, way_back
from cloudless.coordinator.apps.updates.draft import TEXT_MAX, Draft
from cloudless.coordinator.storage.core.object_store import restored_since
from cloudless.coordinator.workloads.core.image_digests import digests_of
from cloudless.core.replacing import replace
from cloudless.errors import FailedPrecondition
from cloudless.resources.app.model import HEALTHY
from cloudless.resources.app.updates import STOPPED, subject_of
from cloudless.resources.app.updates import AppUpdatePhase as Phase


def advance(draft: Draft, *, pull_problems: Mapping[str, str] | None, leading_since_ms: int) -> None:
    """Plans the next step of the running update. `pull_problems` is None until the nodes have pulled the update's
    images, or have failed to."""
    update = draft.update
    if restored_since(update.id, draft.index):
        # It has probably ended since the backup, so its snapshots may be much older than the volumes.
        _give_up(draft, "the coordinators were restored from a backup")
    elif update.phase in STOPPED:
        reverting.restore(draft)
    elif update.phase is Phase.RECOVERING:
        reverting.recover(draft, leading_since_ms)
    elif update.revision:
        _follow(draft)
    elif update.phase is not Phase.PULLING:
        _give_up(draft, "the coordinators were upgraded")
    elif why := _roll_out(draft, pull_problems) or draft.refusal():
        draft.reset()
        _give_up(draft, why)


def cancel(draft: Draft, *, actor: str) -> None:
    """Cancels the running update, and takes the way back if it has its revision. Raises FailedPrecondition
    (NoUpdate)."""
    if draft.stored.running is None:
        raise FailedPrecondition(f"app {draft.name} has no update in progress", reason="NoUpdate")
    if way_back.is_of_update(draft):
        way_back.from_update(draft, way_back.assess(draft, f"{actor} cancelled it"))
    else:
        _give_up(draft, f"{actor} cancelled it")


def _give_up(draft: Draft, why: str) -> None:
    """Aborts an update that has changed nothing yet, and abandons any other."""
    update = draft.update
    if update.revision or update.was_asked_to_return:
        reverting.abandon(draft, why)
        return
    draft.start()
    draft.change(cause=why[:TEXT_MAX], volumes=())
    draft.end(Phase.ABORTED, f"update {update.number} changed nothing: {draft.update.cause}")


def _roll_out(draft: Draft, pull_problems: Mapping[str, str] | None) -> str:
    """Adds the update's revision once the nodes have its images. Returns why the update cannot go on, or ""."""
    update, app = draft.update, draft.app
    for workload in (workload for workload in update.workloads if workload.images):
        record = draft.records.get(workload.name)
        if record is None or not workload.images.items() <= digests_of(record).items():
            return f"workload {workload.name} was changed meanwhile"
    for name, record in draft.records.items():
        if record.preparation is not None:
            draft.wait(f"waits for the new version of workload {name}")
            is_stuck = record.preparation.reason or draft.is_overdue()
            return (
                f"workload {name} has a change that has not started: {record.preparation.message}" if is_stuck else ""
            )
    if pull_problems is None:
        return ""
    if pull_problems:
        return "cannot pull {}: {}".format(*min(pull_problems.items()))
    new = {image.reference: image.after for image in update.images}
    try:
        starting.require_possible(draft, new, restore_data=update.restore_data)
    except starting.UpdateImpossible as error:
        return error.why
    members = starting.members(draft)
    changing = {workload.name: new for workload in update.workloads if workload.images}
    keys = [("Workload", draft.namespace, record.metadata.name) for record in members]
    revision = replace(
        unjudged(app.current),
        number=app.current.number + 1,
        images={**app.current.images, **new},
        cause=f"update {update.number}",
        actor=update.actor,
        returns=True,
        watched_routes=routes.watched(draft.state, draft.namespace, keys, ()),
    )
    draft.switch(trial.on_trial(draft.state, revision, members, changing=changing), changing)
    draft.enter(Phase.SNAPSHOTTING, revision=revision.number)
    return ""


def _follow(draft: Draft) -> None:
    """Reports how far the update's revision is. If that fails, its trial takes the way back."""
    update, revision = draft.update, draft.app.current
    pending = next(filter(None, (record.preparation for record in draft.records.values())), None)
    if revision.number != update.revision:
        draft.end(Phase.FAILED, f"{subject_of(update)} was not verified, because another revision has followed it")
        draft.change(phase_since_ms=update.phase_since_ms)  # so that the new revision counts as the answer to it
    elif revision.outcome == HEALTHY:
        new = {image.after for image in update.images}
        draft.stored = replace(
            draft.stored,
            available=tuple(image for image in draft.stored.available if image not in update.images),
            failed_digests=tuple(digest for digest in draft.stored.failed_digests if digest not in new),
        )
        draft.end(Phase.SUCCEEDED, f"update {update.number} succeeded: revision {update.revision} is healthy")
    elif not revision.watched or trial.is_overtaken(draft):
        # A stop says nothing about the images, so it must not cost the data that they have written.
        reverting.abandon(draft, trial.is_overtaken(draft) or "its trial has ended without a verdict")
    elif pending is not None:
        draft.wait(pending.message)
    elif update.phase is not Phase.VERIFYING:
        draft.enter(Phase.VERIFYING, volumes=way_back.points(draft))
