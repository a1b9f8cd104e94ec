"""Lists the copies of the control plane, volumes and buckets, and finds which outlive the loss of some machines."""

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Any, Final, NamedTuple

from cloudless.api.v1 import backup_status_pb2 as pb
from cloudless.api.v1 import volume_pb2, volumesnapshot_pb2
from cloudless.backups.protection.machines import Machines
from cloudless.problems.model import Facts
from cloudless.problems.rules.nodes import is_ready
from cloudless.problems.rules.offsite import PASSWORD_CHANGED
from cloudless.problems.rules.snapshots import has_failed, unread_cause, upload_failure
from cloudless.problems.unprotected import gap_of, unmanaged_step
from cloudless.resources.bucket.snapshots import SCHEDULE
from cloudless.resources.snapshotschedule.model import AWAITS_STANDBY, DEFAULT, EXEMPT, is_hourly
from cloudless.resources.volumesnapshot.model import is_lost
from cloudless.wording import counted, listed, span

if TYPE_CHECKING:
    from cloudless.api.v1 import bucket_pb2, control_pb2, protection_pb2, volume_task_pb2

CONTROL_PLANE: Final = "control plane"
_PLACES: Final = {"bucket": "external bucket", "download": "another machine"}
_IN_FABRIC: Final = "fabric"  # the `location` of a snapshot
_SNAPSHOT_BUCKET: Final = "volume-"  # followed by a repository's id


class Loss(NamedTuple):
    copy: Any = None  # the newest DataCopy that is left
    cause: str = ""  # without one: what is lost


@dataclass(slots=True)
class Data:
    message: Any  # ProtectedData, without `protection`

    def loss(self, lost: Machines) -> Loss | None:
        """Returns what losing these machines would cost this data, or None if no write is lost."""
        raise NotImplementedError


def _newest(copies: Iterable[pb.DataCopy], cause: str) -> Loss:
    """Returns the loss that falls back to the newest of the copies, or has `cause` if there is none."""
    copy = max(copies, key=lambda candidate: candidate.current_at_ms, default=None)
    return Loss(copy, "" if copy else cause)


class ControlPlane(Data):
    """Describes the coordinators' state: resources, secrets, runs, and the metadata and keys of all objects."""

    def __init__(self, statuses: Sequence[control_pb2.GetStatusResponse]) -> None:
        """Builds the control plane's protection report from the coordinators' backups and failures."""
        self._coordinators = {status.coordinator_id for status in statuses}
        self._in_etcd = any(status.store_engine == "etcd" for status in statuses)
        self._copies = [_backup(status, copy, statuses) for status in statuses for copy in status.backup_copies]
        self._copies.sort(key=lambda pair: (-pair[0].current_at_ms, pair[0].place))
        failures = [
            *(text for status in statuses for text in (status.backup_failure, *status.recovery_failures) if text)
        ]
        self.message = pb.ProtectedData(
            kind=CONTROL_PLANE,
            location="etcd" if self._in_etcd else listed(sorted(self._coordinators)),
            copies=[copy for copy, _ in self._copies],
            warning="; ".join(failures),
            next_step=_control_plane_step(statuses),
        )

    def loss(self, lost: Machines) -> Loss | None:
        """Returns the loss, with the newest surviving copy, if all coordinators are lost; otherwise None."""
        if not self._coordinators or self._coordinators - lost.coordinators:
            return None
        left = (copy for copy, on in self._copies if not (on.nodes & lost.nodes or on.coordinators & lost.coordinators))
        return _newest(left, "its CA and keys" if self._in_etcd else "every resource, secret and run")


def _backup(
    status: control_pb2.GetStatusResponse,
    copy: control_pb2.BackupCopy,
    statuses: Sequence[control_pb2.GetStatusResponse],
) -> tuple[pb.DataCopy, Machines]:
    """Returns a control-plane copy as a DataCopy, and the machines whose loss makes it useless."""
    needs, place = Machines(), _PLACES.get(copy.place, copy.place)
    if copy.place == "node":  # its id is empty for a user who may not list nodes
        beside = {other.coordinator_id for other in statuses if other.machine_id == copy.machine_id}
        needs, place = Machines({copy.node_id}, beside), copy.node_id
    elif copy.place == "disk":
        needs, place = Machines(coordinators={status.coordinator_id}), f"coordinator {status.coordinator_id}"
    if copy.continuous:  # the user may not have its key yet
        needs.coordinators.update(other.coordinator_id for other in statuses if other.recovery_key_file)
    kind = "recovery copy" if copy.continuous else "backup"
    return pb.DataCopy(kind=kind, place=place, current_at_ms=copy.current_at_ms, external=needs == Machines()), needs


