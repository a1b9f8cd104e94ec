"""Lists the captures, uploads, restores, prunes and rounds of a node, and the buckets that they let it use."""

from collections.abc import Iterable, Iterator, Mapping
from typing import Final, NamedTuple

from cloudless.coordinator.core import versions
from cloudless.coordinator.core.outcome import Change
from cloudless.coordinator.core.persistent import Map
from cloudless.coordinator.core.schemas import REVISIONS_SCHEMA
from cloudless.coordinator.core.state import State
from cloudless.coordinator.core.table import Key
from cloudless.coordinator.volumes.core import standbys
from cloudless.coordinator.volumes.core.checks import checks_on
from cloudless.coordinator.volumes.core.inventory import grouped, takes_snapshots, volumes_on
from cloudless.coordinator.volumes.core.schedules import policy_of
from cloudless.coordinator.volumes.core.scrubs import damage_id, is_repaired_from, scrub_task, takes_scrubs
from cloudless.coordinator.volumes.core.snapshots import (
    REPOSITORIES,
    SNAPSHOTS,
    awaiting_upload,
    is_sealed,
    local_copy,
    snapshots_of,
    stored_in,
    wanted_snapshots,
)
from cloudless.coordinator.volumes.core.table import TABLE
from cloudless.core.remembered import remembered
from cloudless.core.replacing import replace
from cloudless.core.storage.volume_tasks import (
    CaptureTask,
    PruneTask,
    ReceiveTask,
    RestoreTask,
    SendTask,
    SnapshotRef,
    UploadTask,
    VolumeTask,
)
from cloudless.resources.volume.model import PersistentVolume, VolumePhase
from cloudless.resources.volume.policy import HOOK_TIMEOUT_MS
from cloudless.resources.volume.standby import SyncRound
from cloudless.resources.volume.transfer import UNDECIDED, TransferKind
from cloudless.resources.volumesnapshot.model import SnapshotPhase, SnapshotTrigger, VolumeRepository, VolumeSnapshot

BUCKET_PREFIX: Final = "volume-"  # with the id of a repository in the fabric's store: the name of its bucket


class BoundTask(NamedTuple):
    """Pairs a task with the key of the record that it reports to: a snapshot, a volume, a copy or a repository."""

    task: VolumeTask
    key: Key


def tasks_of(state: State, node_id: str) -> list[BoundTask]:
    """Returns the node's volume tasks, withheld ones too, with their keys; none if it cannot snapshot."""
    node = state.nodes.get(node_id)
    if node is None or not takes_snapshots(node):
        return []
    found = [assigned for volume in volumes_on(state, node_id) for assigned in tasks_on(state, volume)]
    if standbys.takes_sync(node):
        found += (assigned for volume in volumes_on(state, node_id) for assigned in _rounds_on(state, volume))
    scrubs = ((scrub_task(state, volume), TABLE.key(volume)) for volume in volumes_on(state, node_id))
    found += (BoundTask(task, key) for task, key in scrubs if task is not None)
    for repository in _by_pruner(state.table(VolumeRepository)).get(node_id, ()):
        name = repository.metadata.name
        prune = PruneTask(repository.horizon, _kept_in(state, repository))
        task_id = f"prune-{name}-{repository.horizon}-{repository.prune_id}"
        found.append(BoundTask(VolumeTask(task_id, name, prune=prune), REPOSITORIES.key(repository)))
    found += (_upload(state, snapshot) for snapshot in _by_uploader(state.table(VolumeSnapshot)).get(node_id, ()))
    return [*found, *(BoundTask(*check) for check in checks_on(state, node_id))]


def _kept_in(state: State, repository: VolumeRepository) -> tuple[SnapshotRef, ...]:
    """Returns the snapshots whose objects a prune must spare. An upload writes under its snapshot's id, which may be
    below the horizon, so at a destination every snapshot that awaits one counts as being captured."""
    kept = {snapshot.status.id: _ref(snapshot) for snapshot in stored_in(state, repository.metadata.name)}
    for snapshot in awaiting_upload(state, repository.metadata.namespace) if repository.destination else ():
        kept[snapshot.status.id] = SnapshotRef(snapshot.status.id)
    return tuple(kept.values())


def assigned_tasks(state: State, node_id: str) -> tuple[VolumeTask, ...]:
    return tuple(assigned.task for assigned in tasks_of(state, node_id) if not is_withheld(state, assigned))


def is_withheld(state: State, assigned: BoundTask) -> bool:
    """Returns whether the task is a prune from before a restore that would now reach snapshots without a record."""
    prune = assigned.task.prune
    return prune is not None and is_sealed(state.table(VolumeRepository)[assigned.key], prune.horizon)


