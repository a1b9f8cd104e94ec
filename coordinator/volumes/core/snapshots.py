"""Defines the tables of volume snapshots and their repositories, and lookups in them."""

from collections.abc import Mapping
from typing import Final

from cloudless.coordinator.core.persistent import Map
from cloudless.coordinator.core.state import State
from cloudless.coordinator.core.table import Key, Table
from cloudless.coordinator.core.transition import Transition
from cloudless.coordinator.storage.core.object_store import restored_since
from cloudless.coordinator.volumes.core.inventory import grouped, takes_snapshots
from cloudless.core.model import Node, NodeState
from cloudless.core.remembered import remembered
from cloudless.core.replacing import replace
from cloudless.errors import FailedPrecondition, NotFound
from cloudless.resources.volume.model import PersistentVolume, VolumePhase
from cloudless.resources.volume.transfer import PAUSED, UNDECIDED
from cloudless.resources.volumesnapshot.model import (
    SnapshotLoss,
    SnapshotPhase,
    SnapshotTrigger,
    VolumeRepository,
    VolumeSnapshot,
)

SNAPSHOTS: Final = Table(kind="volumesnapshot", record=VolumeSnapshot, field="volume_snapshots", since=10)
REPOSITORIES: Final = Table(kind="volumerepository", record=VolumeRepository, field="volume_repositories", since=10)
READ_BACK_SCHEMA: Final = 19  # repositories with losses or keepers, and test restores
UPLOAD_SCHEMA: Final = 20  # snapshots that are taken locally first, and that name their authors
_NO_REPOSITORY: Final = VolumeRepository()


@remembered
def _by_volume(snapshots: Map[Key, VolumeSnapshot]) -> Mapping[Key, tuple[VolumeSnapshot, ...]]:
    """Groups the snapshots by (namespace, volume name), in order of id and creation time."""
    ordered = sorted(snapshots.values(), key=lambda s: (s.status.id, s.created_at_ms, s.metadata.name))
    return grouped(((snapshot.metadata.namespace, snapshot.spec.volume), snapshot) for snapshot in ordered)


def snapshots_of(state: State, namespace: str, volume: str) -> tuple[VolumeSnapshot, ...]:
    """Returns the snapshots of every volume that has had this name: pending first, then oldest first."""
    return _by_volume(state.table(VolumeSnapshot)).get((namespace, volume), ())


def copies_of(snapshot: VolumeSnapshot) -> list[VolumeSnapshot]:
    """Returns the snapshot as each of its repositories has it. An unfinished upload counts as a capture there."""
    status, copies = snapshot.status, [snapshot]
    if status.local is not None:
        copies.append(local_copy(snapshot))
    if (upload := status.upload) is not None and upload.repository:
        there = replace(status, phase=SnapshotPhase.CAPTURING, repository=upload.repository, parent=upload.parent)
        copies.append(replace(snapshot, status=replace(there, root="")))
    return copies


def local_copy(snapshot: VolumeSnapshot) -> VolumeSnapshot:
    """Returns the snapshot as the fabric's object store has it, or unchanged if it is in only one repository."""
    if (local := snapshot.status.local) is None:
        return snapshot
    return replace(snapshot, status=replace(snapshot.status, repository=local.repository, root=local.root))


@remembered
def _awaiting_upload(snapshots: Map[Key, VolumeSnapshot]) -> Mapping[str, tuple[VolumeSnapshot, ...]]:
    ordered = (snapshot for listed in _by_volume(snapshots).values() for snapshot in listed)
    return grouped((snapshot.metadata.namespace, snapshot) for snapshot in ordered if snapshot.status.upload)


def awaiting_upload(state: State, namespace: str) -> tuple[VolumeSnapshot, ...]:
    """Returns the namespace's snapshots that are still to be copied to their destination."""
    return _awaiting_upload(state.table(VolumeSnapshot)).get(namespace, ())


@remembered
def _by_repository(snapshots: Map[Key, VolumeSnapshot]) -> Mapping[str, tuple[VolumeSnapshot, ...]]:
    """Groups the capturing and ready snapshots by the name of their repository."""
    ordered = (copy for listed in _by_volume(snapshots).values() for snapshot in listed for copy in copies_of(snapshot))
    stored = (SnapshotPhase.CAPTURING, SnapshotPhase.READY)
    return grouped((snapshot.status.repository, snapshot) for snapshot in ordered if snapshot.status.phase in stored)


def stored_in(state: State, repository: str) -> tuple[VolumeSnapshot, ...]:
    """Returns the snapshots that are ready or being captured in the repository, from the oldest."""
    return _by_repository(state.table(VolumeSnapshot)).get(repository, ())


