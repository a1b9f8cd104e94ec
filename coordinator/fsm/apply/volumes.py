"""Applies the volume reports of nodes, and updates the volumes of a removed node."""

from typing import Final

from cloudless.coordinator.access.core.quotas.limits import storage_excess
from cloudless.coordinator.core import versions
from cloudless.coordinator.core.command_type import CommandType
from cloudless.coordinator.core.commands import ReportVolumes, VolumeGrowth
from cloudless.coordinator.core.outcome import ApplyResult
from cloudless.coordinator.core.transition import Transition
from cloudless.coordinator.volumes.core import found_copies, generations, headroom, locations, table
from cloudless.coordinator.volumes.core.inventory import (
    follows_use,
    growth_room_bytes,
    holders,
    holds_data,
    is_unfilled,
    volumes_on,
)
from cloudless.coordinator.volumes.core.reports import is_failed, is_thin, is_well_formed, may_record
from cloudless.coordinator.volumes.core.standbys import is_last_resort
from cloudless.coordinator.volumes.core.table import TABLE
from cloudless.core.model import Node, Severity, VolumeObservation, VolumePresence
from cloudless.core.replacing import replace
from cloudless.core.spec import Metadata
from cloudless.core.syntax.labels import is_dns_label, is_dns_name
from cloudless.errors import FailedPrecondition
from cloudless.resources.volume.model import PersistentVolume, VolumePhase, VolumeStatus
from cloudless.resources.volume.thin import size_for

_NAMED_MAX: Final = 5


def report_volumes(t: Transition, command: ReportVolumes) -> ApplyResult:
    """Applies a node's observed and unknown volumes, their growth and its disk headroom."""
    node = t.node(command.node_id)
    before = t.state
    keys = {volume.status.uid: TABLE.key(volume) for volume in volumes_on(t.state, node.id)}
    for seen in filter(is_well_formed, command.volumes):
        if seen.uid not in keys:
            _unknown(t, node, seen)
        elif (volume := t.state.table(PersistentVolume).get(keys[seen.uid])) and volume.status.uid == seen.uid:
            _observed(t, volume, seen)
    for growth in command.growth:
        _grow(t, node, growth)
    if command.headroom is not None:
        headroom.record(t, t.node(node.id), command.headroom, command.pressure_detail)
    return t.outcome(before, revision=node.revision)


def _observed(t: Transition, volume: PersistentVolume, seen: VolumeObservation) -> None:
    """Updates a known volume from what its node has observed."""
    phase = volume.status.phase
    if seen.presence is VolumePresence.PRESENT and volume.status.copy_of and seen.epoch > volume.status.epoch:
        is_recorded = versions.level(t.state) >= generations.SCHEMA
        used = replace(volume, status=replace(volume.status, diverged=is_recorded))
        table.keep_aside(t, used, "replicas have used it, which the restored backup does not know")
        if volume.status.fill is not None and found_copies.are_listed(t.state):
            found_copies.prefer_if_newer(t, t.state.table(PersistentVolume)[TABLE.key(volume)], epoch=seen.epoch)
    elif seen.presence is VolumePresence.PRESENT:
        _store(t, volume, _present(t, volume, seen))
    elif is_failed(t.state, volume, seen):
        _fail(t, volume, seen)
    elif seen.presence is VolumePresence.FAILED:
        _store(t, volume, replace(volume.status, message=seen.message))
    elif seen.presence is VolumePresence.DELETED:
        if volume.deleting:
            table.remove(t, volume)
            headroom.release(t, volume.status.node_id, volume.status.size_bytes)
    elif phase in (VolumePhase.READY, VolumePhase.RESTORING):
        _lose(t, volume, f"{volume.status.node_id} no longer has its data")
    elif phase is VolumePhase.UNCLAIMED:
        _unbind(t, volume)