def bucket_grants(state: State, node_id: str) -> Mapping[str, bool]:
    """Returns the buckets of the node's tasks and leases by name, and whether it may write each. They may not exist
    yet."""
    leased = _by_reader(state.table(VolumeRepository)).get(node_id, ())
    grants = {BUCKET_PREFIX + repository.metadata.name: False for repository in leased}
    mends = takes_scrubs(state, state.nodes.get(node_id))
    for task, key in tasks_of(state, node_id):
        if task.upload is not None:
            grants.setdefault(BUCKET_PREFIX + task.upload.source, False)
        elif task.repository and state.table(VolumeRepository)[key[0], task.repository].destination is None:
            name = BUCKET_PREFIX + task.repository
            grants[name] = grants.get(name, False) or not (task.restore or task.scrub or (task.check and not mends))
    return grants


def tasks_on(state: State, volume: PersistentVolume) -> Iterator[BoundTask]:
    """Yields the capture tasks of a volume, or the restore task that fills it."""
    namespace, name, status = volume.metadata.namespace, volume.metadata.name, volume.status
    if volume.deleting or status.failed_at_ms:
        return
    if status.phase is VolumePhase.READY:
        for snapshot in snapshots_of(state, namespace, name):
            if snapshot.status.phase is SnapshotPhase.CAPTURING and snapshot.status.volume_uid == status.uid:
                capture, task_id = _capture(state, volume, snapshot), f"capture-{status.uid}-{snapshot.status.id}"
                yield BoundTask(
                    VolumeTask(task_id, snapshot.status.repository, status.uid, capture), SNAPSHOTS.key(snapshot)
                )
    # Not while it is Creating: the node could then replace a filled copy that it has lost with an empty one.
    elif status.phase is VolumePhase.RESTORING and status.fill is not None and not status.fill.finished_at_ms:
        source = state.table(VolumeSnapshot).get((namespace, status.fill.snapshot))
        if source is not None and source.status.phase is SnapshotPhase.READY:
            # A move has the intact original, and must fail rather than replace it with less.
            partial = source.status.trigger is not SnapshotTrigger.MOVE and versions.level(state) >= REVISIONS_SCHEMA
            if source.status.local is not None and source.status.node_id == status.node_id:
                source, partial = local_copy(source), False  # after any failure, the destination's copy is read
            restore, task_id = RestoreTask(_ref(source), partial), f"restore-{status.uid}-{status.fill.id}"
            if source.status.upload or source.status.local:  # a task must begin again if its repository changes
                task_id += f"-{source.status.repository}"
            yield BoundTask(
                VolumeTask(task_id, source.status.repository, status.uid, restore=restore), (namespace, name)
            )


def _rounds_on(state: State, held: PersistentVolume) -> Iterator[BoundTask]:
    """Yields the rounds that a volume sends, or the one that a copy receives. Both report to the copy's record."""
    is_copy = held.status.sync is not None
    volume = standbys.owner_of(state, held) if is_copy else held
    for copy in (held,) if is_copy else standbys.synced_copies(state, TABLE.key(held)):
        if volume is None or standbys.owner_of(state, copy) is None or not standbys.has_tasks(volume, copy):
            continue
        kind, number = standbys.sync_of(copy).round, standbys.round_of(copy).id
        source, target, transfer = volume.status, copy.status, volume.status.transfer
        is_moving = transfer is not None and transfer.kind is TransferKind.MOVE and transfer.phase in UNDECIDED
        move_id = transfer.id if transfer is not None and is_moving and transfer.copy == copy.metadata.name else 0
        if is_copy:
            origin = ("", "") if kind is SyncRound.PROMOTION else (source.node_id, source.uid)
            receive = ReceiveTask(number, *origin, verify=move_id)
            task = VolumeTask(f"receive-{target.uid}-{number}", "", target.uid, receive=receive)
            yield BoundTask(task, TABLE.key(copy))
        elif kind is not SyncRound.PROMOTION:
            max_pause_ms = policy_of(state, volume).max_pause_ms
            stopped, ahead = kind is SyncRound.STOPPED, kind is SyncRound.AHEAD
            send = SendTask(number, target.node_id, target.uid, source.epoch, max_pause_ms, stopped, ahead)
            repair = is_repaired_from(volume, copy)
            send = replace(send, damage=damage_id(state, volume), moving=bool(move_id), repair=repair)
            yield BoundTask(VolumeTask(f"send-{target.uid}-{number}", "", source.uid, send=send), TABLE.key(copy))


