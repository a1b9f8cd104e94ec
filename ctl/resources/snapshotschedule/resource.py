"""Defines the table columns of snapshot schedules."""

from typing import Final

from cloudless.ctl.resources.resource import Column
from cloudless.ctl.resources.standard import AGE_COLUMN, NAME_COLUMN, standard
from cloudless.ctl.resources.stub import Stub
from cloudless.resources import registered

STUB: Final = Stub(registered("SnapshotSchedule"))
SNAPSHOTSCHEDULE: Final = standard(
    STUB,
    (
        NAME_COLUMN,
        Column("APP", lambda schedule, _: schedule.spec.app),
        Column("SCHEDULE", lambda schedule, _: schedule.spec.snapshots.schedule),
        Column("DESTINATION", lambda schedule, _: schedule.spec.snapshots.destination.endpoint or "default"),
        Column("VOLUMES", lambda schedule, _: str(len(schedule.volumes))),
        AGE_COLUMN,
    ),
    status=lambda schedule: {"volumes": list(schedule.volumes)},
)
