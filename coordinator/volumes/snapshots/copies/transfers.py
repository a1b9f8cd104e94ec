"""Applies the steps of moves, restores and failovers, and checks the rules that keep them safe.

    move      Copying -> Stopping -> Sending -> Starting -> Done
    restore              Stopping -> Sending -> Starting -> Done
    failover  Waiting ->             Sending -> Starting -> Done

The new copy is a volume record of its own, so it is reserved, created, reported and deleted like any volume. The switch
exchanges it with the old copy in one entry. Until then the old copy is untouched, and a failure only drops the new one.
A direct transfer fills it in `rounds`, and takes a standby as the new copy if there is one; a failure keeps that.
"""

from collections.abc import Callable, Mapping
from typing import Final

from cloudless.coordinator.core import versions
from cloudless.coordinator.core.outcome import ApplyResult
from cloudless.coordinator.core.state import State
from cloudless.coordinator.core.transition import Transition
from cloudless.coordinator.storage.core.object_store import restored_since
from cloudless.coordinator.volumes.core import generations, table
from cloudless.coordinator.volumes.core.demand import capacity_for, copy_bytes
from cloudless.coordinator.volumes.core.inventory import free_bytes, is_available
from cloudless.coordinator.volumes.core.protection import has_default_standby
from cloudless.coordinator.volumes.core.snapshots import (
    history_of,
    latest_snapshot,
    ready_snapshot,
    require_snapshots,
    snapshots_of,
)
from cloudless.coordinator.volumes.core.standbys import is_standby, latest_standby, standby_on, sync_of
from cloudless.coordinator.volumes.core.table import TABLE, VOLUMES_MAX
from cloudless.coordinator.volumes.core.transfers import failures_of, undecided
from cloudless.coordinator.volumes.snapshots import captures, mounts, rounds, scrubs
from cloudless.coordinator.volumes.snapshots.commands import (
    AdvanceVolumeTransfer,
    KeepVolumeCopy,
    StartVolumeTransfer,
    TransferStep,
)
from cloudless.coordinator.volumes.snapshots.copies import mending
from cloudless.coordinator.volumes.snapshots.copies.rules import (
    FAILOVER,
    MOVE,
    RESTORE,
    Members,
    attached,
    copy_of,
    growth_bytes,
    loss,
    may_switch,
    members_of,
    require_startable,
    stop_obstacle,
    transfer_of,
)
from cloudless.core.model import ReplicaPhase, Severity
from cloudless.core.replacing import replace
from cloudless.core.storage.volume_damage import MEND_SCHEMA
from cloudless.core.syntax.quantity import format_bytes, format_duration
from cloudless.errors import FailedPrecondition, InvalidArgument, NotFound, ResourceExhausted
from cloudless.resources.volume.damage import described
from cloudless.resources.volume.model import NO_PROTECTION, PersistentVolume, VolumePhase, VolumeStatus
from cloudless.resources.volume.partial import damage_of
from cloudless.resources.volume.standby import SyncRound, VolumeSync
from cloudless.resources.volume.transfer import (
    FAILURES_MAX,
    PAUSED,
    UNDECIDED,
    TransferPhase,
    VolumeFill,
    VolumeTransfer,
    second_writer,
)
from cloudless.resources.volumesnapshot.model import SnapshotPhase, SnapshotTrigger, VolumeSnapshot


