"""Applies the rounds that fill a copy directly from its volume's node, and the steps of standbys (ADR 0070).

A round's id and time are those of the entry that begins it. The source reads the volume only afterwards, so a copy
whose round is done holds everything that was written before that time, whatever the nodes' clocks say.
"""

from typing import Final

from cloudless.coordinator.core.outcome import ApplyResult
from cloudless.coordinator.core.transition import Transition
from cloudless.coordinator.volumes.core import table
from cloudless.coordinator.volumes.core.demand import copy_bytes, disk_on, is_copied_thin, lacking_bytes
from cloudless.coordinator.volumes.core.inventory import can_give_way, is_available
from cloudless.coordinator.volumes.core.protection import has_default_standby, wants_standby
from cloudless.coordinator.volumes.core.snapshots import history_of
from cloudless.coordinator.volumes.core.standbys import is_in_round, is_standby, owner_of, room_bytes, round_of, sync_of
from cloudless.coordinator.volumes.core.table import TABLE, VOLUMES_MAX
from cloudless.coordinator.volumes.core.transfers import is_target
from cloudless.coordinator.volumes.snapshots import captures
from cloudless.coordinator.volumes.snapshots.commands import AdvanceVolumeStandby, StandbyStep
from cloudless.core.model import Node, Severity
from cloudless.core.replacing import replace
from cloudless.core.storage.volume_tasks import VolumeTaskStatus
from cloudless.resources.volume.model import PersistentVolume, VolumeSpec, VolumeStatus
from cloudless.resources.volume.standby import StandbyStatus, SyncRound, VolumeSync
from cloudless.resources.volume.thin import full_size
from cloudless.resources.volume.transfer import VolumeFill

_FAILURES_MAX: Final = 1000


def reserve_copy(
    t: Transition, volume: PersistentVolume, node: Node, *, snapshot: str = "", sync: VolumeSync | None = None
) -> str:
    """Adds the record of a new copy, and returns its name. The caller has checked the space."""
    size_bytes, word = copy_bytes(t.state, volume, node), "standby" if sync and sync.standby_for else "copy"
    spec = VolumeSpec(0 if is_copied_thin(t.state, volume, node) else size_bytes)
    if disk := disk_on(volume, node):
        size_bytes = full_size(volume.status)
        spec = VolumeSpec(size_bytes, node.id, disk=disk)
    metadata = captures.free_name(t.state.table(PersistentVolume), TABLE.key(volume), f"{word}-{t.index}")
    fill = VolumeFill(snapshot, t.index, t.now_ms)
    status = VolumeStatus(size_bytes=size_bytes, fill=fill, copy_of=volume.metadata.name, sync=sync)
    t.put(TABLE, table.bound(t, PersistentVolume(metadata, spec, 0, t.now_ms, 0, status), node.id))
    return metadata.name


def begin(t: Transition, volume: PersistentVolume, copy: PersistentVolume, kind: SyncRound) -> None:
    """Begins a round of the copy, in place of any that is running."""
    sync = replace(sync_of(copy), round=kind, source_uid=volume.status.uid)
    _store(t, copy, sync, VolumeFill("", t.index, t.now_ms))


def repeat(t: Transition, volume: PersistentVolume, copy: PersistentVolume) -> None:
    """Begins another round of the same kind as the copy's last, by default a consistent one."""
    begin(t, volume, copy, sync_of(copy).round or SyncRound.CONSISTENT)


def skip(t: Transition, copy: PersistentVolume) -> None:
    """Lets a move go on without this round. The copy still has the last whole one."""
    fill = round_of(copy)
    _store(t, copy, sync_of(copy), replace(fill, finished_at_ms=t.now_ms, snapshot_id=fill.id, progress=None))


def cancel(t: Transition, copy: PersistentVolume) -> None:
    """Marks a copy's running round as finished, without a result."""
    if is_in_round(copy):
        _store(t, copy, sync_of(copy), replace(round_of(copy), finished_at_ms=t.now_ms, progress=None))


def fail(t: Transition, volume: PersistentVolume, copy: PersistentVolume, why: str, *, node_id: str = "") -> None:
    """Ends the copy's round as failed. `node_id` has reported the failure."""
    sync = sync_of(copy)
    if is_standby(copy) and not sync.failures:
        table.emit(t, volume, "standby_failed", f"cannot update its standby: {why}", Severity.WARNING)
    sync = replace(sync, failures=min(sync.failures + 1, _FAILURES_MAX), failure=why, failed_on=node_id)
    _store(t, copy, sync, replace(round_of(copy), finished_at_ms=t.now_ms, failure=why, progress=None))


