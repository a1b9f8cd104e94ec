"""Decides what a change does to stored data. Plans, drains, the console and the API's refusals all use `at_stake`."""

from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from enum import StrEnum
from typing import Final

from cloudless.coordinator.core import versions
from cloudless.coordinator.core.schemas import KEPT_FILES_SCHEMA
from cloudless.coordinator.core.state import State, WorkloadKey
from cloudless.coordinator.volumes.core.inventory import holds_data, users
from cloudless.coordinator.volumes.core.snapshots import held_by, is_usable
from cloudless.coordinator.workloads.core import kept_files
from cloudless.coordinator.workloads.core.records.runs import RUN_TYPES
from cloudless.core.containers.sources import IMAGE_RUNTIMES
from cloudless.core.containers.temporary_paths import is_temporary
from cloudless.core.model import Replica, WorkloadRecord
from cloudless.core.spec import WorkloadSpec, all_containers
from cloudless.core.syntax.labels import COMPOSE_SERVICE
from cloudless.core.translated import image_volumes
from cloudless.errors import FailedPrecondition
from cloudless.resources.snapshotschedule.model import is_default
from cloudless.resources.volume.model import PersistentVolume
from cloudless.resources.volumesnapshot.model import VolumeSnapshot, local_remedy
from cloudless.wording import listed

REASON: Final = "DataAtStake"
_NAMED_MAX: Final = 5


class Effect(StrEnum):
    KEPT = "kept"
    CREATED = "created"
    ERASED = "erased"
    UNAVAILABLE = "unavailable"


@dataclass(frozen=True, slots=True)
class Stake:
    """Describes the effect of a change on one piece of data, with the fields of `DataAtStake` in control.proto."""

    namespace: str
    kind: str
    name: str
    effect: Effect
    node_id: str
    workloads: tuple[str, ...] = ()
    replica_id: str = ""
    size_bytes: int = 0
    used_bytes: int = 0
    protected: bool = False
    chunks: int = 0


@dataclass(frozen=True, slots=True)
class NodeReports:
    """Holds what the nodes report on data. A replica is missing from `image_volumes` if its node did not report
    them."""

    image_volumes: Mapping[str, Sequence[str]] = field(default_factory=dict)  # paths, by replica id
    unwritten: Collection[tuple[str, str]] = ()  # replica id and path of volumes without a file of the application
    sole_chunks: Mapping[str, int] = field(default_factory=dict)  # by node: those that cannot be read without it


def at_stake(
    before: State, after: State, reports: NodeReports, *, concerned: Collection[WorkloadKey], away: Collection[str]
) -> list[Stake]:
    """Returns the data that a change erases, creates, keeps or makes unavailable. `concerned`: the workloads whose
    replicas change. `away`: the nodes that are gone in `after`."""
    objects = (
        Stake("", "objects", "object store", Effect.UNAVAILABLE, node_id, protected=True, chunks=chunks)
        for node_id in sorted(away)
        if (chunks := reports.sole_chunks.get(node_id, 0))
    )
    return [
        *erased_with(before, ended(before, after), reports),
        *_persistent(before, after, concerned=concerned, away=away),
        *objects,
    ]


def ended(before: State, after: State) -> list[Replica]:
    """Returns the replicas that have started in `before` and that the change ends, by id. That includes those whose end
    the forecast does not reach, because a rollout or a drain waits for something."""

    def ends(replica: Replica) -> bool:
        """Returns whether the change ends a replica, by a stop, a new generation or a drain."""
        later, key = after.replicas.get(replica.id), (replica.namespace, replica.workload)
        if later is None or later.stopping:
            return True
        if after.workloads[key].spec.type in RUN_TYPES:
            return False
        generation = after.workloads[key].generation
        outdated = generation not in (before.workloads[key].generation, later.generation)
        node = after.nodes.get(replica.node_id)  # a finished replica outlives its node
        return outdated or (node is not None and node.draining and not before.nodes[node.id].draining)

    return [replica for _, replica in sorted(before.replicas.items()) if has_started(replica) and ends(replica)]