def start_transfer(t: Transition, command: StartVolumeTransfer) -> ApplyResult:
    """Begins a move or restore, schedules a failover, or records the obstacle that refuses either."""
    kind, names = command.kind, command.volumes
    wanted = 0 if kind is MOVE or command.obstacle else len(names)
    if kind is None or not names or len(set(names)) != len(names) or len(command.snapshots) != wanted:
        raise InvalidArgument("a transfer needs a kind, volumes and their snapshots", reason="BadTransfer")
    members: Members = [_startable(t.state, command, name) for name in names]
    failures = max(failures_of(member, kind) for member in members) if command.automatic else 0
    transfer = VolumeTransfer(t.index, kind, TransferPhase.WAITING, command.automatic, names, command.from_node)
    transfer = replace(transfer, to_node=command.to_node, failures=failures, wait_ms=max(0, command.wait_ms))
    transfer = replace(transfer, started_at_ms=t.now_ms, phase_since_ms=t.now_ms, emptied=command.emptied)
    if kind is FAILOVER and versions.level(t.state) >= generations.SCHEMA:
        transfer = replace(transfer, unfenced=generations.may_follow_former(t.state, command.from_node, index=t.index))
    if command.obstacle:
        _refuse(t, members, transfer, command.obstacle)
        return t.accepted("updated")
    for volume, name in zip(members, command.snapshots or ("",) * len(names), strict=True):
        at_ms = _snapshot_that_fits(t.state, volume, name).status.started_at_ms if name else 0
        direct = command.direct and not name
        if direct and kind is not MOVE:
            at_ms = sync_of(_promoted(t.state, volume, command.to_node)).synced_at_ms
        _store(t, volume, replace(transfer, snapshot=name, snapshot_at_ms=at_ms, direct=direct))
    members = _reloaded(t, members)
    if kind is FAILOVER:
        for member in members:
            wait, lost = format_duration(transfer.wait_ms // 1000 * 1000), loss(transfer_of(member), now_ms=t.now_ms)
            text = f"fails over in {wait} unless {command.from_node} has it again; that loses {lost}"
            text += f"; {second_writer(command.from_node)}" if transfer.unfenced else ""
            table.emit(t, member, "failover_planned", text, Severity.WARNING)
    else:
        _begin(t, members, command.to_node)
    return t.accepted("updated")


def _startable(state: State, command: StartVolumeTransfer, name: str) -> PersistentVolume:
    """Returns the named volume, or raises an error if the transfer cannot start for it."""
    volume = state.table(PersistentVolume).get((command.namespace, name))
    if volume is None or volume.deleting or volume.status.node_id != command.from_node:
        what = f"volume {command.namespace}/{name} does not exist on node {command.from_node}"
        raise NotFound(what, reason="VolumeNotFound")
    require_startable(state, volume, command.kind)
    if command.automatic and undecided(volume):
        raise FailedPrecondition(f"volume {command.namespace}/{name} has a transfer", reason="TransferInProgress")
    return volume


def _snapshot_that_fits(state: State, volume: PersistentVolume, name: str) -> VolumeSnapshot:
    """Returns the named ready snapshot, or raises FailedPrecondition if the volume is too small for it."""
    snapshot = ready_snapshot(state, volume.metadata.namespace, name)
    if (needed_bytes := capacity_for(state, snapshot)) > volume.status.size_bytes and not volume.status.thin:
        raise FailedPrecondition(
            f"volume {volume.metadata.name} is smaller than the volume of snapshot {name}",
            reason="VolumeTooSmall",
            remedy=f"resize it to {format_bytes(needed_bytes)} first",
        )
    return snapshot


def _promoted(state: State, volume: PersistentVolume, node_id: str) -> PersistentVolume:
    """Returns the standby on this node that a failover uses. Raises FailedPrecondition if it is not the latest usable
    one."""
    standby = latest_standby(state, volume)
    if standby is None or standby.status.node_id != node_id:
        what = f"volume {volume.metadata.name} has no current standby on node {node_id}"
        raise FailedPrecondition(what, reason="TransferImpossible")
    return standby


def _standby_to_use(state: State, volume: PersistentVolume, node_id: str) -> PersistentVolume | None:
    """Returns the standby on the node that a direct transfer uses, or None for any other transfer."""
    if not (transfer := transfer_of(volume)).direct:
        return None
    return standby_on(state, volume, node_id) if transfer.kind is MOVE else _promoted(state, volume, node_id)


def _refuse(t: Transition, members: Members, transfer: VolumeTransfer, why: str) -> None:
    """Records the transfer as failed for good on each volume, and emits a warning with the cause."""
    failures = max(transfer.failures, FAILURES_MAX)
    for member in members:
        _store(t, member, replace(transfer, phase=TransferPhase.FAILED, failures=failures, message=why))
        verb = "move" if transfer.kind is MOVE else "fail over"
        table.emit(t, member, f"{str(transfer.kind).lower()}_impossible", f"cannot {verb}: {why}", Severity.WARNING)


def _begin(t: Transition, members: Members, to_node: str) -> None:
    """Reserves the new copies or takes the standbys, and enters the transfer's first working phase."""
    kind = transfer_of(members[0]).kind
    node = t.state.nodes.get(to_node)
    new = [member for member in members if _standby_to_use(t.state, member, to_node) is None]
    _check_target(t.state, to_node, sum(copy_bytes(t.state, member, node) for member in new) if node else 0)
    assert node is not None
    if len(t.state.table(PersistentVolume)) + len(new) > VOLUMES_MAX:
        raise ResourceExhausted(f"the limit of {VOLUMES_MAX} volumes is reached", reason="TooManyVolumes")
    for volume in members:
        transfer, standby = transfer_of(volume), _standby_to_use(t.state, volume, to_node)
        sync = VolumeSync() if transfer.direct else None
        name = (
            standby.metadata.name
            if standby
            else rounds.reserve_copy(t, volume, node, snapshot=transfer.snapshot, sync=sync)
        )
        if standby is not None and kind is not MOVE:
            transfer = replace(transfer, snapshot_at_ms=sync_of(standby).synced_at_ms)
            rounds.begin(t, volume, standby, SyncRound.PROMOTION)
        _store(t, volume, replace(transfer, to_node=to_node, copy=name))
        if kind is MOVE:
            table.emit(t, volume, "moving", f"moves from {transfer.from_node} to {to_node}")
        elif kind is RESTORE:
            table.emit(t, volume, "restoring", f"is restored from snapshot {transfer.snapshot} on {to_node}")
    members = _reloaded(t, members)
    if kind is MOVE:
        _copy(t, members)
    elif kind is RESTORE:
        _stop(t, members)
    else:
        _enter(t, members, TransferPhase.SENDING)


def _check_target(state: State, node_id: str, size_bytes: int) -> None:
    """Raises unless the node exists, supports snapshots, and has this much free space for volumes."""
    node = state.nodes.get(node_id)
    if node is None:
        raise NotFound(f"node {node_id} does not exist", reason="NodeUnknown")
    require_snapshots(node)
    if size_bytes > free_bytes(state, node):
        raise FailedPrecondition(
            f"node {node_id} has no {format_bytes(size_bytes)} left for volumes",
            reason="NoVolumeSpace",
            remedy="delete a volume there, or ask the owner to raise owner.disk",
        )


def advance_transfer(t: Transition, command: AdvanceVolumeTransfer) -> ApplyResult:
    """Applies one step to all volumes of a transfer, unless the command's id or phase is stale."""
    volume, before = t.state.table(PersistentVolume).get((command.namespace, command.name)), t.state
    transfer = volume.status.transfer if volume else None
    if volume is None or transfer is None or (transfer.id, transfer.phase) != (command.transfer_id, command.phase):
        return t.accepted("unchanged")
    members, step, phase = members_of(t.state, volume), command.step, transfer.phase
    if step is TransferStep.FAIL and phase in UNDECIDED:
        _fail(t, members, command.message)
    elif step is TransferStep.NOTE and phase in UNDECIDED:
        _change(t, members, message=command.message)
    elif step is TransferStep.RESET and phase is TransferPhase.FAILED:
        _change(t, members, failures=0)
    elif step is TransferStep.FINISH and phase is TransferPhase.STARTING:
        _finish(t, members, command.message)
    elif len(members) == len(transfer.volumes) and not any(member.deleting for member in members):
        if step is TransferStep.BEGIN and phase is TransferPhase.WAITING:
            _begin(t, members, command.to_node)
        elif step is not None and phase in _STEPS.get(step, ((), None))[0] and _copies_exist(t.state, members):
            _STEPS[step][1](t, members)
    return t.accepted("unchanged" if t.state is before else "updated")


def _copies_exist(state: State, members: Members) -> bool:
    """Returns whether every new copy exists, and a move still has the old ones to read."""
    return all(
        copy_of(state, member) and (transfer_of(member).kind is not MOVE or member.status.phase is VolumePhase.READY)
        for member in members
    )


def _copy(t: Transition, members: Members) -> None:
    """Begins another round of copying ahead while the replicas run."""
    for volume in members:
        _capture(t, volume, stopped=False)
    _enter(t, _reloaded(t, members), TransferPhase.COPYING, rounds=transfer_of(members[0]).rounds + 1)


def _capture(t: Transition, volume: PersistentVolume, *, stopped: bool) -> None:
    """Begins a round, or a snapshot that fills the new copy once it is ready."""
    copy = _copy_record(t, volume)
    if transfer_of(volume).direct:
        ahead = SyncRound.CONSISTENT if is_standby(copy) else SyncRound.AHEAD  # a standby must stay usable
        rounds.begin(t, volume, copy, SyncRound.STOPPED if stopped else ahead)
        return
    metadata = captures.free_name(t.state.table(VolumeSnapshot), TABLE.key(volume), f"move-{t.index}")
    captures.begin(
        t, captures.pending(t, metadata, volume.metadata.name, SnapshotTrigger.MOVE, stopped=stopped), volume
    )
    t.put(TABLE, replace(copy, status=replace(copy.status, fill=VolumeFill(metadata.name, t.index, t.now_ms))))
    _store(t, volume, replace(transfer_of(volume), snapshot=metadata.name))


def _resize(t: Transition, members: Members) -> None:
    """Grows each volume's new copy as far as its volume needs, if the target node has the space."""
    for volume in members:
        copy = _copy_record(t, volume)
        if more_bytes := growth_bytes(t.state, volume):
            _check_target(t.state, copy.status.node_id, more_bytes)
            t.put(TABLE, table.grown(t, copy, copy.status.size_bytes + more_bytes))


def _stop(t: Transition, members: Members) -> None:
    """Stops the attached replicas and enters Stopping, unless a move has to wait for them."""
    transfer = transfer_of(members[0])
    if transfer.kind is MOVE and stop_obstacle(t.state, members):
        return
    reason = "VolumeRestoring" if transfer.kind is RESTORE else "NodeDraining" if transfer.automatic else "VolumeMoving"
    replicas = [replica for replica in attached(t.state, members) if not replica.stopping]
    for replica in replicas:
        t.put_replica(replace(replica, stopping=True, stop_reason=reason))
        t.emit(
            "scheduling.reschedule",
            f"replica/{replica.id}",
            f"stops on {replica.node_id}: {reason}",
            namespace=replica.namespace,
            metadata={"node": replica.node_id, "reason": reason},
        )
    _enter(
        t,
        members,
        TransferPhase.STOPPING,
        stopped_at_ms=t.now_ms if replicas else 0,
        workloads=tuple(sorted({replica.workload for replica in replicas})),
        replicas=sum(replica.status.phase is ReplicaPhase.READY and not replica.run for replica in replicas),
    )


def _send(t: Transition, members: Members) -> None:
    """Enters Sending with a new epoch once no replica is attached, and begins a move's final capture."""
    if attached(t.state, members):  # only their node's report removes them
        return
    for volume in members:
        # A new epoch: the node stops any replica that the log has forgotten, and earlier captures cannot commit.
        volume = replace(volume, status=replace(volume.status, epoch=max(volume.status.epoch + 1, t.index)))
        t.put(TABLE, volume)
        if transfer_of(volume).kind is MOVE:
            _capture(t, volume, stopped=True)
    _enter(t, _reloaded(t, members), TransferPhase.SENDING)


def _switch(t: Transition, members: Members) -> None:
    """Exchanges each volume's old copy for the filled new one, and enters Starting."""
    if not may_switch(t.state, members):
        return
    _resize(t, members)
    for replica in attached(t.state, members):  # of a failover; their node stops what it is no longer assigned
        t.remove_replica(replica)
    for volume in members:
        transfer, copy, old = transfer_of(volume), _copy_record(t, volume), volume.status
        new = replace(
            copy.status,
            phase=VolumePhase.READY,
            epoch=max(old.epoch + 1, t.index),
            fill=old.fill if transfer.kind is MOVE else _origin(t.state, volume, copy),
            history=history_of(volume) if transfer.kind is MOVE else "",
            node_size_bytes=0,  # until the node confirms it; only then is the old copy deleted
            copy_of="",
            sync=None,
            scheduled_until_ms=old.scheduled_until_ms,
            found_epoch=old.found_epoch,
            left_by=() if transfer.kind is RESTORE else old.left_by,
            vacated_node=_vacated_node(t.state, volume, copy),
            origin_volume=copy.status.origin_volume or old.origin_volume,  # its own snapshots have those files too
        )
        t.remove(TABLE, TABLE.key(copy))
        lacks = "" if transfer.kind is MOVE else damage_of(new.fill)
        kept = _retire(t, volume, keep=transfer.kind is FAILOVER or bool(lacks), diverged=transfer.unfenced)
        _store(t, replace(volume, status=new), replace(transfer, copy=kept))
        for snapshot in snapshots_of(t.state, *TABLE.key(volume)):
            if snapshot.status.phase is SnapshotPhase.CAPTURING:
                captures.fail(t, snapshot, f"the {str(transfer.kind).lower()} of its volume ended it")
        if transfer.kind is not RESTORE:
            scrubs.keep_good_snapshots(t, volume, transfer.snapshot or copy.metadata.name)
        if transfer.kind is FAILOVER:
            text = f"continues on {transfer.to_node}, and has lost {loss(transfer, now_ms=t.now_ms)}"
            text += f"; the copy on {transfer.from_node} is kept as volume {kept}" if kept else ""
            text += f"; {second_writer(transfer.from_node)}" if transfer.unfenced else ""
            table.emit(t, replace(volume, status=new), "failed_over", text, Severity.WARNING)
        if new.damage is not None and versions.level(t.state) >= MEND_SCHEMA:
            text = f"{described(new.damage.report)}; run `cloudlessctl volume repair {volume.metadata.name}`"
            table.emit(t, replace(volume, status=new), "damaged", f"on {new.node_id}, {text}", Severity.ERROR)
        if lacks:
            text = lacks + (f"; the earlier contents are kept as volume {kept}" if kept else "")
            table.emit(t, replace(volume, status=new), "restored_partly", text, Severity.WARNING)
    for name in transfer_of(members[0]).emptied:
        _empty(t, t.state.table(PersistentVolume).get((members[0].metadata.namespace, name)), transfer_of(members[0]))
    _enter(t, _reloaded(t, members), TransferPhase.STARTING, failures=0)


def _vacated_node(state: State, volume: PersistentVolume, copy: PersistentVolume) -> str:
    """Returns where the next default standby may go when `copy` replaces the volume, if no workload's rules say so."""
    if transfer_of(volume).kind is RESTORE:  # the files may be those of another volume
        return ""
    if is_standby(copy) and has_default_standby(state, volume) and not mounts.users(state, *TABLE.key(volume)):
        return volume.status.node_id
    return volume.status.vacated_node


def _empty(t: Transition, volume: PersistentVolume | None, transfer: VolumeTransfer) -> None:
    """Lets the next replica create the volume again. Its old copy is kept, like those of the failover's volumes."""
    if volume is None or volume.deleting or volume.status.node_id != transfer.from_node or undecided(volume):
        return
    if volume.spec.protection != NO_PROTECTION or is_available(t.state, volume):
        return
    for replica in attached(t.state, [volume]):
        t.remove_replica(replica)
    t.put(TABLE, replace(volume, status=table.pending_status(volume.spec)))
    kept = _retire(t, volume, keep=True, diverged=transfer.unfenced)
    text = "starts empty, because its protection is none"
    text += f"; the copy on {transfer.from_node} is kept as volume {kept}" if kept else ""
    table.emit(t, volume, "failed_over", text, Severity.WARNING)


def _origin(state: State, volume: PersistentVolume, copy: PersistentVolume) -> VolumeFill | None:
    """Returns the fill that names the snapshot from which the new copy descends. A standby may lack writes of a
    snapshot that ended after its round began, and a later failover must not bring those back."""
    if not transfer_of(volume).direct:
        return copy.status.fill
    snapshot = latest_snapshot(state, volume, before=sync_of(copy).synced_round)
    if snapshot is None:
        return None
    return VolumeFill(
        snapshot.metadata.name, finished_at_ms=snapshot.status.finished_at_ms, snapshot_id=snapshot.status.id
    )


def _retire(t: Transition, volume: PersistentVolume, *, keep: bool, diverged: bool) -> str:
    """Gives the old copy a record of its own, to be deleted later or kept. Returns the name of a kept one."""
    old = volume.status
    if old.phase is not VolumePhase.READY:
        return ""  # lost; should it return, the node reports it as unknown and keeps it
    metadata = captures.free_name(
        t.state.table(PersistentVolume), TABLE.key(volume), f"{'kept' if keep else 'old'}-{t.index}"
    )
    status = VolumeStatus(
        VolumePhase.UNCLAIMED if keep else VolumePhase.READY,
        old.node_id,
        old.uid,
        max(old.epoch + 1, t.index),  # stops the replicas that still run there
        old.size_bytes,
        old.node_size_bytes,
        old.used_bytes,
        copy_of="" if keep else volume.metadata.name,
        kept_from=volume.metadata.name if keep else "",
        thin=old.thin,
        disk=old.disk,
        diverged=diverged,
    )
    t.put(TABLE, PersistentVolume(metadata, created_at_ms=t.now_ms, status=status))
    return metadata.name if keep else ""


def keep_copy(t: Transition, command: KeepVolumeCopy) -> ApplyResult:
    """Sets a ready copy of a volume aside as a kept volume, so that its data is not deleted."""
    copy = t.state.table(PersistentVolume).get((command.namespace, command.name))
    if copy is None or not copy.status.copy_of or copy.deleting or copy.status.phase is not VolumePhase.READY:
        return t.accepted("unchanged")
    restored = versions.level(t.state) >= table.RESTORE_SCHEMA and restored_since(copy.status.epoch, t.index)
    why = "it may have been used after the restored backup was taken"
    table.keep_aside(t, copy, why if restored else "the copy that replaced it was lost")
    return t.accepted("updated")


def _finish(t: Transition, members: Members, message: str) -> None:
    """Marks the transfer as done with its pause, and emits the moved or restored events."""
    transfer = transfer_of(members[0])
    pause_ms = max(0, t.now_ms - transfer.stopped_at_ms) if transfer.stopped_at_ms else 0
    _enter(t, members, TransferPhase.DONE, pause_ms=pause_ms, message=message)
    paused = f"; replicas paused for {format_duration(pause_ms)}" if pause_ms else ""
    for member in members:
        if transfer.kind is MOVE:
            table.emit(t, member, "moved", f"moved from {transfer.from_node} to {transfer.to_node}{paused}")
        elif transfer.kind is RESTORE and not damage_of(member.status.fill):
            table.emit(t, member, "restored", f"has the contents of snapshot {transfer_of(member).snapshot}{paused}")


def _fail(t: Transition, members: Members, message: str) -> None:
    """Ends a transfer as failed, discards its new copies or rounds, and emits warnings."""
    transfer = transfer_of(members[0])
    word = str(transfer.kind).lower()
    for volume in members:
        if (copy := copy_of(t.state, volume)) is not None:
            if is_standby(copy):
                rounds.cancel(t, copy)
            elif copy.status.node_id in t.state.nodes:
                t.put(TABLE, replace(copy, deleting=True))
            else:
                table.remove(t, copy)
        final = t.state.table(VolumeSnapshot).get((volume.metadata.namespace, transfer_of(volume).snapshot))
        if final is not None and final.status.phase is SnapshotPhase.CAPTURING:
            captures.fail(t, final, "its move has ended")  # or the node would keep waiting for the replicas to stop
        text = f"the {word} has ended, and the volume is unchanged on {transfer.from_node}: {message}"
        table.emit(t, volume, f"{word}_failed", text, Severity.WARNING)
    failures = transfer.failures + 1 if transfer.automatic else 0
    _enter(t, members, TransferPhase.FAILED, failures=min(failures, 1000), message=message)


_STEPS: Final[Mapping[TransferStep, tuple[tuple[TransferPhase, ...], Callable[[Transition, Members], None]]]] = {
    TransferStep.COPY: ((TransferPhase.COPYING,), _copy),
    TransferStep.RESIZE: ((TransferPhase.COPYING, *PAUSED), _resize),
    TransferStep.STOP: ((TransferPhase.COPYING,), _stop),
    TransferStep.SEND: ((TransferPhase.STOPPING,), _send),
    TransferStep.MEND: ((TransferPhase.SENDING,), mending.begin),
    TransferStep.SWITCH: ((TransferPhase.SENDING,), _switch),
}


def _copy_record(t: Transition, volume: PersistentVolume) -> PersistentVolume:
    return t.state.table(PersistentVolume)[volume.metadata.namespace, transfer_of(volume).copy]


def _reloaded(t: Transition, members: Members) -> Members:
    return [t.state.table(PersistentVolume)[TABLE.key(member)] for member in members]


def _store(t: Transition, volume: PersistentVolume, transfer: VolumeTransfer) -> None:
    """Stores the transfer in the volume's status."""
    t.put(TABLE, replace(volume, status=replace(volume.status, transfer=transfer)))


def _change(t: Transition, members: Members, **fields: object) -> None:
    """Sets the given fields on the transfer of each volume."""
    for volume in members:
        if (transfer := replace(transfer_of(volume), **fields)) != volume.status.transfer:
            _store(t, volume, transfer)


def _enter(t: Transition, members: Members, phase: TransferPhase, **fields: object) -> None:
    """Moves the transfer of each volume into a new phase, and clears its message."""
    _change(t, members, **{"phase": phase, "phase_since_ms": t.now_ms, "message": "", **fields})
