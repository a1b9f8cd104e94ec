"""Restores an app from an external bucket: its secrets, its data, and then its revision. It can be repeated."""

import contextlib
from collections.abc import Iterator, Sequence
from dataclasses import KW_ONLY, dataclass, field
from typing import TYPE_CHECKING, Any, Final

from cloudless.api import rpc
from cloudless.api.v1 import app_pb2, volume_pb2
from cloudless.api.v1.app_backup_pb2 import AppBackup, AppBackupVolume
from cloudless.backups.repository import app_copies, points
from cloudless.backups.repository.catalog import Stored
from cloudless.changes.finding import Reason
from cloudless.core.rules.image import BUILT_REGISTRY
from cloudless.core.syntax.labels import RESTORED_FROM
from cloudless.ctl.app import App
from cloudless.ctl.arguments import usage
from cloudless.ctl.commands.backup import app_protection, drill, image_restore, pins
from cloudless.ctl.commands.backup.volume_restore import IMPORT_PREFIX, VolumeRestore
from cloudless.ctl.commands.volume.partial import refuse_partial
from cloudless.ctl.commands.volume.target import Target, planned_node
from cloudless.ctl.output.formats import field_word
from cloudless.ctl.output.times import instant_and_age
from cloudless.ctl.resources.app.resource import STUB
from cloudless.ctl.resources.node.resource import NODE
from cloudless.ctl.resources.stub import Query
from cloudless.errors import CloudlessError, Conflict, Corrupt, FailedPrecondition, NotFound
from cloudless.resources.app.model import MEMBER_KINDS
from cloudless.resources.volume.model import NO_PROTECTION
from cloudless.wording import listed

if TYPE_CHECKING:
    from cloudless.backups.control_plane.remote import Destination

INCOMPLETE: Final = "RestoreIncomplete"
_NO_COPY: Final = "restore that data from wherever else you have a copy"
_KINDS: Final = {kind.lower(): kind for kind in MEMBER_KINDS}


@dataclass(frozen=True, kw_only=True)
class Options:
    replaces: bool  # the contents of volumes that exist
    keeps_volumes: bool
    starts_empty: bool
    include_deleted: bool
    gateway: str
    timeout_ms: int
    allows_wider: bool = False
    is_past: bool = False  # the user named a time, and the later snapshots are hidden


