"""What moves, restores and failovers mean for the reconciler, the assignments and the API.

`volumes.snapshots` plans and applies them.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator

from cloudless.coordinator.core.state import State
from cloudless.coordinator.core.table import Key
from cloudless.coordinator.core.versions import schema_of_all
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
from cloudless.coordinator.volumes.core.table import TRANSFER_SCHEMA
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
    """The volume's transfer, if it can still fail."""
    transfer = volume.status.transfer
    return transfer if transfer is not None and transfer.phase in UNDECIDED else None


def is_target(volume: PersistentVolume, copy: PersistentVolume) -> bool:
    """Whether the volume's transfer fills this copy."""
    return (transfer := undecided(volume)) is not None and transfer.copy == copy.metadata.name


def has_transfer(volume: PersistentVolume) -> bool:
    """Whether a transfer of the volume has begun and not ended."""
    transfer = volume.status.transfer
    return transfer is not None and transfer.phase not in (TransferPhase.DONE, TransferPhase.FAILED)


def failures_of(volume: PersistentVolume, kind: TransferKind) -> int:
    transfer = volume.status.transfer
    return transfer.failures if transfer is not None and transfer.kind is kind else 0


def leaves_on_drain(volume: PersistentVolume) -> bool:
    stays = volume.spec.on_drain == STAY or is_external(volume.spec)
    return volume.status.phase is VolumePhase.READY and not volume.deleting and not stays


def awaits_move(state: State, replica: Replica) -> bool:
    """Whether a replica on a draining node keeps running, because the move of its volumes will stop it. The move
    of a damaged volume waits for its repair, however often it has failed."""
    if not replica.volumes or not takes_snapshots(state.nodes[replica.node_id]):
        return False
    return schema_of_all(state) >= TRANSFER_SCHEMA and any(
        undecided(volume)
        or (
            leaves_on_drain(volume)
            and (failures_of(volume, TransferKind.MOVE) < FAILURES_MAX or volume.status.damage is not None)
        )
        for volume in _attached(state, replica)
    )


def workloads_on_draining(state: State, key: Key) -> set[Key]:
    """The workloads for whose replicas a change of this volume may change `awaits_move`."""
    volume = state.table(PersistentVolume).get(key)
    node = state.nodes.get(volume.status.node_id) if volume else None
    if volume is None or node is None or not node.draining or not takes_snapshots(node):
        return set()
    return {(each.namespace, each.workload) for each in holders(state, volume)}


def lease_ms(volume: PersistentVolume) -> int:
    """How long the volume's replicas may run without a coordinator; 0: the volume sets no limit."""
    return 0 if volume.spec.failover is None else max(volume.spec.failover.after_ms // 2, leases.LEASE_MS_MIN)


def with_volume_lease(state: State, replica: Replica, spec: WorkloadSpec) -> WorkloadSpec:
    """The spec for an assignment, with a lease that ends before any of the replica's volumes fails over."""
    shortest_ms = min(filter(None, map(lease_ms, _attached(state, replica))), default=0) if replica.volumes else 0
    if not shortest_ms or shortest_ms >= leases.lease_ms(spec):
        return spec
    return replace(spec, disruption=replace(spec.disruption, lease_duration_ms=shortest_ms))


def fails_over(state: State, replica: Replica) -> bool:
    return bool(replica.volumes) and any(map(lease_ms, _attached(state, replica)))


def _attached(state: State, replica: Replica) -> Iterator[PersistentVolume]:
    for held in replica.volumes:
        volume = state.table(PersistentVolume).get((replica.namespace, held.volume))
        if volume is not None and volume.status.uid == held.uid:
            yield volume


def consumers(state: State, namespace: str, node_id: str) -> Iterator[tuple[WorkloadRecord, int | None, set[str]]]:
    """Each workload with volumes and the names that it uses together; one with `perReplica` templates once for each
    ordinal that has a volume on the node."""
    here = (each.metadata.name for each in volumes_on(state, node_id) if each.metadata.namespace == namespace)
    ordinals = sorted({int(suffix) for name in here if (suffix := name.rpartition("-")[2]).isdecimal()})
    for key in sorted(key for key in state.workloads if key[0] == namespace):
        record = state.workloads[key]
        if not record.deleting and has_volumes(record.spec):
            own = any(each.persistent and each.persistent.per_replica for each in record.spec.volumes)
            for ordinal in ordinals if own else (None,):
                yield record, ordinal, {name for _, name in claims(key[1], record.spec, ordinal)}


def companions(state: State, volume: PersistentVolume, more: Iterable[set[str]] = ()) -> list[PersistentVolume]:
    """The bound volumes that replicas use together with this one, directly or through a chain, and itself; by name.
    `more` are further sets of names that are used together."""
    namespace, node_id = volume.metadata.namespace, volume.status.node_id
    groups = [*(names for _, _, names in consumers(state, namespace, node_id)), *more]
    placed = (each for each in state.replicas_on(node_id) if each.namespace == namespace and not each.stopping)
    groups += [{held.volume for held in each.volumes} for each in placed]
    groups = [pinning(state, namespace, each) for each in groups]
    found = (state.table(PersistentVolume).get((namespace, name)) for name in closure([volume.metadata.name], groups))
    return [each for each in found if each is not None and each.status.node_id and not each.deleting]


def shown(state: State, volume: PersistentVolume) -> PersistentVolume:
    """The volume as the API shows it."""
    attachments = tuple(replica.id for replica in holders(state, volume))
    status = replace(volume.status, attachments=attachments, standby=shown_standby(state, volume))
    if (transfer := undecided(volume)) is not None:
        progress = _progress(state, volume.metadata.namespace, transfer)
        status = replace(status, transfer=replace(transfer, progress=progress))
    return replace(volume, status=status)


def _progress(state: State, namespace: str, transfer: VolumeTransfer) -> TaskProgress | None:
    snapshot = state.table(VolumeSnapshot).get((namespace, transfer.snapshot))
    copy = state.table(PersistentVolume).get((namespace, transfer.copy))
    if snapshot is not None and snapshot.status.progress is not None:
        return snapshot.status.progress
    return copy.status.fill.progress if copy and copy.status.fill else None