def _capture(state: State, volume: PersistentVolume, snapshot: VolumeSnapshot) -> CaptureTask:
    """Builds the task with which a node captures a snapshot of a volume."""
    policy, status = policy_of(state, volume), snapshot.status
    parent = state.table(VolumeSnapshot).get((snapshot.metadata.namespace, status.parent))
    hook = None if status.trigger is SnapshotTrigger.MOVE else policy.hook  # a move stops the replicas instead
    return CaptureTask(
        snapshot_id=status.id,
        parent=_ref_in(parent, status.repository),
        epoch=volume.status.epoch,
        max_pause_ms=policy.max_pause_ms,
        hook=hook and replace(hook, timeout_ms=hook.timeout_ms or HOOK_TIMEOUT_MS),
        stopped=status.stopped,
        ahead=status.trigger is SnapshotTrigger.MOVE and not status.stopped,
        has_fallback=status.upload is not None,
    )


def _upload(state: State, snapshot: VolumeSnapshot) -> BoundTask:
    """Builds the task with which a node copies a snapshot to its destination."""
    source, upload = snapshot.status.repository, snapshot.status.upload
    assert upload is not None
    parent = state.table(VolumeSnapshot).get((snapshot.metadata.namespace, upload.parent))
    task = UploadTask(source, _ref(snapshot), _ref_in(parent, upload.repository), _ref_in(parent, source))
    task_id = f"upload-{upload.repository}-{upload.id}"
    return BoundTask(VolumeTask(task_id, upload.repository, upload=task), SNAPSHOTS.key(snapshot))


def _ref_in(snapshot: VolumeSnapshot | None, repository: str) -> SnapshotRef | None:
    """Returns the reference to the snapshot in this repository, or None if that does not have it."""
    copies = (snapshot, local_copy(snapshot)) if snapshot else ()
    return next((_ref(copy) for copy in copies if copy.status.repository == repository), None)


def _ref(snapshot: VolumeSnapshot) -> SnapshotRef:
    return SnapshotRef(snapshot.status.id, snapshot.status.root)


@remembered
def _by_pruner(repositories: Map[Key, VolumeRepository]) -> Mapping[str, tuple[VolumeRepository, ...]]:
    """Groups the repositories by the node that prunes them, leaving out those without one."""
    return grouped(
        (repository.pruner, repository) for _, repository in sorted(repositories.items()) if repository.pruner
    )


@remembered
def _by_uploader(snapshots: Map[Key, VolumeSnapshot]) -> Mapping[str, tuple[VolumeSnapshot, ...]]:
    uploads = sorted((key, snapshot.status.upload) for key, snapshot in snapshots.items() if snapshot.status.upload)
    return grouped((upload.node_id, snapshots[key]) for key, upload in uploads if upload.id)


@remembered
def _by_reader(repositories: Map[Key, VolumeRepository]) -> Mapping[str, tuple[VolumeRepository, ...]]:
    return grouped((repository.reader, repository) for repository in repositories.values() if repository.reader)


def _filling_from(state: State, snapshot: Key) -> Iterator[str]:
    """Yields the nodes that fill a volume from the snapshot."""
    for (namespace, _), volume in state.table(PersistentVolume).items() if snapshot in wanted_snapshots(state) else ():
        if volume.status.fill is not None and (namespace, volume.status.fill.snapshot) == snapshot:
            yield volume.status.node_id


def nodes_with_new_tasks(before: State, after: State, changes: Iterable[Change]) -> set[str]:
    """Returns the nodes whose tasks may differ after these changes, beside those that hold a changed volume."""
    nodes: set[str] = set()
    if not any(state.table(VolumeRepository) or state.table(PersistentVolume) for state in (before, after)):
        return nodes
    for change in changes:
        key = (change.namespace, change.key)
        for state in (before, after):
            if change.kind == REPOSITORIES.kind and (repository := state.table(VolumeRepository).get(key)):
                nodes.update((repository.pruner, repository.check.node_id if repository.check else ""))
            elif change.kind == SNAPSHOTS.kind and (snapshot := state.table(VolumeSnapshot).get(key)):
                volume = state.table(PersistentVolume).get((change.namespace, snapshot.spec.volume))
                repository = state.table(VolumeRepository).get((change.namespace, snapshot.status.repository))
                nodes.update((snapshot.status.node_id, repository.pruner if repository else ""))
                nodes.add(repository.check.node_id if repository and repository.check else "")
                nodes.add(volume.status.transfer.to_node if volume and volume.status.transfer else "")
                if snapshot.status.upload is not None:
                    nodes.update((snapshot.status.upload.node_id, *_filling_from(state, key)))
            elif change.kind == TABLE.kind and (volume := state.table(PersistentVolume).get(key)):
                owner = standbys.owner_of(state, volume) if volume.status.sync else None
                nodes.update(copy.status.node_id for copy in (owner, *standbys.synced_copies(state, key)) if copy)
            elif change.kind == "node" and len(tasks_of(before, change.key)) != len(tasks_of(after, change.key)):
                nodes.add(change.key)
    return nodes