@dataclass(eq=False, repr=False)
class AppRestore:
    """Restores one app into the current namespace.

    `found` are all snapshots of the bucket. `restored` has the namespace and name of the volumes that this command has
    filled, and the restore adds to it.
    """

    app: App
    at: Destination
    found: Sequence[Stored]
    stored: Stored
    _: KW_ONLY
    options: Options
    restored: set[tuple[str, str]]
    is_exact: bool = False  # the user named this very copy, and does not want later data
    shortfalls: list[CloudlessError] = field(default_factory=list)  # what it lacks, although it is applied

    def __post_init__(self) -> None:
        """Reads the app's backup, moves it to the target namespace, and annotates it as restored."""
        self.name = self.stored.about.source
        self._backup = _move_to_namespace(app_copies.read(self.stored.root()), self.app.namespace)
        self._backup.metadata.annotations[RESTORED_FROM] = str(self.stored.about.source_created_at_ms)

    def run(self) -> app_pb2.App:
        """Restores the app's resources, data and images, applies it, and returns it. Raises CloudlessError."""
        app, backup = self.app, self._backup
        if (present := self._present()) is not None and present.status.workloads and present.status.phase != "Down":
            if self._is_restored(present) and not self.options.replaces:
                app.note(f"note: app/{self.name} is restored already")
                return present
            raise FailedPrecondition(
                f"app {app.namespace}/{self.name} exists, and nothing of it was changed",
                reason="AppExists",
                remedy=f"return it to a restore point with `app restore {self.name}`, restore it into another "
                f"namespace with -n, or first run `app delete {self.name}`, which keeps its volumes",
            )
        nodes = [item.node.id for item in NODE.items(app, Query())[0] if field_word(item.node, "state") == "Ready"]
        self._forget_absent_nodes(nodes)
        app_protection.keep_placement(backup)
        stated = (resource.workload for resource in backup.content.resources if resource.HasField("workload"))
        pins.move(app, (*backup.workloads, *stated))
        if drill.is_drill(app, self.stored.about) and (removed := drill.isolate(backup)):
            app.note(f"note: app/{self.name} runs beside its original, so it is restored without its {listed(removed)}")
        sources = {volume.metadata.name: self._source(volume) for volume in backup.volumes}
        for volume in backup.volumes:
            volume.spec.size_bytes = points.real_size(volume, sources[volume.metadata.name])
        request = self._request()
        rpc.ApplyApp(app.client, _dry_run_copy(request))  # a missing grant or quota must not wait for a long download
        self._try_routes()

        # With the app in place, settings that a user made by hand do not count as stated by its source.
        rpc.PutApp(app.client, app_pb2.PutAppRequest(metadata=backup.metadata, spec=present.spec if present else None))
        try:
            return self._fill_and_apply(request, sources)
        except CloudlessError, KeyboardInterrupt:
            if present is None:
                self._remove_empty_app()
            raise

    def _fill_and_apply(self, request: app_pb2.ApplyAppRequest, sources: dict[str, Stored | None]) -> app_pb2.App:
        app, backup = self.app, self._backup
        self._put_missing()
        app_protection.put_schedules(app, backup)
        for volume in backup.volumes:
            self._restore_volume(volume, sources)
        for bucket in backup.buckets:
            self._restore_bucket(bucket)
        absent = image_restore.restore(app, self.found, backup.local_images)
        answer = rpc.ApplyApp(app.client, request)
        for warning in answer.warnings:
            app.note(f"warning: {warning}")
        app_protection.note_lost_defaults(app, backup)
        self._check_images(absent)
        return answer.app

    def _remove_empty_app(self) -> None:
        """Deletes the app unless it has a revision, or a grant that would go with it. Its volumes stay for the next
        attempt."""
        app = self.app
        with contextlib.suppress(CloudlessError):
            if (
                (left := self._present())
                and not left.history
                and not app.fabric.get("HostGrant", app.namespace, self.name)
            ):
                rpc.DeleteApp(app.client, app_pb2.DeleteAppRequest(namespace=app.namespace, name=self.name))

    def _lacks(self, what: str, remedy: str) -> None:
        """Records data that the app had, and that this restore does not bring back."""
        message = f"app {self.name} is restored, but {what}"
        self.shortfalls.append(FailedPrecondition(message, reason=INCOMPLETE, remedy=remedy))

    def _is_restored(self, present: app_pb2.App) -> bool:
        """Returns whether an earlier run has done what this one asks for."""
        if present.metadata.annotations.get(RESTORED_FROM) != self._backup.metadata.annotations[RESTORED_FROM]:
            return False
        is_any_point = not (self.is_exact or self.options.is_past)
        return is_any_point or any(revision.cause == self._revision_cause for revision in present.history)

    @property
    def _revision_cause(self) -> str:
        return f"restore of {self.stored.id}"

    def _present(self) -> app_pb2.App | None:
        """Returns the app of this name in the fabric, or None."""
        with contextlib.suppress(NotFound):
            found: app_pb2.App = STUB.get(self.app, self.app.namespace, self.name)
            return found
        return None

    def _forget_absent_nodes(self, nodes: Sequence[str]) -> None:
        """Clears each volume's source and its references to nodes that are not in `nodes`, with a warning.

        A new fabric may name its nodes differently. A directory volume keeps its node, because it exists only there.
        """
        backup, absent = self._backup, set()
        stated = (resource.volume for resource in backup.content.resources if resource.HasField("volume"))
        for volume in list[Any]((*backup.volumes, *stated)):
            volume.spec.ClearField("source")
            for place in (volume.spec.standby, *(() if volume.spec.HasField("directory") else (volume.spec,))):
                if place.node and place.node not in nodes:
                    absent.add((volume.metadata.name, place.node))
                    place.node = ""
        for name, node in sorted(absent):
            self.app.note(
                f"warning: volume/{name} names node {node}, which is not ready here; change that in its source"
            )

    def _source(self, volume: AppBackupVolume) -> Stored | None:
        """Returns the snapshot to fill the volume from, or None if it stays as it is or starts empty. Changes
        nothing."""
        app, name, options = self.app, volume.metadata.name, self.options
        present = Target(app, app.namespace, name, options.timeout_ms).get()
        if (app.namespace, name) in self.restored or volume.spec.HasField("share"):
            return None
        is_there = present is not None and bool(present.status.node_id)
        is_imported = present is not None and present.status.fill.snapshot.startswith(IMPORT_PREFIX)
        is_filling = present is not None and is_imported and not present.status.fill.snapshot_id
        if is_there and not is_filling and (options.keeps_volumes or (is_imported and not options.replaces)):
            app.note(f"note: volume/{name} exists, and keeps its contents")
            return None
        source = self._latest("volume", name, volume.created_at_ms)
        if volume.spec.HasField("directory"):
            if not (is_there or volume.spec.protection == NO_PROTECTION):
                how = f"`cloudlessctl backup restore-files` gets them from snapshot {source.id}" if source else ""
                self._lacks(f"not the files of volume/{name}, which is a directory of a node", how or _NO_COPY)
            return None
        if source is None and volume.has_snapshots and not (options.starts_empty or is_there):
            raise FailedPrecondition(
                f"this bucket has no snapshot of volume {name}{' from that time' if options.is_past else ''}, "
                f"whose snapshots went to {volume.location}; nothing of app {self.name} was changed",
                reason="SnapshotNotFound",
                remedy=f"restore it first with `backup restore-data s3://BUCKET volume/{name} -n {app.namespace}`, "
                "or add --start-empty",
            )
        if source is None and (is_there or options.starts_empty or volume.spec.protection == NO_PROTECTION):
            app.note(f"note: volume/{name} has no off-site snapshot, so it {'is kept' if is_there else 'starts empty'}")
        elif source is None:
            self._lacks(f"volume/{name} starts empty, because it has no off-site snapshot", _NO_COPY)
        elif is_there and not is_filling and not options.replaces:
            raise usage(
                f"nothing of app {self.name} was changed: volume/{name} exists",
                "add --keep-volumes to use its present contents, or --yes to replace them",
            )
        return source

    def _latest(self, kind: str, name: str, created_at_ms: int) -> Stored | None:
        """Returns the snapshot of a volume or bucket that goes with this copy of the app, if there is one."""
        try:
            source, warning = points.data_of(
                self.found, self.stored, f"{kind}/{name}", created_at_ms=created_at_ms, is_exact=self.is_exact
            )
        except Corrupt as error:
            error.message = f"{kind} {name}: {error.message}"
            error.remedy += f"; run `backup restore-data ID -n {self.app.namespace}` for that, and repeat this command"
            raise
        if warning:
            self.app.note(f"warning: {warning}")
        return source

    def _request(self) -> app_pb2.ApplyAppRequest:
        """Returns the request that applies the saved revision, with its workloads as they were deployed."""
        backup = self._backup
        deployed = {workload.metadata.name: workload for workload in backup.workloads}
        for resource in backup.content.resources:
            if resource.stored.kind == "Workload" and resource.stored.name in deployed:
                resource.workload.CopyFrom(deployed[resource.stored.name])
        return app_pb2.ApplyAppRequest(
            metadata=backup.metadata,
            spec=backup.spec,
            content=backup.content,
            images=backup.images,
            cause=self._revision_cause,
            allow_wider=self.options.allows_wider,
        )

    def _try_routes(self) -> None:
        """Raises before anything is written if a route would open its host wider, or take it from another namespace."""
        for request in (resource.ingress for resource in self._backup.resources if resource.HasField("ingress")):
            request.allow_wider, request.dry_run = self.options.allows_wider, True
            try:
                if self.app.fabric.get("Ingress", self.app.namespace, request.metadata.name) is None:
                    rpc.PutIngress(self.app.client, request)
            except CloudlessError as error:
                if error.reason == Reason.REACH_WIDENED or isinstance(error, Conflict):
                    raise
            finally:
                request.dry_run = False

    def _put_missing(self) -> None:
        """Creates the saved resources that do not exist here, except expired secrets.

        An existing one is kept: a secret may be newer, or serve another app.
        """
        for resource in self._backup.resources:
            if kind := _KINDS.get(which := resource.WhichOneof("resource") or ""):
                request = getattr(resource, which)
                if self.app.fabric.get(kind, self.app.namespace, request.metadata.name) is not None:
                    self.app.note(f"note: {which}/{request.metadata.name} exists, and is kept")
                elif 0 < getattr(request, "expires_at_ms", 0) <= self.app.clock.now_ms():
                    self.app.note(f"warning: secret/{request.metadata.name} has expired, and is not restored")
                else:
                    getattr(rpc, f"Put{kind}")(self.app.client, request)

    def _restore_volume(self, volume: AppBackupVolume, sources: dict[str, Stored | None]) -> None:
        """Restores one volume from its snapshot, or creates it empty if it has none."""
        app, name, options = self.app, volume.metadata.name, self.options
        target = Target(app, app.namespace, name, options.timeout_ms)
        wanted, present = volume_pb2.PutVolumeRequest(metadata=volume.metadata, spec=volume.spec), target.get()
        if (source := sources[name]) is None:
            if present is None:
                rpc.PutVolume(app.client, wanted)
            return
        app.note(f"restoring volume/{name} from snapshot {source.id}, taken {self._time_and_age(source)}")
        node = "" if present is not None and present.status.node_id else volume.spec.node or self._node(name, sources)
        restore = VolumeRestore(app, self.at, source, name, include_deleted=options.include_deleted, wanted=wanted)
        filled = restore.run(
            node=node, size_bytes=volume.spec.size_bytes, confirmed=options.replaces, timeout_ms=options.timeout_ms
        )
        self.restored.add((app.namespace, name))
        try:
            refuse_partial([filled])
        except Corrupt as error:
            self.shortfalls.append(error)

    def _node(self, name: str, sources: dict[str, Stored | None]) -> str:
        """Returns the node on which to restore the volume `name`.

        It is planned with all of the app, because the volumes of one replica must share a node that fits them all.
        """
        app, planned = self.app, []
        for volume in self._backup.volumes:
            present = Target(app, app.namespace, volume.metadata.name, 0).get()
            if present is None or not present.status.node_id:
                planned.append(volume_pb2.PersistentVolume(metadata=volume.metadata, spec=volume.spec))
                if (source := sources[volume.metadata.name]) is not None:
                    planned[-1].spec.size_bytes = volume.spec.size_bytes or source.about.volume_size_bytes
        return planned_node(app, self._backup.workloads, planned, (app.namespace, name))

    def _restore_bucket(self, name: str) -> None:
        """Restores a bucket from its latest snapshot, unless it already has objects."""
        from cloudless.ctl.commands.backup import bucket_restore

        present = self.app.fabric.get("Bucket", self.app.namespace, name)
        if (
            present
            and (present.status.objects or present.status.versions)
            and bucket_restore.RESTORING not in present.metadata.labels
        ):
            self.app.note(f"note: bucket/{name} exists, and keeps its objects")
            return
        if (source := self._latest("bucket", name, 0)) is None:
            if not self.options.starts_empty:
                self._lacks(f"bucket/{name} is empty, because it has no snapshot here", _NO_COPY)
            return
        self.app.note(f"restoring bucket/{name} from snapshot {source.id}, taken {self._time_and_age(source)}")
        try:
            bucket_restore.restore(self.app, source, name, gateway=self.options.gateway)
        except CloudlessError as error:
            if error.reason not in ("FilesDamaged", "EntriesSkipped"):
                raise
            self.shortfalls.append(error)

    def _check_images(self, absent: Sequence[str]) -> None:
        """Records a shortfall for the `absent` images, unless the app's git follower will build all of them again."""
        built = [image for image in absent if image.startswith(f"{BUILT_REGISTRY}/")]
        if absent and not (built == absent and self._backup.spec.HasField("git")):  # the follower builds them again
            steps = []
            if built:
                steps.append("run `cloudlessctl compose up -d` in the project's directory, which builds it again")
            if built != absent:
                steps.append("run `cloudlessctl image import FILE` with its archive")
            self.shortfalls.append(
                FailedPrecondition(
                    f"app {self.name} is restored, but no node has the image {', '.join(absent)}, which was built or "
                    "imported, and is in no off-site copy",
                    reason="ImageMissing",
                    remedy=f"{' and '.join(steps)}; the app then starts with its data",
                )
            )

    def _time_and_age(self, source: Stored) -> str:
        return instant_and_age(source.about.taken_at_ms, self.app.clock.now_ms())


def _dry_run_copy(request: app_pb2.ApplyAppRequest) -> app_pb2.ApplyAppRequest:
    trial = app_pb2.ApplyAppRequest(dry_run=True)
    trial.MergeFrom(request)
    return trial


def _move_to_namespace(backup: AppBackup, namespace: str) -> AppBackup:
    """Sets the namespace of the backup and of all its resources in place, and returns the backup."""
    for resource in (backup, *_namespaced_resources(backup)):
        resource.metadata.namespace = namespace
    return backup


def _namespaced_resources(backup: AppBackup) -> Iterator[Any]:
    """Yields the backup's volumes, workloads, schedules and other resources, except stored references."""
    yield from (*backup.volumes, *backup.workloads, *backup.schedules)
    for resource in (*backup.content.resources, *backup.resources):
        if (which := resource.WhichOneof("resource")) not in (None, "stored"):
            yield getattr(resource, which)
