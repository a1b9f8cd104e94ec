"""Defines the conditions for the steps of a transfer. The planner waits for them, and apply checks them again."""

from collections.abc import Sequence

from cloudless.coordinator.core.state import State
from cloudless.coordinator.volumes.core.demand import lacking_bytes
from cloudless.coordinator.volumes.core.inventory import free_bytes, holders, is_available
from cloudless.coordinator.volumes.core.transfers import undecided
from cloudless.coordinator.workloads.core.disruption_budgets import AllowedDisruptions
from cloudless.coordinator.workloads.core.start_obstacles import missing_configuration
from cloudless.core.model import Replica, ReplicaPhase
from cloudless.core.replacing import replace
from cloudless.core.syntax.quantity import format_duration
from cloudless.errors import FailedPrecondition
from cloudless.resources.volume.model import PersistentVolume, VolumePhase, external_location
from cloudless.resources.volume.transfer import (
    PAUSED,
    TransferKind,
    TransferPhase,
    VolumeTransfer,
)

MOVE, RESTORE, FAILOVER = TransferKind.MOVE, TransferKind.RESTORE, TransferKind.FAILOVER
Members = Sequence[PersistentVolume]  # the volumes of one transfer


def transfer_of(volume: PersistentVolume) -> VolumeTransfer:
    assert volume.status.transfer is not None, f"volume {volume.metadata.name} has no transfer"
    return volume.status.transfer


def members_of(state: State, volume: PersistentVolume) -> list[PersistentVolume]:
    """Returns the volumes that still belong to this one's transfer."""
    transfer, volumes = transfer_of(volume), state.table(PersistentVolume)
    found = (volumes.get((volume.metadata.namespace, name)) for name in transfer.volumes)
    return [
        member for member in found if member and member.status.transfer and member.status.transfer.id == transfer.id
    ]


def copy_of(state: State, volume: PersistentVolume) -> PersistentVolume | None:
    """Returns the record of the transfer's new copy, or None if it is gone or being deleted."""
    copy = state.table(PersistentVolume).get((volume.metadata.namespace, transfer_of(volume).copy))
    return copy if copy is not None and copy.status.copy_of == volume.metadata.name and not copy.deleting else None


def is_filled(state: State, volume: PersistentVolume) -> bool:
    """Returns whether the new copy has all of the transfer's present snapshot or round."""
    copy, name = copy_of(state, volume), transfer_of(volume).snapshot
    fill = copy.status.fill if copy is not None and copy.status.phase is VolumePhase.RESTORING else None
    return fill is not None and fill.snapshot == name and fill.snapshot_id > 0


def growth_bytes(state: State, volume: PersistentVolume) -> int:
    """Returns by how much the new copy, which exists, must grow. A failover's standby without the space need not
    grow."""
    transfer = transfer_of(volume)
    copy = state.table(PersistentVolume)[volume.metadata.namespace, transfer.copy]
    more_bytes = lacking_bytes(volume, copy)
    is_optional = transfer.direct and transfer.kind is FAILOVER
    return 0 if is_optional and more_bytes > free_bytes(state, state.nodes[transfer.to_node]) else more_bytes


def attached(state: State, members: Members) -> list[Replica]:
    """Returns the replicas that hold any of the volumes, sorted by id."""
    found = {replica.id: replica for volume in members for replica in holders(state, volume)}
    return [found[replica_id] for replica_id in sorted(found)]


def stop_obstacle(state: State, members: Members) -> str:
    """Returns why a move must not stop the replicas now; empty if it may. The rules are those of a drain."""
    allowance, replicas = (
        AllowedDisruptions(state),
        [replica for replica in attached(state, members) if not replica.stopping],
    )
    for replica in replicas:
        if replica.run:
            return f"waits for {replica.id} to complete"
        if not allowance.take(replica, "NodeDraining"):
            return f"a disruption budget keeps {replica.id} running"
    serving = [
        replica for replica in replicas if replica.status.phase is ReplicaPhase.READY and replica.ordinal is not None
    ]
    for namespace, name in sorted({(replica.namespace, replica.workload) for replica in serving}):
        spec, peers = state.workloads[namespace, name].spec, state.replicas_of(namespace, name)
        staying = sum(
            peer.status.phase is ReplicaPhase.READY and not peer.stopping and peer not in serving for peer in peers
        )
        if staying < min(spec.replicas, spec.rollout.min_available):
            return f"minAvailable of workload {name} keeps its replica running"
        if any(key[0] == namespace and _pauses(other, name) for key, other in state.table(PersistentVolume).items()):
            return f"waits for another replica of workload {name} to finish its move"
    return ""


