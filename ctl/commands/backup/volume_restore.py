"""Restores a volume from an external bucket: imports the snapshot's record, and clones it or restores it in place."""

import contextlib
import hashlib
from dataclasses import KW_ONLY, dataclass
from typing import TYPE_CHECKING, Any, Final

from cloudless.api import rpc
from cloudless.api.v1 import snapshot_import_pb2 as pb
from cloudless.api.v1 import spec_pb2, volume_pb2, volumesnapshot_pb2
from cloudless.core.syntax.quantity import format_bytes
from cloudless.ctl.app import App
from cloudless.ctl.arguments import usage
from cloudless.ctl.commands.backup.external import credentials
from cloudless.ctl.commands.volume import snapshots, transfers
from cloudless.ctl.commands.volume.target import Target, planned_node
from cloudless.ctl.resources.secret.resource import STUB as SECRETS
from cloudless.ctl.resources.stub import Query
from cloudless.ctl.resources.volume.resource import uses
from cloudless.ctl.resources.volume.transfer import is_running
from cloudless.ctl.resources.volumesnapshot.resource import STUB as SNAPSHOTS
from cloudless.ctl.resources.workload.resource import WORKLOAD
from cloudless.errors import CloudlessError, FailedPrecondition, NotFound, Unavailable
from cloudless.resources.volume.thin import size_for

if TYPE_CHECKING:
    from cloudless.backups.control_plane.remote import Destination
    from cloudless.backups.repository.catalog import Stored

IMPORT_PREFIX: Final = "import-"
_FILE_BYTES: Final = 4096  # that a file system needs for each entry, beside its data


