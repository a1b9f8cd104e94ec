"""Decides what the way back from an app's failed revision restores, and begins it. `reverting` takes its steps.

The data returns to its restore point where no client can have written since. Otherwise only the old version returns,
and the user decides about the data, unless the app's settings have.
"""

from collections.abc import Collection
from dataclasses import dataclass

from cloudless.coordinator.apps.core.history import SEQUENCE_SCHEMA, unjudged
from cloudless.coordinator.apps.updates import health, retention, reverting, starting, visitors, volumes
from cloudless.coordinator.apps.updates.draft import TEXT_MAX, Draft
from cloudless.coordinator.apps.updates.revision_snapshots import taken_before
from cloudless.coordinator.core import versions
from cloudless.coordinator.storage.core.object_store import restored_since
from cloudless.coordinator.volumes.snapshots import mounts
from cloudless.core.replacing import replace
from cloudless.errors import FailedPrecondition
from cloudless.resources.app.updates import AppUpdate, AppUpdateVolume, AppUpdateWorkload
from cloudless.resources.app.updates import AppUpdatePhase as Phase


@dataclass(frozen=True, slots=True)
class WayBack:
    revision: int  # that has failed
    cause: str
    changed: tuple[str, ...]  # the workloads that it has replaced
    has_started: bool  # otherwise all of them were still held back
    points: tuple[AppUpdateVolume, ...]
    restored: tuple[AppUpdateVolume, ...]  # those of `points` that return
    stops: tuple[str, ...]  # for that; empty: the whole app
    replica: str  # that has failed, for its logs
    blamed: tuple[str, ...]  # the digests that the schedule must not try again


def is_of_update(draft: Draft) -> bool:
    """Returns whether the app's current revision is that of a running update."""
    running = draft.stored.running
    return running is not None and running.revision == draft.app.current.number and not running.cause


def points(draft: Draft) -> tuple[AppUpdateVolume, ...]:
    """Returns the snapshots that have preceded the app's current revision."""
    state, app = draft.state, draft.app
    found = (taken_before(state, app, app.current.number, volume) for volume in volumes.protected_volumes(state, app))
    # A revision that a backup of the coordinators has brought back may have run for long since its snapshots.
    recent = (snapshot for snapshot in found if snapshot and not restored_since(snapshot.status.id, draft.index))
    return tuple(AppUpdateVolume(snapshot.spec.volume, before=snapshot.metadata.name) for snapshot in recent)


def assess(
    draft: Draft, cause: str, *, failure: health.Unhealthy | None = None, unvisited: Collection[str] = ()
) -> WayBack:
    """Judges the app's current revision, before anything has returned. For `unvisited`, see `Visitors`."""
    changed = visitors.changed(draft)
    has_started = any(record.preparation is None for record in changed)
    taken = points(draft) if has_started else ()
    possible = [point for point in taken if _can_be_restored(draft, point)]
    is_asked = draft.update.restore_data if is_of_update(draft) else draft.policy.restore_data
    stops = set[str]()
    if is_asked and any(_precedes_images(draft, point) for point in possible):
        restored = possible
    elif versions.schema_of_all(draft.state) < SEQUENCE_SCHEMA:
        restored = []
    else:
        restored = visitors.Visitors(draft, unvisited).untouched(possible)
        users = (user for point in restored for user in mounts.users(draft.state, draft.namespace, point.name))
        stops = {record.metadata.name for record in (*changed, *users)} if restored else set()
    return WayBack(
        revision=draft.app.current.number,
        cause=cause[:TEXT_MAX],
        changed=tuple(record.metadata.name for record in changed),
        has_started=has_started,
        points=taken,
        restored=tuple(restored),
        stops=tuple(sorted(stops)),
        replica=_newest_replica(draft, failure.workload) if failure and has_started else "",
        blamed=_blamed(draft, failure) if failure and has_started and is_of_update(draft) else (),
    )


def from_update(draft: Draft, way: WayBack) -> None:
    """Begins the way back from the running update, whose revision differs from the one before only in its images."""
    update, current = draft.update, draft.app.current
    old = {image.reference: image.before for image in update.images}
    revision = replace(
        unjudged(current),
        number=current.number + 1,
        images={**current.images, **old},
        cause=f"rollback of update {update.number}",
        actor=update.actor,
        returns_to=current.number - 1,
    )
    switched = {workload.name: workload.images for workload in update.workloads if workload.images}
    draft.switch(revision, switched)
    draft.blame(way.blamed)
    _begin(
        draft,
        way,
        generations={name: record.generation + 1 for name, record in draft.records.items() if name in switched},
    )


def from_revision(draft: Draft, way: WayBack, *, actor: str) -> None:
    """Begins the way back from a deployment. The app of `draft` has its earlier resources again."""
    members = starting.members(draft)
    watched = tuple(AppUpdateWorkload(record.metadata.name, health.expected_of(record)) for record in members)
    draft.add(AppUpdate(actor=actor, revision=way.revision, workloads=watched))
    prepared = {name: record.generation for name, record in draft.records.items() if record.preparation is not None}
    _begin(draft, way, generations=prepared)


def _begin(draft: Draft, way: WayBack, *, generations: dict[str, int]) -> None:
    """`generations`: those of the old version that are prepared, by workload."""
    draft.change(cause=way.cause, replica=way.replica, volumes=way.restored, restore_data=True, stops=way.stops)
    if versions.schema_of_all(draft.state) >= SEQUENCE_SCHEMA:
        draft.mark_rolled_back(way.changed)
    if not way.has_started:
        draft.change(restore_data=False)
        draft.end(Phase.ABORTED, f"{reverting.failed_part(draft.update)} changed nothing: {way.cause}")
        return
    try:
        if way.restored:
            reverting.require_return(draft)
            reverting.revert(draft, way.cause, unprepared=generations)
            return
    except FailedPrecondition as error:  # the old version on the present data is better than the failed one
        draft.change(cause=f"{way.cause}; the data was not restored: {error.message}"[:TEXT_MAX])
    draft.change(volumes=way.points, restore_data=False, stops=())
    reverting.revert(draft, draft.update.cause)


def _can_be_restored(draft: Draft, point: AppUpdateVolume) -> bool:
    volume = draft.volume(point.name)
    return volume is not None and not volumes.restore_obstacle(draft.state, draft.app, volume)


def _precedes_images(draft: Draft, point: AppUpdateVolume) -> bool:
    snapshot = draft.snapshot(point.before)
    return snapshot is not None and retention.purpose_of(snapshot) == volumes.REVISION


def _newest_replica(draft: Draft, workload: str) -> str:
    placed = (replica for replica in draft.state.replicas_of(draft.namespace, workload) if replica.node_id)
    newest = max(placed, key=lambda replica: (replica.generation, replica.status.restart_count), default=None)
    return newest.id if newest else ""


def _blamed(draft: Draft, failure: health.Unhealthy) -> tuple[str, ...]:
    """Returns the new images of the workload that has failed, or all new ones if it has none."""
    new = {image.reference: image.after for image in draft.update.images}
    own = next((workload.images for workload in draft.update.workloads if workload.name == failure.workload), {})
    return tuple(new[tag] for tag in own or new) if failure.own else ()
