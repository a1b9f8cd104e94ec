"""Decides which images are new, and whether an update or an undo may begin."""

from collections.abc import Iterable, Mapping
from itertools import pairwise
from typing import NamedTuple

from cloudless.changes import planner
from cloudless.changes.change import Change, Intent
from cloudless.changes.finding import refusal
from cloudless.coordinator.apps.core.history import ROLLBACK, SEQUENCE_SCHEMA, require_no_update
from cloudless.coordinator.apps.updates import health, retention, reverting, volumes
from cloudless.coordinator.apps.updates.draft import FAILED_KEPT, TEXT_MAX, Draft
from cloudless.coordinator.apps.updates.revision_snapshots import taken_before
from cloudless.coordinator.core import versions
from cloudless.coordinator.core.state import State
from cloudless.coordinator.fsm.changes import StoredState
from cloudless.coordinator.workloads.core.image_digests import digests_of
from cloudless.coordinator.workloads.core.preparation import running_generation, stops_first
from cloudless.coordinator.workloads.core.records.rollouts import images_differ
from cloudless.coordinator.workloads.core.start_obstacles import start_obstacle
from cloudless.coordinator.workloads.core.waking import is_asleep
from cloudless.core.model import WorkloadRecord
from cloudless.core.replacing import replace
from cloudless.core.rules.image import pinnable_tags
from cloudless.errors import FailedPrecondition
from cloudless.resources.app.model import FAILED, App
from cloudless.resources.app.updates import (
    AppImageChange,
    AppUpdate,
    AppUpdatePhase,
    AppUpdateVolume,
    AppUpdateWorkload,
)
from cloudless.resources.volume.model import PersistentVolume


class UpdateImpossible(FailedPrecondition):
    why = ""  # the cause alone


class Found(NamedTuple):
    """Holds the registries' digests, and why the others are unknown; by reference."""

    digests: Mapping[str, str]
    problems: Mapping[str, str]


def members(draft: Draft) -> list[WorkloadRecord]:
    """Returns the workloads whose images an update changes. Orphans keep theirs."""
    names = (member.name for member in draft.app.current.members if member.kind == "Workload")
    return [draft.records[name] for name in names if name in draft.records]


def record_check(draft: Draft, found: Found) -> None:
    """Records which tags have new images and which could not be checked, and emits an event for new ones."""
    available, unchecked = dict[str, AppImageChange](), dict(found.problems)
    for record in members(draft):
        for tag in (tag for tag in pinnable_tags(record.spec) if tag in found.digests):
            if not (known := digests_of(record).get(tag)):
                unchecked[tag] = "no node has reported the digest that it runs, so an update could not be undone"
            elif known != found.digests[tag]:
                available[tag] = AppImageChange(tag, known, found.digests[tag])
    changes = tuple(change for tag, change in sorted(available.items()) if tag not in unchecked)
    if news := [change for change in changes if change not in draft.stored.available]:
        draft.emit("update_available", f"new images: {_list_references(news)}")
    unchecked = {tag: why[:TEXT_MAX] for tag, why in sorted(unchecked.items())}
    draft.stored = replace(
        draft.stored, checked_at_ms=draft.deadlines.now_ms, available=changes, unchecked=unchecked, obstacle=""
    )


def forget_outdated(draft: Draft) -> None:
    """Drops each available image whose predecessor no workload runs any longer, as after an apply."""
    used = {pair for record in members(draft) for pair in digests_of(record).items()}
    available = tuple(image for image in draft.stored.available if (image.reference, image.before) in used)
    if available != draft.stored.available:
        draft.stored = replace(draft.stored, available=available, obstacle="")


def blame_rolled_back(draft: Draft) -> None:
    """Records the images that a user has just left with `app rollback` as failed, so that the schedule avoids them."""
    *earlier, current = draft.app.history or (draft.app.current,)
    if earlier and current.cause.startswith(ROLLBACK):
        left = [
            digest for tag, digest in sorted(earlier[-1].images.items()) if current.images.get(tag, digest) != digest
        ]
        draft.blame(left[:FAILED_KEPT])  # more would displace each other at every step


