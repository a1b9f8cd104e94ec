"""Decides which snapshots the next restore point of an app has, and which points expire."""

import hashlib
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field
from itertools import groupby
from typing import Final

from cloudless.backups.repository.about import ID_CHARS
from cloudless.coordinator.apps.core import history, members
from cloudless.coordinator.apps.restore_points.state import RecordRestorePoints
from cloudless.coordinator.core.state import State
from cloudless.coordinator.core.table import Key
from cloudless.coordinator.volumes.core.restore_points import (
    POINTS,
    AppKey,
    by_app,
    has_data,
    is_whole,
    points_of,
    snapshot_of,
)
from cloudless.coordinator.volumes.core.snapshots import (
    history_of,
    is_restorable,
    latest_snapshot,
    own_snapshots,
    snapshots_of,
)
from cloudless.core.replacing import replace
from cloudless.core.spec import Metadata
from cloudless.resources.app.model import REVISIONS_MAX, App
from cloudless.resources.app.restore_point import RestorePoint, RestorePointCopy, RestorePointVolume
from cloudless.resources.app.updates import AppUpdatePhase as Phase
from cloudless.resources.volume.model import PersistentVolume
from cloudless.resources.volume.transfer import TransferKind
from cloudless.resources.volumesnapshot.model import SnapshotPhase, VolumeSnapshot

POINTS_MAX: Final = 300  # of an app
_ROUND_MS: Final = 60_000  # snapshots that were asked for within this time belong in one point
_UNFINISHED: Final = (SnapshotPhase.PENDING, SnapshotPhase.CAPTURING)


@dataclass
class Copies:
    """Holds what one pass has done and found at the off-site target."""

    written: dict[AppKey, RestorePointCopy] = field(default_factory=dict)
    lost: set[Key] = field(default_factory=set)  # the points whose copy is gone
    undeleted: set[Key] = field(default_factory=set)  # the expired points whose copy is still there


def entries(state: State, copies: Copies, *, now_ms: int) -> Iterator[RecordRestorePoints]:
    """Yields an entry for each app whose points change."""
    left = dict(by_app(state.table(RestorePoint)))
    for (namespace, name), app in sorted(state.table(App).items()):
        points = left.pop(key := (namespace, name, app.created_at_ms), ())
        removed = [point.metadata for point in expired(state, points) if POINTS.key(point) not in copies.undeleted]
        lost = (point for point in points if POINTS.key(point) in copies.lost and point.metadata not in removed)
        stored = [replace(point, copy=None) for point in lost]
        if app.history and (new := _next_point(state, app, copies.written.get(key), now_ms=now_ms)):
            stored.append(new)
        if stored or removed:
            yield RecordRestorePoints(tuple(stored), tuple(removed))
    for points in left.values():  # their copies stay, because a deleted app is restored from them
        yield RecordRestorePoints(removed=tuple(point.metadata for point in points))


def volumes_of(state: State, app: App) -> list[PersistentVolume]:
    """Returns the volumes with data that the app owns or mounts, in the order of their names."""
    found = {volume.metadata.name: volume for volume in members.volumes_of(state, app.metadata)}
    for record in members.workloads_of(state, app.metadata):
        for name in (volume.persistent.name for volume in record.spec.volumes if volume.persistent):
            if (volume := state.table(PersistentVolume).get((app.metadata.namespace, name))) is not None:
                found[name] = volume
    return [volume for _, volume in sorted(found.items()) if has_data(volume)]


def snapshots_for(state: State, app: App) -> dict[str, VolumeSnapshot]:
    """Returns the snapshots that a point of the app would have now, by the name of their volume."""
    if not len(state.table(VolumeSnapshot)):
        return {}
    volumes = volumes_of(state, app)
    newest = {volume.metadata.name: found for volume in volumes if (found := _newest(state, volume))}
    if returning := returning_to(state, app):  # the app has its earlier revision already, and the data follows
        return newest | {
            name: snapshot for name, snapshot in returning.items() if name in newest and is_restorable(state, snapshot)
        }
    update = app.update.running if app.update else None
    # An update's own snapshots are temporary.
    if (update is not None and update.phase is not Phase.RECOVERING) or _is_within_round(state, volumes, newest):
        last = points_of(state, app)[-1:]
        parts = (part for point in last for part in point.volumes)
        held = {part.name: snapshot_of(state, app.metadata.namespace, part) for part in parts}
        intact = {
            name: snapshot
            for name, snapshot in held.items()
            if name in newest and snapshot and is_restorable(state, snapshot)
        }
        return intact if len(intact) == len(held) else newest
    return newest


