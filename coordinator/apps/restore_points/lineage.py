"""Finds the snapshots that the data of an app descends from, and those of them that its off-site copy names."""

from collections.abc import Sequence
from typing import Final

from cloudless.coordinator.apps.core import members
from cloudless.coordinator.core.state import State
from cloudless.coordinator.volumes.core.restore_points import has_data, points_of, snapshot_of
from cloudless.coordinator.volumes.core.snapshots import history_of, is_restorable, own_snapshots, snapshots_of
from cloudless.resources.app.model import App
from cloudless.resources.app.updates import AppUpdatePhase as Phase
from cloudless.resources.volume.model import PersistentVolume
from cloudless.resources.volume.transfer import TransferKind
from cloudless.resources.volumesnapshot.model import SnapshotPhase, VolumeSnapshot

ROUND_MS: Final = 60_000  # snapshots that were asked for within this time belong in one point


def volumes_of(state: State, app: App) -> list[PersistentVolume]:
    """Returns the volumes with data that the app owns or mounts, in the order of their names."""
    found = {volume.metadata.name: volume for volume in members.volumes_of(state, app.metadata)}
    for record in members.workloads_of(state, app.metadata):
        for name in (volume.persistent.name for volume in record.spec.volumes if volume.persistent):
            if (volume := state.table(PersistentVolume).get((app.metadata.namespace, name))) is not None:
                found[name] = volume
    return [volume for _, volume in sorted(found.items()) if has_data(volume)]


def ancestors(state: State, volume: PersistentVolume) -> list[VolumeSnapshot]:
    """Returns the intact snapshots that the volume's present contents descend from, newest first."""
    histories, fill = histories_of(state, volume), volume.status.fill
    found = [snapshot for snapshot in reversed(own_snapshots(state, volume)) if snapshot.status.history in histories]
    base = state.table(VolumeSnapshot).get((volume.metadata.namespace, fill.snapshot)) if fill else None
    if fill and base and (base.spec.volume, base.status.id) == (volume.metadata.name, fill.snapshot_id):
        found.append(base)
    return [snapshot for snapshot in found if is_restorable(state, snapshot)]


def histories_of(state: State, volume: PersistentVolume) -> set[str]:
    """Returns the histories of the snapshots that the volume's contents descend from. A failover to a standby begins a
    new one, although the standby has continued the one before."""
    present, transfer = history_of(volume), volume.status.transfer
    if transfer is None or transfer.kind is not TransferKind.FAILOVER or not transfer.direct:
        return {present}
    before = [snapshot.status.history for snapshot in own_snapshots(state, volume) if snapshot.status.id < transfer.id]
    return {present, *before[-1:]}


def is_incomplete(
    state: State, volumes: Sequence[PersistentVolume], newest: dict[str, VolumeSnapshot], *, off_site: bool = False
) -> bool:
    """Returns whether a snapshot is still being taken that was asked for together with the last of these. With
    `off_site`, one also counts until the first attempt to upload it has ended."""

    def is_unfinished(snapshot: VolumeSnapshot) -> bool:
        upload = snapshot.status.upload
        is_uploading = off_site and upload is not None and not upload.failures
        return is_uploading or snapshot.status.phase in (SnapshotPhase.PENDING, SnapshotPhase.CAPTURING)

    asked_at_ms = max((snapshot.created_at_ms for snapshot in newest.values()), default=0)
    return any(
        is_unfinished(snapshot) and abs(snapshot.created_at_ms - asked_at_ms) < ROUND_MS
        for volume in volumes
        if volume.metadata.name not in newest or newest[volume.metadata.name].created_at_ms != asked_at_ms
        for snapshot in snapshots_of(state, volume.metadata.namespace, volume.metadata.name)
    )


def off_site_snapshots(state: State, app: App) -> dict[str, VolumeSnapshot]:
    """Returns the snapshots that the app's off-site copy names now, by the name of their volume. None of them awaits
    its upload, because the copy must be restorable from the bucket alone."""
    if not len(state.table(VolumeSnapshot)):
        return {}

    def is_settled(snapshot: VolumeSnapshot | None) -> bool:
        return snapshot is not None and snapshot.status.upload is None and is_restorable(state, snapshot)

    volumes = volumes_of(state, app)
    candidates = (
        (volume.metadata.name, next(filter(is_settled, ancestors(state, volume)), None)) for volume in volumes
    )
    newest = {name: snapshot for name, snapshot in candidates if snapshot}
    if returning := returning_to(state, app):  # the app has its earlier revision already, and the data follows
        return newest | {
            name: snapshot for name, snapshot in returning.items() if name in newest and is_settled(snapshot)
        }
    if is_incomplete(state, volumes, newest, off_site=True):
        for point in [point for point in points_of(state, app) if point.copy][-1:]:
            held = {part.name: snapshot_of(state, app.metadata.namespace, part) for part in point.volumes}
            intact = {name: snapshot for name, snapshot in held.items() if snapshot and is_settled(snapshot)}
            if len(intact) == len(held) and intact.keys() <= newest.keys():
                return intact
    return newest


def returning_to(state: State, app: App) -> dict[str, VolumeSnapshot]:
    """Returns the snapshots from which the app's volumes are being restored, by the name of their volume."""
    update, snapshots = app.update.running if app.update else None, state.table(VolumeSnapshot)
    if update is None or not update.restore_data or update.phase not in (Phase.REVERTING, Phase.RESTORING):
        return {}
    named = ((volume.name, snapshots.get((app.metadata.namespace, volume.before))) for volume in update.volumes)
    return {name: snapshot for name, snapshot in named if snapshot is not None}