def interrupted(draft: Draft, found: Found) -> list[WorkloadRecord]:
    """Returns the workloads whose replicas an update to these digests would end."""
    return [record for record in members(draft) if images_differ(digests_of(record), found.digests)]


def begin(draft: Draft, *, actor: str, restore_data: bool) -> None:
    """Begins an update to the available images. Raises FailedPrecondition (UpdateInProgress, UpdateImpossible)."""
    require_no_update(draft.app, in_any_phase=True)
    if versions.schema_of_all(draft.state) < SEQUENCE_SCHEMA:
        raise _impossible(draft, "the upgrade of the coordinators has not finished", "finish it first")
    changing = members(draft)
    # Nothing would show whether the new image of a stopped workload works.
    in_use = {tag for record in changing if is_asleep(record) or not record.stopped_by for tag in digests_of(record)}
    images = tuple(image for image in draft.stored.available if image.reference in in_use)
    if not images:
        what = f"the workloads that use {_list_references(draft.stored.available)} are stopped"
        raise _impossible(draft, what, "start them first")
    if paused := [record.metadata.name for record in changing if record.rollout and record.rollout.paused]:
        what = f"the rollout of workload {paused[0]} is paused"
        raise _impossible(draft, what, f"cloudlessctl rollout resume workload/{paused[0]}")
    new = {image.reference: image.after for image in images}
    workloads = tuple(
        AppUpdateWorkload(
            record.metadata.name,
            health.condition_of(draft.state, record, changing),
            {tag: digest for tag, digest in digests_of(record).items() if new.get(tag, digest) != digest},
        )
        for record in changing
    )
    update = AppUpdate(phase=AppUpdatePhase.PULLING, actor=actor, restore_data=restore_data, images=images)
    require_possible(draft, new, restore_data=restore_data)
    draft.add(replace(update, workloads=workloads))
    draft.emit("update_started", f"update {draft.update.number}: new images for {_list_references(images)}")


def require_possible(draft: Draft, digests: Mapping[str, str], *, restore_data: bool) -> None:
    """Raises FailedPrecondition (UpdateImpossible) if an update to these digests is known to fail."""
    _require_snapshots(draft, restore_data=restore_data)
    _require_restartable(draft, digests)


def _require_restartable(draft: Draft, digests: Mapping[str, str]) -> None:
    """Passes an update to the planner. Raises FailedPrecondition (UpdateImpossible) if it would end a replica whose
    successor is known not to start, because the old image would then not start either."""
    state, now_ms = draft.state, draft.deadlines.now_ms
    ending = [record for record in interrupted(draft, Found(digests, {})) if running_generation(state, record)]
    intent = Intent(restarted=[("Workload", draft.namespace, record.metadata.name) for record in ending])
    if (error := refusal(planner.plan(Change(StoredState(state), {}, intent, now_ms)))) is not None:
        raise _impossible(draft, error.message, error.remedy)
    is_stopped = bool(volumes.protected_volumes(state, draft.app))
    for record in (record for record in ending if is_stopped or stops_first(record.spec)):
        if (obstacle := start_obstacle(state, record, now_ms=now_ms)) is not None:
            name = record.metadata.name
            raise _impossible(draft, f"workload {name} could not start again: {obstacle.message}", "correct that first")


