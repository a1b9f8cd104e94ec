"""Decides which restore points an app gets, which have a copy at the off-site target, and which expire."""

import hashlib
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Final

from cloudless.backups.repository.about import ID_CHARS
from cloudless.coordinator.apps.core import history
from cloudless.coordinator.apps.restore_points import lineage
from cloudless.coordinator.apps.restore_points.state import RecordRestorePoints
from cloudless.coordinator.core.state import State
from cloudless.coordinator.core.table import Key
from cloudless.coordinator.volumes.core.restore_points import POINTS, by_app, is_whole, points_of
from cloudless.coordinator.volumes.core.snapshots import is_restorable, own_snapshots
from cloudless.core.replacing import replace
from cloudless.core.spec import Metadata
from cloudless.resources.app.model import App, AppRevision
from cloudless.resources.app.restore_point import RestorePoint, RestorePointCopy, RestorePointVolume
from cloudless.resources.volume.model import PersistentVolume
from cloudless.resources.volumesnapshot.model import SnapshotTrigger, VolumeSnapshot

POINTS_MAX: Final = 300  # of an app

_Round = dict[str, VolumeSnapshot]  # by the name of their volume


@dataclass
class Copies:
    """Holds what one pass has done and found at the off-site target, by the key of the point."""

    written: dict[Key, RestorePointCopy] = field(default_factory=dict)
    lost: set[Key] = field(default_factory=set)  # the points whose copy is gone
    undeleted: set[Key] = field(default_factory=set)  # the expired points whose copy is still there


def additions(state: State) -> Iterator[RecordRestorePoints]:
    """Yields an entry for each app that has snapshots which are newer than its points."""
    for _, app in sorted(state.table(App).items()) if len(state.table(VolumeSnapshot)) else ():
        if app.history and (new := tuple(_new_points(state, app))):
            yield RecordRestorePoints(new)


def amendments(state: State, copies: Copies) -> Iterator[RecordRestorePoints]:
    """Yields an entry for each app with points that expire, or whose copies have changed."""
    changed: dict[Key, RestorePointCopy | None] = {**dict.fromkeys(copies.lost), **copies.written}
    for (namespace, name, created_at_ms), points in by_app(state.table(RestorePoint)).items():
        app = state.table(App).get((namespace, name))
        if app is None or app.created_at_ms != created_at_ms:  # the copies stay: a deleted app is restored from them
            removed = [point.metadata for point in points]
        else:
            removed = [point.metadata for point in expired(state, points) if POINTS.key(point) not in copies.undeleted]
        kept = (point for point in points if POINTS.key(point) in changed and point.metadata not in removed)
        stored = tuple(replace(point, copy=changed[POINTS.key(point)]) for point in kept)
        if stored or removed:
            yield RecordRestorePoints(stored, tuple(removed))


def expired(state: State, points: Sequence[RestorePoint]) -> Iterator[RestorePoint]:
    """Yields those of one app's points that have lost a snapshot, or are beyond the limit. They are oldest first."""
    kept = {point.id for point in [point for point in points if is_whole(state, point)][-POINTS_MAX:]}
    return (point for point in points if point.id not in kept)


def copied_point(state: State, app: App) -> RestorePoint | None:
    """Returns the point that a copy of the app would hold now: one with its revision and its off-site snapshots."""
    wanted = (_parts(lineage.off_site_snapshots(state, app)), app.current.number)
    return next(
        (point for point in points_of(state, app) if (point.volumes, point.app_revision.number) == wanted), None
    )


