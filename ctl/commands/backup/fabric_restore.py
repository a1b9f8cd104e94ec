"""Gives a fabric whose control plane came from its off-site target its buckets, images and volumes back.

The fabric's state tells what is left to do, so every step can be repeated. Nothing here changes the external bucket.
"""

import contextlib
import socket
import sys
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from itertools import groupby
from typing import TYPE_CHECKING, Final

from cloudless.api import rpc
from cloudless.api.v1 import control_pb2, offsite_pb2, volume_pb2
from cloudless.backups.control_plane import handout
from cloudless.backups.control_plane.histories import REVISION_GAP
from cloudless.backups.control_plane.remote import Destination
from cloudless.backups.repository import catalog
from cloudless.backups.repository.catalog import Stored
from cloudless.ctl.app import App
from cloudless.ctl.commands.backup import bucket_restore, external, image_restore, pins, target
from cloudless.ctl.commands.backup.volume_restore import VolumeRestore
from cloudless.ctl.commands.volume.partial import refuse_partial
from cloudless.ctl.output.times import instant_and_age
from cloudless.ctl.resources.app import changes
from cloudless.ctl.resources.app.resource import STUB as APPS
from cloudless.ctl.resources.bucket.resource import STUB as BUCKETS
from cloudless.ctl.resources.replica.calls import list_replicas
from cloudless.ctl.resources.stub import Query
from cloudless.ctl.resources.volume.resource import STUB as VOLUMES
from cloudless.ctl.resources.volumesnapshot.resource import STUB as SNAPSHOTS
from cloudless.ctl.resources.workload.resource import WORKLOAD
from cloudless.ctl.terminal import questions
from cloudless.discovery.choice import host_of
from cloudless.errors import CloudlessError, FailedPrecondition, NotFound, PermissionDenied
from cloudless.resources.bucket.snapshots import RESTORING, WHOLE_FABRIC
from cloudless.resources.snapshotschedule.model import EXEMPT
from cloudless.resources.volume.model import NO_PROTECTION
from cloudless.wording import counted, listed

if TYPE_CHECKING:
    from cloudless.api.v1 import app_pb2, bucket_pb2, types_pb2

TIMEOUT_MS: Final = 48 * 3_600_000  # for a large volume on a home link
_START_MS: Final = 300_000  # for which an app is awaited
_STOP_REASON: Final = "restore"
_ALL: Final = Query(all_namespaces=True)


def status(app: App) -> offsite_pb2.GetOffsiteStatusResponse:
    """Returns the fabric's off-site status, without its coverage."""
    return rpc.GetOffsiteStatus(app.client, offsite_pb2.GetOffsiteStatusRequest(omit_coverage=True))


def is_due(app: App) -> bool:
    """Returns whether the fabric was restored from its target, and has not taken that over yet."""
    with contextlib.suppress(PermissionDenied):
        return bool(status(app).HasField("suspended"))
    return False


def remove_lost_nodes(app: App) -> None:
    """Removes the nodes lost with the original fabric, and recreates their unprotected volumes empty.

    That frees their names, and makes their volumes Lost, so that no replica starts without its data. Raises
    FailedPrecondition (RecoveryInDoubt) if one still runs, because its data is newer than any copy.
    """
    if not (known := status(app)).HasField("suspended"):
        return
    lost = list(known.lost_nodes)
    views = rpc.ListNodes.pages(app.client, control_pb2.ListNodesRequest())[0]
    hosts = {view.node.id: set(map(host_of, view.node.network.endpoints[:1])) for view in views}
    reused = {host for name, addresses in hosts.items() if name not in lost for host in addresses}
    for name in lost:
        if any(map(_answers, hosts[name] - reused)):
            raise FailedPrecondition(
                f"node {name} of the original fabric still answers, so no data was restored",
                reason="RecoveryInDoubt",
                remedy="wait until `cloudlessctl get nodes` shows it as connected, or give up its data with "
                f"`cloudlessctl node remove {name} --force --abandon-volumes --abandon-objects`; then run this again",
            )
    if lost:
        _hold_dependents(app, lost)
    for name in lost:
        request = control_pb2.RemoveNodeRequest(
            id=name, force=True, abandon_volumes=True, abandon_objects=True, abandon_images=True
        )
        rpc.RemoveNode(app.client, request)
        app.note(f"node/{name} was lost with the original fabric, and is removed")
    for volume in filter(_is_lost, VOLUMES.items(app, _ALL)[0]):
        spec, (namespace, name) = volume.spec, (volume.metadata.namespace, volume.metadata.name)
        is_exempt = spec.protection == NO_PROTECTION and not (spec.HasField("directory") or spec.HasField("snapshots"))
        if is_exempt and volume.status.node_id not in hosts.keys() - lost:
            VOLUMES.delete(app, namespace, name)
            spec.node = ""
            rpc.PutVolume(app.client, volume_pb2.PutVolumeRequest(metadata=volume.metadata, spec=spec))
            app.note(f"warning: volume {namespace}/{name} has `protection: none`, so it was created again, empty")