def _control_plane_step(statuses: Sequence[control_pb2.GetStatusResponse]) -> str:
    """Returns the next step that would protect the control plane."""
    for status in statuses:
        if status.recovery_key_file:
            return (
                f"store the recovery key elsewhere, then delete {status.recovery_key_file} on {status.coordinator_id}"
            )
        if status.HasField("recovery_key_id") and not status.recovery_key_id:
            return "run `cloudlessctl backup key`"
    return "add a node on another machine, or run `cloudlessctl backup target --cover all`"


@dataclass(slots=True)
class ObjectStore:
    control_plane: ControlPlane
    holders: dict[str, Any] = field(default_factory=dict)  # HolderStatus, by node
    health: dict[tuple[str, str], Any] = field(default_factory=dict)  # BucketHealth

    @classmethod
    def of(cls, facts: Facts, control_plane: ControlPlane) -> ObjectStore:
        """Indexes the holders and the buckets' health from the facts; both are empty without storage."""
        if facts.storage is None:
            return cls(control_plane)
        holders = {holder.node_id: holder for holder in facts.storage.holders}
        return cls(
            control_plane, holders, {(bucket.namespace, bucket.name): bucket for bucket in facts.storage.buckets}
        )

    def loses_chunks(self, namespace: str, bucket: str, lost: Machines) -> bool:
        """Returns whether losing the machines may lose chunks of the bucket. It errs towards True, because the survey
        counts copies without naming their nodes."""
        health = self.health.get((namespace, bucket))
        gone = [self.holders[node] for node in lost.nodes if node in self.holders]
        if health is None:  # not surveyed yet
            return bool(gone) and len(gone) == len(self.holders)
        gone = [holder for holder in gone if holder.health.chunks]
        if len(gone) == 1 and gone[0].state == "Online" and not gone[0].health.sole:
            return False
        return bool(health.chunks and gone) and len(gone) > health.survives_with_absent


