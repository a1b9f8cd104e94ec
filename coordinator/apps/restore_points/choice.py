"""Computes the status of a restore point, and chooses the one that a restore uses."""

from collections.abc import Iterator, Sequence
from datetime import UTC, datetime
from itertools import groupby

from cloudless.backups.repository.about import ID_CHARS
from cloudless.coordinator.apps.core import members
from cloudless.coordinator.apps.restore_points import lineage
from cloudless.coordinator.apps.updates import volumes
from cloudless.coordinator.core.state import State
from cloudless.coordinator.volumes.core.protection import protection_of
from cloudless.coordinator.volumes.core.restore_points import copy_place, is_whole, points_of, snapshot_of
from cloudless.coordinator.volumes.core.snapshots import is_restorable, own_snapshots, restored_at_ms
from cloudless.core.containers import references
from cloudless.core.secret import SecretRecord
from cloudless.errors import FailedPrecondition, NotFound
from cloudless.resources.app.model import App
from cloudless.resources.app.restore_point import (
    IN_FABRIC,
    MIXED,
    OFFSITE,
    RestorePoint,
    RestorePointStatus,
    RestorePointVolume,
)
from cloudless.resources.volume.model import PersistentVolume, is_external
from cloudless.resources.volumesnapshot.model import VolumeRepository, VolumeSnapshot


def listed(state: State, app: App) -> list[RestorePoint]:
    """Returns the app's points, oldest first, without those that are about to be removed."""
    return [point for point in points_of(state, app) if is_whole(state, point)]


def distinct(state: State, app: App) -> list[RestorePoint]:
    """Returns the points to show: the newest of successive ones with the same revision and files."""

    def contents(point: RestorePoint) -> object:
        snapshots = filter(None, (snapshot_of(state, point.metadata.namespace, part) for part in point.volumes))
        files = [snapshot.status.same_as or snapshot.status.id for snapshot in snapshots]
        return files, point.app_revision.number, bool(problem_of(state, point))

    return [list(equal)[-1] for _, equal in groupby(listed(state, app), key=contents)]


def problem_of(state: State, point: RestorePoint) -> str:
    """Returns a message about the point's first snapshot that cannot be restored, or ""."""
    for part in point.volumes:
        snapshot = snapshot_of(state, point.metadata.namespace, part)
        if snapshot is None or not is_restorable(state, snapshot):
            return f"its snapshot {part.snapshot} is missing, damaged or has another password"
    return ""


def status_of(state: State, app: App, point: RestorePoint) -> RestorePointStatus:
    """Returns a restore point's problem, where it is stored, its last test and the data it lacks."""
    namespace, problem = point.metadata.namespace, problem_of(state, point)
    snapshots = [found for part in point.volumes if (found := snapshot_of(state, namespace, part))]
    tested_at_ms = [restored_at_ms(state, snapshot) for snapshot in snapshots]
    return RestorePointStatus(
        problem,
        stored="" if problem else _stored(state, point, snapshots),
        tested_at_ms=max(tested_at_ms) if not problem and all(tested_at_ms) else 0,
        uncovered=tuple(volumes.unprotected(state, app, (part.name for part in restored_parts(state, app, point)))),
    )


def _stored(state: State, point: RestorePoint, snapshots: Sequence[VolumeSnapshot]) -> str:
    """Returns where the point is stored: OFFSITE, IN_FABRIC or MIXED. An earlier target does not count as off-site: it
    is no longer read back, and its address and password may be forgotten."""
    repositories, target = state.table(VolumeRepository), protection_of(state).offsite
    places = [repositories[point.metadata.namespace, snapshot.status.repository].destination for snapshot in snapshots]
    if point.copy is None or target is None:
        return MIXED if point.copy or any(places) else IN_FABRIC
    to = target.destination
    is_current = (point.copy.location, point.copy.repository) == copy_place(to, point.app_key)
    return OFFSITE if is_current and all(place and (place == to or not place.is_sealed) for place in places) else MIXED