def has_started(replica: Replica) -> bool:
    """Returns whether the replica has reported containers and is not stopping."""
    return bool(replica.node_id and replica.status.containers) and not replica.stopping


def erased_with(state: State, replicas: Iterable[Replica], reports: NodeReports) -> Iterator[Stake]:
    """Yields the volumes on disk that are deleted with these replicas. Volumes with application data are protected,
    unless a manifest declared them disposable: as `ephemeral`, or by making the workload a job."""
    for replica in replicas:
        spec = state.spec_of(replica)
        if spec is None:
            continue
        # In a Compose file, an ephemeral volume is an anonymous one that could not be made persistent.
        is_compose = COMPOSE_SERVICE in state.workloads[replica.namespace, replica.workload].metadata.labels
        found = [("ephemeral", path, is_compose) for path in _ephemeral_paths(spec)]
        if replica.id in reports.image_volumes:
            is_service = spec.type not in RUN_TYPES and spec.batch is None
            paths = reports.image_volumes[replica.id]
            found += [("image", path, is_service and (is_compose or not is_temporary(path))) for path in paths]
        elif replica.status.runtime in IMAGE_RUNTIMES and not has_no_image_volumes(state, replica, spec):
            found.append(("image", "", spec.type not in RUN_TYPES and spec.batch is None))
        for kind, path, lasting in found:
            protected = lasting and (replica.id, path) not in reports.unwritten
            where = replica.node_id, (replica.workload,), replica.id
            yield Stake(replica.namespace, kind, path, Effect.ERASED, *where, protected=protected)


def _ephemeral_paths(spec: WorkloadSpec) -> list[str]:
    """Returns the mount paths of a workload's ephemeral volumes that are on disk."""
    on_disk = {volume.name for volume in spec.volumes if volume.ephemeral and not volume.ephemeral.memory}
    mounts = [mount for container in all_containers(spec) for mount in container.volume_mounts if not mount.read_only]
    return sorted({mount.name: mount.mount_path for mount in reversed(mounts) if mount.name in on_disk}.values())


def has_no_image_volumes(state: State, replica: Replica, spec: WorkloadSpec) -> bool:
    """Returns whether each VOLUME of the replica's images is known to have a persistent volume."""
    node = state.nodes.get(replica.node_id)
    if node is None:
        return True
    if min(node.device.spec_schema, versions.schema_of_all(state)) >= KEPT_FILES_SCHEMA:
        return not any(container.has_image_volumes for container in replica.status.containers)
    return image_volumes.keeps(spec) and node.device.spec_schema >= image_volumes.SCHEMA


def may_lose_data(state: State, replica: Replica) -> bool:
    """Returns whether the replica could have protected data, if its node does not say otherwise."""
    return any(stake.protected for stake in erased_with(state, [replica], NodeReports()))


def erased_while_stopped(state: State, record: WorkloadRecord) -> Iterator[Stake]:
    """Yields the volumes among the files that the workload's removed replicas have left (`kept_files`)."""
    namespace, name = record.metadata.namespace, record.metadata.name
    paths = _ephemeral_paths(record.spec) if COMPOSE_SERVICE in record.metadata.labels else []
    for files in kept_files.usable(state, record):
        for path in (*paths, *(["the image's VOLUME"] if files.has_image_volumes and files.written else ())):
            yield Stake(namespace, "image", path, Effect.ERASED, files.node_id, (name,), files.id, protected=True)


def _persistent(
    before: State, after: State, *, concerned: Collection[WorkloadKey], away: Collection[str]
) -> Iterator[Stake]:
    """Yields the volumes on the nodes that are `away`, those that get a node, and those that `concerned` workloads
    use."""
    earlier = before.table(PersistentVolume)
    held: dict[str, set[str]] = {}  # by uid: the concerned workloads whose replicas were attached
    for key in concerned:
        for replica in before.replicas_of(*key):
            for attachment in replica.volumes:
                held.setdefault(attachment.uid, set()).add(key[1])
    namespaces = {namespace for namespace, _ in concerned}
    for key, volume in sorted(after.table(PersistentVolume).items()):
        status = volume.status
        new = bool(status.node_id) and (key not in earlier or not earlier[key].status.node_id)
        gone = status.node_id in away and holds_data(volume)
        if not (new or gone or (holds_data(volume) and key[0] in namespaces)):
            continue
        using = tuple(users(after, volume))
        if new or gone or status.uid in held or any((key[0], name) in concerned for name in using):
            effect = Effect.CREATED if new else Effect.UNAVAILABLE if gone else Effect.KEPT
            yield Stake(
                key[0], "persistent", key[1], effect, status.node_id, using, "", status.size_bytes, status.used_bytes
            )