def restart_obstacle(state: State, members: Members, *, now_ms: int) -> str:
    """Returns why a ready replica of the volumes could not start again once it is stopped; empty if all could.

    Only the API and the planner check this. Apply does not, because it must replay older entries as they were applied.
    """
    for replica in attached(state, members):
        if replica.stopping or replica.status.phase is not ReplicaPhase.READY or not (spec := state.spec_of(replica)):
            continue
        record = replace(state.workloads[replica.namespace, replica.workload], spec=spec)
        if missing := next(missing_configuration(state, record, now_ms=now_ms), None):
            return f"workload {replica.workload} could not start again: {missing.message}"
    return ""


def _pauses(volume: PersistentVolume, workload: str) -> bool:
    """Returns whether the volume's transfer currently pauses this workload."""
    transfer = volume.status.transfer
    return bool(transfer and transfer.phase in (*PAUSED, TransferPhase.STARTING) and workload in transfer.workloads)


def loss(transfer: VolumeTransfer, *, now_ms: int) -> str:
    """Describes which writes a failover loses."""
    age = format_duration(max(0, now_ms - transfer.snapshot_at_ms) // 1000 * 1000)
    if transfer.direct:
        return f"everything written after the last update of its standby on {transfer.to_node}, {age} ago"
    return f"everything written after snapshot {transfer.snapshot}, taken {age} ago"


def may_switch(state: State, members: Members) -> bool:
    """Returns whether the new copies are whole and, for a failover, whether it is still needed."""
    if transfer_of(members[0]).kind is FAILOVER and all(is_available(state, member) for member in members):
        return False
    return all(is_filled(state, member) for member in members)


def require_startable(state: State, volume: PersistentVolume, kind: TransferKind | None) -> None:
    """Raises FailedPrecondition (VolumeExternal, TransferInProgress, VolumeNotReady, VolumeAvailable) unless such a
    transfer of the volume may start."""
    name, status = volume.metadata.name, volume.status
    resource = f"volume {volume.metadata.namespace}/{name}"
    if place := external_location(volume.spec):
        remedy = "to use files of another node, delete the volume, which keeps its files, and create it again"
        if kind is not MOVE:
            remedy = "make an ordinary volume of a snapshot with `cloudlessctl volume clone`, and copy files from it"
        elif volume.spec.share is not None:
            remedy = "without spec.node, a share is mounted wherever its replicas run"
        what = f"{resource} is {place}, whose files Cloudless never moves or replaces"
        raise FailedPrecondition(what, reason="VolumeExternal", remedy=remedy)
    running = undecided(volume)
    # A failover may replace one that still waits, to begin sooner or from another snapshot.
    if running is not None and not (kind is FAILOVER and running.phase is TransferPhase.WAITING):
        raise FailedPrecondition(
            f"a {str(running.kind).lower()} of {resource} is in progress",
            reason="TransferInProgress",
            remedy=f"wait for it, or end it: cloudlessctl volume cancel {name}",
        )
    phases = (VolumePhase.READY,) if kind is MOVE else (VolumePhase.READY, VolumePhase.LOST)
    if status.phase not in phases or status.copy_of:
        raise FailedPrecondition(
            f"{resource} is {status.phase}",
            reason="VolumeNotReady",
            remedy=f"see `cloudlessctl describe volume {name}`",
        )
    if kind is FAILOVER and is_available(state, volume):
        raise FailedPrecondition(
            f"{resource} is available on node {status.node_id}, so a failover would lose data for nothing",
            reason="VolumeAvailable",
            remedy=f"cloudlessctl volume move {name}",
        )