def _new_points(state: State, app: App) -> Iterator[RestorePoint]:
    """Yields a point for each round of snapshots since the app's newest point."""
    volumes = lineage.volumes_of(state, app)
    whole = (point for point in points_of(state, app) if is_whole(state, point))
    known = {(part.snapshot, part.snapshot_id) for point in whole for part in point.volumes}
    taken = (snapshot for volume in volumes for snapshot in own_snapshots(state, volume))
    own = [item for item in taken if item.created_at_ms >= app.created_at_ms and is_restorable(state, item)]
    rounds = _rounds(app, sorted(own, key=lambda snapshot: snapshot.status.id))
    # These add a snapshot that has finished after later ones, and those that the app began with.
    newest = {volume.metadata.name: found[0] for volume in volumes if (found := lineage.ancestors(state, volume))}
    if lineage.is_incomplete(state, volumes, newest):
        rounds, newest = rounds[:-1], {}
    first = max((at for at, members in enumerate(rounds) if not known.isdisjoint(_identities(members))), default=0)
    for members in (*rounds[first:], newest):
        if known.issuperset(_identities(members)):
            continue
        if (revision := _author(app, max(members.values(), key=lambda snapshot: snapshot.status.id))) is not None:
            snapshots = _completed(state, volumes, members)
            known |= _identities(snapshots)
            yield _point(app, revision, _parts(snapshots))


def _identities(snapshots: _Round) -> set[tuple[str, int]]:
    return {(snapshot.metadata.name, snapshot.status.id) for snapshot in snapshots.values()}


def _rounds(app: App, snapshots: Sequence[VolumeSnapshot]) -> list[_Round]:
    """Groups the snapshots that were asked for together, of different volumes, while one revision ran."""
    rounds: list[_Round] = []
    for snapshot in snapshots:
        first = next(iter(rounds[-1].values())) if rounds else None
        is_near = first is not None and abs(snapshot.created_at_ms - first.created_at_ms) < lineage.ROUND_MS
        if (
            not (first and is_near and _author(app, first) == _author(app, snapshot))
            or snapshot.spec.volume in rounds[-1]
        ):
            rounds.append({})
        rounds[-1][snapshot.spec.volume] = snapshot
    return rounds


def _author(app: App, snapshot: VolumeSnapshot) -> AppRevision | None:
    """Returns the revision that wrote the snapshot's data, or None if the app's history no longer has it. A snapshot
    of an earlier release does not name it, and one from before the app holds the data that it began with."""
    if snapshot.created_at_ms >= app.created_at_ms:
        for author in (author for author in snapshot.status.authors if author.app == app.metadata.name):
            return next((revision for revision in app.history if revision.number == author.revision), None)
    earlier = [revision for revision in app.history if revision.created_at_ms < snapshot.created_at_ms]
    return earlier[-1] if earlier else next((revision for revision in app.history if revision.number == 1), None)


def _completed(state: State, volumes: Sequence[PersistentVolume], members: _Round) -> _Round:
    """Returns the round with the newest earlier snapshot of each other volume that has one."""
    last_id, found = max(snapshot.status.id for snapshot in members.values()), dict(members)
    for volume in (volume for volume in volumes if volume.metadata.name not in members):
        for snapshot in lineage.ancestors(state, volume):
            if snapshot.status.id < last_id or snapshot.status.trigger is SnapshotTrigger.IMPORT:
                found[volume.metadata.name] = snapshot
                break
    return found


def _parts(snapshots: Mapping[str, VolumeSnapshot]) -> tuple[RestorePointVolume, ...]:
    return tuple(
        RestorePointVolume(name, snap.metadata.name, snap.status.id, snap.status.started_at_ms, snap.status.size_bytes)
        for name, snap in sorted(snapshots.items())
    )


def _point(app: App, revision: AppRevision, parts: tuple[RestorePointVolume, ...]) -> RestorePoint:
    """Returns the point of these snapshots. They alone decide its id, so equal points are one."""
    namespace, name = app.metadata.namespace, app.metadata.name
    identity = (namespace, name, app.created_at_ms, [(part.snapshot, part.snapshot_id) for part in parts])
    digest = hashlib.sha256(repr(identity).encode()).hexdigest()[:ID_CHARS]
    needed = tuple(member for member in revision.members if member.stored)
    return RestorePoint(
        Metadata(f"{name}.{digest}", namespace),
        id=digest,
        app=name,
        app_created_at_ms=app.created_at_ms,
        created_at_ms=max(part.taken_at_ms for part in parts),
        app_revision=replace(history.unjudged(revision), members=needed),
        volumes=parts,
    )