class Volume(Data):
    def __init__(
        self,
        volume: volume_pb2.PersistentVolume,
        snapshots: Sequence[volumesnapshot_pb2.VolumeSnapshot],
        store: ObjectStore,
        facts: Facts,
        *,
        machines: Mapping[str, str],
    ) -> None:
        """Collects a volume's copies and warnings. `snapshots`: those of any volume with its name. `machines`: by
        node."""
        status, self._store = volume.status, store
        self._is_lost, self._node = status.phase == volume_pb2.VOLUME_PHASE_LOST, status.node_id
        self._snapshots = sorted(_usable(volume, snapshots), key=lambda snapshot: -snapshot.status.started_at_ms)
        is_heard = any(view.node.id == status.node_id and is_ready(view.node) for view in facts.nodes or ())
        current_at_ms = facts.now_ms if status.standby.current and is_heard else status.standby.synced_at_ms
        self._away = {view.node.id: view.node.state_since_ms for view in facts.nodes or () if not is_ready(view.node)}
        self._standby = self._on_node("standby", status.standby.node_id, current_at_ms)
        gap, check = gap_of(volume, machines), status.check
        is_copied = any(keeper.snapshot_id for keeper in status.keepers)
        self._is_lost = self._is_lost or bool(status.failed_at_ms)
        newest = {copy.place: copy for snapshot in reversed(self._snapshots) for copy in self._copies_of(snapshot)}
        copies = [copy for copy in (self._standby, *newest.values()) if copy.current_at_ms]
        copies.sort(key=lambda copy: -copy.current_at_ms)
        namespace, schedule = volume.metadata.namespace, status.snapshots.schedule or volume.spec.snapshots.schedule
        if self._is_lost:
            step = f"see `cloudlessctl describe volume {volume.metadata.name} -n {namespace}`"
        elif gap is not None:
            step = gap.next_step
        elif is_copied:
            step = "protect the control plane, which has the keys of its snapshots, or run `cloudlessctl backup target`"
        elif copies:
            step = "take its snapshots off-site (`cloudlessctl backup target`), or give it a standby on another machine"
        elif schedule and status.schedule != DEFAULT:
            step = f"see `cloudlessctl volume snapshots {volume.metadata.name} -n {namespace}`"
        else:
            step = "wait until its standby is filled"
        schedule = (
            ""
            if status.snapshot_obstacle
            else "@hourly"
            if status.schedule == DEFAULT and is_hourly(schedule)
            else schedule
        )
        paused = status.snapshot_obstacle not in ("", AWAITS_STANDBY)
        obstacle = f"it gets no default snapshots: {status.snapshot_obstacle}" if paused else ""
        last = max(snapshots, key=lambda snapshot: snapshot.status.finished_at_ms, default=None)
        failure = f"its last snapshot failed: {last.status.message}" if last and has_failed(last, volume) else ""
        lacks_standby = "" if is_copied and status.standby.by_default else status.standby.message
        unread = unread_cause([snapshot.status for snapshot in self._snapshots], facts.now_ms)
        why = "gets no newer snapshots: it is short of space, is draining, or may no longer have the data"
        full = [f"{keeper.node_id} {why}" for keeper in status.keepers if keeper.full]
        warnings = (
            *full,
            failure,
            upload_failure(snapshots),
            *_unusable(snapshots),
            unread,
            _failed_check(check, facts.now_ms),
            lacks_standby,
            obstacle,
        )
        self.message = pb.ProtectedData(
            kind="volume",
            namespace=namespace,
            name=volume.metadata.name,
            location="failed" if status.failed_at_ms else "lost" if self._is_lost else status.node_id,
            size_bytes=status.used_bytes or next((snapshot.status.size_bytes for snapshot in self._snapshots), 0),
            copies=copies,
            schedule=schedule,
            checked_at_ms=0 if check.failure else check.restored.at_ms or check.finished_at_ms,
            checked_percent=0 if check.failure else check.restored.percent,
            warning="; ".join(filter(None, warnings)),
            next_step=step,
        )

    def loss(self, lost: Machines) -> Loss | None:
        """Returns the loss, with the newest surviving copy, if the volume's node is lost; otherwise None."""
        if not self._is_lost and self._node not in lost.nodes:
            return None
        known = (snapshot for snapshot in self._snapshots if self._outlives(snapshot, lost))
        left = [copy for snapshot in known for copy in self._copies_of(snapshot) if copy.place not in lost.nodes]
        if self._standby.current_at_ms and self._standby.place not in lost.nodes:
            left.append(self._standby)
        return _newest(left, "all of its files")

    def _copies_of(self, snapshot: volumesnapshot_pb2.VolumeSnapshot) -> list[pb.DataCopy]:
        """Returns the copies that a snapshot provides. A local one is a copy on each node that has it whole."""
        status = snapshot.status
        return [self._on_node("snapshot", node, status.started_at_ms) for node in status.held_by] or [
            _snapshot(snapshot)
        ]

    def _on_node(self, kind: str, node_id: str, current_at_ms: int) -> pb.DataCopy:
        """Returns the message for a copy on the node, with the time since which that is unreachable."""
        since_ms = self._away.get(node_id, 0)
        return pb.DataCopy(kind=kind, place=node_id, current_at_ms=current_at_ms, unreachable_since_ms=since_ms)

    def _outlives(self, snapshot: volumesnapshot_pb2.VolumeSnapshot, lost: Machines) -> bool:
        """Returns whether a snapshot stays usable after the loss. One in the object store needs its chunks, and a
        control plane that is recent enough to know them."""
        status, records = snapshot.status, self._store.control_plane.loss(lost)
        if status.location != _IN_FABRIC:
            return True
        if records is not None and (records.copy is None or records.copy.current_at_ms < status.finished_at_ms):
            return False
        bucket = _SNAPSHOT_BUCKET + status.repository
        return bool(status.held_by) or not self._store.loses_chunks(snapshot.metadata.namespace, bucket, lost)


def _failed_check(check: volume_task_pb2.SnapshotCheck, now_ms: int) -> str:
    """Returns the failure of a volume's last check, with the age of its last good test restore, or ""."""
    passed = f" (a test restore last passed {span(now_ms - check.restored.at_ms)} ago)" if check.restored.at_ms else ""
    return str(check.failure and check.failure + passed)


