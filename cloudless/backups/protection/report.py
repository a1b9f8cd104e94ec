"""Builds the report behind `cloudlessctl backup status` and the console's Backups page."""

from collections import defaultdict
from collections.abc import Callable, Iterable, Iterator
from typing import TYPE_CHECKING, Any, Final

from cloudless.api.v1 import backup_status_pb2 as pb
from cloudless.api.v1 import volume_pb2
from cloudless.backups.protection.data import (
    CONTROL_PLANE,
    Bucket,
    ControlPlane,
    Data,
    Loss,
    ObjectStore,
    Unmanaged,
    Volume,
)
from cloudless.backups.protection.machines import Machines, machines_of, together
from cloudless.core.storage.bucket_access import LOG_ARCHIVE
from cloudless.problems.model import Facts
from cloudless.problems.unprotected import machines_by_node
from cloudless.wording import span

if TYPE_CHECKING:
    from cloudless.api.v1 import bucket_pb2

UNPROTECTED, IN_FABRIC, EXTERNAL = _LEVELS = ("Unprotected", "InFabric", "External")
DATA_MAX: Final = 2000
MACHINES_MAX: Final = 200
LOSSES_MAX: Final = 50
_EMPTY: Final = (volume_pb2.VOLUME_PHASE_PENDING, volume_pb2.VOLUME_PHASE_CREATING, volume_pb2.VOLUME_PHASE_RESTORING)


def backup_status(facts: Facts, visible: Callable[[str], bool] = lambda namespace: True) -> pb.GetBackupStatusResponse:
    """Returns the GetBackupStatusResponse for these facts. `visible` selects the namespaces to report; the empty one
    stands for the control plane and the machines."""
    control_plane, machines = ControlPlane(facts.coordinators), machines_of(facts)
    store = ObjectStore.of(facts, control_plane)
    suspended = facts.offsite is not None and facts.offsite.suspended.covers_all
    buckets = (Bucket(bucket, store, awaits_take_over=suspended) for bucket in facts.buckets if _needs_copies(bucket))
    shared: list[Data] = [control_plane, *buckets]
    on_node: dict[str, list[Data]] = defaultdict(list)
    for node_id, volume in _volumes(facts, store):
        on_node[node_id].append(volume)
    for item in facts.unmanaged.data if facts.unmanaged is not None else ():
        on_node[item.node_id].append(Unmanaged(item))
    data = [*shared, *(volume for volumes in on_node.values() for volume in volumes)]
    # A volume that is lost already counts against no machine.
    exposed = {id(unplaced) for unplaced in on_node[""] if not unplaced.message.copies}
    costs = []
    for machine in machines:
        has_shared = machine.coordinators or not machine.nodes.isdisjoint(store.holders)
        held = [*(shared if has_shared else ()), *(stored for node in machine.nodes for stored in on_node[node])]
        losses = _losses(held, machine)
        exposed.update(id(affected) for affected, loss in losses if loss.copy is None)
        costs.append(_cost(machine.name, losses, facts.now_ms))
    for entry in data:
        external = any(copy.external for copy in entry.message.copies)
        entry.message.protection = EXTERNAL if external else UNPROTECTED if id(entry) in exposed else IN_FABRIC
        if entry.message.protection != UNPROTECTED:
            entry.message.next_step = ""
    shown = sorted((entry.message for entry in data if visible(entry.message.namespace)), key=_rank)
    response = pb.GetBackupStatusResponse(data=shown[:DATA_MAX], omitted_data=len(shown[DATA_MAX:]))
    if visible(""):
        costs.sort(key=lambda cost: (not cost.losses, [loss.since_ms for loss in cost.losses[:1]], -len(cost.losses)))
        response.machines.extend(costs[:MACHINES_MAX])
        response.omitted_machines = len(costs[MACHINES_MAX:])
        response.all_machines.CopyFrom(_cost("all machines", _losses(data, together(machines)), facts.now_ms))
    return response


def _needs_copies(bucket: bucket_pb2.Bucket) -> bool:
    """Returns True for every bucket, except for the log archive if nobody has asked for its snapshots."""
    return (bucket.metadata.namespace, bucket.metadata.name) != LOG_ARCHIVE or bool(bucket.spec.HasField("snapshots"))


def _volumes(facts: Facts, store: ObjectStore) -> Iterator[tuple[str, Volume]]:
    """Yields each volume that holds a user's data, with its node, which is empty if the volume is lost."""
    by_volume, by_name, machines = defaultdict(list), {}, machines_by_node(facts.nodes)
    for snapshot in facts.snapshots:
        by_volume[snapshot.metadata.namespace, snapshot.spec.volume].append(snapshot)
        by_name[snapshot.metadata.namespace, snapshot.metadata.name] = snapshot
    for volume in facts.volumes:
        namespace, status = volume.metadata.namespace, volume.status
        if not (volume.deleting or status.copy_of or status.kept_from or status.phase in _EMPTY):
            base = by_name.get((namespace, status.fill.snapshot))  # of a clone
            snapshots = [*by_volume[namespace, volume.metadata.name], *([base] if base else [])]
            node_id = "" if status.phase == volume_pb2.VOLUME_PHASE_LOST or status.failed_at_ms else status.node_id
            yield node_id, Volume(volume, snapshots, store, facts, machines=machines)


def _losses(data: Iterable[Data], lost: Machines) -> list[tuple[Data, Loss]]:
    return [(item, loss) for item in data if (loss := item.loss(lost)) is not None]


def _cost(name: str, losses: list[tuple[Data, Loss]], now_ms: int) -> Any:
    """Builds the report of what a machine's loss costs: the data lost and since when, up to a limit."""
    found = [
        pb.DataLoss(
            kind=item.message.kind,
            namespace=item.message.namespace,
            name=item.message.name,
            since_ms=loss.copy.current_at_ms if loss.copy else 0,
            description=loss.cause or _since(loss.copy, now_ms),
        )
        for item, loss in losses
    ]
    found.sort(key=lambda loss: (loss.since_ms, loss.namespace, loss.name))
    return pb.MachineLoss(name=name, losses=found[:LOSSES_MAX], omitted_losses=len(found[LOSSES_MAX:]))


def _since(copy: pb.DataCopy, now_ms: int) -> str:
    """Describes the writes that are newer than a copy, and so would be lost."""
    away = ""
    if copy.unreachable_since_ms:
        away = f", unreachable for {span(max(1000, now_ms - copy.unreachable_since_ms))}"
    return f"the writes of the last {span(max(1000, now_ms - copy.current_at_ms))} ({copy.kind}: {copy.place}{away})"


def _rank(data: pb.ProtectedData) -> tuple[bool, int, str, str, str]:
    """Returns a sort key: the control plane first, then by protection level, namespace, kind and name."""
    return data.kind != CONTROL_PLANE, _LEVELS.index(data.protection), data.namespace, data.kind, data.name