@dataclass(frozen=True)
class VolumeRestore:
    """Restores one external snapshot into the volume `name` of the current namespace."""

    app: App
    at: Destination
    stored: Stored
    name: str
    _: KW_ONLY
    include_deleted: bool
    wanted: volume_pb2.PutVolumeRequest | None = None  # the metadata and spec of a new volume

    @property
    def record(self) -> str:
        """Returns the name of the imported snapshot and its secret, which is the same when the command is repeated."""
        return IMPORT_PREFIX + hashlib.sha256(f"{self.name}/{self.stored.reference.root}".encode()).hexdigest()[:12]

    def run(self, *, node: str, size_bytes: int, confirmed: bool, timeout_ms: int) -> volume_pb2.PersistentVolume:
        """Imports the snapshot, fills a new or existing volume from it, and returns the volume when it is filled."""
        app, name = self.app, self.name
        volume = Target(app, app.namespace, name, timeout_ms).get()
        is_bound = volume is not None and bool(volume.status.node_id)
        is_replacing = volume is not None and self._is_replaced(volume)
        is_filling = volume is not None and not is_replacing and self._is_filled(volume, confirmed=confirmed)
        if is_bound and not (is_filling or is_replacing or confirmed):
            raise usage(
                f"nothing was changed: volume/{name} exists, and would lose all its contents",
                "add --yes to confirm, or restore to another name with --as",
            )
        if not size_bytes and volume is not None and not is_bound and volume.spec.size_bytes:
            size_bytes = max(volume.spec.size_bytes, self.stored.about.volume_size_bytes)  # it may have been resized
        external = self._external(size_bytes)
        try:
            self._import(external)
            if not is_bound:
                self._create(volume, node, size_bytes=size_bytes, needed_bytes=external.volume_size_bytes)
            elif not (is_filling or is_replacing):
                volume = self._replace(node)
        except CloudlessError as error:
            if not (is_filling or is_replacing or isinstance(error, Unavailable)):  # else a node may need them
                with contextlib.suppress(CloudlessError):
                    self._forget()
            raise
        try:
            if is_bound and not is_filling:
                volume = transfers.ended(app, volume, timeout_ms)
            else:
                # An earlier attempt may have had another endpoint or key.
                earlier_id = volume.status.fill.id if volume is not None else 0
                volume = snapshots.filled(app, name, timeout_ms, earlier_id=earlier_id)
        except CloudlessError:
            app.note(
                f"note: volumesnapshot/{self.record} stays until you repeat this command successfully, or delete it"
            )
            raise
        self._forget()
        return self._unpinned(volume, asked=self.wanted.spec.node if self.wanted else node)

    def _unpinned(self, volume: volume_pb2.PersistentVolume, *, asked: str) -> volume_pb2.PersistentVolume:
        """Removes the volume's `spec.node` unless the user asked for a node, and returns the volume.

        `_create` has named a node only to begin at once. A volume that keeps one would get no default standby.
        """
        if asked or volume.spec.source.snapshot != self.record or not volume.spec.node or volume.spec.disk:
            return volume
        request = volume_pb2.PutVolumeRequest(metadata=volume.metadata, spec=volume.spec)
        request.spec.node = ""
        return rpc.PutVolume(self.app.client, request).volume

    def _is_replaced(self, volume: volume_pb2.PersistentVolume) -> bool:
        """Returns whether an interrupted run of this command began a restore in place that is still running."""
        return bool(volume.status.transfer.snapshot == self.record and is_running(volume.status.transfer))

    def _is_filled(self, volume: volume_pb2.PersistentVolume, *, confirmed: bool) -> bool:
        """Returns whether an earlier run began to fill the volume. If that has ended, `--yes` asks for another
        restore."""
        fill = volume.status.fill
        if fill.snapshot != self.record or (fill.snapshot_id and confirmed):
            return False
        try:
            return bool(fill.id > SNAPSHOTS.get(self.app, self.app.namespace, self.record).revision)
        except NotFound:
            return False

    def _external(self, size_bytes: int) -> pb.ExternalSnapshot:
        """Returns the ExternalSnapshot message to import. Raises if its data does not fit into `size_bytes`."""
        stored, location = self.stored, self.at.location
        data_bytes, files = stored.about.size_bytes, stored.about.files
        if not stored.described:
            entries = stored.repository.entries(stored.root())
            data_bytes, files = sum(piece.size for entry in entries for piece in entry.pieces), len(entries) - 1
        if 0 < size_bytes < data_bytes:
            raise FailedPrecondition(
                f"the snapshot's {format_bytes(data_bytes)} do not fit into {format_bytes(size_bytes)}",
                reason="VolumeTooSmall",
                remedy="use a larger --size",
            )
        path = f"{location.prefix.strip('/')}/{stored.directory}".strip("/")
        destination = volume_pb2.SnapshotDestination(
            endpoint=location.endpoint,
            region=location.region,
            bucket=location.bucket,
            prefix=path.rpartition("/")[0],
            secret=self.record,
        )
        needed_bytes = stored.about.volume_size_bytes or size_for(0, data_bytes + files * _FILE_BYTES + 1)
        return pb.ExternalSnapshot(
            destination=destination,
            repository=stored.repository_id,
            id=stored.reference.id,
            root=stored.reference.root,
            volume=self.name,
            taken_at_ms=stored.about.taken_at_ms,
            size_bytes=data_bytes,
            files=files,
            volume_size_bytes=size_bytes or needed_bytes,
            include_deleted=self.include_deleted,
        )

    def _import(self, external: pb.ExternalSnapshot) -> None:
        """Registers the external snapshot, with the bucket's credentials, as a snapshot of this fabric."""
        app, data = self.app, credentials(self.at)
        metadata = spec_pb2.Metadata(name=self.record, namespace=app.namespace)
        request = pb.ImportVolumeSnapshotRequest(metadata=metadata, snapshot=external, credentials=data)
        rpc.ImportVolumeSnapshot(app.client, request)

    def _create(self, pending: Any | None, node: str, *, size_bytes: int, needed_bytes: int) -> None:
        """Creates the volume from the snapshot, on a node at once, so that the command can wait for the data and then
        delete the credentials."""
        app, key = self.app, (self.app.namespace, self.name)
        request = volume_pb2.PutVolumeRequest(metadata={"namespace": key[0], "name": key[1]}, expected_revision=0)
        if (pending := pending or self.wanted) is not None:
            request = volume_pb2.PutVolumeRequest(
                metadata=pending.metadata, spec=pending.spec, expected_revision=getattr(pending, "revision", 0)
            )
        if not node:
            planned = volume_pb2.PutVolumeRequest(metadata=request.metadata, spec={"size_bytes": needed_bytes})
            users = [item for item in WORKLOAD.items(app, Query(key[0]))[0] if uses(item, self.name)]
            node = planned_node(app, users, [planned], key)
        request.spec.node, request.spec.source.snapshot = node, self.record
        request.spec.size_bytes = size_bytes or request.spec.size_bytes
        rpc.PutVolume(app.client, request)

    def _replace(self, node: str) -> volume_pb2.PersistentVolume:
        """Starts a restore in place of the existing volume, and returns the volume."""
        request = volumesnapshot_pb2.TransferVolumeRequest(
            namespace=self.app.namespace,
            name=self.name,
            kind=volume_pb2.TRANSFER_KIND_RESTORE,
            to_node=node,
            snapshot=self.record,
        )
        members = rpc.TransferVolume(self.app.client, request).volumes
        return next(member for member in members if member.metadata.name == self.name)

    def _forget(self) -> None:
        """Deletes the imported snapshot's record and its secret."""
        for stub in (SECRETS, SNAPSHOTS):
            with contextlib.suppress(NotFound):
                stub.delete(self.app, self.app.namespace, self.record)
