"""Implements VolumeSnapshotService."""

from typing import Final

from cloudless.api.v1 import volumesnapshot_pb2 as pb
from cloudless.coordinator.core.state import State
from cloudless.coordinator.rpc.kind import KindHandlers
from cloudless.coordinator.rpc.records import listing
from cloudless.coordinator.volumes.core.snapshots import SNAPSHOTS, capture_obstacle, flaw_of, held_by
from cloudless.coordinator.volumes.snapshots import files_api, scrub_api, task_api
from cloudless.coordinator.volumes.snapshots.commands import DeleteVolumeSnapshot, PutVolumeSnapshot
from cloudless.coordinator.volumes.snapshots.copies import transfer_api
from cloudless.coordinator.volumes.snapshots.external import import_api
from cloudless.coordinator.volumes.snapshots.external.passwords import password_note
from cloudless.core.replacing import replace
from cloudless.errors import NotFound
from cloudless.resources.volumesnapshot.model import (
    DATA_LOST,
    SnapshotPhase,
    VolumeRepository,
    VolumeSnapshot,
    VolumeSnapshotSpec,
    validate_snapshot,
)


class VolumeSnapshots(KindHandlers[VolumeSnapshot, VolumeSnapshotSpec]):
    service = pb.DESCRIPTOR.services_by_name["VolumeSnapshotService"]
    table = SNAPSHOTS
    spec_type = VolumeSnapshotSpec
    validate = staticmethod(validate_snapshot)
    put_command = PutVolumeSnapshot
    delete_command = DeleteVolumeSnapshot
    dotted_names = True

    def not_found(self, namespace: str, name: str) -> NotFound:
        return listing.not_found("volume snapshot", name, namespace, reason="SnapshotNotFound")

    def with_status(self, state: State, record: VolumeSnapshot) -> VolumeSnapshot:
        """Returns the snapshot with its derived status: its location, obstacles, holders and damage."""
        namespace, status = record.metadata.namespace, record.status
        if status.phase is SnapshotPhase.PENDING:
            status = replace(status, message=capture_obstacle(state, namespace, record.spec.volume))
        elif (repository := state.table(VolumeRepository).get((namespace, status.repository))) is not None:
            to = repository.destination
            parts = (
                (to.endpoint, to.bucket, to.prefix, repository.imported_from or status.repository)
                if to
                else ("fabric",)
            )
            status = replace(status, location="/".join(part.strip("/") for part in parts if part))
            if status.phase is SnapshotPhase.READY and (note := password_note(state, repository)):
                status = replace(status, message=note, reason="PasswordChanged")
            if status.phase is SnapshotPhase.READY:
                status = replace(status, unread=repository.unread, held_by=held_by(state, record))
                if flaw := flaw_of(state, record):
                    status = replace(status, message=flaw, reason=DATA_LOST)
            status = replace(status, location_warning=repository.warning)
        return replace(record, status=status)


SERVICERS: Final = (
    VolumeSnapshots.servicer(),
    transfer_api.SERVICER,
    task_api.SERVICER,
    import_api.SERVICER,
    files_api.SERVICER,
    scrub_api.SERVICER,
)
