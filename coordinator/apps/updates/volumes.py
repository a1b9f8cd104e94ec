"""The volumes that an update protects, and the retention of its snapshots."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from typing import Final

from cloudless.coordinator.apps.core.members import workloads_of
from cloudless.coordinator.core.state import State
from cloudless.coordinator.volumes.core.inventory import has_volumes, is_available, may_mount, takes_snapshots
from cloudless.coordinator.volumes.core.snapshots import is_usable, own_snapshots, snapshots_of
from cloudless.coordinator.volumes.core.writers import writable
from cloudless.coordinator.volumes.snapshots import mounts
from cloudless.coordinator.volumes.snapshots.copies import starts
from cloudless.core.model import WorkloadRecord
from cloudless.resources.app.model import App
from cloudless.resources.app.updates import KEEP, AppUpdatePolicy
from cloudless.resources.volume.model import PersistentVolume, VolumePhase, external_location, is_external
from cloudless.resources.volumesnapshot.model import VolumeSnapshot

# The labels of a snapshot: its app, and its purpose. Without them it is never pruned.
OF_APP: Final = "cloudless.dev/update-of"
PURPOSE: Final = "cloudless.dev/update-snapshot"
COPY, BEFORE, KEPT = "copy", "before", "kept"
# Before a revision with other images. INTERIM: the outgoing version had failed, so it must not displace the others.
REVISION, INTERIM = "revision", "interim"
BEFORE_REVISION: Final = "cloudless.dev/before-revision"  # the number of the app's revision


def policy_of(app: App) -> AppUpdatePolicy:
    return app.spec.updates or AppUpdatePolicy()


def written_volumes(state: State, app: App) -> list[PersistentVolume]:
    """The volumes with data that the app's workloads can write, whoever owns them; by name."""
    return written_by(state, app.metadata.namespace, workloads_of(state, app.metadata))


def written_by(state: State, namespace: str, records: Iterable[WorkloadRecord]) -> list[PersistentVolume]:
    writers = [(each.metadata.name, writable(each.spec)) for each in records if has_volumes(each.spec)]
    volumes = state.table(PersistentVolume)
    return [
        volumes[key]
        for key in sorted(key for key in volumes if key[0] == namespace)
        if volumes[key].status.node_id and any(may_mount(*each, key[1]) for each in writers)
    ]


def protected_volumes(state: State, app: App) -> list[PersistentVolume]:
    """A directory or share is never restored, so it is none of these."""
    own = (each for each in written_volumes(state, app) if not is_external(each.spec))
    return [each for each in own if each.metadata.name not in policy_of(app).exclude_volumes]


def unprotected(state: State, app: App, covered: Iterable[str]) -> list[str]:
    """Describes the data that the app can write, apart from the `covered` volumes."""
    names = set(covered)
    found = {described(each) for each in written_volumes(state, app) if each.metadata.name not in names}
    for spec in (writable(each.spec) for each in workloads_of(state, app.metadata)):
        found.update(f"host path {each.host_path.path}" for each in spec.volumes if each.host_path)
        if spec.bucket is not None and not spec.bucket.read_only:
            found.add(f"bucket {spec.bucket.name}")
    return sorted(found.union(f"bucket {each.name}" for each in app.current.members if each.kind == "Bucket"))


def described(volume: PersistentVolume) -> str:
    place = external_location(volume.spec)
    return f"volume {volume.metadata.name}{f' ({place})' if place else ''}"


def outside_users(state: State, app: App, volume: str) -> list[WorkloadRecord]:
    own = {each.metadata.name for each in workloads_of(state, app.metadata)}
    return [each for each in mounts.users(state, app.metadata.namespace, volume) if each.metadata.name not in own]


def sharing(state: State, app: App, volume: str) -> str:
    """Why the app must not restore the volume; empty if it may."""
    others = outside_users(state, app, volume)
    return f"volume {volume} is also used by {mounts.title(others[0])}, so it is never restored" if others else ""


def snapshot_obstacle(state: State, volume: PersistentVolume) -> str:
    name, status = volume.metadata.name, volume.status
    if status.phase is not VolumePhase.READY or volume.deleting:
        return f"volume {name} is {'being deleted' if volume.deleting else status.phase}"
    node = state.nodes[status.node_id]
    if not is_available(state, volume):
        return f"volume {name} is on node {node.id}, which is {node.state}"
    return "" if takes_snapshots(node) else f"volume {name} is on node {node.id}, whose agent cannot take snapshots"


def restore_obstacle(state: State, app: App, volume: PersistentVolume) -> str:
    name = volume.metadata.name
    why = starts.restore(state, volume, "").obstacle
    return sharing(state, app, name) or (why and f"volume {name} could not be restored: {why}")


def expired_snapshots(state: State, app: App) -> Iterator[VolumeSnapshot]:
    """While no update runs. A snapshot of data that a restore replaced is the only copy of that, and never expires.
    Neither does a snapshot of a volume that is deleted, lost or unreachable."""
    for volume in written_volumes(state, app):
        if not is_available(state, volume):
            continue
        named = snapshots_of(state, volume.metadata.namespace, volume.metadata.name)
        yield from (each for each in named if _has_purpose(each, app, COPY) and not each.deleting)
        usable = [each for each in own_snapshots(state, volume) if _has_purpose(each, app, BEFORE) and is_usable(each)]
        yield from usable[: -(policy_of(app).keep or KEEP)]


def _has_purpose(snapshot: VolumeSnapshot, app: App, purpose: str) -> bool:
    labels = snapshot.metadata.labels
    return (labels.get(OF_APP), labels.get(PURPOSE)) == (app.metadata.name, purpose)