def warnings(stakes: Iterable[Stake]) -> dict[WorkloadKey, str]:
    """Returns a summary for each workload that would lose data."""
    paths: dict[WorkloadKey, dict[str, None]] = {}
    for stake in stakes:
        if stake.effect is Effect.ERASED:
            path = stake.name or f"any image volumes on {stake.node_id}"
            paths.setdefault((stake.namespace, stake.workloads[0]), {})[path] = None
    return {
        key: f"erases {', '.join(list(found)[:5])}" + (", ..." if len(found) > 5 else "")
        for key, found in paths.items()
    }


def refusal(stakes: Iterable[Stake], *, flag: str = "--erase-data") -> FailedPrecondition | None:
    """Returns the error that refuses a change unless the caller gives `flag`; None if it erases no protected data."""
    lost = [stake for stake in stakes if stake.protected and stake.effect is Effect.ERASED]
    if not lost:
        return None
    named = [
        f"{stake.name} of replica {stake.replica_id}"
        if stake.name
        else f"any image volumes of replica {stake.replica_id}, which node {stake.node_id} did not report"
        for stake in lost[:_NAMED_MAX]
    ]
    more = f" and {len(lost) - _NAMED_MAX} more" if len(lost) > _NAMED_MAX else ""
    return FailedPrecondition(
        f"this would erase data that is in no persistent volume: {', '.join(named)}{more}",
        reason=REASON,
        remedy=f"save it with `cloudlessctl cp`, then add {flag}; a persistent volume at that path keeps data",
    )


def snapshots_refusal(state: State, node_id: str, *, abandons_volumes: bool = False) -> FailedPrecondition | None:
    """Returns the refusal to remove a node that has the last available copy of a snapshot, or None.

    The consent to delete or abandon a volume covers its default snapshots."""

    def goes_with_volume(snapshot: VolumeSnapshot) -> bool:
        """Returns whether the consent to lose the snapshot's volume also covers this snapshot."""
        if not is_default(snapshot):
            return False
        volume = state.table(PersistentVolume).get((snapshot.metadata.namespace, snapshot.spec.volume))
        if volume is None or volume.deleting:
            return True
        if volume.status.node_id == node_id:
            # A volume with data blocks the removal itself. A lost one does not, and has only its snapshots left.
            return abandons_volumes or holds_data(volume)
        # The volume has moved or failed over, and only a ready node can still hand over what it left behind.
        return abandons_volumes and snapshot.status.node_id == node_id and not state.is_ready(node_id)

    names = [
        "/".join(key)
        for key, snapshot in sorted(state.table(VolumeSnapshot).items())
        if is_usable(snapshot) and node_id in (nodes := held_by(state, snapshot)) and not goes_with_volume(snapshot)
        if not any(state.is_ready(other) for other in nodes if other != node_id)
    ]
    what = f"node {node_id} has the only available copy of the snapshots {listed(names)}"
    remedy = f"{local_remedy(node_id)}; `node remove --abandon-objects` accepts their loss"
    return FailedPrecondition(what, reason="NodeHoldsObjects", remedy=remedy) if names else None


def objects_refusal(stakes: Iterable[Stake]) -> FailedPrecondition | None:
    """Returns the error that refuses to remove a node without which objects cannot be read, or None."""
    for stake in stakes:
        if stake.chunks:
            return FailedPrecondition(
                f"{stake.chunks:,} chunks of the object store cannot be read without node {stake.node_id}",
                reason="NodeHoldsObjects",
                remedy=f"`cloudlessctl drain {stake.node_id}` moves them; "
                "`node remove --abandon-objects` accepts their loss",
            )
    return None