def restored_parts(state: State, app: App, point: RestorePoint) -> list[RestorePointVolume]:
    """Returns the parts that a restore replaces. Directories, and volumes that the app only reads, stay as they are."""
    own = {volume.metadata.name for volume in members.volumes_of(state, app.metadata)}
    own |= {volume.metadata.name for volume in volumes.written_volumes(state, app)}
    present = ((part, state.table(PersistentVolume).get((app.metadata.namespace, part.name))) for part in point.volumes)
    return [part for part, volume in present if volume and part.name in own and not is_external(volume.spec)]


def choose(state: State, app: App, *, point_id: str, at_ms: int) -> tuple[RestorePoint, list[str]]:
    """Returns the point with this id, or else the newest intact one that is not later than `at_ms`, and warnings.
    Without either, it passes over the data that a restore has replaced. Raises NotFound (RestorePointNotFound) and
    FailedPrecondition (RestorePointDamaged)."""
    name, points = app.metadata.name, listed(state, app)
    remedy = f"see `cloudlessctl app restore-points {name}`"
    if point_id:
        found = [point for point in points if point_id in (point.id, point.copy and point.copy.root[:ID_CHARS])]
        missing = f"has no restore point {point_id[:80]}"
    elif points:
        found = (
            [point for point in points if _finished_at_ms(state, point) <= at_ms]
            if at_ms
            else _past(state, app, points)
        )
        missing = f"has no restore point that old; its oldest is of {instant(points[0].created_at_ms)}"
    else:
        found, missing = [], "has no restore point, because none of its volumes has a snapshot"
        remedy = "`cloudlessctl backup status` says why, and `app rollback` returns to an earlier revision"
    if not found:
        raise NotFound(f"app {name} {missing}", reason="RestorePointNotFound", remedy=remedy)
    skipped: list[str] = []
    for point in reversed(found):
        if not (problem := problem_of(state, point)):
            return point, [f"a newer point is skipped: {cause}" for cause in skipped[:1]]
        skipped.append(f"restore point {point.id} cannot be restored in full: {problem}")
    remedy += ", or restore the intact files with `backup restore-volume`"
    raise FailedPrecondition(skipped[0], reason="RestorePointDamaged", remedy=remedy)


def _finished_at_ms(state: State, point: RestorePoint) -> int:
    """Returns the time after which nothing was written that the point holds."""
    snapshots = filter(None, (snapshot_of(state, point.metadata.namespace, part) for part in point.volumes))
    return max((point.created_at_ms, *(snapshot.status.finished_at_ms for snapshot in snapshots)))


def _past(state: State, app: App, points: list[RestorePoint]) -> list[RestorePoint]:
    """Returns the points without those whose data a restore has left behind; all if no other remains."""
    ancestors = (snapshot for volume in lineage.volumes_of(state, app) for snapshot in lineage.ancestors(state, volume))
    ids = {snapshot.status.id for snapshot in ancestors}
    replaced = {
        snapshot.status.id
        for volume in lineage.volumes_of(state, app)
        for snapshot in own_snapshots(state, volume)
        if snapshot.status.id not in ids and is_restorable(state, snapshot)
    }
    return [point for point in points if replaced.isdisjoint(part.snapshot_id for part in point.volumes)] or points


def newer_secrets(state: State, app: App, point: RestorePoint) -> Iterator[str]:
    """Yields a warning for each secret of the app's workloads that has changed since the point. `state` must be from
    after the rollback, whose own secrets are those of the point."""
    names = {
        name for record in members.workloads_of(state, app.metadata) for name in references.secret_names(record.spec)
    }
    stated = {member.name for member in app.current.members if member.kind == "Secret" and not member.stored}
    is_rolled_back = app.current.returns_to == point.app_revision.number
    for name in sorted(names - stated if is_rolled_back else names):
        record = state.table(SecretRecord).get((app.metadata.namespace, name))
        if record is not None and record.secret.updated_at_ms > point.created_at_ms:
            copy = point.copy.root[:ID_CHARS] if point.copy else ""
            earlier = copy and f"; `backup restore-files` gets the earlier one from {copy}"
            yield f"secret/{name} has changed since the point, and keeps its present value{earlier}"


def instant(ms: int) -> str:
    """Formats a time as an ISO 8601 timestamp in UTC."""
    return f"{datetime.fromtimestamp(ms / 1000, UTC):%Y-%m-%dT%H:%M:%SZ}"
