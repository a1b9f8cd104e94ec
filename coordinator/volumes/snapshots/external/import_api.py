"""Implements SnapshotImportService."""

from typing import Final

from cloudless.api.v1 import snapshot_import_pb2 as pb
from cloudless.api.v1 import volumesnapshot_pb2
from cloudless.api.v1.convert import from_proto, to_proto
from cloudless.coordinator.access.secrets import destinations
from cloudless.coordinator.access.secrets.encryption import Envelope
from cloudless.coordinator.rpc.access import in_metadata, operate
from cloudless.coordinator.rpc.backend import BaseHandlers, refuse_violations
from cloudless.coordinator.rpc.method import WRITE, Method, Servicer
from cloudless.coordinator.volumes.snapshots.external.imports import (
    ExternalSnapshot,
    ImportVolumeSnapshot,
    credentials_name,
    violations,
)
from cloudless.core.replacing import replace
from cloudless.core.rules import defaults
from cloudless.core.spec import Metadata
from cloudless.resources.volumesnapshot.model import VolumeSnapshot


class Imports(BaseHandlers):
    async def ImportVolumeSnapshot(
        self, request: pb.ImportVolumeSnapshotRequest, context: object
    ) -> pb.ImportVolumeSnapshotResponse:
        """Records a snapshot of an external bucket and seals any credentials, without copying data."""
        metadata = defaults.metadata_of(from_proto(request.metadata, Metadata))
        command = ImportVolumeSnapshot(metadata, from_proto(request.snapshot, ExternalSnapshot))
        refuse_violations(violations(command))
        backend = self._backend
        if request.credentials:
            values, envelope = destinations.given(request.credentials), Envelope.of(backend.keyring)
            await backend.write_prepared(
                lambda state: replace(
                    command, credentials=destinations.sealed(state, envelope, credentials_name(metadata), values)
                )
            )
        else:
            await backend.write(command)
        record = self._backend.state.table(VolumeSnapshot).get((metadata.namespace, metadata.name))
        message = to_proto(record or VolumeSnapshot(metadata), volumesnapshot_pb2.VolumeSnapshot)
        return pb.ImportVolumeSnapshotResponse(volumesnapshot=message, has_credentials=bool(request.credentials))


SERVICER: Final = Servicer(
    pb.DESCRIPTOR.services_by_name["SnapshotImportService"],
    Imports,
    (Method("ImportVolumeSnapshot", operate(in_metadata), WRITE, "POST /v1/volumesnapshots/{name}:import"),),
)