def _present(t: Transition, volume: PersistentVolume, seen: VolumeObservation) -> VolumeStatus:
    """Returns the new status of a volume that its node reports as present, and emits the events of the change."""
    status = volume.status
    if status.phase is VolumePhase.CREATING:
        table.emit(t, volume, "created", f"created on {status.node_id}")
    elif status.phase is VolumePhase.LOST:
        table.emit(t, volume, "returned", f"{status.node_id} has its data again")
    elif status.failed_at_ms:
        table.emit(t, volume, "recovered", f"its file system is mounted again on {status.node_id}")
    since = status.unchanged_since if seen.fingerprint == status.fingerprint else t.index if seen.fingerprint else 0
    phase = VolumePhase.RESTORING if is_unfilled(volume) else VolumePhase.READY
    thin, size_bytes = is_thin(volume, seen), max(status.size_bytes, seen.size_bytes)
    if thin and follows_use(volume):
        size_bytes = seen.size_bytes
    elif seen.thin and not thin:  # its size may have been stated while it moved, and its use may have passed it
        size_bytes = size_for(max(size_bytes, volume.spec.size_bytes), seen.size_bytes)
    return replace(
        status,
        phase=status.phase if status.phase is VolumePhase.UNCLAIMED else phase,
        # After a restore, the node knows an epoch and a size that the log has forgotten.
        epoch=max(seen.epoch + 1, t.index) if seen.epoch > status.epoch else status.epoch,
        size_bytes=size_bytes,
        thin=thin,
        node_size_bytes=seen.size_bytes,
        used_bytes=seen.used_bytes,
        message=seen.message,
        failed_at_ms=0,
        fingerprint=seen.fingerprint,
        unchanged_since=since,
        unapplied_files=seen.unapplied_files,
        left_files=seen.left_files,
    )


def _store(t: Transition, volume: PersistentVolume, status: VolumeStatus) -> None:
    """Stores a volume's status. A mere change of its use gets no new revision."""
    if status.message not in ("", volume.status.message):
        table.emit(t, volume, "problem", status.message, Severity.WARNING)
    before = volume.status
    sizes = {"size_bytes": before.size_bytes, "node_size_bytes": before.node_size_bytes}
    use = replace(
        status, used_bytes=before.used_bytes, fingerprint=before.fingerprint, unchanged_since=before.unchanged_since
    )
    has_woken = before.fingerprint not in (0, status.fingerprint)  # the planner must begin a round now
    if has_woken or replace(use, **(sizes if status.thin and before.node_size_bytes else {})) != before:
        t.put(TABLE, replace(volume, status=status))
    elif status != volume.status:  # a new revision would make every edit of a busy volume conflict
        t.rewrite(TABLE, t.state.table(PersistentVolume).set(TABLE.key(volume), replace(volume, status=status)))


def _fail(t: Transition, volume: PersistentVolume, seen: VolumeObservation) -> None:
    """Marks a volume as failed, and stops its replicas if it is broken: only then can the node mount it again."""
    status = volume.status
    if not status.failed_at_ms:
        table.emit(t, volume, "failed", f"failed on {status.node_id}: {seen.message}", Severity.ERROR)
    status = replace(status, message=seen.message, failed_at_ms=status.failed_at_ms or max(1, t.now_ms))
    t.put(TABLE, replace(volume, status=replace(status, fingerprint=0, unchanged_since=0)))
    if seen.broken:
        _stop_holders(t, volume, "VolumeFailed")


def _lose(t: Transition, volume: PersistentVolume, why: str) -> None:
    """Marks the volume lost, emits an event, and stops the replicas that hold it."""
    t.put(TABLE, replace(volume, status=replace(volume.status, phase=VolumePhase.LOST, message=why, failed_at_ms=0)))
    table.emit(t, volume, "lost", why, Severity.ERROR)
    _stop_holders(t, volume, "VolumeLost")


def _stop_holders(t: Transition, volume: PersistentVolume, reason: str) -> None:
    """Marks every replica that holds the volume as stopping, with the reason."""
    for replica in holders(t.state, volume):
        if not replica.stopping:
            t.put_replica(replace(replica, stopping=True, stop_reason=reason))


def _unbind(t: Transition, volume: PersistentVolume) -> None:
    """Returns a volume that no replica has written to Pending, or drops it if it is being deleted or only a node's
    report created it."""
    if volume.deleting or not volume.updated_at_ms:
        table.remove(t, volume)
    else:
        status = table.pending_status(volume.spec)
        if volume.spec.source is not None:  # a clone keeps the size of its snapshot
            status = replace(status, size_bytes=volume.status.size_bytes)
        t.put(TABLE, replace(volume, status=status))