def complete(t: Transition, volume: PersistentVolume, copy: PersistentVolume, status: VolumeTaskStatus) -> None:
    """Finishes the copy's round and clears its failures; a consistent or stopped one marks it synced."""
    sync, fill, history = sync_of(copy), round_of(copy), history_of(volume)
    if sync.round in (SyncRound.CONSISTENT, SyncRound.STOPPED):
        if is_standby(copy) and (sync.failures or sync.history != history):
            table.emit(t, volume, "standby_current", f"its standby on {copy.status.node_id} is current")
        sync = replace(sync, synced_round=fill.id, synced_at_ms=fill.started_at_ms, history=history)
        sync = replace(sync, transferred_bytes=status.transferred_bytes, pause_ms=status.pause_ms)
    sync = replace(sync, failures=0, failure="", failed_on="")
    _store(t, copy, sync, replace(fill, finished_at_ms=t.now_ms, snapshot_id=fill.id, progress=None))


def _store(t: Transition, copy: PersistentVolume, sync: VolumeSync, fill: VolumeFill) -> None:
    """Stores a copy's sync and fill status."""
    t.put(TABLE, replace(copy, status=replace(copy.status, sync=sync, fill=fill)))


def advance_standby(t: Transition, command: AdvanceVolumeStandby) -> ApplyResult:
    """Applies one step to a standby: creates it, gives up its space, notes a message or steps a round."""
    record, before = t.state.table(PersistentVolume).get((command.namespace, command.name)), t.state
    if record is None or record.deleting:
        return t.accepted("unchanged")
    if command.step is StandbyStep.CREATE:
        _create(t, record, t.state.nodes.get(command.node_id))
    elif command.step is StandbyStep.GIVE_WAY:
        if can_give_way(t.state, record):
            table.give_way(t, record, "that node is running out of space")
    elif command.step is StandbyStep.NOTE:
        _note(t, record, command.message)
    elif is_standby(record) and round_of(record).id == command.round:
        volume = owner_of(t.state, record)
        if volume is not None and not is_target(volume, record):  # a transfer begins and ends its own rounds
            _step(t, volume, record, command)
    return t.accepted("unchanged" if t.state is before else "updated")


def _create(t: Transition, volume: PersistentVolume, node: Node | None) -> None:
    """Reserves a standby for a volume on a node, if it still wants one and there is room."""
    if node is None or not wants_standby(t.state, volume) or not is_available(t.state, volume):
        return
    has_room = len(t.state.table(PersistentVolume)) < VOLUMES_MAX
    if has_room and copy_bytes(t.state, volume, node) <= room_bytes(t.state, volume, node):
        reserve_copy(t, volume, node, sync=VolumeSync(standby_for=volume.created_at_ms))
        table.emit(t, volume, "standby_created", f"gets a standby on {node.id}")


def _note(t: Transition, volume: PersistentVolume, message: str) -> None:
    """Stores the message on the volume's standby, and emits an event for a new problem."""
    standby = StandbyStatus(message) if message else None
    if standby != volume.status.standby:
        t.put(TABLE, replace(volume, status=replace(volume.status, standby=standby)))
        if message and not has_default_standby(t.state, volume):
            table.emit(t, volume, "standby_problem", message, Severity.WARNING)
        elif message and volume.status.standby is None:  # its causes change with every node that comes or goes
            table.emit(t, volume, "standby_problem", message)


def _step(t: Transition, volume: PersistentVolume, copy: PersistentVolume, command: AdvanceVolumeStandby) -> None:
    """Applies a SYNC or END step to a standby's round."""
    node = t.state.nodes.get(copy.status.node_id)
    if command.step is StandbyStep.SYNC and node is not None and is_available(t.state, volume):
        if 0 < (more_bytes := lacking_bytes(volume, copy)) <= room_bytes(t.state, volume, node):
            copy = table.grown(t, copy, copy.status.size_bytes + more_bytes)
        begin(t, volume, copy, SyncRound.CONSISTENT)
    elif command.step is StandbyStep.END and command.message and is_in_round(copy):
        fail(t, volume, copy, command.message)
    elif command.step is StandbyStep.END:
        cancel(t, copy)