def is_sealed(repository: VolumeRepository, index: int) -> bool:
    """Returns whether, at this log index, an external repository may hold snapshots that a restored backup does not
    know. They share packs with the known ones, and a second restore can reuse their ids, so such a repository is only
    read. One in the fabric's store needs no seal: its objects were restored too, and `Maintenance` protects the
    chunks."""
    is_own = repository.destination is not None and not repository.imported_from
    return is_own and restored_since(repository.known_at, index)


def sealed_repositories(state: State, index: int) -> list[VolumeRepository]:
    """Returns the repositories whose key is sealed as of a log index, sorted by name."""
    return [
        repository for _, repository in sorted(state.table(VolumeRepository).items()) if is_sealed(repository, index)
    ]


def unseal_repositories(t: Transition) -> int:
    """Gives up the snapshots that no record knows, so that prunes delete them. Returns how many were sealed."""
    sealed = sealed_repositories(t.state, t.index)
    for repository in sealed:
        t.put(REPOSITORIES, replace(repository, known_at=t.index, horizon=t.index))
    return len(sealed)


def own_snapshots(state: State, volume: PersistentVolume) -> list[VolumeSnapshot]:
    """Returns the snapshots of this volume, not of an earlier one with its name, oldest first."""
    named = snapshots_of(state, volume.metadata.namespace, volume.metadata.name)
    return [
        snapshot
        for snapshot in named
        if snapshot.status.id and snapshot.status.volume_created_at_ms == volume.created_at_ms
    ]


def is_usable(snapshot: VolumeSnapshot) -> bool:
    """Returns whether the snapshot can be restored. Those of a move cannot: they are temporary and may be
    inconsistent."""
    status = snapshot.status
    return status.phase is SnapshotPhase.READY and not snapshot.deleting and status.trigger is not SnapshotTrigger.MOVE


def repository_of(state: State, snapshot: VolumeSnapshot) -> VolumeRepository:
    """Returns the snapshot's repository, or an empty record if it has none."""
    return state.table(VolumeRepository).get((snapshot.metadata.namespace, snapshot.status.repository), _NO_REPOSITORY)


def loss_of(state: State, snapshot: VolumeSnapshot) -> SnapshotLoss | None:
    losses = repository_of(state, snapshot).losses
    return next((loss for loss in losses if loss.snapshot_id == snapshot.status.id), None)


def held_by(state: State, snapshot: VolumeSnapshot) -> tuple[str, ...]:
    """Returns the keepers of its repository that have all of its chunks. Its own node has them from the start."""
    status, keepers = snapshot.status, repository_of(state, snapshot).keepers
    whole = (
        keeper.node_id for keeper in keepers if keeper.snapshot_id >= status.id or keeper.node_id == status.node_id
    )
    return tuple(node_id for node_id in whole if node_id in state.nodes)


def flaw_of(state: State, snapshot: VolumeSnapshot) -> str:
    """Returns why a ready snapshot cannot be restored in full, or an empty string if no such cause is known."""
    repository = repository_of(state, snapshot)
    if (loss := loss_of(state, snapshot)) is not None:
        return f"lost: {loss.object} {'was altered in' if loss.altered else 'is missing or incomplete in'} its bucket"
    if repository.keepers and not held_by(state, snapshot):
        return "lost: no node has all of its data"
    if repository.check is not None and repository.check.damaged:
        return "may be damaged: a restore check of its repository has failed"
    is_named = repository.check is not None and snapshot.metadata.name in repository.check.damaged_snapshots
    return "damaged: a restore check could not read all of its files" if is_named else ""


def is_restorable(state: State, snapshot: VolumeSnapshot) -> bool:
    """Returns whether the snapshot is ready, and not known to be lost or damaged."""
    return is_usable(snapshot) and not repository_of(state, snapshot).stranded and not flaw_of(state, snapshot)


def restored_at_ms(state: State, snapshot: VolumeSnapshot) -> int:
    """Returns when this snapshot last passed a test restore, or 0 if it never has."""
    return snapshot.status.restored.at_ms if snapshot.status.restored else 0


def _is_at_hand(state: State, snapshot: VolumeSnapshot) -> bool:
    """Returns whether the snapshot can be read now: not if its bucket has lost it, or only its absent node has it."""
    if not repository_of(state, snapshot).keepers:
        return loss_of(state, snapshot) is None
    return any(node_id != snapshot.status.node_id or state.is_ready(node_id) for node_id in held_by(state, snapshot))


def history_of(volume: PersistentVolume) -> str:
    """Returns the id of the volume's data history, which defaults to its uid."""
    return volume.status.history or volume.status.uid


