"""SnapshotImportService."""

from __future__ import annotations

from typing import Any, Final

from cloudless.api.v1 import snapshot_import_pb2 as pb
from cloudless.api.v1 import volumesnapshot_pb2
from cloudless.api.v1.convert import from_proto, to_proto
from cloudless.coordinator.rpc.access import in_metadata, operate
from cloudless.coordinator.rpc.backend import BaseHandlers, refuse_violations
from cloudless.coordinator.rpc.method import WRITE, Method, Servicer
from cloudless.coordinator.volumes.snapshots.imports import ExternalSnapshot, ImportVolumeSnapshot, violations
from cloudless.core.rules import defaults
from cloudless.core.spec import Metadata
from cloudless.resources.volumesnapshot.model import VolumeSnapshot


class Imports(BaseHandlers):
    async def ImportVolumeSnapshot(
        self, request: pb.ImportVolumeSnapshotRequest, context: Any
    ) -> pb.ImportVolumeSnapshotResponse:
        metadata = defaults.metadata_of(from_proto(request.metadata, Metadata))
        command = ImportVolumeSnapshot(metadata, from_proto(request.snapshot, ExternalSnapshot))
        refuse_violations(violations(command))
        await self._backend.write(command)
        record = self._backend.state.table(VolumeSnapshot).get((metadata.namespace, metadata.name))
        message = to_proto(record or VolumeSnapshot(metadata), volumesnapshot_pb2.VolumeSnapshot)
        return pb.ImportVolumeSnapshotResponse(volumesnapshot=message)


SERVICER: Final = Servicer(
    pb.DESCRIPTOR.services_by_name["SnapshotImportService"],
    Imports,
    (Method("ImportVolumeSnapshot", operate(in_metadata), WRITE, "POST /v1/volumesnapshots/{name}:import"),),
)