def _require_snapshots(draft: Draft, *, restore_data: bool) -> None:
    """Raises FailedPrecondition (UpdateImpossible) unless each volume can get a snapshot and, if asked, be restored."""
    state, app = draft.state, draft.app
    written = [volume.metadata.name for volume in volumes.written_volumes(state, app)]
    if unknown := [name for name in draft.policy.exclude_volumes if draft.volume(name) is None]:
        what = f"its settings exclude volume {unknown[0]}, which does not exist"
        raise _impossible(draft, what, f"correct excludeVolumes; the app writes {', '.join(written[:20]) or 'none'}")
    for volume in volumes.protected_volumes(state, app):
        name = volume.metadata.name
        exclude = f"update without it: cloudlessctl app update-policy {draft.name} --exclude-volume {name}"
        if why := volumes.snapshot_obstacle(state, volume):
            raise _impossible(draft, why, f"see `cloudlessctl describe volume {name}`")
        if restore_data and (why := volumes.restore_obstacle(state, app, volume)):
            raise _impossible(draft, why, f"add --no-restore-data, or {exclude}")


def revision_to_undo(state: State, app: App) -> int:
    """Returns the latest revision that has brought images or has failed, apart from rollbacks. Raises
    FailedPrecondition (UndoImpossible) if no snapshots have preceded it."""
    held = [volume for key, volume in state.table(PersistentVolume).items() if key[0] == app.metadata.namespace]
    for earlier, revision in reversed(list(pairwise(app.history))):
        if revision.returns_to:
            continue
        taken = filter(None, (taken_before(state, app, revision.number, volume) for volume in held))
        if any(revision.outcome == FAILED or retention.purpose_of(each) == volumes.REVISION for each in taken):
            return revision.number
        is_new = not {*revision.references} <= {*earlier.references} or images_differ(earlier.images, revision.images)
        if is_new and not volumes.protected_volumes(state, app):
            return revision.number
        if is_new and earlier.outcome != FAILED:
            break  # it got none, and older snapshots would take back more than this change
    remedy = "`cloudlessctl app rollback` returns to an earlier revision, and `app restore` to any restore point"
    raise _no_undo("it has had no update, or its latest images have no snapshot from before them", remedy, app)


def begin_revision_undo(draft: Draft, number: int, *, actor: str, cause: str) -> None:
    """Begins the return to the data from before a revision. The app has its earlier resources again. Raises
    FailedPrecondition."""
    held = []
    for volume in volumes.protected_volumes(draft.state, draft.app):
        if (snapshot := taken_before(draft.state, draft.app, number, volume)) is not None:
            if why := volumes.restore_obstacle(draft.state, draft.app, volume):
                raise _no_undo(why, "restore single volumes with `cloudlessctl volume restore`", draft.app)
            held.append(AppUpdateVolume(volume.metadata.name, before=snapshot.metadata.name))
    begin_restore(draft, AppUpdate(actor=actor, undoes_revision=number, volumes=tuple(held)), cause=cause)


def begin_restore(draft: Draft, update: AppUpdate, *, cause: str) -> None:
    """Stops the app, returns the volumes of `update` to their snapshots, and starts the app as it is defined now.
    Raises FailedPrecondition (CannotStart)."""
    watched = tuple(AppUpdateWorkload(record.metadata.name, health.expected_of(record)) for record in members(draft))
    draft.add(replace(update, restore_data=True, workloads=watched))
    if update.volumes:
        reverting.require_return(draft)
    prepared = {name: record.generation for name, record in draft.records.items() if record.preparation is not None}
    reverting.revert(draft, cause, unprepared=prepared)


def _list_references(changes: Iterable[AppImageChange]) -> str:
    return ", ".join(change.reference for change in changes)[:TEXT_MAX]


def _impossible(draft: Draft, why: str, remedy: str) -> FailedPrecondition:
    """Returns the UpdateImpossible error for the app, with the reason also in its `why` attribute."""
    error = UpdateImpossible(f"app {draft.name} cannot be updated: {why}", reason="UpdateImpossible", remedy=remedy)
    error.why = why
    return error


def _no_undo(why: str, remedy: str, app: App) -> FailedPrecondition:
    """Returns the UndoImpossible error for the app, with the reason and the remedy."""
    what = f"app {app.metadata.name} cannot return to the state before its update: {why}"
    return FailedPrecondition(what, reason="UndoImpossible", remedy=remedy)
