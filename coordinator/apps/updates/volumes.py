"""Finds the volumes that a change of an app protects."""

from collections.abc import Iterable
from typing import Final

from cloudless.coordinator.apps.core.members import workloads_of
from cloudless.coordinator.core.state import State
from cloudless.coordinator.volumes.core.inventory import has_volumes, is_available, may_mount, takes_snapshots
from cloudless.coordinator.volumes.core.writers import writable
from cloudless.coordinator.volumes.snapshots import mounts
from cloudless.coordinator.volumes.snapshots.copies import starts
from cloudless.core.model import WorkloadRecord
from cloudless.core.syntax.labels import SNAPSHOT_PURPOSE, TAKEN_AHEAD
from cloudless.resources.app.model import App
from cloudless.resources.app.updates import AppUpdatePolicy
from cloudless.resources.volume.model import PersistentVolume, VolumePhase, external_location, is_external

# The labels of a snapshot: its app, and its purpose. Without them it is never pruned.
OF_APP: Final = "cloudless.dev/update-of"
PURPOSE: Final = SNAPSHOT_PURPOSE
REVISION: Final = "revision"  # before a revision with other images
BEFORE: Final = "before"  # the same, from an update of release 0.4
SETTINGS: Final = "settings"  # before any other revision
INTERIM: Final = "interim"  # of the data that a failed version has left, so it must not displace the others
COPY: Final = TAKEN_AHEAD
KEPT: Final = "kept"  # of the data that a restore replaces; it is the only copy of that, and never expires
AT_REST: Final = "cloudless.dev/at-rest"  # an annotation: the changed workloads that did not run, with spaces
BEFORE_REVISION: Final = "cloudless.dev/before-revision"  # the number of the app's revision


def policy_of(app: App) -> AppUpdatePolicy:
    return app.spec.updates or AppUpdatePolicy()


def written_volumes(state: State, app: App) -> list[PersistentVolume]:
    """Returns the volumes with data that the app's workloads can write, whoever owns them, sorted by name."""
    return written_by(state, app.metadata.namespace, workloads_of(state, app.metadata))


def written_by(state: State, namespace: str, records: Iterable[WorkloadRecord]) -> list[PersistentVolume]:
    """Returns the namespace's bound volumes that any of these workloads can write to."""
    writers = [(record.metadata.name, writable(record.spec)) for record in records if has_volumes(record.spec)]
    volumes = state.table(PersistentVolume)
    return [
        volumes[key]
        for key in sorted(key for key in volumes if key[0] == namespace)
        if volumes[key].status.node_id and any(may_mount(*writer, key[1]) for writer in writers)
    ]


def protected_volumes(state: State, app: App) -> list[PersistentVolume]:
    """Returns the written volumes that an update takes snapshots of: not excluded ones, directories or shares."""
    own = (volume for volume in written_volumes(state, app) if not is_external(volume.spec))
    return [volume for volume in own if volume.metadata.name not in policy_of(app).exclude_volumes]


def unprotected(state: State, app: App, covered: Iterable[str]) -> list[str]:
    """Describes the data that the app can write, apart from the `covered` volumes."""
    names = set(covered)
    found = {described(volume) for volume in written_volumes(state, app) if volume.metadata.name not in names}
    for spec in (writable(record.spec) for record in workloads_of(state, app.metadata)):
        found.update(f"host path {volume.host_path.path}" for volume in spec.volumes if volume.host_path)
        if spec.bucket is not None and not spec.bucket.read_only:
            found.add(f"bucket {spec.bucket.name}")
    return sorted(found.union(f"bucket {member.name}" for member in app.current.members if member.kind == "Bucket"))


def described(volume: PersistentVolume) -> str:
    """Returns "volume NAME", followed by its location in parentheses if it is external."""
    place = external_location(volume.spec)
    return f"volume {volume.metadata.name}{f' ({place})' if place else ''}"


def outside_users(state: State, app: App, volume: str) -> list[WorkloadRecord]:
    """Returns the workloads that use a volume and do not belong to the app."""
    own = {record.metadata.name for record in workloads_of(state, app.metadata)}
    return [record for record in mounts.users(state, app.metadata.namespace, volume) if record.metadata.name not in own]


def sharing(state: State, app: App, volume: str) -> str:
    """Returns why the app must not restore a volume that others also use; empty if none does."""
    others = outside_users(state, app, volume)
    return f"volume {volume} is also used by {mounts.title(others[0])}, so it is never restored" if others else ""


def snapshot_obstacle(state: State, volume: PersistentVolume) -> str:
    """Returns why the volume cannot be snapshotted now, or "" if it can."""
    name, status = volume.metadata.name, volume.status
    if status.phase is not VolumePhase.READY or volume.deleting:
        return f"volume {name} is {'being deleted' if volume.deleting else status.phase}"
    node = state.nodes[status.node_id]
    if not is_available(state, volume):
        return f"volume {name} is on node {node.id}, which is {node.state}"
    return "" if takes_snapshots(node) else f"volume {name} is on node {node.id}, whose agent cannot take snapshots"


def restore_obstacle(state: State, app: App, volume: PersistentVolume) -> str:
    """Returns why the volume could not be restored, such as being shared, or "" if it could."""
    name = volume.metadata.name
    why = starts.restore(state, volume, "").obstacle
    return sharing(state, app, name) or (why and f"volume {name} could not be restored: {why}")
