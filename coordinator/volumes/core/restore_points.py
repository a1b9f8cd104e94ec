"""Defines the table of restore points, and decides which snapshots their retention keeps (ADR 0110)."""

import hashlib
from collections.abc import Mapping, Sequence
from typing import Final

from cloudless.coordinator.core.persistent import Map
from cloudless.coordinator.core.state import State
from cloudless.coordinator.core.table import Key, Table
from cloudless.coordinator.volumes.core.inventory import grouped
from cloudless.coordinator.volumes.core.snapshots import is_usable
from cloudless.core.remembered import remembered
from cloudless.resources.app.model import App
from cloudless.resources.app.restore_point import RestorePoint, RestorePointVolume
from cloudless.resources.snapshotschedule.model import is_default
from cloudless.resources.volume.model import PersistentVolume, is_external
from cloudless.resources.volume.policy import SnapshotDestination, location_of
from cloudless.resources.volumesnapshot.model import VolumeSnapshot

SCHEMA: Final = 19
POINTS: Final = Table(kind="restorepoint", record=RestorePoint, field="restore_points", since=13)
DAY_MS: Final = 86_400_000

AppKey = tuple[str, str, int]  # the namespace, the name and the time of its creation


def has_data(volume: PersistentVolume) -> bool:
    """Returns whether the volume has files of its own, which a restore point would cover."""
    status = volume.status
    return bool(status.node_id or is_external(volume.spec)) and not (
        volume.deleting or status.copy_of or status.kept_from
    )


@remembered
def by_app(points: Map[Key, RestorePoint]) -> Mapping[AppKey, tuple[RestorePoint, ...]]:
    """Returns the points of each app, oldest first."""
    return grouped((point.app_key, point) for point in sorted(points.values(), key=_age))


def _age(point: RestorePoint) -> tuple[list[int], int, str]:
    """Orders points by the log indexes of their snapshots, which a clock that goes back does not disturb."""
    return sorted((part.snapshot_id for part in point.volumes), reverse=True), point.created_at_ms, point.id


def points_of(state: State, app: App) -> tuple[RestorePoint, ...]:
    """Returns the points of this app, oldest first, and none of an earlier app with its name."""
    return by_app(state.table(RestorePoint)).get((app.metadata.namespace, app.metadata.name, app.created_at_ms), ())


def copy_place(to: SnapshotDestination, app: AppKey) -> tuple[str, str]:
    """Returns the location of a target, and the id of the repository that has the app's copies there."""
    return location_of(to), hashlib.sha256("/".join(map(str, (to.secret, *app))).encode()).hexdigest()[:32]


def snapshot_of(state: State, namespace: str, part: RestorePointVolume) -> VolumeSnapshot | None:
    """Returns the snapshot of a point's volume, or None if it was deleted, also if another one has its name now."""
    found = state.table(VolumeSnapshot).get((namespace, part.snapshot))
    return found if found is not None and found.status.id == part.snapshot_id and is_usable(found) else None


def is_whole(state: State, point: RestorePoint) -> bool:
    """Returns whether all snapshots of the point still exist."""
    return all(snapshot_of(state, point.metadata.namespace, part) for part in point.volumes)


@remembered
def _by_snapshot(points: Map[Key, RestorePoint]) -> Mapping[Key, tuple[RestorePoint, ...]]:
    """Indexes the restore points by the (namespace, name) of each snapshot that they include."""
    ordered = (point for listed in by_app(points).values() for point in listed)
    return grouped(((point.metadata.namespace, part.snapshot), point) for point in ordered for part in point.volumes)


def kept_of_day(state: State, snapshots: Sequence[VolumeSnapshot]) -> VolumeSnapshot:
    """Chooses among one volume's default snapshots of one day, which are oldest first.

    It is the one in that day's first restore point, or else the first. If each volume kept its own first snapshot, a
    volume that began late would leave the day without a whole point."""
    day = snapshots[0].status.started_at_ms // DAY_MS
    for snapshot in snapshots:
        namespace = snapshot.metadata.namespace
        for point in _by_snapshot(state.table(RestorePoint)).get((namespace, snapshot.metadata.name), ()):
            parts = [snapshot_of(state, namespace, part) for part in point.volumes]
            if all(part and (part.status.started_at_ms // DAY_MS == day or not is_default(part)) for part in parts):
                return snapshot
    return snapshots[0]
