"""Looks up the restore checks of volumes. Each repository records its latest one."""

from collections.abc import Iterator, Mapping
from typing import Final

from cloudless.coordinator.core.persistent import Map
from cloudless.coordinator.core.state import State
from cloudless.coordinator.core.table import Key
from cloudless.coordinator.volumes.core.inventory import grouped
from cloudless.coordinator.volumes.core.snapshots import is_usable, latest_snapshot, stored_in
from cloudless.core.remembered import remembered
from cloudless.core.replacing import replace
from cloudless.core.storage.volume_tasks import CheckScope, RestoreTask, SnapshotCheck, SnapshotRef, VolumeTask
from cloudless.resources.volume.model import PersistentVolume, VolumePhase
from cloudless.resources.volumesnapshot.model import VolumeRepository, VolumeSnapshot

PARTS: Final = 4  # in which the weekly checks read a large repository


@remembered
def _by_checker(repositories: Map[Key, VolumeRepository]) -> Mapping[str, tuple[VolumeRepository, ...]]:
    """Groups the repositories by the node that runs their restore check."""
    return grouped(
        (repo.check.node_id, repo) for _, repo in sorted(repositories.items()) if repo.check and repo.check.node_id
    )


def checks_on(state: State, node_id: str) -> Iterator[tuple[VolumeTask, Key]]:
    """Yields each check that the node must run, with the key of its repository."""
    for repository in _by_checker(state.table(VolumeRepository)).get(node_id, ()):
        if (task := running_check(state, repository)) is not None:
            yield task, (repository.metadata.namespace, repository.metadata.name)


def running_check(state: State, repository: VolumeRepository) -> VolumeTask | None:
    """Returns the task of the repository's running check, or None. A check ends without a result if its snapshot is
    deleted, or if its volume leaves the node."""
    namespace, check = repository.metadata.namespace, repository.check
    if check is None or not check.node_id:
        return None
    snapshot = state.table(VolumeSnapshot).get((namespace, check.snapshot))
    if snapshot is None or snapshot.status.repository != repository.metadata.name or not snapshot.status.root:
        return None
    volume = state.table(PersistentVolume).get((namespace, snapshot.spec.volume))
    if volume is None or volume.deleting or volume.status.phase is not VolumePhase.READY:
        return None
    if volume.status.uid != check.volume_uid:
        return None
    sampled = RestoreTask(SnapshotRef(snapshot.status.id, snapshot.status.root))
    task_id = f"check-{check.volume_uid}-{check.id}-{snapshot.status.id}"
    older = (stored.status for stored in stored_in(state, repository.metadata.name) if is_usable(stored))
    refs = tuple(SnapshotRef(status.id, status.root) for status in older if status.id < snapshot.status.id)
    scope = CheckScope(refs, *((0, 1) if check.urgent else (check.count % PARTS, PARTS)), check.urgent)
    return VolumeTask(task_id, repository.metadata.name, check.volume_uid, check=sampled, scope=scope)


def check_of(state: State, volume: PersistentVolume) -> SnapshotCheck | None:
    """Returns the last check of the repository that has the volume's latest snapshot, or None."""
    latest = latest_snapshot(state, volume)
    key = (volume.metadata.namespace, latest.status.repository if latest else "")
    repository = state.table(VolumeRepository).get(key)
    if repository is None or repository.check is None or not repository.check.damaged_snapshots:
        return repository.check if repository else None
    stored = {snapshot.metadata.name for snapshot in stored_in(state, key[1])}
    return replace(
        repository.check, damaged_snapshots=tuple(filter(stored.__contains__, repository.check.damaged_snapshots))
    )


def is_damaged(repository: VolumeRepository) -> bool:
    """Returns whether the repository's restore check is marked as having found damage."""
    return repository.check is not None and repository.check.damaged