def returning_to(state: State, app: App) -> dict[str, VolumeSnapshot]:
    """Returns the snapshots from which the app's volumes are being restored, by the name of their volume."""
    update, snapshots = app.update.running if app.update else None, state.table(VolumeSnapshot)
    if update is None or not update.restore_data or update.phase not in (Phase.REVERTING, Phase.RESTORING):
        return {}
    named = ((volume.name, snapshots.get((app.metadata.namespace, volume.before))) for volume in update.volumes)
    return {name: snapshot for name, snapshot in named if snapshot is not None}


def _newest(state: State, volume: PersistentVolume) -> VolumeSnapshot | None:
    """Returns the newest intact snapshot that the volume's present contents descend from."""
    histories, base = histories_of(state, volume), latest_snapshot(state, volume)
    own = [snapshot for snapshot in reversed(own_snapshots(state, volume)) if snapshot.status.history in histories]
    own += [base] if base is not None and base.spec.volume == volume.metadata.name else []
    return next((snapshot for snapshot in own if is_restorable(state, snapshot)), None)


def histories_of(state: State, volume: PersistentVolume) -> set[str]:
    """Returns the histories of the snapshots that the volume's contents descend from. A failover to a standby begins a
    new one, although the standby has continued the one before."""
    present, transfer = history_of(volume), volume.status.transfer
    if transfer is None or transfer.kind is not TransferKind.FAILOVER or not transfer.direct:
        return {present}
    before = [snapshot.status.history for snapshot in own_snapshots(state, volume) if snapshot.status.id < transfer.id]
    return {present, *before[-1:]}


def _is_within_round(state: State, volumes: Sequence[PersistentVolume], newest: dict[str, VolumeSnapshot]) -> bool:
    """Returns whether a snapshot is still being taken that was asked for together with the newest finished one."""
    asked_at_ms = max((snapshot.created_at_ms for snapshot in newest.values()), default=0)
    return any(
        snapshot.status.phase in _UNFINISHED and abs(snapshot.created_at_ms - asked_at_ms) < _ROUND_MS
        for volume in volumes
        if volume.metadata.name not in newest or newest[volume.metadata.name].created_at_ms != asked_at_ms
        for snapshot in snapshots_of(state, volume.metadata.namespace, volume.metadata.name)
    )


def _next_point(state: State, app: App, copy: RestorePointCopy | None, *, now_ms: int) -> RestorePoint | None:
    """Returns a point if the app has snapshots, and they, its revision or its `copy` are new."""
    parts = tuple(
        RestorePointVolume(name, snap.metadata.name, snap.status.id, snap.status.started_at_ms, snap.status.size_bytes)
        for name, snap in snapshots_for(state, app).items()
    )
    last = next(reversed(points_of(state, app)), RestorePoint())
    if not parts or (copy is None and (last.volumes, last.app_revision.number) == (parts, app.current.number)):
        return None
    created_at_ms = max(now_ms, last.created_at_ms + 1)  # their order must survive a clock that goes back
    namespace, name = app.metadata.namespace, app.metadata.name
    digest = copy.root if copy else hashlib.sha256(f"{namespace}/{name}/{created_at_ms}".encode()).hexdigest()
    needed = tuple(member for member in app.current.members if member.stored)
    return RestorePoint(
        Metadata(f"{name}.{digest[:ID_CHARS]}", namespace),
        id=digest[:ID_CHARS],
        app=name,
        app_created_at_ms=app.created_at_ms,
        created_at_ms=created_at_ms,
        app_revision=replace(history.unjudged(app.current), members=needed),
        volumes=parts,
        copy=copy,
    )


def expired(state: State, points: Sequence[RestorePoint]) -> Iterator[RestorePoint]:
    """Yields those of one app's points that have lost a snapshot, or that add too little. They are oldest first.

    Of many points with the same snapshots, the first and the last stay, apart from the app's latest points."""
    whole = [point for point in points if is_whole(state, point)]
    runs = [list(run) for _, run in groupby(whole, key=lambda point: point.volumes)]
    kept = {point.id for run in runs for point in (run[0], run[-1])} | {point.id for point in whole[-REVISIONS_MAX:]}
    if len(kept) > POINTS_MAX:
        kept = {run[0].id for run in runs[-POINTS_MAX + 1 :]} | {whole[-1].id}
    return (point for point in points if point.id not in kept)
