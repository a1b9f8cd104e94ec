"""Implements SnapshotScheduleService."""

from typing import Final

from cloudless.api.v1 import snapshotschedule_pb2
from cloudless.coordinator.core.state import State
from cloudless.coordinator.rpc.kind import KindHandlers
from cloudless.coordinator.volumes.core.schedules import followers
from cloudless.coordinator.volumes.schedules.state import TABLE, DeleteSnapshotSchedule, PutSnapshotSchedule
from cloudless.core.replacing import replace
from cloudless.resources.snapshotschedule.model import SnapshotSchedule, SnapshotScheduleSpec, validate_schedule


class SnapshotSchedules(KindHandlers[SnapshotSchedule, SnapshotScheduleSpec]):
    service = snapshotschedule_pb2.DESCRIPTOR.services_by_name["SnapshotScheduleService"]
    table = TABLE
    noun = "snapshot schedule"
    spec_type = SnapshotScheduleSpec
    validate = staticmethod(validate_schedule)
    put_command = PutSnapshotSchedule
    delete_command = DeleteSnapshotSchedule

    def with_status(self, state: State, record: SnapshotSchedule) -> SnapshotSchedule:
        return replace(record, volumes=followers(state, record))


SERVICERS: Final = (SnapshotSchedules.servicer(),)
