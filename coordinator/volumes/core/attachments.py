"""Attaches replicas to their volumes in the log entry that places them.

Each attachment begins a new epoch of the volume. The node's assignments repeat the new epoch for every holder that is
not stopping, so a replaced or forgotten replica is left with an older one, and the node starts no replica while one
with an older epoch runs.
"""

from cloudless.coordinator.access.core.quotas.limits import storage_excess
from cloudless.coordinator.core.state import State
from cloudless.coordinator.core.transition import Transition
from cloudless.coordinator.volumes.core import locations, table, writers
from cloudless.coordinator.volumes.core.demand import volume_demand
from cloudless.coordinator.volumes.core.inventory import claims, free_bytes, holders, mounted_on, takes_snapshots
from cloudless.coordinator.volumes.core.table import TABLE, VOLUMES_MAX
from cloudless.core.model import Replica, Severity, VolumeAttachment
from cloudless.core.replacing import replace
from cloudless.core.spec import Metadata, VolumeTemplate, WorkloadSpec
from cloudless.core.syntax.quantity import format_bytes
from cloudless.resources.volume.model import PersistentVolume, VolumeSpec


def attach_obstacle(state: State, replica: Replica, spec: WorkloadSpec, node_id: str) -> str:
    """Returns why the replica's volumes cannot be attached on this node now; empty if they can."""
    demand = volume_demand(
        state, namespace=replica.namespace, workload=replica.workload, spec=spec, ordinal=replica.ordinal
    )
    if demand.blocked:
        return demand.blocked
    if demand.node_id not in ("", node_id):
        return f"volume {demand.pinned_by} is on {demand.node_id}"
    if (needed_bytes := demand.bytes_on(state, state.nodes[node_id])) > free_bytes(state, state.nodes[node_id]):
        return f"{node_id} has no {format_bytes(needed_bytes)} left for volumes"
    if why := demand.mount_obstacle(state.nodes[node_id]):
        return f"{node_id}: {why}"
    if demand.clones and not takes_snapshots(state.nodes[node_id]):
        return f"{node_id} cannot restore snapshots"
    volumes = state.table(PersistentVolume)
    new = sum((replica.namespace, name) not in volumes for _, name in claims(replica.workload, spec, replica.ordinal))
    return f"the limit of {VOLUMES_MAX} volumes is reached" if new and len(volumes) + new > VOLUMES_MAX else ""


def attach(t: Transition, replica: Replica, spec: WorkloadSpec, node_id: str) -> Replica:
    """Returns the replica with its attachments, and creates and binds volumes as needed. `attach_obstacle` must be
    empty."""
    attachments, templates = [], {}
    for source, name in claims(replica.workload, spec, replica.ordinal):
        template = source.persistent.per_replica if source.persistent else None
        volume = t.state.table(PersistentVolume).get((replica.namespace, name))
        if template is not None:
            templates[name] = template
            volume = volume or _from_template(t, Metadata(name, replica.namespace, template.labels), template)
        assert volume is not None, f"{replica.id} was placed without volume {name}"
        if not volume.status.node_id:
            volume = table.bound(t, volume, node_id)
        elif locations.roams(volume.spec) and all(
            user.node_id != volume.status.node_id for user in holders(t.state, volume)
        ):
            volume = replace(volume, status=replace(volume.status, node_id=node_id))
        # The log index keeps rising when a backup is restored, so no epoch is issued twice.
        epoch = max(volume.status.epoch, t.index)
        left_by = writers.after_attaching(t.state.workloads[replica.namespace, replica.workload], spec, volume)
        t.put(TABLE, replace(volume, status=replace(volume.status, epoch=epoch, left_by=left_by, vacated_node="")))
        attachments.append(VolumeAttachment(source.name, name, volume.status.uid, epoch))
    for name, template in templates.items():  # last: the space for the new volumes is promised
        _follow_template(t, t.state.table(PersistentVolume)[replica.namespace, name], template)
    return replace(replica, volumes=tuple(attachments))


def _from_template(t: Transition, metadata: Metadata, template: VolumeTemplate) -> PersistentVolume:
    """Returns a new pending volume with the template's size and protection, without storing it."""
    spec = VolumeSpec(template.size_bytes, protection=template.protection)
    return PersistentVolume(
        metadata, spec, created_at_ms=t.now_ms, updated_at_ms=t.now_ms, status=table.pending_status(spec)
    )


def _follow_template(t: Transition, volume: PersistentVolume, template: VolumeTemplate) -> None:
    """Grows a volume whose template's size was raised. The replica starts even if it cannot grow. A template that
    states no protection leaves that of the volume."""
    if template.protection not in ("", volume.spec.protection):
        volume = replace(volume, spec=replace(volume.spec, protection=template.protection))
        t.put(TABLE, volume)
    more = template.size_bytes - volume.status.size_bytes
    if more > free_bytes(t.state, t.state.nodes[volume.status.node_id]):
        text = f"cannot grow to {format_bytes(template.size_bytes)}: the node's owner lends no more"
        table.emit(t, volume, "problem", text, Severity.WARNING)
    elif why := storage_excess(t.state, volume.metadata.namespace, more_bytes=more):
        table.emit(t, volume, "problem", f"cannot grow: it {why}", Severity.WARNING)
    elif more > 0:
        volume = table.grown(t, volume, template.size_bytes)
        t.put(TABLE, replace(volume, spec=replace(volume.spec, size_bytes=template.size_bytes)))


def current_attachments(state: State, replica: Replica) -> tuple[VolumeAttachment, ...]:
    """Returns the attachments for a replica's assignment, with each volume's present epoch unless the replica is
    stopping."""
    if replica.stopping or not replica.volumes:
        return replica.volumes
    epochs = {volume.status.uid: volume.status.epoch for volume in mounted_on(state, replica.node_id)}
    return tuple(replace(held, epoch=epochs.get(held.uid, held.epoch)) for held in replica.volumes)