def _hold_dependents(app: App, lost: Sequence[str]) -> None:
    """Stops the unfinished workloads that have dependencies and no surviving replica. A lost replica is replaced at
    once, whereas a start waits for the dependencies, which wait for their data."""
    replicas = list_replicas(app)
    surviving = {(replica.namespace, replica.workload) for replica in replicas if replica.node_id not in ("", *lost)}
    for workload in WORKLOAD.items(app, _ALL)[0]:
        namespace, name = workload.metadata.namespace, workload.metadata.name
        if workload.spec.depends_on and not (
            _has_finished(workload) or workload.deleting or (namespace, name) in surviving
        ):
            request = control_pb2.StopWorkloadsRequest(namespace=namespace, names=[name], reason=_STOP_REASON)
            request.erase_data = True  # the files of its replicas were lost with their nodes
            rpc.StopWorkloads(app.client, request)


def _start_dependents(app: App) -> None:
    """Lifts the stops of `_hold_dependents`. Only a start that names a workload's dependencies waits for them."""
    workloads = {(item.metadata.namespace, item.metadata.name): item for item in WORKLOAD.items(app, _ALL)[0]}
    held = [key for key, workload in workloads.items() if _STOP_REASON in workload.stopped_by]
    for namespace, keys in groupby(sorted(held), key=lambda key: key[0]):
        names = {name for key in keys for name in (key[1], *(on.workload for on in workloads[key].spec.depends_on))}
        present = sorted(name for name in names if (namespace, name) in workloads)
        rpc.StartWorkloads(
            app.client, control_pb2.StartWorkloadsRequest(namespace=namespace, names=present, reason=_STOP_REASON)
        )


def _move_pinned(app: App) -> None:
    """Moves the workloads that are pinned to a lost node. A finished one stays, because a change would run it again."""
    unfinished = (workload for workload in WORKLOAD.items(app, _ALL)[0] if not _has_finished(workload))
    for workload in pins.move(app, unfinished):
        request = control_pb2.ApplyWorkloadsRequest(erase_data=True)  # as in `_hold_dependents`
        request.workloads.add(metadata=workload.metadata, spec=workload.spec)
        for outcome in rpc.ApplyWorkloads(app.client, request).outcomes:
            if outcome.error_message:
                app.note(f"warning: workload/{outcome.name} stays pinned: {outcome.error_message}")


def _has_finished(workload: types_pb2.Workload) -> bool:
    return bool(workload.status.completed or workload.status.failed)


def _is_lost(volume: volume_pb2.PersistentVolume) -> bool:
    """Returns whether the volume is Lost, and is neither a copy nor a kept earlier version."""
    status = volume.status
    return status.phase == volume_pb2.VOLUME_PHASE_LOST and not (status.copy_of or status.kept_from)


def _answers(host: str) -> bool:
    """Returns whether the host accepts a TCP connection on the port that serves recovery copies."""
    with contextlib.suppress(OSError), socket.create_connection((host, handout.PORT), timeout=2):
        return True
    return False


