"""Looks up the scrub or repair that a copy of a volume runs, and the copies that its damaged files need."""

from cloudless.coordinator.core import versions
from cloudless.coordinator.core.schemas import REVISIONS_SCHEMA
from cloudless.coordinator.core.state import State
from cloudless.coordinator.volumes.core.snapshots import is_usable
from cloudless.core.model import Node
from cloudless.core.storage.volume_damage import INTACT, SCRUB_FEATURE, ScrubAction
from cloudless.core.storage.volume_tasks import ScrubTask, SnapshotRef, VolumeTask
from cloudless.resources.volume.integrity import VolumeScrub
from cloudless.resources.volume.model import PersistentVolume, VolumePhase, is_external
from cloudless.resources.volumesnapshot.model import VolumeSnapshot


def takes_scrubs(state: State, node: Node | None) -> bool:
    """Returns whether the node exists and can scrub, and the fabric's schema level allows scrubs."""
    return node is not None and versions.level(state) >= REVISIONS_SCHEMA and node.device.has_feature(SCRUB_FEATURE)


def is_scrubbable(copy: PersistentVolume) -> bool:
    """Returns whether the copy is a volume in service, or a standby that has had a whole round. A directory or share is
    not: its inodes and times need not prove that a file is unchanged."""
    status = copy.status
    if copy.deleting or status.failed_at_ms or is_external(copy.spec):
        return False
    if status.sync is not None:
        return status.phase is VolumePhase.RESTORING and bool(status.sync.standby_for and status.sync.synced_round)
    return status.phase is VolumePhase.READY and not status.copy_of


def running_scrub(copy: PersistentVolume) -> VolumeScrub | None:
    """Returns the copy's scrub if it has not finished, or None."""
    scrub = copy.status.scrub
    return scrub if scrub is not None and not scrub.finished_at_ms else None


def scrub_task(state: State, copy: PersistentVolume) -> VolumeTask | None:
    """Returns the task of the copy's running scrub or repair, or None. A repair from a standby is part of a round
    instead."""
    if (scrub := running_scrub(copy)) is None or not is_scrubbable(copy):
        return None
    uid, repository, source = copy.status.uid, "", None
    if scrub.action is ScrubAction.REPAIR:
        snapshot = state.table(VolumeSnapshot).get((copy.metadata.namespace, scrub.source))
        if snapshot is None or not is_usable(snapshot):
            return None
        repository, source = snapshot.status.repository, SnapshotRef(snapshot.status.id, snapshot.status.root)
    task = ScrubTask(scrub.id, scrub.action, scrub.urgent, copy.status.sync is not None, source)
    return VolumeTask(f"scrub-{uid}-{scrub.id}", repository, uid, scrub=task)


def is_repaired_from(volume: PersistentVolume, standby: PersistentVolume) -> bool:
    """Returns whether a running repair of the volume uses this standby as its source."""
    scrub = running_scrub(volume)
    return scrub is not None and scrub.action is ScrubAction.REPAIR and scrub.source == standby.metadata.name


def damage_id(state: State, volume: PersistentVolume) -> str:
    """Returns the value of `SendTask.damage`: the id of the volume's damage report, INTACT, or "" in an older
    fabric."""
    if versions.level(state) < REVISIONS_SCHEMA:
        return ""
    return volume.status.damage.report.id if volume.status.damage else INTACT
