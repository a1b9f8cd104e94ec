"""Derives what moves, restores and failovers mean for the reconciler, the assignments and the API. `volumes.snapshots`
plans and applies them."""

from collections.abc import Iterable, Iterator

from cloudless.coordinator.core.state import State
from cloudless.coordinator.core.table import Key
from cloudless.coordinator.volumes.core.inventory import (
    claims,
    closure,
    has_volumes,
    holders,
    pinning,
    takes_snapshots,
    volumes_on,
)
from cloudless.coordinator.volumes.core.standbys import shown_standby
from cloudless.core.model import Replica, WorkloadRecord
from cloudless.core.nodes import leases
from cloudless.core.replacing import replace
from cloudless.core.spec import WorkloadSpec
from cloudless.resources.volume.model import STAY, PersistentVolume, VolumePhase, is_external
from cloudless.resources.volume.transfer import (
    FAILURES_MAX,
    UNDECIDED,
    TaskProgress,
    TransferKind,
    TransferPhase,
    VolumeTransfer,
)
from cloudless.resources.volumesnapshot.model import VolumeSnapshot


def undecided(volume: PersistentVolume) -> VolumeTransfer | None:
    """Returns the volume's transfer if it can still fail, or else None."""
    transfer = volume.status.transfer
    return transfer if transfer is not None and transfer.phase in UNDECIDED else None


def is_target(volume: PersistentVolume, copy: PersistentVolume) -> bool:
    """Returns whether the volume's transfer fills this copy."""
    return (transfer := undecided(volume)) is not None and transfer.copy == copy.metadata.name


def has_transfer(volume: PersistentVolume) -> bool:
    """Returns whether a transfer of the volume has begun and not ended."""
    transfer = volume.status.transfer
    return transfer is not None and transfer.phase not in (TransferPhase.DONE, TransferPhase.FAILED)


def failures_of(volume: PersistentVolume, kind: TransferKind) -> int:
    """Returns the number of failures of the volume's transfer if it is of this kind, or 0."""
    transfer = volume.status.transfer
    return transfer.failures if transfer is not None and transfer.kind is kind else 0


def leaves_on_drain(volume: PersistentVolume) -> bool:
    """Returns whether a drain moves the volume: it is ready, not external, deleting or set to stay."""
    stays = volume.spec.on_drain == STAY or is_external(volume.spec)
    return volume.status.phase is VolumePhase.READY and not volume.deleting and not stays


def awaits_move(state: State, replica: Replica) -> bool:
    """Returns whether a replica on a draining node keeps running, because the move of its volumes will stop it. The
    move of a damaged volume waits for its repair, however often it has failed."""
    if not replica.volumes or not takes_snapshots(state.nodes[replica.node_id]):
        return False
    return any(
        undecided(volume)
        or (
            leaves_on_drain(volume)
            and (failures_of(volume, TransferKind.MOVE) < FAILURES_MAX or volume.status.damage is not None)
        )
        for volume in _attached(state, replica)
    )


def workloads_on_draining(state: State, key: Key) -> set[Key]:
    """Returns the workloads for whose replicas a change of this volume may change `awaits_move`."""
    volume = state.table(PersistentVolume).get(key)
    node = state.nodes.get(volume.status.node_id) if volume else None
    if volume is None or node is None or not node.draining or not takes_snapshots(node):
        return set()
    return {(replica.namespace, replica.workload) for replica in holders(state, volume)}


def lease_ms(volume: PersistentVolume) -> int:
    """Returns how long the volume's replicas may run without a coordinator; 0 if the volume sets no limit."""
    return 0 if volume.spec.failover is None else max(volume.spec.failover.after_ms // 2, leases.LEASE_MS_MIN)


def with_volume_lease(state: State, replica: Replica, spec: WorkloadSpec) -> WorkloadSpec:
    """Returns the spec for an assignment, with a lease that ends before any of the replica's volumes fails over."""
    shortest_ms = min(filter(None, map(lease_ms, _attached(state, replica))), default=0) if replica.volumes else 0
    if not shortest_ms or shortest_ms >= leases.lease_ms(spec):
        return spec
    return replace(spec, disruption=replace(spec.disruption, lease_duration_ms=shortest_ms))


def fails_over(state: State, replica: Replica) -> bool:
    """Returns whether any volume attached to the replica has a failover lease."""
    return bool(replica.volumes) and any(map(lease_ms, _attached(state, replica)))


def _attached(state: State, replica: Replica) -> Iterator[PersistentVolume]:
    """Yields the replica's volumes that still exist with the uid that it was attached to."""
    for held in replica.volumes:
        volume = state.table(PersistentVolume).get((replica.namespace, held.volume))
        if volume is not None and volume.status.uid == held.uid:
            yield volume


def consumers(state: State, namespace: str, node_id: str) -> Iterator[tuple[WorkloadRecord, int | None, set[str]]]:
    """Yields each workload with volumes, and the names that it uses together; one with `perReplica` templates once for
    each ordinal that has a volume on the node."""
    here = (volume.metadata.name for volume in volumes_on(state, node_id) if volume.metadata.namespace == namespace)
    ordinals = sorted({int(suffix) for name in here if (suffix := name.rpartition("-")[2]).isdecimal()})
    for key in sorted(key for key in state.workloads if key[0] == namespace):
        record = state.workloads[key]
        if not record.deleting and has_volumes(record.spec):
            own = any(volume.persistent and volume.persistent.per_replica for volume in record.spec.volumes)
            for ordinal in ordinals if own else (None,):
                yield record, ordinal, {name for _, name in claims(key[1], record.spec, ordinal)}


def companions(state: State, volume: PersistentVolume, more: Iterable[set[str]] = ()) -> list[PersistentVolume]:
    """Returns this volume and the bound ones that replicas use together with it, directly or through a chain, by name.
    `more` are further sets of names that are used together."""
    namespace, node_id = volume.metadata.namespace, volume.status.node_id
    groups = [*(names for _, _, names in consumers(state, namespace, node_id)), *more]
    placed = (
        replica for replica in state.replicas_on(node_id) if replica.namespace == namespace and not replica.stopping
    )
    groups += [{held.volume for held in replica.volumes} for replica in placed]
    groups = [pinning(state, namespace, group) for group in groups]
    found = (state.table(PersistentVolume).get((namespace, name)) for name in closure([volume.metadata.name], groups))
    return [other for other in found if other is not None and other.status.node_id and not other.deleting]


def shown(state: State, volume: PersistentVolume) -> PersistentVolume:
    """Returns the volume as the API shows it, with its attachments, standby and transfer progress."""
    attachments = tuple(replica.id for replica in holders(state, volume))
    status = replace(volume.status, attachments=attachments, standby=shown_standby(state, volume))
    if (transfer := undecided(volume)) is not None:
        progress = _progress(state, volume.metadata.namespace, transfer)
        status = replace(status, transfer=replace(transfer, progress=progress))
    return replace(volume, status=status)


def _progress(state: State, namespace: str, transfer: VolumeTransfer) -> TaskProgress | None:
    """Returns the progress of a transfer's snapshot capture, or else of the fill of its copy."""
    snapshot = state.table(VolumeSnapshot).get((namespace, transfer.snapshot))
    copy = state.table(PersistentVolume).get((namespace, transfer.copy))
    if snapshot is not None and snapshot.status.progress is not None:
        return snapshot.status.progress
    return copy.status.fill.progress if copy and copy.status.fill else None