@dataclass(eq=False, repr=False)
class FabricRestore:
    app: App
    at: Destination
    gateway: str = ""
    include_deleted: bool = False
    timeout_ms: int = TIMEOUT_MS

    def run(self, *, takes_over: bool = False, wait: bool = True) -> None:
        """Restores the buckets, images and lost volumes, decides on the takeover, and waits for the apps.

        Raises FailedPrecondition (RestoreFailed) after it has tried everything.
        """
        app, errors = self.app, list[str]()
        if not (known := status(app)).HasField("suspended"):
            volumes = (volume.metadata for volume in filter(_is_lost, VOLUMES.items(app, _ALL)[0]))
            if lost := [f"{meta.namespace}/{meta.name}" for meta in volumes]:
                raise FailedPrecondition(
                    f"the restore of this fabric has ended, but volume {listed(lost)} is still lost",
                    reason="RestoreFailed",
                    remedy="restore each with `cloudlessctl backup restore-data`, as `volume/NAME`",
                )
            app.note("note: the fabric's data is restored already")
            return
        remove_lost_nodes(app)
        apps = APPS.items(app, _ALL)[0]
        with self._snapshots() as found:
            for bucket in BUCKETS.items(app, _ALL)[0]:
                if RESTORING in bucket.metadata.labels:
                    with _attempt(app, errors, "bucket", bucket):
                        self._restore_bucket(bucket, _history(found, "bucket", bucket))
            for reference in image_restore.restore(app, found, known.images):
                errors.append(f"image {reference}: no node has it; build or import it again")
            _move_pinned(app)
            for volume in filter(_is_lost, VOLUMES.items(app, _ALL)[0]):
                with _attempt(app, errors, "volume", volume):
                    self._restore_volume(volume, _history(found, "volume", volume))
            _start_dependents(app)
            self._forget_lost_snapshots(known.restored_from_ms)
            for copy in catalog.latest_of_histories([stored for stored in found if stored.about.kind == "app"]):
                if (
                    not copy.about.inactive
                    and copy.about.taken_at_ms > known.restored_from_ms
                    and not _is_current(copy, apps)
                ):
                    app.note(
                        f"warning: {copy.source} changed after the control plane's copy; deploy it again, or restore "
                        f"{copy.id} with `cloudlessctl backup restore-data`"
                    )
        for error in errors:
            app.note(f"error: {error}")
        if errors:
            what = f"the fabric runs, but {counted(len(errors), 'resource')} could not be restored"
            raise FailedPrecondition(
                what, reason="RestoreFailed", remedy="fix the causes above, and run the command again"
            )
        self._decide_on_copies(takes_over=takes_over)
        for item in (
            candidate for candidate in apps if wait and candidate.history and candidate.status.phase != "Down"
        ):
            try:
                with app.in_namespace(item.metadata.namespace):
                    changes.await_workloads(app, item, timeout_ms=min(self.timeout_ms, _START_MS))
            except CloudlessError as error:
                app.note(f"warning: app/{item.metadata.name} has its data, but is not ready: {error}")

    @contextlib.contextmanager
    def _snapshots(self) -> Iterator[list[Stored]]:
        """Provides the target's snapshots, without the data snapshots that this fabric has taken itself."""
        with contextlib.ExitStack() as stack:
            found = []
            with contextlib.suppress(NotFound):  # a fabric without data
                found = stack.enter_context(external.snapshots(self.app, self.at, include_deleted=self.include_deleted))
            # A volume with its own destination gets snapshots from this fabric too. Their ids are its log's indexes.
            applied = rpc.GetStatus(self.app.client, control_pb2.GetStatusRequest(omit_state_hash=True)).applied_index
            yield [
                stored
                for stored in found
                if stored.about.kind in ("app", "image")
                or stored.reference.id // REVISION_GAP != applied // REVISION_GAP
            ]

    def _restore_bucket(self, bucket: bucket_pb2.Bucket, history: list[Stored]) -> None:
        """Restores a bucket from its newest snapshot, or only clears its restoring label if it has none."""
        app, name = self.app, bucket.metadata.name
        if not history and (bucket.status.objects or bucket.status.versions):
            if bucket.metadata.labels.get(EXEMPT) != "true" or bucket.spec.HasField("snapshots"):
                remedy = f"if it has its own snapshots, restore one with --as; then remove its label {RESTORING}"
                raise NotFound("the target has no snapshot of its objects", reason="SnapshotNotFound", remedy=remedy)
            bucket_restore.forget_lost_objects(app, name, taken_at_ms=0, gateway=self.gateway)
        if not history:
            del bucket.metadata.labels[RESTORING]
            BUCKETS.put_metadata(app, bucket, bucket.metadata)
            return
        stored = self._newest(history)
        if bucket.metadata.labels[RESTORING] != stored.id:
            if bucket.metadata.labels[RESTORING] == WHOLE_FABRIC:
                bucket_restore.forget_lost_objects(
                    app, name, taken_at_ms=stored.about.taken_at_ms, gateway=self.gateway
                )
            bucket.metadata.labels[RESTORING] = stored.id
            BUCKETS.put_metadata(app, bucket, bucket.metadata)
        bucket_restore.restore(app, stored, name, gateway=self.gateway)

    def _restore_volume(self, volume: volume_pb2.PersistentVolume, history: list[Stored]) -> None:
        """Restores the volume from its newest suitable snapshot; raises NotFound if it has none."""
        app, name = self.app, volume.metadata.name
        if history:
            work = VolumeRestore(app, self.at, self._newest(history), name, include_deleted=self.include_deleted)
            refuse_partial([work.run(node="", size_bytes=0, confirmed=True, timeout_ms=self.timeout_ms)])
        else:
            remedy = (
                f"if it has its own destination, run `cloudlessctl volume failover {name}`; to start empty, delete it"
            )
            raise NotFound("the target has no snapshot of it", reason="SnapshotNotFound", remedy=remedy)

    def _forget_lost_snapshots(self, restored_from_ms: int) -> None:
        """Deletes the records of earlier snapshots in the fabric's own object store, unless a node has survived.

        Their data was lost with the original nodes.
        """
        views = rpc.ListNodes.pages(self.app.client, control_pb2.ListNodesRequest())[0]
        if all(view.node.enrolled_at_ms > restored_from_ms for view in views):
            for snapshot in SNAPSHOTS.items(self.app, _ALL)[0]:
                if 0 < snapshot.status.started_at_ms <= restored_from_ms and "://" not in snapshot.status.location:
                    SNAPSHOTS.delete(self.app, snapshot.metadata.namespace, snapshot.metadata.name)

    def _newest(self, history: list[Stored]) -> Stored:
        """Returns the newest snapshot of a history, and tells the user that it is being restored."""
        stored = catalog.choose(history, history[-1].source)
        taken = instant_and_age(stored.about.taken_at_ms, self.app.clock.now_ms())
        self.app.note(f"restoring {stored.source} from snapshot {stored.id}, taken {taken}")
        return stored

    def _decide_on_copies(self, *, takes_over: bool) -> None:
        """Takes over the off-site target if the flag or the user confirms it, and otherwise prints warnings.

        Nothing proves that the original is gone, and the copies of a rehearsal would pass for its newest state.
        """
        question = "Type yes if the original fabric is gone, so that this one continues its off-site copies."
        if takes_over or (sys.stdin.isatty() and questions.agrees(self.app, question)):
            target.take_over(self.app)
        else:
            self.app.note(f"warning: this fabric makes no off-site copies yet\nhint: {target.TAKE_OVER}")
            own = (volume.metadata for volume in VOLUMES.items(self.app, _ALL)[0] if _has_own_destination(volume))
            if names := [f"{meta.namespace}/{meta.name}" for meta in own]:
                self.app.note(
                    f"warning: the snapshots of volume {listed(names)} still go to their own destination, where they "
                    "count as the newest; after a rehearsal, delete them with `cloudlessctl delete volumesnapshot`"
                )