def latest_snapshot(state: State, volume: PersistentVolume, *, before: int = 2**63) -> VolumeSnapshot | None:
    """Returns the newest snapshot that the volume's present contents descend from. A restore leaves later ones behind.
    Lost ones are skipped. `before` is a log index at which it must have been ready."""
    for snapshot in reversed(own_snapshots(state, volume)):
        descends = snapshot.status.history == history_of(volume)
        if is_usable(snapshot) and descends and snapshot.revision < before and _is_at_hand(state, snapshot):
            return snapshot
    fill = volume.status.fill
    base = fill and state.table(VolumeSnapshot).get((volume.metadata.namespace, fill.snapshot))
    is_base = fill and base and is_usable(base) and base.status.id == fill.snapshot_id
    return base if base and is_base and _is_at_hand(state, base) else None


def origin_of(state: State, namespace: str, snapshot: str) -> str:
    """Returns the name of the volume that a snapshot is of; empty if there is no such snapshot."""
    found = state.table(VolumeSnapshot).get((namespace, snapshot))
    return found.spec.volume if found else ""


def ready_snapshot(state: State, namespace: str, name: str) -> VolumeSnapshot:
    """Returns the snapshot if it can be restored. Raises NotFound (SnapshotNotFound), FailedPrecondition
    (SnapshotNotReady)."""
    snapshot = state.table(VolumeSnapshot).get((namespace, name))
    if snapshot is None:
        raise NotFound(
            f"volume snapshot {namespace}/{name} does not exist",
            reason="SnapshotNotFound",
            remedy="list the snapshots: cloudlessctl volume snapshots",
        )
    if not is_usable(snapshot):
        what = "part of a move" if snapshot.status.trigger is SnapshotTrigger.MOVE else snapshot.status.phase
        raise FailedPrecondition(
            f"volume snapshot {namespace}/{name} is {'being deleted' if snapshot.deleting else what}",
            reason="SnapshotNotReady",
            remedy="use a snapshot that is Ready",
        )
    return snapshot


def require_snapshots(node: Node) -> None:
    """Raises FailedPrecondition (SnapshotsUnsupported) unless the node's agent can take and restore snapshots."""
    if not takes_snapshots(node):
        raise FailedPrecondition(
            f"the agent of node {node.id} cannot take or restore snapshots",
            reason="SnapshotsUnsupported",
            remedy="upgrade it, or see `cloudless-agent doctor` there",
        )


def capture_obstacle(state: State, namespace: str, name: str) -> str:
    """Returns why a pending snapshot of this volume cannot begin now; empty if it can."""
    volume = state.table(PersistentVolume).get((namespace, name))
    if volume is None or volume.deleting:
        return f"volume {name} does not exist"
    status = volume.status
    if status.phase is not VolumePhase.READY:
        return f"volume {name} is {status.phase}"
    if status.failed_at_ms:
        return f"the file system of volume {name} has failed"
    node = state.nodes[status.node_id]
    if node.state is not NodeState.READY:
        return f"node {node.id} is {node.state}"
    if not takes_snapshots(node):
        return f"the agent of node {node.id} cannot take snapshots; upgrade it, or see `cloudless-agent doctor` there"
    if status.transfer is not None and status.transfer.phase in PAUSED:
        return f"waits for the {str(status.transfer.kind).lower()} of volume {name}"
    running = (other for other in snapshots_of(state, namespace, name) if other.status.phase is SnapshotPhase.CAPTURING)
    return next((f"waits for snapshot {other.metadata.name}" for other in running), "")


@remembered
def _wanted(volumes: Map[Key, PersistentVolume]) -> frozenset[Key]:
    """Returns the keys of the snapshots that a pending clone, a fill or a transfer needs."""
    found = set()
    for (namespace, _), volume in volumes.items():
        spec, status = volume.spec, volume.status
        if status.phase is VolumePhase.PENDING and spec.source is not None:
            found.add((namespace, spec.source.snapshot))
        if status.fill is not None and not status.fill.snapshot_id and not volume.deleting:
            found.add((namespace, status.fill.snapshot))
        if status.transfer is not None and status.transfer.phase in UNDECIDED:
            found.add((namespace, status.transfer.snapshot))
    return frozenset(found)


def wanted_snapshots(state: State) -> frozenset[Key]:
    """Returns the keys of the snapshots that a clone or a transfer still has to read."""
    return _wanted(state.table(PersistentVolume))


def is_needed(state: State, snapshot: VolumeSnapshot) -> bool:
    """Returns whether a task may read the snapshot, now or later, so that its data must not be pruned."""
    if snapshot.status.phase is not SnapshotPhase.READY:
        return False
    return any(is_parent(state, copy) for copy in copies_of(snapshot)) or (
        SNAPSHOTS.key(snapshot) in wanted_snapshots(state)
    )


def is_parent(state: State, copy: VolumeSnapshot) -> bool:
    """Returns whether a capture or an upload builds on the snapshot in this repository."""
    return any(sibling.status.parent == copy.metadata.name for sibling in stored_in(state, copy.status.repository))