def _unusable(snapshots: Sequence[volumesnapshot_pb2.VolumeSnapshot]) -> Iterable[str]:
    """Yields one warning for the snapshots that have an earlier password, and one for those that are lost."""
    stranded = [
        snapshot for snapshot in snapshots if snapshot.status.root and snapshot.status.reason == PASSWORD_CHANGED
    ]
    for found in filter(None, (stranded, list(filter(is_lost, snapshots)))):
        yield f"snapshot {listed([snapshot.metadata.name for snapshot in found], 3)}: {found[-1].status.message}"


def _usable(
    volume: volume_pb2.PersistentVolume, snapshots: Sequence[volumesnapshot_pb2.VolumeSnapshot]
) -> Iterable[volumesnapshot_pb2.VolumeSnapshot]:
    """Yields the ready snapshots that the volume's contents descend from, except those with a message, which may be
    damaged."""
    history = volume.status.history or volume.status.uid
    for snapshot in snapshots:
        status = snapshot.status
        ready = status.phase == volumesnapshot_pb2.SNAPSHOT_PHASE_READY and not status.message and not snapshot.deleting
        descends = status.history == history or status.id == volume.status.fill.snapshot_id
        if ready and descends and status.trigger != volumesnapshot_pb2.SNAPSHOT_TRIGGER_MOVE:
            yield snapshot


def _snapshot(snapshot: volumesnapshot_pb2.VolumeSnapshot) -> pb.DataCopy:
    """Describes a volume snapshot as a copy of data, with its location and time."""
    status = snapshot.status
    external = status.location != _IN_FABRIC
    place = status.location.rpartition("/")[0] if external else "object store"
    at_ms, since_ms = status.started_at_ms, status.unread.since_ms
    return pb.DataCopy(
        kind="snapshot", place=place, current_at_ms=at_ms, external=external, unreachable_since_ms=since_ms
    )


class Unmanaged(Data):
    """Describes data in a host path, or in a directory of a container."""

    def __init__(self, data: protection_pb2.UnmanagedData) -> None:
        self._node = data.node_id
        self.message = pb.ProtectedData(
            kind=data.kind,
            namespace=data.namespace,
            name=f"{data.workload}:{data.path}",
            location=data.node_id or "unknown",
            next_step=unmanaged_step(data),
        )

    def loss(self, lost: Machines) -> Loss | None:
        return Loss(cause="all of its files") if not self._node or self._node in lost.nodes else None


class Bucket(Data):
    def __init__(self, bucket: bucket_pb2.Bucket, store: ObjectStore, *, awaits_take_over: bool) -> None:
        """Builds the bucket's protection report: its spread, snapshot, schedule and next step."""
        self._store, taken, policy = store, bucket.snapshots, bucket.spec.snapshots
        self._is_empty = not (bucket.status.objects or bucket.status.versions)
        namespace, name = bucket.metadata.namespace, bucket.metadata.name
        health = store.health.get((namespace, name))
        copy = pb.DataCopy(kind="snapshot", place=taken.location, current_at_ms=taken.taken_at_ms, external=True)
        copy.unreachable_since_ms = taken.unread_since_ms
        spread = health is not None and health.chunks and health.survives_with_absent >= 0
        self.message = pb.ProtectedData(
            kind="bucket",
            namespace=namespace,
            name=name,
            location=counted(health.survives_with_absent + 1, "node") if health and spread else "object store",
            size_bytes=bucket.status.size_bytes,
            copies=[copy] if taken.taken_at_ms else [],
            schedule=policy.schedule or (SCHEDULE if bucket.spec.HasField("snapshots") or taken.location else ""),
            checked_at_ms=taken.taken_at_ms,  # each snapshot ends with a check
            warning=taken.message,
            next_step="set its spec.snapshots, or keep its objects and the control plane on several machines",
        )
        if awaits_take_over and not bucket.spec.HasField("snapshots") and bucket.metadata.labels.get(EXEMPT) != "true":
            self.message.next_step = "if the original fabric is gone, run `cloudlessctl backup target --take-over`"

    def loss(self, lost: Machines) -> Loss | None:
        """Returns what the bucket loses with these machines and its newest surviving copy, or None."""
        if self._is_empty:
            return None
        own, records = self.message, self._store.control_plane.loss(lost)
        if records is not None and records.copy is None:
            return _newest(own.copies, "all of its objects")
        if self._store.loses_chunks(own.namespace, own.name, lost):
            everywhere = self._store.holders.keys() <= lost.nodes
            return _newest(own.copies, "all of its objects" if everywhere else "the objects that no other node has")
        return None if records is None else _newest([records.copy, *own.copies], "")