def _has_own_destination(volume: volume_pb2.PersistentVolume) -> bool:
    return any(policy.HasField("destination") for policy in (volume.spec.snapshots, volume.status.snapshots))


def _history(found: Sequence[Stored], kind: str, record: app_pb2.App) -> list[Stored]:
    """Returns the snapshots of this very volume or bucket, and not those of another that had its name."""
    source = f"{kind}/{record.metadata.namespace}/{record.metadata.name}"
    return [item for item in found if item.source == source and item.about.source_created_at_ms == record.created_at_ms]


def _is_current(copy: Stored, apps: Sequence[app_pb2.App]) -> bool:
    """Returns whether the copy is of the latest revision of one of the apps."""
    own = (app for app in apps if app.history and app.created_at_ms == copy.about.source_created_at_ms)
    return any(copy.about.name == f"{app.metadata.name}.revision-{app.history[-1].number}" for app in own)


@contextlib.contextmanager
def _attempt(app: App, errors: list[str], kind: str, record: app_pb2.App) -> Iterator[None]:
    """Runs the block in the record's namespace, and appends a CloudlessError to `errors` instead of raising."""
    try:
        with app.in_namespace(record.metadata.namespace):
            yield
    except CloudlessError as error:
        errors.append(f"{kind} {record.metadata.namespace}/{record.metadata.name}: {error}")
