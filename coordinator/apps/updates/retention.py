"""Decides which of the snapshots from before changes have expired."""

from collections.abc import Collection, Iterator
from typing import Final

from cloudless.coordinator.apps.updates import volumes
from cloudless.coordinator.core.state import State
from cloudless.coordinator.volumes.core.snapshots import is_usable, own_snapshots, snapshots_of
from cloudless.core.syntax.labels import BEFORE_UPLOAD, UPLOAD_SNAPSHOTS_KEPT
from cloudless.resources.app.updates import KEEP, AppUpdatePolicy
from cloudless.resources.volume.model import PersistentVolume
from cloudless.resources.volumesnapshot.model import SnapshotPhase, VolumeSnapshot

REPLACEMENT: Final = "replacement"  # the value of BEFORE_UPLOAD, and the purpose of such a snapshot


def expired(state: State, volume: PersistentVolume, policy: AppUpdatePolicy) -> Iterator[VolumeSnapshot]:
    """Yields the volume's snapshots that the newest ones have made unnecessary, and the failed attempts."""
    kept = {
        volumes.REVISION: policy.keep or KEEP,
        volumes.SETTINGS: 1,
        volumes.INTERIM: 1,
        volumes.COPY: 0,
        REPLACEMENT: UPLOAD_SNAPSHOTS_KEPT,
    }
    own = own_snapshots(state, volume)
    for purpose, count in kept.items():
        taken = [snapshot for snapshot in own if purpose_of(snapshot) == purpose]
        yield from _beyond([snapshot for snapshot in taken if is_usable(snapshot)], count)
        yield from (snapshot for snapshot in taken if snapshot.status.phase is SnapshotPhase.FAILED)
    # Of deleted volumes with this name, the newest stay: they may be the only copies.
    of_former_volumes = [
        snapshot
        for snapshot in snapshots_of(state, volume.metadata.namespace, volume.metadata.name)
        if snapshot.status.id and snapshot.status.volume_created_at_ms != volume.created_at_ms
        if snapshot.metadata.labels.get(volumes.PURPOSE) != volumes.BEFORE and purpose_of(snapshot) in kept
    ]
    yield from _beyond(of_former_volumes, KEEP + 2)


def purpose_of(snapshot: VolumeSnapshot) -> str:
    """Returns why a change took the snapshot; empty if none did, or if a user has removed the label to keep it."""
    labels = snapshot.metadata.labels
    if labels.get(BEFORE_UPLOAD) == REPLACEMENT:
        return REPLACEMENT
    purpose = labels.get(volumes.PURPOSE, "") if volumes.OF_APP in labels else ""
    return volumes.REVISION if purpose == volumes.BEFORE else purpose


def _beyond(oldest_first: Collection[VolumeSnapshot], count: int) -> list[VolumeSnapshot]:
    return list(oldest_first)[: max(0, len(oldest_first) - count)]