def _unknown(t: Transition, node: Node, seen: VolumeObservation) -> None:
    """Records a reported volume that has no record as Unclaimed, so that no empty one takes its name. A user must claim
    it: otherwise a node could attract any workload, with its secrets, by reporting its volume."""
    if seen.presence is not VolumePresence.PRESENT or not is_dns_label(seen.namespace) or not is_dns_name(seen.name):
        return
    if found_copies.are_listed(t.state) and found_copies.may_list(t.state, node.id, seen):
        found_copies.add(t, node.id, seen)
        return
    status = VolumeStatus(
        VolumePhase.UNCLAIMED, node.id, seen.uid, seen.epoch, seen.size_bytes, seen.size_bytes, seen.used_bytes
    )
    named = t.state.table(PersistentVolume).get((seen.namespace, seen.name))
    found = replace(
        named or PersistentVolume(Metadata(seen.name, seen.namespace), created_at_ms=t.now_ms), status=status
    )
    if may_record(t.state, node.id, seen):
        t.put(TABLE, found)
        text = f"found on {node.id} without a record; to use it, apply it with spec.node: {node.id}"
    elif named is not None:
        text = f"{node.id} keeps other data of this name ({seen.uid}), which is listed once this volume is deleted"
    else:
        text = f"found on {node.id} without a record, and kept there; it is listed once there are fewer volumes"
    table.emit(t, found, "unknown", text, Severity.WARNING)


def _grow(t: Transition, node: Node, growth: VolumeGrowth) -> None:
    """Grows an automatically sized volume as its node requests, if capacity and quota allow."""
    volume = t.state.table(PersistentVolume).get((growth.namespace, growth.name))
    if volume is None or volume.status.node_id != node.id or volume.spec.size_bytes or volume.deleting:
        return
    if volume.status.thin:
        return
    more = growth.size_bytes - volume.status.size_bytes
    if 0 < more <= growth_room_bytes(t.state, volume) and not storage_excess(
        t.state, growth.namespace, more_bytes=more
    ):
        t.put(TABLE, table.grown(t, volume, growth.size_bytes))


def check_node_removal(t: Transition, node: Node, *, abandon: bool) -> None:
    """Raises FailedPrecondition (NodeHoldsVolumes) if data would be lost and `abandon` is not set."""
    held = (volume for volume in volumes_on(t.state, node.id) if holds_data(volume) or is_last_resort(t.state, volume))
    at_stake = ["/".join(TABLE.key(volume)) for volume in held]
    if at_stake and not abandon:
        named = ", ".join(at_stake[:_NAMED_MAX]) + (", ..." if len(at_stake) > _NAMED_MAX else "")
        raise FailedPrecondition(
            f"node {node.id} holds the only copy of {len(at_stake)} volume(s): {named}",
            reason="NodeHoldsVolumes",
            remedy="copy the data with cloudlessctl cp and delete the volumes, or give it up with --abandon-volumes",
        )


def abandon_volumes(t: Transition, node: Node) -> None:
    """Reassigns, unbinds or marks lost each volume of a removed node, after its replicas are removed.

    A lost volume keeps its record, so that its users do not start with an empty volume. It is usable again if the
    device enrols with its data under the same name.
    """
    for volume in volumes_on(t.state, node.id):
        if locations.roams(volume.spec) and (others := holders(t.state, volume)):
            t.put(TABLE, replace(volume, status=replace(volume.status, node_id=others[0].node_id)))
        elif (
            locations.roams(volume.spec)
            or volume.deleting
            or volume.status.phase in (VolumePhase.CREATING, VolumePhase.UNCLAIMED)
        ):
            _unbind(t, volume)
        elif volume.status.phase in (VolumePhase.READY, VolumePhase.RESTORING):
            _lose(t, volume, f"node {node.id} was removed")


COMMANDS: Final = (CommandType(ReportVolumes, report_volumes, since=14),)
